//! The server: its configuration, listeners and supervision.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use mnemon_otp::{ChildSpec, ExitReason, Strategy, Supervisor, SupervisorSpec, System};
use mnemon_platform::net::BoundListener;
use mnemon_tls::TlsSettings;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::acceptor::{AcceptorState, Listeners};
use crate::audit::AuditLog;
use crate::connection::ConnectionServer;
use crate::error::HttpError;
use crate::metrics::HttpStats;
use crate::monitored_node::MonitoredNode;
use crate::paths::router;
use crate::route::Shared;

/// The server configuration, including limits on the resources that a client can use.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    /// The listen address. Port 0 selects a free port. Default 127.0.0.1:7072.
    pub addr: SocketAddr,
    /// HTTPS, either on `addr` or on a separate address. Default none.
    pub tls: Option<TlsSettings>,
    /// Host names that requests may use while no password is set, in addition to `localhost` and IP
    /// addresses. Default none.
    pub hosts: Vec<String>,
    /// The file that persists the audit log across restarts. Default none: the log is held in memory only.
    /// Ignored if the node provides an [audit log](MonitoredNode::audit_log).
    pub audit: Option<PathBuf>,
    /// The maximum number of connections. Further ones are closed immediately. Each uses about 20 KB.
    /// Default 256.
    pub max_connections: usize,
    /// The maximum size of a request head, at least 8 KiB. Default 16 KiB.
    pub max_head_bytes: usize,
    /// The timeout for receiving a request head, which also limits idle connections. Also the longest allowed
    /// pause in a request body. Default 30 s.
    pub head_within: Duration,
    /// The timeout for producing a response. Default 10 s.
    pub answer_within: Duration,
    /// How long a connection accepts new requests. Also how long a client may stop reading a response before
    /// it is disconnected. A slow reader receives the whole response. Default 10 min.
    pub connection_within: Duration,
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self {
            addr: ([127, 0, 0, 1], 7072).into(),
            tls: None,
            hosts: Vec::new(),
            audit: None,
            max_connections: 256,
            max_head_bytes: 16 << 10,
            head_within: Duration::from_secs(30),
            answer_within: Duration::from_secs(10),
            connection_within: Duration::from_secs(600),
        }
    }
}

/// A server that listens until it is shut down or dropped.
pub struct HttpServer {
    addr: SocketAddr,
    tls_addr: Option<SocketAddr>,
    plan: Arc<AcceptorState>,
    /// The processes of a standalone server.
    standalone: Option<(System, Supervisor)>,
}

impl HttpServer {
    /// Binds the listeners and serves on the current tokio runtime.
    ///
    /// # Errors
    /// `Bind`, `Tls` if the certificate or key is unusable, or `Process`.
    pub async fn bind(config: HttpConfig, node: Arc<dyn MonitoredNode>) -> Result<Self, HttpError> {
        let mut server = Self::listen(config, node)?;
        let system = System::new()?;
        let top = SupervisorSpec::new(Strategy::OneForOne).child(server.child()).start(&system).await?;
        server.standalone = Some((system, top));
        Ok(server)
    }

    /// Binds the listeners. Clients wait until the server's [`child`](Self::child) is started.
    ///
    /// # Errors
    /// `Bind` or `Tls`.
    pub fn listen(config: HttpConfig, node: Arc<dyn MonitoredNode>) -> Result<Self, HttpError> {
        let tls_acceptor = match &config.tls {
            None => None,
            Some(tls) => Some(Arc::new(mnemon_tls::Acceptor::new(tls.clone(), &[b"http/1.1"])?)),
        };
        let (first, addr) = listen(config.addr)?;
        let tls_listener = config.tls.as_ref().and_then(|tls| tls.addr).map(listen).transpose()?;
        let tls_addr = tls_acceptor.as_ref().map(|_| tls_listener.as_ref().map_or(addr, |(_, addr)| *addr));
        let tls_listener = tls_listener.map(|(listener, _)| listener);
        let stats = Arc::new(HttpStats::default());
        let (answer_within, body_within) = (config.answer_within, config.head_within);
        let hosts = config.hosts.into();
        let (stop, stopped) = watch::channel(false);
        let audit = node.audit_log().cloned().unwrap_or_else(|| Arc::new(AuditLog::open(config.audit)));
        let shared = Shared {
            node,
            hosts,
            stats: stats.clone(),
            answer_within,
            body_within,
            sessions: Arc::default(),
            throttle: Arc::default(),
            audit,
            job_owners: Arc::default(),
            stopped,
        };
        let connection_server = ConnectionServer {
            tls_acceptor,
            router: router(shared),
            head_within: config.head_within,
            // hyper does not accept a smaller buffer.
            max_head_bytes: config.max_head_bytes.max(8 << 10),
            answer_within: config.answer_within,
            connection_within: config.connection_within,
            // A placeholder. Each connection gets a separate receiver.
            stopped: watch::channel(false).1,
        };
        let max_connections = u32::try_from(config.max_connections.max(1)).unwrap_or(u32::MAX);
        let max_connections = max_connections.min(u32::try_from(Semaphore::MAX_PERMITS).unwrap_or(u32::MAX));
        let connection_permits = Arc::new(Semaphore::new(max_connections as usize));
        let listeners = Mutex::new(Some(Listeners { first, tls_listener }));
        let plan = Arc::new(AcceptorState {
            listeners,
            connection_server,
            stats,
            connection_permits,
            max_connections,
            stop,
            connections: AtomicU64::new(0),
        });
        Ok(Self { addr, tls_addr, plan, standalone: None })
    }

    /// The child specification for running the server under a supervisor. A system can have only one such
    /// server, because the processes have registered names.
    #[must_use]
    pub fn child(&self) -> ChildSpec {
        ChildSpec::supervisor("http", self.plan.spec())
    }

    /// The listen address.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.addr
    }

    /// The HTTPS address, if TLS is enabled.
    #[must_use]
    pub fn tls_addr(&self) -> Option<SocketAddr> {
        self.tls_addr
    }

    /// Stops listening and waits for the requests already received, for at most the response timeout. If the
    /// server runs in the caller's supervision tree, its supervisor must stop it first.
    pub async fn shutdown(mut self) {
        drop(self.plan.listeners.lock().take());
        if let Some((_, top)) = self.standalone.take() {
            let within = self.plan.connection_server.answer_within + Duration::from_secs(2);
            if let Err(cause) = top.stop(within).await {
                tracing::warn!(%cause, "the HTTP server did not stop in time");
            }
        }
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        drop(self.plan.listeners.lock().take());
        if let Some((system, top)) = &self.standalone {
            system.exit(top.pid(), ExitReason::Kill);
        }
    }
}

impl std::fmt::Debug for HttpServer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("HttpServer").field("addr", &self.addr).finish_non_exhaustive()
    }
}

/// Binds a listener and returns it with its actual address.
fn listen(address: SocketAddr) -> Result<(BoundListener, SocketAddr), HttpError> {
    let listener = BoundListener::bind(address).map_err(|cause| HttpError::Bind { address, cause })?;
    let address = listener.local_addr();
    Ok((listener, address))
}
