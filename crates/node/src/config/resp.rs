//! Settings for Redis clients: addresses, users and limits.

use std::net::SocketAddr;

use mnemon_resp::{Bounds, Endpoint, KeyspaceEvents, TlsSettings, UserSpec};

use super::NodeBuilder;
use super::checking::Checked;
use crate::users;

#[derive(Default)]
pub(crate) struct RespSettings {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) threads: Option<usize>,
    pub(crate) password: Option<String>,
    pub(crate) users: Vec<UserSpec>,
    pub(crate) tls: Option<TlsSettings>,
    pub(crate) bounds: Bounds,
    pub(crate) keyspace_events: KeyspaceEvents,
    pub(crate) sentinel: Option<String>,
    pub(crate) sentinel_address: Option<SocketAddr>,
    /// The addresses that Sentinel clients are given for the ordinary port and for the Sentinel port.
    pub(crate) announced: [Option<Endpoint>; 2],
    /// The listen address for Redis Cluster clients.
    pub(crate) cluster_address: Option<SocketAddr>,
}

impl RespSettings {
    pub(super) fn check(&self, is_in_cluster: bool) -> Checked {
        if self.threads == Some(0) {
            return Err(("resp_threads", "at least one thread is required".to_owned()));
        }
        if self.bounds.max_clients == 0 {
            return Err(("max_clients", "at least one client must be allowed".to_owned()));
        }
        if self.cluster_address.is_some() && (!is_in_cluster || self.address.is_none()) {
            let cause = "serving Redis Cluster clients requires both the `cluster` and `resp` settings";
            return Err(("resp_cluster", cause.to_owned()));
        }
        if self.sentinel.as_ref().is_some_and(|name| name.is_empty() || name.contains(char::is_whitespace)) {
            return Err(("sentinel", "the master name must be one word, such as mymaster".to_owned()));
        }
        if self.sentinel.is_none()
            && (self.sentinel_address.is_some() || self.announced.iter().any(Option::is_some))
        {
            return Err((
                "sentinel",
                "a Sentinel port or an announced address requires a master name".to_owned(),
            ));
        }
        users::check(self.password.as_deref(), &self.users)
    }
}

impl NodeBuilder {
    /// Serves Redis clients on this address. Port 0 selects a free port. Without a password every client has
    /// full access, so use a loopback address in that case. Default: no server; the node is embedded only.
    #[must_use]
    pub fn resp(mut self, address: SocketAddr) -> Self {
        self.servers.clients.address = Some(address);
        self
    }

    /// Number of threads that serve Redis clients. More threads handle more concurrent requests, and each
    /// uses some memory. Default: half the cores (at least one), leaving the rest to the embedding program.
    #[must_use]
    pub fn resp_threads(mut self, threads: usize) -> Self {
        self.servers.clients.threads = Some(threads);
        self
    }

    /// Maximum number of concurrent Redis clients. Further clients receive an error and are disconnected.
    /// Default: 10,000, as in Redis.
    #[must_use]
    pub fn max_clients(mut self, clients: usize) -> Self {
        self.servers.clients.bounds.max_clients = clients;
        self
    }

    /// The password of the `default` user, which has full access. A running node keeps only its SHA-256 hash.
    /// Default: none, so every client is trusted.
    #[must_use]
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.servers.clients.password = Some(password.into());
        self
    }

    /// Adds a user with permissions on specific tables, alongside the user of [`NodeBuilder::password`].
    /// Default: none.
    #[must_use]
    pub fn user(mut self, user: UserSpec) -> Self {
        self.servers.clients.users.push(user);
        self
    }

    /// Serves Redis clients over TLS. Default: no TLS.
    #[must_use]
    pub fn tls(mut self, settings: TlsSettings) -> Self {
        self.servers.clients.tls = Some(settings);
        self
    }

    /// Resource limits for Redis clients, including [`NodeBuilder::max_clients`]. Default: see [`Bounds`].
    #[must_use]
    pub fn bounds(mut self, bounds: Bounds) -> Self {
        self.servers.clients.bounds = bounds;
        self
    }

    /// The keyspace events published to Redis clients, like Redis's `notify-keyspace-events`. Clients can
    /// override this with `CONFIG SET` until the node stops. Default: none.
    #[must_use]
    pub fn keyspace_events(mut self, events: KeyspaceEvents) -> Self {
        self.servers.clients.keyspace_events = events;
        self
    }

    /// Answers Sentinel clients that ask for the master with this name. The node then disconnects its Redis clients
    /// when it is cut off from the cluster. Default: off.
    #[must_use]
    pub fn sentinel(mut self, name: impl Into<String>) -> Self {
        self.servers.clients.sentinel = Some(name.into());
        self
    }

    /// The address for [`sentinel`](Self::sentinel). Default: port 26379 on the host of [`resp`](Self::resp).
    #[must_use]
    pub fn resp_sentinel(mut self, address: SocketAddr) -> Self {
        self.servers.clients.sentinel_address = Some(address);
        self
    }

    /// The address at which Sentinel clients reach [`resp`](Self::resp), if they cannot use the host of the cluster address.
    #[must_use]
    pub fn announce_resp(mut self, host: impl Into<String>, port: u16) -> Self {
        self.servers.clients.announced[0] = Some((host.into(), port));
        self
    }

    /// Like [`announce_resp`](Self::announce_resp), for [`resp_sentinel`](Self::resp_sentinel).
    #[must_use]
    pub fn announce_sentinel(mut self, host: impl Into<String>, port: u16) -> Self {
        self.servers.clients.announced[1] = Some((host.into(), port));
        self
    }

    /// Serves Redis Cluster clients on this address. They can use `db0` if it is partitioned. Requires
    /// [`cluster`](Self::cluster) and [`resp`](Self::resp). Default: none.
    #[cfg(feature = "cluster")]
    #[must_use]
    pub fn resp_cluster(mut self, address: SocketAddr) -> Self {
        self.servers.clients.cluster_address = Some(address);
        self
    }
}
