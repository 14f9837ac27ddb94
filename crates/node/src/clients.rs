//! The RESP server and the node's user accounts.

mod cluster;

use std::sync::Arc;

use mnemon_cluster::Cluster;
use mnemon_otp::ChildSpec;
use mnemon_resp::{Host, IoThreads, SentinelSettings, Server, ServerConfig, Settings};
use mnemon_table::Catalog;
use parking_lot::{Mutex, MutexGuard};

use crate::config::RespSettings;
use crate::error::NodeError;
use crate::node::Base;
use cluster::ClusterLink;

pub(crate) struct Clients {
    /// The RESP server, or `None` after shutdown or if no server is configured.
    server: Mutex<Option<Server>>,
    /// The server's threads. They outlive it, because they also serve the cluster.
    threads: Option<Arc<IoThreads>>,
    /// The server's shared state. It outlives the server, so passwords are enforced throughout shutdown.
    host: Option<Arc<Host>>,
    /// Holds the users and passwords. Same as `host` if there is a server.
    accounts: Arc<Host>,
    _link: Option<Arc<ClusterLink>>,
}

/// Starts the threads of the server, if one is configured.
pub(crate) fn start_threads(
    settings: &RespSettings,
    catalog: &Catalog,
) -> Result<Option<Arc<IoThreads>>, NodeError> {
    let count = settings.threads.unwrap_or_else(|| ServerConfig::default().threads);
    Ok(settings.address.map(|_| IoThreads::start(count, catalog)).transpose()?)
}

impl Clients {
    /// Opens the server, if configured. In a cluster, also connects it to the other nodes.
    ///
    /// # Errors
    /// `Resp`.
    pub(crate) fn open(
        settings: RespSettings,
        Base { catalog, io_threads, .. }: &Base,
        cluster: Option<&mut Cluster>,
    ) -> Result<Self, NodeError> {
        let RespSettings {
            address,
            threads: _,
            password,
            users,
            tls,
            bounds,
            keyspace_events,
            sentinel,
            sentinel_address,
            announced: [announced, announced_sentinel],
            cluster_address,
        } = settings;
        let Some((addr, threads)) = address.zip(io_threads.clone()) else {
            let settings = Settings { password, users, ..Settings::default() };
            let accounts = Arc::new(Host::new(catalog.clone(), settings));
            return Ok(Self { server: Mutex::new(None), threads: None, host: None, accounts, _link: None });
        };
        let config = ServerConfig {
            addr,
            password,
            users,
            tls,
            bounds,
            keyspace_events,
            sentinel: sentinel.map(|name| SentinelSettings { name, port: 0, announced, announced_sentinel }),
            sentinel_addr: sentinel_address,
            cluster_addr: cluster_address,
            ..ServerConfig::default()
        };
        let server = Server::listen(config, catalog.clone(), threads.clone())?;
        let host = server.host().clone();
        let port = server.cluster_addr().map(|address| address.port());
        let link = cluster.map(|cluster| ClusterLink::connect(cluster, &host, port));
        Ok(Self {
            server: Mutex::new(Some(server)),
            threads: Some(threads),
            host: Some(host.clone()),
            accounts: host,
            _link: link,
        })
    }

    pub(crate) fn server(&self) -> MutexGuard<'_, Option<Server>> {
        self.server.lock()
    }

    pub(crate) fn has_lost_thread(&self) -> bool {
        self.threads.as_ref().is_some_and(|threads| !threads.are_running())
    }

    pub(crate) fn host(&self) -> Option<&Arc<Host>> {
        self.host.as_ref()
    }

    pub(crate) fn accounts(&self) -> &Arc<Host> {
        &self.accounts
    }

    /// Rejects reloaded settings that have lost their password.
    pub(crate) fn check_reload(&self, settings: &RespSettings) -> Result<(), NodeError> {
        if self.accounts.has_configured_password() && settings.password.as_deref().is_none_or(str::is_empty) {
            let cause =
                "the settings no longer have a password; restore it, or restart the node to run without one";
            return Err(NodeError::BadSetting { setting: "password", cause: cause.to_owned() });
        }
        Ok(())
    }

    /// Replaces the users. A password is never removed, because the listeners stay open at addresses that may
    /// require one.
    pub(crate) fn reload_users(&self, settings: &RespSettings) {
        let password = settings.password.as_deref().filter(|password| !password.is_empty());
        if password.is_none() && self.accounts.is_protected() {
            tracing::warn!("the settings have no password; the current one remains until the node restarts");
        }
        self.accounts.reload_users(password, &settings.users);
    }

    pub(crate) fn child(&self) -> Option<ChildSpec> {
        self.server().as_ref().map(Server::child)
    }

    /// Closes the open connections. Call it after the acceptor has stopped.
    pub(crate) async fn shutdown(&self) {
        let server = self.server().take();
        if let Some(server) = server {
            server.close().await;
        }
    }
}
