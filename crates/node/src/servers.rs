//! The node's network servers: those that are both compiled in and configured.
//!
//! Each server is a separate cargo feature. This file holds nearly all of the crate's feature gates.

#[cfg(any(feature = "resp", feature = "line", feature = "erlang"))]
use std::net::SocketAddr;
use std::sync::Arc;
#[cfg(feature = "http")]
use std::sync::atomic::Ordering;

use mnemon_channels::Channels;
use mnemon_cluster::Cluster;
#[cfg(feature = "erlang")]
use mnemon_erlang::ErlangServer;
#[cfg(feature = "http")]
use mnemon_http::{AlarmLog, DiscStatistics, HttpServer};
#[cfg(feature = "line")]
use mnemon_line::LineServer;
use mnemon_otp::ChildSpec;
#[cfg(feature = "resp")]
use mnemon_resp::{Host, Server};
#[cfg(feature = "resp")]
use tracing::field::display;

#[cfg(feature = "resp")]
use crate::clients::Clients;
use crate::config::ServerSettings;
use crate::error::NodeError;
use crate::heartbeat::Heartbeat;
use crate::node::Base;
#[cfg(any(feature = "resp", feature = "line", feature = "erlang"))]
use crate::node::Node;
#[cfg(feature = "http")]
use crate::node_monitor::NodeMonitor;
use crate::tree::Tree;
#[cfg(feature = "http")]
use crate::{alarms, metrics};

pub(crate) struct Servers {
    #[cfg(feature = "resp")]
    clients: Arc<Clients>,
    #[cfg(feature = "line")]
    line: Option<LineServer>,
    #[cfg(feature = "erlang")]
    erlang: Option<ErlangServer>,
    #[cfg(feature = "http")]
    monitor: Arc<NodeMonitor>,
    #[cfg(feature = "http")]
    http: Option<HttpServer>,
}

#[cfg_attr(
    not(feature = "http"),
    allow(
        unused_variables,
        clippy::unused_async,
        clippy::unused_self,
        reason = "there are fewer servers, or none"
    )
)]
impl Servers {
    /// Binds the servers' addresses. They start serving when their processes run.
    ///
    /// # Errors
    /// `Resp`, `Line`, `Erlang`, `Http`, `Data`.
    pub(crate) async fn open(
        settings: ServerSettings,
        base: &Base,
        cluster: Option<&mut Cluster>,
        heartbeats: Vec<Arc<Heartbeat>>,
    ) -> Result<Self, NodeError> {
        #[cfg(feature = "http")]
        let (status, certificates) = (
            cluster.as_deref().map(Cluster::status),
            settings.clients.tls.iter().chain(&settings.operators.tls).cloned().collect(),
        );
        #[cfg(feature = "resp")]
        let clients = Arc::new(Clients::open(settings.clients, base, cluster)?);
        #[cfg(feature = "line")]
        let line = crate::line::server(settings.lines, base)?;
        #[cfg(feature = "erlang")]
        let erlang = crate::erlang::server(settings.erlang, &base.catalog, clients.accounts())?;
        #[cfg(feature = "http")]
        let seen =
            NodeMonitor::open(&settings.operators, base, clients.clone(), status, heartbeats, certificates);
        #[cfg(feature = "http")]
        let monitor = seen.await.map(Arc::new)?;
        Ok(Self {
            #[cfg(feature = "http")]
            http: monitor.server(settings.operators, base.data.as_deref())?,
            #[cfg(feature = "http")]
            monitor,
            #[cfg(feature = "resp")]
            clients,
            #[cfg(feature = "line")]
            line,
            #[cfg(feature = "erlang")]
            erlang,
        })
    }

    /// The channels of the RESP server, if there is one.
    pub(crate) fn channels(&self) -> Option<Arc<Channels>> {
        #[cfg(feature = "resp")]
        if let Some(host) = self.clients.host() {
            return Some(host.channels().clone());
        }
        None
    }

