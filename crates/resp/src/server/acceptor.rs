//! The process that accepts connections. Each connection gets its own process on the I/O thread with the
//! fewest connections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use mnemon_otp::{
    ChildSpec, Context, DynamicSupervisor, Error, ExitReason, Me, Message, Pid, Restart, Result, Shutdown,
    SpawnOptions, System,
};
use mnemon_platform::net::{BoundListener, DetachedStream, TcpListener, TcpStream};
use parking_lot::Mutex;

use crate::bounds::Bounds;
use crate::connection::Connection;
use crate::executor::Mode;
use crate::host::Host;
use crate::limit::Limit;
use crate::server::connection_slot::ConnectionSlot;
use crate::server::tree::{CLIENTS, Plan};
use socket2::{SockRef, TcpKeepalive};

/// Number of unanswered keepalive probes after which a peer is considered dead.
const KEEPALIVE_PROBES: u32 = 3;
/// Time that a stopping server gives clients to read the replies to commands already received.
pub(super) const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before accepting again when file descriptors are exhausted.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// Delay between lookups of the client supervisor while it restarts.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum number of lookups of the client supervisor for one connection.
const MAX_LOOKUPS: u32 = 400;
/// Shutdown timeout for a client process that did not exit when asked.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// The protocol that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Transport {
    pub(super) is_secure: bool,
    pub(super) mode: Mode,
}

/// A listener and its transport.
pub(super) type Listener = (BoundListener, Transport);

/// An accepted socket whose client process has not started yet.
struct AcceptedSocket {
    stream: DetachedStream,
    place: ConnectionSlot,
    transport: Transport,
}

