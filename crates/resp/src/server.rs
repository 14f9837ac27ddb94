//! The server: a listener, I/O threads, limits and shutdown.
//!
//! It consists of supervised processes, shown in [`tree`]. One accepts connections and starts a process for
//! each on the thread with the fewest. A connection stays on its thread, so its commands run where its bytes
//! arrive and its state is not shared.

mod acceptor;
mod connection_slot;
mod heartbeat;
mod io_threads;
mod notifier;
mod tree;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mnemon_otp::{ChildSpec, System};
use mnemon_platform::net::BoundListener;
use mnemon_platform::thread::parallelism;
use mnemon_table::Catalog;
use mnemon_tls::{Acceptor, TlsSettings};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::bounds::Bounds;
use crate::error::RespError;
use crate::executor::Mode;
use crate::host::{Host, Settings};
use crate::keyspace::KeyspaceEvents;
use crate::protocol::Limits;
use crate::sentinel::{SENTINEL_PORT, SentinelSettings};
use crate::users::UserSpec;
use acceptor::{Transport, close_gracefully};
pub(crate) use connection_slot::ConnectionSlot;
pub use io_threads::IoThreads;
use tree::Plan;

/// How long the processes may take to start.
const START_WITHIN: Duration = Duration::from_secs(10);

/// Server configuration.
#[derive(Debug, Clone)]
pub struct ServerConfig {
    /// Where to listen; port 0 takes a free one. Default 127.0.0.1:7070.
    pub addr: SocketAddr,
    /// The number of I/O threads. More threads serve more clients in parallel and leave less CPU time for the
    /// rest of the process. Default: half the cores, at least one.
    pub threads: usize,
    /// The password of the user `default`. Default none: every client is trusted, so listen on loopback only.
    pub password: Option<String>,
    /// The address for Redis Cluster clients. Default none.
    pub cluster_addr: Option<SocketAddr>,
    /// Users other than `default`. Default none.
    pub users: Vec<UserSpec>,
    /// The TLS settings. By default TLS is disabled.
    pub tls: Option<TlsSettings>,
    /// Resource limits for clients.
    pub bounds: Bounds,
    /// The enabled keyspace events, which `CONFIG SET notify-keyspace-events` can change. Default none.
    pub keyspace_events: KeyspaceEvents,
    /// How Sentinel clients find the server. The port is that of `sentinel_addr`. Default none.
    pub sentinel: Option<SentinelSettings>,
    /// The address that answers as a sentinel. Default: with `sentinel`, port 26379 on the host of `addr`.
    pub sentinel_addr: Option<SocketAddr>,
    /// Limits for one request. Argument and request lengths are taken from `bounds`.
    pub limits: Limits,
}

impl Default for ServerConfig {
    fn default() -> Self {
        Self {
            addr: ([127, 0, 0, 1], 7070).into(),
            threads: (parallelism() / 2).max(1),
            password: None,
            cluster_addr: None,
            users: Vec::new(),
            tls: None,
            bounds: Bounds::default(),
            keyspace_events: KeyspaceEvents::default(),
            sentinel: None,
            sentinel_addr: None,
            limits: Limits::default(),
        }
    }
}

/// A server that runs until it is shut down or dropped.
///
/// ```
/// use std::io::{Read, Write};
/// use std::sync::Arc;
///
/// use mnemon_resp::{Server, ServerConfig};
/// use mnemon_store::SystemClock;
/// use mnemon_table::Catalog;
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
/// let config = ServerConfig { addr: "127.0.0.1:0".parse()?, ..ServerConfig::default() };
/// let server = Server::bind(config, catalog)?;
///
/// let mut client = std::net::TcpStream::connect(server.local_addr())?;
/// client.write_all(b"PING\r\n")?;
/// let mut reply = [0; 7];
/// client.read_exact(&mut reply)?;
/// assert_eq!(&reply, b"+PONG\r\n");
/// # Ok(())
/// # }
/// ```
pub struct Server {
    addr: SocketAddr,
    tls_addr: Option<SocketAddr>,
    cluster_addr: Option<SocketAddr>,
    sentinel_addr: Option<SocketAddr>,
    host: Arc<Host>,
    stop: watch::Sender<bool>,
    threads: Arc<IoThreads>,
    plan: Arc<Plan>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("addr", &self.addr).finish_non_exhaustive()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.plan.open_listeners.lock().clear();
    }
}

impl Server {
    /// Binds the listeners and starts the I/O threads and their processes in a new process system.
    ///
    /// # Errors
    /// Returns `Bind` if an address cannot be bound, `Tls` if the certificate or key is unusable, `Thread` if
    /// a thread cannot be created, and `Process` if a process does not start.
    pub fn bind(config: ServerConfig, catalog: Arc<Catalog>) -> Result<Self, RespError> {
        let threads = IoThreads::start(config.threads, &catalog)?;
        let server = Self::listen(config, catalog, threads)?;
        let Some(runtime) = server.plan.runtimes.first() else {
            return Err(RespError::Process("no I/O thread is available to run them".to_owned()));
        };
        let system = System::with(mnemon_otp::Settings::default(), runtime.clone());
        let (started, ready) = mnemon_platform::channel::channel();
        let spec = server.plan.spec();
        runtime.spawn(async move { started.send(spec.start(&system).await.map(drop)) });
        match ready.recv_timeout(START_WITHIN) {
            Ok(Ok(())) => Ok(server),
            Ok(Err(cause)) => Err(RespError::Process(cause.to_string())),
            Err(cause) => Err(RespError::Process(cause.to_string())),
        }
    }

