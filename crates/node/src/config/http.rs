//! Settings for the HTTP server: health checks, metrics and the operator API.

use std::net::SocketAddr;
use std::sync::Arc;

use mnemon_http::{AlarmLimit, AlarmRule, Fetcher, LogBuffer, RoleSpec};
use mnemon_resp::TlsSettings;

use super::NodeBuilder;

#[derive(Default)]
pub(crate) struct HttpSettings {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) tls: Option<TlsSettings>,
    pub(crate) hosts: Vec<String>,
    pub(crate) fetcher: Option<Arc<dyn Fetcher>>,
    pub(crate) logs: Option<LogBuffer>,
    pub(crate) allocations: Option<fn() -> u64>,
    /// The users' roles for the HTTP API.
    pub(crate) roles: Vec<RoleSpec>,
    pub(crate) alarms: Vec<AlarmLimit>,
    pub(crate) rules: Vec<AlarmRule>,
}

impl NodeBuilder {
    /// Assigns a user's role for the HTTP API and the console, in addition to its table permissions. Default:
    /// `default` is an admin, and all other users are refused.
    #[must_use]
    pub fn role(mut self, role: RoleSpec) -> Self {
        self.servers.operators.roles.push(role);
        self
    }

    /// Serves health checks, metrics and the operator API over HTTP on this address. Port 0 selects a free
    /// port. The server runs on the tokio runtime that starts the node. It exposes table names and sizes, so
    /// without a password use a loopback address unless the network is trusted. Default: no server.
    #[must_use]
    pub fn http(mut self, address: SocketAddr) -> Self {
        self.servers.operators.address = Some(address);
        self
    }

    /// Serves HTTPS, either on the address of [`NodeBuilder::http`] or on a separate one. Default: no TLS.
    #[must_use]
    pub fn http_tls(mut self, settings: TlsSettings) -> Self {
        self.servers.operators.tls = Some(settings);
        self
    }

    /// Host names accepted in HTTP requests while no password is set. Default: only `localhost` and IP
    /// addresses, which prevents DNS rebinding attacks from web pages.
    #[must_use]
    pub fn http_hosts(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.servers.operators.hosts = names.into_iter().map(Into::into).collect();
        self
    }

    /// Sets the client that `GET /api/v1/fetch` uses to fetch from other HTTP services. Default: none.
    #[must_use]
    pub fn http_fetcher(mut self, fetcher: Arc<dyn Fetcher>) -> Self {
        self.servers.operators.fetcher = Some(fetcher);
        self
    }

    /// Shows this buffer as the node's log in the console, including the consoles of other cluster nodes.
    /// Default: none.
    #[must_use]
    pub fn logs(mut self, logs: LogBuffer) -> Self {
        self.servers.operators.logs = Some(logs);
        self
    }

    /// Reports the result of `allocations` as `mnemon_allocations_total`. Default: there is no such metric.
    #[must_use]
    pub fn allocation_counter(mut self, allocations: fn() -> u64) -> Self {
        self.servers.operators.allocations = Some(allocations);
        self
    }
}