    /// The servers' child specs for the root supervisor: the HTTP server, which must stop last, and the other
    /// children, which must stop first.
    pub(crate) fn children(&self) -> (Option<ChildSpec>, Vec<ChildSpec>) {
        let last: [Option<ChildSpec>; _] = [
            #[cfg(feature = "http")]
            self.http.as_ref().map(HttpServer::child),
        ];
        let first: [Option<ChildSpec>; _] = [
            #[cfg(feature = "http")]
            Some(metrics::child(&self.monitor)),
            #[cfg(feature = "http")]
            Some(alarms::child(&self.monitor)),
            #[cfg(feature = "line")]
            self.line.as_ref().map(LineServer::child),
            #[cfg(feature = "erlang")]
            self.erlang.as_ref().map(ErlangServer::child),
            #[cfg(feature = "resp")]
            self.clients.child(),
        ];
        (last.into_iter().flatten().next(), first.into_iter().flatten().collect())
    }

    pub(crate) fn log_start(&self, name: &str) {
        #[cfg(feature = "resp")]
        let resp = self.clients.server().as_ref().map(|server| display(server.local_addr()));
        #[cfg(not(feature = "resp"))]
        let resp = None::<&str>;
        #[cfg(feature = "http")]
        let http = self.http.as_ref().map(|server| display(server.local_addr()));
        #[cfg(not(feature = "http"))]
        let http = None::<&str>;
        tracing::info!(name, resp, http, "node started");
    }

    /// Makes the health checks report a permanent failure of the supervision tree.
    pub(crate) fn watch(&self, tree: &Tree) {
        #[cfg(feature = "http")]
        // Cannot fail: this is the only place that sets it.
        let _ = self.monitor.failure.set(tree.failure());
    }

    /// Rejects reloaded settings that grant access by omission, as a truncated configuration file would.
    ///
    /// # Errors
    /// `BadSetting`.
    #[cfg_attr(not(feature = "resp"), allow(clippy::unnecessary_wraps, reason = "there are no users"))]
    pub(crate) fn check_reload(&self, settings: &ServerSettings) -> Result<(), NodeError> {
        #[cfg(feature = "resp")]
        self.clients.check_reload(&settings.clients)?;
        #[cfg(feature = "http")]
        crate::users::check_reloaded_roles(&self.monitor.roles.read(), &settings.operators.roles)
            .map_err(|(setting, cause)| NodeError::BadSetting { setting, cause })?;
        Ok(())
    }

    /// Applies the password, users and roles in `settings` to all servers.
    pub(crate) fn reload_users(&self, settings: &ServerSettings) {
        #[cfg(feature = "resp")]
        self.clients.reload_users(&settings.clients);
        #[cfg(feature = "http")]
        self.monitor.roles.write().clone_from(&settings.operators.roles);
    }

    /// Makes the readiness check fail.
    pub(crate) fn drain(&self) {
        #[cfg(feature = "http")]
        self.monitor.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Stops accepting clients and closes their connections.
    pub(crate) async fn stop_clients(&self, tree: &Tree) {
        tree.stop_part("resp").await;
        #[cfg(feature = "resp")]
        self.clients.shutdown().await;
        tree.stop_part("line").await;
        tree.stop_part("erlang").await;
    }

    /// Records the final metrics and stops the metrics and alarm processes.
    pub(crate) async fn stop_metrics(&self, tree: &Tree) {
        #[cfg(feature = "http")]
        metrics::stop(tree, &self.monitor).await;
        #[cfg(feature = "http")]
        alarms::stop(&self.monitor).await;
        tree.stop_part("alarms").await;
    }

    /// Stops the HTTP server, the last part of the node to stop.
    pub(crate) async fn shutdown(&mut self) {
        #[cfg(feature = "http")]
        if let Some(http) = self.http.take() {
            http.shutdown().await;
        }
    }
}

#[cfg(feature = "resp")]
impl Node {
    /// The databases that Redis clients use, or `None` if the node has no RESP server.
    #[must_use]
    pub fn databases(&self) -> Option<&Arc<Host>> {
        self.servers.clients.host()
    }

    /// Where Redis clients connect; `None` when the node serves none.
    #[must_use]
    pub fn resp_addr(&self) -> Option<SocketAddr> {
        self.servers.clients.server().as_ref().map(Server::local_addr)
    }

