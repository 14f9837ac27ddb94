//! The acceptor process and the connection processes.
//!
//! ```text
//! http                     one_for_one
//! ├── clients              dynamic: one process per connection
//! └── door                 the acceptor: accepts connections
//! ```
//!
//! The state needed for a restart lives in [`AcceptorState`] and outlives the processes. The listeners stay open, so
//! new connections wait in the backlog. Existing connections survive a failure of the acceptor.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_otp::{
    ChildSpec, Context, DynamicSpec, DynamicSupervisor, Error, ExitReason, Message, Restart, Shutdown,
    SpawnOptions, Strategy, SupervisorSpec, System,
};
use mnemon_platform::net::{BoundListener, TcpListener, TcpStream};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use crate::connection::ConnectionServer;
use crate::metrics::HttpStats;

/// The registered name of the connection supervisor.
pub(crate) const CLIENTS: &str = "http.clients";
/// The retry delay when file descriptors are exhausted.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// How long a connection's process may take to stop, after the acceptor has finished waiting for the
/// responses in flight.
const STOP_WITHIN: Duration = Duration::from_secs(1);
/// How often the acceptor and the connection supervisor may be restarted within [`RESTARTS_WITHIN`].
const RESTARTS: u32 = 20;
const RESTARTS_WITHIN: Duration = Duration::from_secs(10);

/// The state from which the processes are started and restarted.
pub(crate) struct AcceptorState {
    pub(crate) listeners: Mutex<Option<Listeners>>,
    pub(crate) connection_server: ConnectionServer,
    pub(crate) stats: Arc<HttpStats>,
    /// One permit per connection.
    pub(crate) connection_permits: Arc<Semaphore>,
    /// The total number of permits.
    pub(crate) max_connections: u32,
    /// Signals the connections to close.
    pub(crate) stop: watch::Sender<bool>,
    /// The number of connections accepted so far.
    pub(crate) connections: AtomicU64,
}

/// The listening sockets, which stay open until the server stops.
pub(crate) struct Listeners {
    pub(crate) first: BoundListener,
    /// A second listener, if TLS is served on a separate port.
    pub(crate) tls_listener: Option<BoundListener>,
}

impl AcceptorState {
    /// The supervision tree.
    pub(crate) fn spec(self: &Arc<Self>) -> SupervisorSpec {
        let plan = self.clone();
        let acceptor = ChildSpec::process("door", "http::Door", move |me| accept(plan.clone(), me));
        let within = self.connection_server.answer_within + STOP_WITHIN;
        SupervisorSpec::new(Strategy::OneForOne)
            .name("http")
            .intensity(RESTARTS, RESTARTS_WITHIN)
            .child(ChildSpec::dynamic("clients", DynamicSpec::new().name(CLIENTS)))
            .child(acceptor.shutdown(Shutdown::Timeout(within)))
    }

    fn open(&self) -> std::io::Result<Option<(TcpListener, Option<TcpListener>)>> {
        let guard = self.listeners.lock();
        let Some(listeners) = guard.as_ref() else { return Ok(None) };
        let tls_listener = listeners.tls_listener.as_ref().map(BoundListener::register).transpose()?;
        Ok(Some((listeners.first.register()?, tls_listener)))
    }

    fn reject(&self, mut stream: TcpStream, secure: bool) {
        self.stats.rejected.fetch_add(1, Relaxed);
        if !secure {
            // A non-blocking write is enough, because this short response fits in the send buffer of a new socket.
            drop(stream.try_write(
                b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 0\r\n\r\n",
            ));
        }
    }

    /// Starts the connection's process.
    async fn admit(&self, system: &System, stream: TcpStream, peer: SocketAddr, secure: bool) {
        let secure = secure && self.connection_server.tls_acceptor.is_some();
        let Ok(place) = self.connection_permits.clone().try_acquire_owned() else {
            self.reject(stream, secure);
            return;
        };
        let connection_server =
            ConnectionServer { stopped: self.stop.subscribe(), ..self.connection_server.clone() };
        let number = self.connections.fetch_add(1, Relaxed) + 1;
        let given = Arc::new(Mutex::new(Some((stream, place))));
        let client = client(number, connection_server, given.clone(), peer, secure);
        let started = async { DynamicSupervisor::named(system, CLIENTS)?.start_child(client).await };
        if let Err(cause) = started.await {
            tracing::warn!(%cause, "an HTTP connection was rejected");
            if let Some((stream, _)) = given.lock().take() {
                self.reject(stream, secure);
            }
        }
    }
}

/// A connection and its permit, waiting to be handed to the connection's process.
type PendingConnection = Arc<Mutex<Option<(TcpStream, OwnedSemaphorePermit)>>>;

/// The child specification of the connection with this number.
fn client(
    number: u64,
    connection_server: ConnectionServer,
    given: PendingConnection,
    peer: SocketAddr,
    secure: bool,
) -> ChildSpec {
    let client = ChildSpec::new(format!("client-{number}"), move |me| {
        let (taken, connection_server) = (given.lock().take(), connection_server.clone());
        async move {
            let (stream, place) = taken.ok_or(Error::Ignored)?;
            let body = move |_| async move {
                let _place = place;
                connection_server.serve(stream, peer, secure).await;
            };
            let options = SpawnOptions::new().link().module("http::Connection");
            Ok(me.spawn_with(options, body)?.pid)
        }
    });
    client.restart(Restart::Temporary).shutdown(Shutdown::Timeout(STOP_WITHIN))
}

/// Accepts connections until the supervisor stops this process. Then waits for the responses in flight, for
/// at most the response timeout.
async fn accept(plan: Arc<AcceptorState>, mut me: Context) -> ExitReason {
    me.trap_exit(true);
    plan.stop.send_replace(false);
    let (first, tls_listener) = match plan.open() {
        Ok(Some(listeners)) => listeners,
        Ok(None) => return ExitReason::Shutdown,
        Err(cause) => return ExitReason::error(format!("cannot poll the HTTP listener: {cause}")),
    };
    let is_only = tls_listener.is_none();
    loop {
        let (accepted, may_be_secure) = tokio::select! {
            biased;
            message = me.receive() => match message {
                Message::Exit { from, .. } if me.parent() == Some(from) => break,
                _ => continue,
            },
            accepted = first.accept() => (accepted, is_only),
            accepted = accept_at(tls_listener.as_ref()) => (accepted, true),
        };
        match accepted {
            Ok((stream, peer)) => plan.admit(me.system(), stream, peer, may_be_secure).await,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTP connection; retrying");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
    drop((first, tls_listener));
    plan.stop.send_replace(true);
    // All permits are free once all connections have closed. The supervisor kills any that remain after the
    // timeout.
    let all = plan.connection_permits.acquire_many(plan.max_connections);
    drop(tokio::time::timeout(plan.connection_server.answer_within, all).await);
    ExitReason::Shutdown
}

/// Accepts a connection, or waits forever if there is no listener.
async fn accept_at(listener: Option<&TcpListener>) -> std::io::Result<(TcpStream, SocketAddr)> {
    match listener {
        Some(listener) => listener.accept().await,
        None => std::future::pending().await,
    }
}
