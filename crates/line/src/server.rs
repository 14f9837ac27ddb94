//! The line server: its configuration, listener and supervision tree.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use mnemon_otp::{ChildSpec, DynamicSpec, EventManager, Strategy, Supervisor, SupervisorSpec, System};
use mnemon_table::Catalog;
use mnemon_table::schema::Placement;

use crate::acceptor::{self, Acceptor, CLIENTS};
use crate::buckets::{BucketEvent, Buckets, EVENTS, SUPERVISOR};
use crate::error::LineError;
use crate::registrar;

/// The restarts allowed within [`RESTARTS_WITHIN`]. The components share no state, so several may fail at
/// once.
const RESTARTS: u32 = 20;
const RESTARTS_WITHIN: Duration = Duration::from_secs(10);

/// How buckets are stored.
#[derive(Clone, Default)]
pub enum Backing {
    /// In a process that owns the keys and values. The data is lost when the process exits.
    #[default]
    Process,
    /// In the table `line.NAME` of this catalog. Access needs no bucket process, other listeners can see the
    /// table, and it outlives this server.
    Table(Arc<Catalog>),
}

/// The server's configuration. Its limits bound the resources that clients can use.
#[derive(Clone)]
pub struct LineConfig {
    /// The listen address. Port 0 selects a free port. Default 127.0.0.1:4040.
    pub addr: SocketAddr,
    /// How buckets are stored. Default: in processes.
    pub backing: Backing,
    /// The cluster nodes that hold the buckets' tables. Default: the default placement for tables.
    pub copies: Option<Placement>,
    /// The number of partitions of each bucket table. Default: not partitioned.
    pub partitions: Option<u32>,
    /// The maximum number of concurrent clients. Further clients receive `ERROR` and are disconnected.
    /// Default 1,024.
    pub max_clients: usize,
    /// The maximum number of buckets. Default 10,000.
    pub max_buckets: usize,
    /// The maximum number of keys per bucket. Default 1,000,000.
    pub max_keys: usize,
    /// The maximum line length in bytes, excluding the terminator. Default 64 KiB.
    pub max_line_bytes: usize,
    /// The maximum number of subscriptions per client. Default 64.
    pub max_subscriptions: usize,
    /// The maximum number of changes queued for a slow client. On overflow, the client receives `ERROR` and
    /// is disconnected. Default 256.
    pub subscriber_queue: usize,
    /// How long a write to a client may make no progress. Default 30 s.
    pub write_within: Duration,
}

impl Default for LineConfig {
    fn default() -> Self {
        Self {
            addr: ([127, 0, 0, 1], 4040).into(),
            backing: Backing::Process,
            copies: None,
            partitions: None,
            max_clients: 1_024,
            max_buckets: 10_000,
            max_keys: 1_000_000,
            max_line_bytes: 64 << 10,
            max_subscriptions: 64,
            subscriber_queue: 256,
            write_within: Duration::from_secs(30),
        }
    }
}

/// The limits for one client.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) max_line_bytes: usize,
    pub(crate) max_subscriptions: usize,
    pub(crate) subscriber_queue: usize,
    pub(crate) write_within: Duration,
}

/// A server with a bound listener. Its processes run once its [`child`](Self::child) is started under a
/// supervisor, or the server is started standalone. A system can have only one, because its processes have
/// fixed names.
///
/// ```
/// use mnemon_line::{LineConfig, LineServer};
/// use mnemon_otp::System;
/// use tokio::io::{AsyncReadExt, AsyncWriteExt};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let server = LineServer::bind(&system, LineConfig { addr: "127.0.0.1:0".parse()?, ..Default::default() })?;
/// server.start(&system).await?;
///
/// let mut client = tokio::net::TcpStream::connect(server.local_addr()).await?;
/// client.write_all(b"CREATE shopping\nPUT shopping eggs 3\nGET shopping eggs\n").await?;
/// let mut replies = [0; 15];
/// client.read_exact(&mut replies).await?;
/// assert_eq!(&replies, b"OK\r\nOK\r\n3\r\nOK\r\n");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct LineServer {
    addr: SocketAddr,
    max_clients: usize,
    acceptor: Arc<Acceptor>,
}

impl LineServer {
    /// Binds the listener. Connections wait until the processes are started.
    ///
    /// # Errors
    /// `Bind`.
    pub fn bind(system: &System, config: LineConfig) -> Result<Self, LineError> {
        let refused = |cause| LineError::Bind { address: config.addr, cause };
        let listener = std::net::TcpListener::bind(config.addr).map_err(refused)?;
        listener.set_nonblocking(true).map_err(refused)?;
        let addr = listener.local_addr().map_err(refused)?;
        let limits = Limits {
            max_line_bytes: config.max_line_bytes,
            max_subscriptions: config.max_subscriptions,
            subscriber_queue: config.subscriber_queue,
            write_within: config.write_within,
        };
        let buckets = Buckets::new(system, &config);
        let acceptor = Arc::new(Acceptor { listener, buckets, limits, clients: AtomicU64::new(0) });
        Ok(Self { addr, max_clients: config.max_clients, acceptor })
    }

    /// Returns the bound address.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// The buckets.
    #[must_use]
    pub fn buckets(&self) -> &Buckets {
        &self.acceptor.buckets
    }

    /// Returns the child specification for a supervisor in the system passed to [`bind`](Self::bind).
    #[must_use]
    pub fn child(&self) -> ChildSpec {
        ChildSpec::supervisor("line", self.tree())
    }

    /// Starts the server's processes without a parent supervisor.
    ///
    /// # Errors
    /// `Start`.
    pub async fn start(&self, system: &System) -> Result<Supervisor, LineError> {
        Ok(self.tree().start(system).await?)
    }

    fn tree(&self) -> SupervisorSpec {
        let events = ChildSpec::server_with("events", || EventManager::<BucketEvent>::begin().name(EVENTS));
        let buckets = DynamicSpec::new().name(SUPERVISOR);
        let clients = DynamicSpec::new().max_children(self.max_clients).name(CLIENTS);
        SupervisorSpec::new(Strategy::OneForOne)
            .name("line")
            .intensity(RESTARTS, RESTARTS_WITHIN)
            .child(events)
            .child(ChildSpec::dynamic("buckets", buckets))
            .child(registrar::child(self.buckets()))
            .child(ChildSpec::dynamic("clients", clients))
            .child(acceptor::child(self.acceptor.clone()))
    }
}

impl std::fmt::Debug for LineServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LineServer").field("addr", &self.addr).finish_non_exhaustive()
    }
}
