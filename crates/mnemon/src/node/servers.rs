//! Optional network listeners: Redis, HTTP, the line protocol and Erlang distribution. Each is a cargo
//! feature.

#[cfg(any(feature = "resp", feature = "line", feature = "replication"))]
use std::net::SocketAddr;

#[cfg(feature = "erlang")]
use mnemon_node::ErlangConfig;
#[cfg(feature = "http")]
use mnemon_node::{LogBuffer, RoleSpec};
#[cfg(feature = "resp")]
use mnemon_node::{TlsSettings, UserSpec};

#[cfg(any(feature = "resp", feature = "line"))]
use super::{Node, NodeBuilder};
#[cfg(feature = "line")]
use crate::Placement;

#[cfg(feature = "resp")]
impl NodeBuilder {
    /// Serves Redis clients on this address; port 0 selects a free port. Without a
    /// [`password`](Self::password) every client has full access, so use a loopback address in that case.
    /// Default: none (in-process access only).
    #[doc(alias = "port")]
    #[doc(alias = "redis")]
    #[doc(alias = "listen")]
    #[doc(alias = "bind")]
    pub fn resp(self, address: SocketAddr) -> Self {
        Self(self.0.resp(address))
    }

    /// The number of threads that serve Redis clients. More threads handle more concurrent requests and use
    /// more memory. Default: half the cores (at least one), leaving the rest to the application.
    pub fn resp_threads(self, threads: usize) -> Self {
        Self(self.0.resp_threads(threads))
    }

    /// The maximum number of concurrent Redis clients. Further clients receive an error and are disconnected.
    /// Default: 10,000.
    pub fn max_clients(self, clients: usize) -> Self {
        Self(self.0.max_clients(clients))
    }

    /// The password for HTTP requests and for Redis clients that give no user name. It grants full access.
    /// Default: none.
    #[doc(alias = "requirepass")]
    #[doc(alias = "auth")]
    pub fn password(self, password: impl Into<String>) -> Self {
        Self(self.0.password(password))
    }

    /// Adds a user with permissions on specific tables, in addition to the default user of
    /// [`password`](Self::password). Default: none.
    ///
    /// ```
    /// # fn main() -> Result<(), String> {
    /// let node = mnemon::Node::builder().password("of operators").user("ada:open sesame:rw:orders*".parse()?);
    /// # drop(node);
    /// # Ok(()) }
    /// ```
    pub fn user(self, user: UserSpec) -> Self {
        Self(self.0.user(user))
    }

    /// Serves Redis clients over TLS. Default: plaintext only.
    pub fn tls(self, settings: TlsSettings) -> Self {
        Self(self.0.tls(settings))
    }
}

#[cfg(feature = "http")]
impl NodeBuilder {
    /// Grants a user a role for HTTP and the console, in addition to its table permissions. By default the
    /// user `default` is an admin and other users have no HTTP access.
    ///
    /// ```
    /// # fn main() -> Result<(), String> {
    /// let node = mnemon::Node::builder().password("of operators").user("ada:open sesame:rw:orders*".parse()?).role("ada=viewer".parse()?);
    /// # drop(node);
    /// # Ok(()) }
    /// ```
    pub fn role(self, role: RoleSpec) -> Self {
        Self(self.0.role(role))
    }

    /// Serves health checks, Prometheus metrics and the admin API on this address; port 0 selects a free
    /// port. `mnemon ctl` and `mnemon check` connect to it. Default: none.
    #[doc(alias = "metrics")]
    #[doc(alias = "prometheus")]
    #[doc(alias = "health")]
    pub fn http(self, address: SocketAddr) -> Self {
        Self(self.0.http(address))
    }

    /// Shows the log lines captured by this `tracing` layer in the console of every cluster node. By default
    /// this node's logs do not appear there.
    pub fn logs(self, logs: LogBuffer) -> Self {
        Self(self.0.logs(logs))
    }

    /// Serves HTTPS, either on the [`http`](Self::http) address or on a separate one. Default: plaintext
    /// only.
    pub fn http_tls(self, settings: TlsSettings) -> Self {
        Self(self.0.http_tls(settings))
    }

    /// Host names that HTTP requests may use when no password is set. Default: only `localhost` and IP
    /// addresses.
    pub fn http_hosts(self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self(self.0.http_hosts(names))
    }
}

#[cfg(feature = "line")]
impl NodeBuilder {
    /// Serves the key-value line protocol on this address; port 0 selects a free port. The protocol has no
    /// authentication. Default: none.
    pub fn line(self, address: SocketAddr) -> Self {
        Self(self.0.line(address))
    }

    /// Stores line protocol buckets in tables named `line.NAME`, which outlive the protocol's processes. By
    /// default each bucket is a process.
    pub fn line_tables(self, on: bool) -> Self {
        Self(self.0.line_tables(on))
    }

    /// The placement of the line protocol's tables. Default: the node's default placement.
    pub fn line_copies(self, placement: Placement) -> Self {
        Self(self.0.line_copies(placement))
    }