/// Accepts connections until the supervisor stops this process or the server stops, then closes the clients
/// gracefully. If this process fails, the listeners stay open and new connections wait in the backlog.
pub(super) async fn accept(plan: Arc<Plan>, mut me: Context) -> ExitReason {
    me.trap_exit(true);
    let listeners = match open(&plan) {
        Ok(listeners) if listeners.is_empty() => return ExitReason::Shutdown,
        Ok(listeners) => listeners,
        Err(error) => {
            return ExitReason::error(format!(
                "cannot register the RESP listener with the I/O runtime: {error}"
            ));
        }
    };
    let mut stopped = plan.stopped.clone();
    loop {
        let (accepted, transport) = tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => break,
            message = me.receive() => match message {
                Message::Exit { from, .. } if me.parent() == Some(from) => break,
                _ => continue,
            },
            accepted = accept_any(&listeners) => accepted,
        };
        match accepted {
            Ok((stream, _)) => admit(&plan, stream, transport, me.system()).await,
            Err(error) => {
                tracing::warn!(%error, "could not accept a RESP connection; retrying");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
    drop(listeners);
    close_gracefully(&plan.host).await;
    ExitReason::Shutdown
}

/// Asks all clients to close after their received commands are answered, and waits at most
/// [`DRAIN_TIMEOUT`].
pub(super) async fn close_gracefully(host: &Host) {
    host.client_registry.iter().for_each(|client| client.request_graceful_close());
    drop(tokio::time::timeout(DRAIN_TIMEOUT, host.wait_until_no_clients()).await);
}

type Opened = (TcpListener, Transport);

/// Clones the listeners for this process. Empty once the server has stopped.
fn open(plan: &Plan) -> std::io::Result<Vec<Opened>> {
    let opened = |(listener, transport): &Listener| Ok((listener.register()?, *transport));
    plan.open_listeners.lock().iter().map(opened).collect()
}

/// Accepts the next client of any listener.
async fn accept_any(listeners: &[Opened]) -> (std::io::Result<(TcpStream, SocketAddr)>, Transport) {
    std::future::poll_fn(|context| {
        let ready = |(listener, transport): &Opened| match listener.poll_accept(context) {
            Poll::Ready(accepted) => Some((accepted, *transport)),
            Poll::Pending => None,
        };
        listeners.iter().find_map(ready).map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// Starts the client's process.
async fn admit(plan: &Arc<Plan>, mut stream: TcpStream, transport: Transport, system: &System) {
    let host = &plan.host;
    let connected: usize = host.stats.threads().iter().map(|thread| thread.connected.load(Relaxed)).sum();
    let bounds = host.bounds();
    if connected >= bounds.max_clients {
        host.stats.limits.hit(Limit::Clients, &Peer(&stream), host.heartbeat_ms());
        if !transport.is_secure {
            // A new socket always has buffer space for this short message.
            let _ = stream.try_write(b"-ERR max number of clients reached\r\n");
        }
        return;
    }
    prepare(&stream, &bounds);
    let fewest =
        host.stats.threads().iter().enumerate().min_by_key(|(_, thread)| thread.connected.load(Relaxed));
    let (Some((number, _)), Ok(stream)) = (fewest, stream.detach()) else { return };
    let place = ConnectionSlot::take(host.clone(), number);
    let id = place.client;
    let arrival = Arc::new(Mutex::new(Some(AcceptedSocket { stream, place, transport })));
    let started = async {
        for _ in 0..MAX_LOOKUPS {
            let clients = system.whereis(CLIENTS).and_then(|pid| DynamicSupervisor::of(system, pid).ok());
            if let Some(clients) = clients {
                let started = clients.start_child(client(plan, id, arrival.clone())).await;
                // If the supervisor was killed before it handled this request, try its replacement.
                if started.is_ok() || arrival.lock().is_none() {
                    return started.map(drop);
                }
            }
            tokio::time::sleep(LOOKUP_INTERVAL).await;
        }
        Err(Error::NoProcess)
    };
    let gone = async {
        // A stopping server does not wait for clients that have only just connected.
        drop(plan.stopped.clone().wait_for(|stopped| *stopped).await);
        Err(Error::NoProcess)
    };
    let started = tokio::select! { started = started => started, gone = gone => gone };
    if let Err(cause) = started {
        tracing::warn!(%cause, "closed a new connection: the process to serve it could not be started");
    }
}

/// The child specification for a client under the client supervisor.
fn client(plan: &Arc<Plan>, id: u64, arrival: Arc<Mutex<Option<AcceptedSocket>>>) -> ChildSpec {
    let plan = plan.clone();
    let client = ChildSpec::new(format!("client-{id}"), move |me| {
        let started =
            arrival.lock().take().ok_or(Error::Ignored).and_then(|arrival| serve(&plan, arrival, &me));
        std::future::ready(started)
    });
    client.restart(Restart::Temporary).shutdown(Shutdown::Timeout(STOP_WITHIN))
}

/// Starts the client's process on the I/O thread that was assigned to it.
fn serve(plan: &Plan, arrival: AcceptedSocket, me: &Me) -> Result<Pid> {
    let AcceptedSocket { stream, place, transport } = arrival;
    let runtime = plan.runtimes.get(place.number).ok_or(Error::NoProcess)?;
    // Register the socket with the runtime of the thread that serves it.
    let entered = runtime.enter();
    let stream = stream.attach().map_err(|error| {
        Error::Start(ExitReason::error(format!("cannot register the socket with the I/O runtime: {error}")))
    })?;
    drop(entered);
    let shown =
        |addr: std::io::Result<SocketAddr>| addr.map_or_else(|_| "?".to_owned(), |addr| addr.to_string());
    let ends = [shown(stream.peer_addr()), shown(stream.local_addr())];
    let limits = plan.limits;
    let options = SpawnOptions::new().link().module("resp::Connection").on(runtime.clone());
    let spawned = match plan.tls.clone().filter(|_| transport.is_secure) {
        None => me.spawn_with(options, |_| {
            Connection::new(stream, ends, place, limits).in_mode(transport.mode).serve()
        }),
        Some(acceptor) => me.spawn_with(options, |_| async move {
            let [peer, _] = &ends;
            if let Some(stream) = acceptor.handshake(stream, peer).await {
                Connection::new(stream, ends, place, limits).in_mode(transport.mode).serve().await;
            }
        }),
    };
    spawned.map(|spawned| spawned.pid)
}

/// Sets the socket options. The connection still works if this fails.
fn prepare(stream: &TcpStream, bounds: &Bounds) {
    let Some(stream) = stream.socket() else { return };
    // Replies are written in whole batches, so Nagle's algorithm would only add latency.
    let _ = stream.set_nodelay(true);
    if bounds.tcp_keepalive_s > 0 {
        let after = Duration::from_secs(bounds.tcp_keepalive_s);
        // As in Redis, spread the probes over a period equal to the keepalive idle time. The operating system
        // counts whole seconds and rejects a zero interval.
        let interval = (after / KEEPALIVE_PROBES).max(Duration::from_secs(1));
        let keepalive =
            TcpKeepalive::new().with_time(after).with_interval(interval).with_retries(KEEPALIVE_PROBES);
        let _ = SockRef::from(stream).set_tcp_keepalive(&keepalive);
    }
}

/// The peer address, looked up only when it is displayed.
struct Peer<'a>(&'a TcpStream);

impl std::fmt::Display for Peer<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0.peer_addr() {
            Ok(peer) => write!(f, "{peer}"),
            Err(_) => f.write_str("?"),
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_dead_peer_is_given_up_after_twice_the_keepalive_time() -> std::io::Result<()> {
        let listener = BoundListener::bind(([127, 0, 0, 1], 0).into())?;
        for (tcp_keepalive_s, given_up_s) in [(300, 600), (1, 4)] {
            let stream = TcpStream::connect(listener.local_addr()).await?;
            prepare(&stream, &Bounds { tcp_keepalive_s, ..Bounds::default() });
            let socket = SockRef::from(stream.socket().unwrap());
            let probing = socket.tcp_keepalive_interval()? * socket.tcp_keepalive_retries()?;
            assert_eq!((socket.tcp_keepalive_time()? + probing).as_secs(), given_up_s);
        }
        Ok(())
    }
}