    /// Listens, to serve clients on `threads` instead of `config.threads` new ones. Clients wait until the server's
    /// [`child`](Self::child) is started.
    ///
    /// # Errors
    /// Returns `Bind` if an address cannot be bound, and `Tls` if the certificate or key is unusable.
    pub fn listen(
        config: ServerConfig,
        catalog: Arc<Catalog>,
        threads: Arc<IoThreads>,
    ) -> Result<Self, RespError> {
        let tls = config.tls.clone().map(|tls| Acceptor::new(tls, &[])).transpose()?.map(Arc::new);
        let secure_addr = config.tls.as_ref().and_then(|tls| tls.addr);
        let (listener, addr) = listen(config.addr)?;
        let is_secure = tls.is_some() && secure_addr.is_none();
        let mut open_listeners = vec![(listener, Transport { is_secure, mode: Mode::Standalone })];
        let mut listen_at = |wanted: Option<SocketAddr>, is_secure, mode| {
            let Some((listener, addr)) = wanted.map(listen).transpose()? else { return Ok(None) };
            open_listeners.push((listener, Transport { is_secure, mode }));
            Ok::<_, RespError>(Some(addr))
        };
        let tls_addr = listen_at(secure_addr, true, Mode::Standalone)?.or(tls.as_ref().map(|_| addr));
        let cluster_addr = listen_at(config.cluster_addr, false, Mode::Cluster)?;
        let usual = config.sentinel.as_ref().map(|_| SocketAddr::new(addr.ip(), SENTINEL_PORT));
        let sentinel_addr = listen_at(config.sentinel_addr.or(usual), is_secure, Mode::Sentinel)?;
        let runtimes = threads.runtimes().to_vec();
        let ServerConfig { password, users, bounds, keyspace_events, sentinel, limits, .. } = config;
        let sentinel =
            sentinel.zip(sentinel_addr).map(|(of, addr)| SentinelSettings { port: addr.port(), ..of });
        let settings =
            Settings { addr, password, users, threads: runtimes.len(), bounds, keyspace_events, sentinel };
        let host = Arc::new(Host::new(catalog, settings));
        let (stop, stopped) = watch::channel(false);
        threads.serve(&host);
        let open_listeners = Mutex::new(open_listeners);
        let plan = Arc::new(Plan { host: host.clone(), limits, tls, runtimes, open_listeners, stopped });
        Ok(Self { addr, tls_addr, cluster_addr, sentinel_addr, host, stop, threads, plan })
    }

    /// The server's supervision tree, as a child specification. Its processes run on the server's own I/O
    /// threads, not on the runtime of the process system. They have fixed registered names, so a system can
    /// hold only one server.
    #[must_use]
    pub fn child(&self) -> ChildSpec {
        ChildSpec::supervisor("resp", self.plan.spec())
    }

    /// The listen address.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// The TLS address, if TLS is enabled.
    #[must_use]
    pub fn tls_addr(&self) -> Option<SocketAddr> {
        self.tls_addr
    }

    /// The address that answers as a sentinel, if enabled.
    #[must_use]
    pub fn sentinel_addr(&self) -> Option<SocketAddr> {
        self.sentinel_addr
    }

    /// The address for Redis Cluster clients, if enabled.
    #[must_use]
    pub fn cluster_addr(&self) -> Option<SocketAddr> {
        self.cluster_addr
    }

    /// The state shared by the clients, including settings and counters.
    #[must_use]
    pub fn host(&self) -> &Arc<Host> {
        &self.host
    }

    /// Stops listening, replies to the commands already received, and closes all connections. The I/O threads continue.
    pub async fn close(&self) {
        self.stop.send_replace(true);
        self.plan.open_listeners.lock().clear();
        close_gracefully(&self.host).await;
    }

    /// Like [`close`](Self::close), but also [stops](IoThreads::stop) the threads. Must run inside a tokio runtime with
    /// a timer. Dropping the server and its threads does the same without waiting.
    ///
    /// # Errors
    /// Returns `ShutdownTimeout` if some threads are still running after five seconds.
    pub async fn shutdown(self) -> Result<(), RespError> {
        self.stop.send_replace(true);
        self.plan.open_listeners.lock().clear();
        self.threads.stop().await
    }
}

/// Opens a listener and returns it with its bound address.
fn listen(address: SocketAddr) -> Result<(BoundListener, SocketAddr), RespError> {
    let listener = BoundListener::bind(address).map_err(|cause| RespError::Bind { address, cause })?;
    let address = listener.local_addr();
    Ok((listener, address))
}
