//! The server: its configuration, listener and supervision tree.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use mnemon_etf::Limits;
use mnemon_otp::{ChildSpec, DynamicSpec, Strategy, Supervisor, SupervisorSpec, System};
use mnemon_table::Catalog;

use crate::acceptor::{self, Acceptor, PEERS};
use crate::connections::Connections;
use crate::cookie::Cookie;
use crate::dialling::{self, Dialer};
use crate::error::ErlangError;
use crate::functions::Functions;
use crate::handshake::Identity;
use crate::node_name::NodeName;
use crate::own_epmd;
use crate::peer::ConnectionLimits;
use crate::registration::{self, Registration};
use crate::rights::Rights;
use crate::service::Service;
use crate::sweeper;
use crate::tables::Tables;

/// The number of restarts tolerated within [`RESTARTS_WITHIN`]. No child depends on another child's state.
const RESTARTS: u32 = 20;
const RESTARTS_WITHIN: Duration = Duration::from_secs(10);
/// The default limit on a message and on a reply.
pub(crate) const DEFAULT_MAX_BYTES: usize = 64 << 20;

/// The server configuration, including limits on the resources that Erlang nodes can use.
#[derive(Clone, Debug)]
pub struct ErlangConfig {
    /// This node's Erlang node name.
    pub name: NodeName,
    /// The cookie that authenticates nodes.
    pub cookie: Cookie,
    /// The listen address. Port 0 selects a free port, which is published through EPMD. Default 127.0.0.1:0.
    pub addr: SocketAddr,
    /// The address of EPMD, which must run on this machine. Default 127.0.0.1:4369.
    pub epmd: SocketAddr,
    /// Whether the node itself answers lookups at `epmd`, for a machine or container without EPMD. Default `false`.
    pub own_epmd: bool,
    /// Nodes to connect to proactively, so that they notice when this node comes up. Default: none; nodes
    /// connect when they have a request.
    pub connect: Vec<NodeName>,
    /// Functions that Erlang nodes may call in addition to the table functions. Default: none.
    pub functions: Functions,
    /// The maximum number of connected nodes. Further connections are closed. Default 1,024.
    pub max_nodes: usize,
    /// The maximum size of a message. Larger messages are rejected. Default 64 MiB.
    pub max_message_bytes: usize,
    /// The maximum size of a reply. A request that exceeds it gets an error. Default 64 MiB.
    pub max_answer_bytes: usize,
    /// How long a node may be silent before it is considered down, like Erlang's `net_ticktime`. Default 60
    /// s.
    pub tick_time: Duration,
}

impl ErlangConfig {
    /// The default configuration for this name and cookie.
    #[must_use]
    pub fn new(name: NodeName, cookie: Cookie) -> Self {
        Self {
            name,
            cookie,
            addr: ([127, 0, 0, 1], 0).into(),
            epmd: ([127, 0, 0, 1], 4_369).into(),
            own_epmd: false,
            connect: Vec::new(),
            functions: Functions::default(),
            max_nodes: 1_024,
            max_message_bytes: DEFAULT_MAX_BYTES,
            max_answer_bytes: DEFAULT_MAX_BYTES,
            tick_time: Duration::from_secs(60),
        }
    }
}

/// A server with a bound listener. Its processes run once its [`child`](Self::child) is started under a
/// supervisor, or the server is started standalone. A system can have only one, because the processes have
/// registered names.
#[derive(Clone)]
pub struct ErlangServer {
    addr: SocketAddr,
    max_nodes: usize,
    registration: Registration,
    own_epmd: Option<Arc<TcpListener>>,
    dialling: Vec<Dialer>,
    acceptor: Arc<Acceptor>,
    service: Arc<Service>,
}

impl ErlangServer {
    /// Binds the listener. Connections wait until the processes are started.
    ///
    /// # Errors
    /// `Bind`, `NoRandomness`.
    pub fn bind(
        config: ErlangConfig,
        catalog: Arc<Catalog>,
        rights: Arc<dyn Rights>,
    ) -> Result<Self, ErlangError> {
        let (listener, addr) = listen(config.addr)?;
        let own_epmd = if config.own_epmd { Some(Arc::new(listen(config.epmd)?.0)) } else { None };
        let registration =
            Registration { epmd: config.epmd, name: config.name.short().into(), port: addr.port() };
        let tables = Tables::new(catalog, rights, config.max_answer_bytes);
        let limits = Limits { bytes: config.max_message_bytes, ..Limits::default() };
        let identity = Identity::new(config.name, config.cookie)?;
        let origin = (identity.name.as_str(), identity.creation);
        let service = Arc::new(Service::new(origin, tables, config.functions, limits));
        let connection_limits = ConnectionLimits {
            read_timeout: config.tick_time + config.tick_time / 4,
            write_within: config.tick_time,
            idle: config.tick_time / 4,
            max_message_bytes: config.max_message_bytes,
        };
        let connections = Arc::new(Connections::new(identity, service.clone(), connection_limits));
        let dial = |node| Dialer { node, epmd_port: config.epmd.port(), connections: connections.clone() };
        let dialling = config.connect.into_iter().map(dial).collect();
        let acceptor = Arc::new(Acceptor { listener, connections, admitted: AtomicU64::new(0) });
        Ok(Self { addr, max_nodes: config.max_nodes, registration, own_epmd, dialling, acceptor, service })
    }

    /// The listen address.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// The child specification for running the server under a supervisor.
    #[must_use]
    pub fn child(&self) -> ChildSpec {
        ChildSpec::supervisor("erlang", self.tree())
    }

    /// Starts the server without a parent supervisor.
    ///
    /// # Errors
    /// `Start`.
    pub async fn start(&self, system: &System) -> Result<Supervisor, ErlangError> {
        Ok(self.tree().start(system).await?)
    }

    fn tree(&self) -> SupervisorSpec {
        let peers = DynamicSpec::new().max_children(self.max_nodes).name(PEERS);
        let epmd = match &self.own_epmd {
            Some(listener) => own_epmd::child(listener.clone(), self.registration.clone()),
            None => registration::child(self.registration.clone()),
        };
        let tree = SupervisorSpec::new(Strategy::OneForOne)
            .name("erlang")
            .intensity(RESTARTS, RESTARTS_WITHIN)
            .child(ChildSpec::dynamic("peers", peers))
            .child(acceptor::child(self.acceptor.clone()))
            .child(epmd)
            .child(sweeper::child(self.service.clone()));
        self.dialling.iter().cloned().map(dialling::child).fold(tree, SupervisorSpec::child)
    }
}

/// Returns the listener with its actual address.
fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), ErlangError> {
    let bind = |listener: TcpListener| {
        let bound = listener.set_nonblocking(true).and_then(|()| listener.local_addr())?;
        Ok((listener, bound))
    };
    TcpListener::bind(address).and_then(bind).map_err(|cause| ErlangError::Bind { address, cause })
}

impl std::fmt::Debug for ErlangServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ErlangServer").field("addr", &self.addr).finish_non_exhaustive()
    }
}