    /// Where Redis clients connect over TLS; `None` when they cannot.
    #[must_use]
    pub fn tls_addr(&self) -> Option<SocketAddr> {
        self.servers.clients.server().as_ref().and_then(Server::tls_addr)
    }

    /// The address that answers as a sentinel, if enabled.
    #[must_use]
    pub fn sentinel_addr(&self) -> Option<SocketAddr> {
        self.servers.clients.server().as_ref().and_then(Server::sentinel_addr)
    }
}

#[cfg(feature = "http")]
impl Node {
    /// Where health, metrics and the operators' API are served; `None` when they are not.
    #[must_use]
    pub fn http_addr(&self) -> Option<SocketAddr> {
        self.servers.http.as_ref().map(HttpServer::local_addr)
    }

    /// The HTTPS address, or `None` if HTTPS is disabled.
    #[must_use]
    pub fn https_addr(&self) -> Option<SocketAddr> {
        self.servers.http.as_ref().and_then(HttpServer::tls_addr)
    }

    /// Data directory statistics, or `None` without a data directory.
    #[must_use]
    pub fn disc_facts(&self) -> Option<DiscStatistics> {
        mnemon_http::MonitoredNode::disc(&*self.servers.monitor)
    }

    /// The alarms raised by this node or reported by other nodes of its cluster.
    #[must_use]
    pub fn alarms(&self) -> &Arc<AlarmLog> {
        &self.servers.monitor.alarms
    }
}

#[cfg(feature = "line")]
impl Node {
    /// Where clients of the line protocol connect; `None` when the node serves none.
    #[must_use]
    pub fn line_addr(&self) -> Option<SocketAddr> {
        self.servers.line.as_ref().map(LineServer::local_addr)
    }
}

#[cfg(feature = "erlang")]
impl Node {
    /// The address for Erlang nodes, as registered with EPMD, or `None` if disabled.
    #[must_use]
    pub fn erlang_addr(&self) -> Option<SocketAddr> {
        self.servers.erlang.as_ref().map(ErlangServer::local_addr)
    }
}

#[cfg(all(test, feature = "http"))]
mod tests {
    use mnemon_http::{MonitoredNode as _, Role};

    use super::*;

    #[tokio::test]
    async fn a_reload_applies_valid_users_and_roles_only() {
        let settings = |user: &str, role: &str| {
            Node::builder().password("s3cret").user(user.parse().unwrap()).role(role.parse().unwrap())
        };
        let node = settings("ada:first:r:*", "ada=viewer").start().await.unwrap();
        let monitor = node.servers.monitor.clone();
        let original = monitor.users_digest();

        assert!(node.reload(&settings("ada:second:r:*", "bob=admin")).is_err());
        assert!(monitor.admits("ada", "first"));
        assert_eq!(monitor.users_digest(), original);

        node.reload(&settings("ada:first:r:*", "ada=admin")).unwrap();
        assert_eq!(monitor.role("ada"), Some(Role::Admin));
        assert_ne!(monitor.users_digest(), original);

        node.reload(&Node::builder().password("s3cret")).unwrap();
        assert!(monitor.is_protected() && !monitor.admits("ada", "first"));
        node.shutdown().await;
    }

    #[tokio::test]
    async fn a_reload_that_omits_the_password_or_the_role_of_default_changes_nothing() {
        let protected = || Node::builder().password("s3cret");
        let settings =
            protected().user("ada:pw:r:*".parse().unwrap()).role("default=viewer".parse().unwrap());
        let node = settings.start().await.unwrap();
        let monitor = node.servers.monitor.clone();
        for (truncated, omitted) in [(Node::builder(), "password"), (protected(), "role")] {
            let result = node.reload(&truncated);
            assert!(matches!(result, Err(NodeError::BadSetting { setting, .. }) if setting == omitted));
            assert!(monitor.admits("ada", "pw"));
            assert_eq!(monitor.role("default"), Some(Role::Viewer));
        }
        node.reload(&protected().role("default=admin".parse().unwrap())).unwrap();
        assert_eq!(monitor.role("default"), Some(Role::Admin));
        node.shutdown().await;
    }
}