    /// Splits each line protocol table into this number of partitions, replicated according to
    /// [`line_copies`](Self::line_copies). Default: not partitioned.
    pub fn line_partitions(self, partitions: u32) -> Self {
        Self(self.0.line_partitions(partitions))
    }
}

#[cfg(feature = "erlang")]
impl NodeBuilder {
    /// Lets Erlang and Elixir nodes with the same cookie call tables as registered processes, and call this
    /// program's functions with `rpc:call`. The traffic is not encrypted. See `docs/reference/erlang.md` in the
    /// repository. Default: disabled.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::erlang::{Cookie, ErlangConfig, Functions};
    /// use mnemon::{Node, Term};
    ///
    /// // rpc:call('shop@127.0.0.1', shop, total, [2, 3])
    /// let functions = Functions::default().add("shop", "total", async |arguments: Vec<Term>| match *arguments {
    ///     [Term::Int(price), Term::Int(count)] => Ok(Term::Int(price * count)),
    ///     _ => Err(Term::atom("badarg")),
    /// });
    /// let config = ErlangConfig::new("shop@127.0.0.1".parse()?, Cookie::new("open sesame")?);
    /// let config = ErlangConfig { functions, ..config };
    /// let node = Node::builder().erlang(config).erlang_user("default").start().await?;
    /// assert!(node.erlang_addr().is_some());
    /// # node.shutdown().await;
    /// # Ok(()) }
    /// ```
    #[doc(alias = "elixir")]
    #[doc(alias = "beam")]
    pub fn erlang(self, config: ErlangConfig) -> Self {
        Self(self.0.erlang(config))
    }

    /// The user whose table permissions apply to Erlang nodes: one added with [`user`](Self::user), or
    /// `default` for full access. By default Erlang nodes have no table permissions.
    pub fn erlang_user(self, name: impl Into<String>) -> Self {
        Self(self.0.erlang_user(name))
    }
}

/// The node's listen addresses, with the ports actually bound.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Addresses {
    #[cfg(feature = "resp")]
    resp: Option<SocketAddr>,
    #[cfg(feature = "resp")]
    tls: Option<SocketAddr>,
    #[cfg(feature = "resp")]
    sentinel: Option<SocketAddr>,
    #[cfg(feature = "http")]
    http: Option<SocketAddr>,
    #[cfg(feature = "http")]
    https: Option<SocketAddr>,
    #[cfg(feature = "line")]
    line: Option<SocketAddr>,
    #[cfg(feature = "erlang")]
    erlang: Option<SocketAddr>,
    #[cfg(feature = "replication")]
    pub(super) cluster: Option<SocketAddr>,
}

impl Addresses {
    #[cfg_attr(
        not(any(feature = "resp", feature = "line")),
        allow(unused_variables, reason = "`node` is unused when no server feature is enabled")
    )]
    pub(super) fn of(node: &mnemon_node::Node) -> Self {
        Self {
            #[cfg(feature = "resp")]
            resp: node.resp_addr(),
            #[cfg(feature = "resp")]
            tls: node.tls_addr(),
            #[cfg(feature = "resp")]
            sentinel: node.sentinel_addr(),
            #[cfg(feature = "http")]
            http: node.http_addr(),
            #[cfg(feature = "http")]
            https: node.https_addr(),
            #[cfg(feature = "line")]
            line: node.line_addr(),
            #[cfg(feature = "erlang")]
            erlang: node.erlang_addr(),
            #[cfg(feature = "replication")]
            cluster: node.cluster_addr(),
        }
    }
}

#[cfg(feature = "resp")]
impl Node {
    /// The bound address for Redis clients, or `None` if they are not served.
    #[must_use]
    pub fn resp_addr(&self) -> Option<SocketAddr> {
        self.addresses().resp
    }

    /// The bound address for Redis clients over TLS, or `None` if TLS is disabled.
    #[must_use]
    pub fn tls_addr(&self) -> Option<SocketAddr> {
        self.addresses().tls
    }

    /// The bound address of the Sentinel port, or `None` if there is none.
    #[must_use]
    pub fn sentinel_addr(&self) -> Option<SocketAddr> {
        self.addresses().sentinel
    }
}

#[cfg(feature = "http")]
impl Node {
    /// The bound address for health checks, metrics and the admin API, or `None` if HTTP is disabled.
    #[must_use]
    pub fn http_addr(&self) -> Option<SocketAddr> {
        self.addresses().http
    }

    /// The bound HTTPS address, or `None` if HTTPS is disabled.
    #[must_use]
    pub fn https_addr(&self) -> Option<SocketAddr> {
        self.addresses().https
    }
}

#[cfg(feature = "line")]
impl Node {
    /// The bound address of the line protocol, or `None` if it is disabled.
    #[must_use]
    pub fn line_addr(&self) -> Option<SocketAddr> {
        self.addresses().line
    }
}

#[cfg(feature = "erlang")]
impl Node {
    /// The address for Erlang nodes, as registered with EPMD, or `None` if Erlang distribution is disabled.
    #[must_use]
    pub fn erlang_addr(&self) -> Option<SocketAddr> {
        self.addresses().erlang
    }
}
