//! Inbound connections: performs the handshake, then passes messages and requests to the handler.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use mnemon_platform::net::{TcpListener, TcpStream};
use tokio::io::AsyncWriteExt;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;

use crate::connection::Connection;
use crate::endpoint::{Endpoint, Next};
use crate::error::ClusterError;
use crate::frame::{Kind, MAX_REPLY_BYTES};
use crate::handler::Handler;
use crate::handshake::{self, HandshakeResult};
use crate::hello::Purpose;
use crate::identity::NodeId;
use crate::local::{HANDSHAKE_WITHIN, Local, Task};
use crate::queue::Queue;
use crate::tls::{Socket, adopt, prepare};

/// The maximum number of unauthenticated connections. Further connections wait in the listen backlog.
const MAX_UNAUTHENTICATED: usize = 64;
/// Requests are refused while this many bytes of replies are queued for their connection.
const REPLY_BYTES: usize = 64 << 20;
/// The maximum number of requests in progress, across all nodes.
const MAX_INBOUND_REQUESTS: usize = 65_536;
/// The maximum total size of those requests, apart from the small ones.
pub(crate) const MAX_INBOUND_BYTES: usize = 256 << 20;
/// Smaller requests are bounded by their number, so that large writes cannot block control requests.
const SMALL_REQUEST_BYTES: usize = 4 << 10;
/// Single calls are numbered from here among a node's connections. The other purposes have fixed places.
const FIRST_CALL_PLACE: u64 = 512;
/// The back-off after `accept` fails.
const PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections until the task is aborted.
pub(crate) async fn accept(local: Arc<Local>, listener: TcpListener) {
    let strangers = Arc::new(Semaphore::new(MAX_UNAUTHENTICATED));
    let mut handshakes = tokio::task::JoinSet::new();
    let mut has_failed = false;
    loop {
        let place = strangers.clone().acquire_owned().await.expect("the semaphore is never closed");
        while handshakes.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((stream, from)) => {
                has_failed = false;
                let local = local.clone();
                local.former_peers.handshakes.fetch_add(1, Relaxed);
                handshakes.spawn(async move {
                    handshake_inbound(&local, stream, from).await;
                    local.former_peers.handshakes.fetch_sub(1, Relaxed);
                    drop(place);
                });
            }
            Err(cause) => {
                // Usually too many open files, which resolves when other files are closed.
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%cause, "cannot accept connections from other nodes; retrying");
                }
                sleep(PAUSE).await;
            }
        }
    }
}

/// Performs the handshake and, if it succeeds, spawns a task for the connection.
async fn handshake_inbound(local: &Arc<Local>, stream: TcpStream, from: SocketAddr) {
    let own = local.node();
    let handshake = async {
        let mut stream = local.tls.acceptor.accept(prepare(stream)?).await?;
        let met = handshake::accept(&mut stream, local, from).await;
        if met.is_err() {
            // Close gracefully, so that the peer can read the rejection.
            stream.shutdown().await?;
        }
        io::Result::Ok((stream, met))
    };
    match timeout(HANDSHAKE_WITHIN, handshake).await {
        Ok(Ok((stream, Ok((met, purpose))))) => admit(local, own, stream, met, purpose),
        // A node's `join` list may contain its own address. The dialler reports any error.
        Ok(Ok((_, Err((_, ClusterError::Itself { .. }))))) => {}
        Ok(Ok((_, Err((Some(node), error))))) => local.link_log.failed(node, &error),
        Ok(Ok((_, Err((None, error))))) => tracing::debug!(%from, %error, "rejected an incoming connection"),
        Ok(Err(cause)) => tracing::debug!(%from, %cause, "the handshake of an incoming connection failed"),
        Err(_) => tracing::debug!(%from, "the handshake of an incoming connection timed out"),
    }
}

/// Serves a connection whose handshake began while this node had the ID `own`.
fn admit(local: &Arc<Local>, own: NodeId, stream: TlsStream<Socket>, met: HandshakeResult, purpose: Purpose) {
    let node = met.peer.node;
    let mut incoming = local.incoming.lock();
    // Check under the lock: once the handler is removed, no connection may be added to the set being closed.
    let Some(handler) = local.handler.read().clone() else { return };
    if local.node() != own {
        return;
    }
    incoming.retain(|_, task| !task.is_finished());
    let place = match purpose {
        Purpose::Consensus => 0,
        Purpose::Bulk => 1,
        Purpose::Urgent => 2,
        Purpose::Data(index) => 3 + u64::from(index),
        Purpose::Call => {
            let last = incoming.range((node, FIRST_CALL_PLACE)..=(node, u64::MAX)).next_back();
            last.map_or(FIRST_CALL_PLACE, |((_, place), _)| place + 1)
        }
    };
    if purpose != Purpose::Call {
        local.link_log.met(node);
        if let Some(known) = local.known.read().get(&node) {
            known.skip_reconnect_delays();
        }
    }
    // The peer has abandoned its previous connection. That connection's remaining frames must not be
    // delivered after frames from the new one.
    let earlier = incoming.remove(&(node, place));
    let queue = Arc::new(Queue::new(REPLY_BYTES));
    let worker = if let Purpose::Data(index) = purpose { local.workers.of(index.into()) } else { None };
    let endpoint = Incoming { local: local.clone(), handler, met, queue };
    let serving = serve(stream, endpoint, purpose, earlier, worker.is_some());
    incoming.insert((node, place), Task::spawn(worker.unwrap_or(&local.runtime), serving));
}

async fn serve(
    mut stream: TlsStream<Socket>,
    endpoint: Incoming,
    purpose: Purpose,
    earlier: Option<Task>,
    has_moved: bool,
) {
    if let Some(earlier) = earlier {
        earlier.stop().await;
    }
    if purpose == Purpose::Consensus {
        endpoint.local.notify_met(&endpoint.met.peer);
    }
    let node = endpoint.met.peer.node;
    if has_moved && let Err(cause) = adopt(stream.get_mut().0) {
        tracing::debug!(%node, %cause, "a connection from a node stays with the runtime that has accepted it");
    }
    let connection = Connection::new(&endpoint.met, &endpoint.queue, &endpoint.local.shared_state);
    let cause = connection.run(stream, &endpoint).await;
    tracing::debug!(%node, %cause, "a connection from a node has closed");
}

/// The acceptor's end of a connection.
struct Incoming {
    local: Arc<Local>,
    handler: Arc<dyn Handler>,
    met: HandshakeResult,
    /// Outgoing replies.
    queue: Arc<Queue>,
}

impl Endpoint for Incoming {
    fn receive(&self, kind: Kind, body: Vec<u8>) {
        match kind {
            Kind::Message => self.handler.receive(&self.met.peer, body),
            Kind::Request(number) => self.answer(number, body),
            // This end sends no requests, so it expects no replies.
            Kind::Heartbeat | Kind::Reply(_) | Kind::NoReply(_) | Kind::Busy(_) => {}
        }
    }

    fn next(&self, _: u32) -> Next {
        Next::Go
    }
}

impl Incoming {
    fn answer(&self, number: u64, request: Vec<u8>) {
        let under_way = {
            let mut answers = self.local.answers.lock();
            while answers.try_join_next().is_some() {}
            answers.len()
        };
        let is_small = request.len() < SMALL_REQUEST_BYTES;
        let share = if is_small { None } else { self.local.answers_quota.try_take(request.len()) };
        if under_way >= MAX_INBOUND_REQUESTS || self.queue.is_full() || !is_small && share.is_none() {
            self.queue.push_reply(Kind::Busy(number), Vec::new());
            return;
        }
        let promised = PendingReply { queue: self.queue.clone(), number, body: None };
        let answer = self.handler.answer(self.met.peer.clone(), request);
        let work = async move {
            let body = answer.await;
            drop(share);
            promised.keep(body);
        };
        self.local.answers.lock().spawn(work);
    }
}

/// A pending reply. It is sent on drop, so that the caller is notified even if the handler panics.
struct PendingReply {
    queue: Arc<Queue>,
    number: u64,
    body: Option<Vec<u8>>,
}

impl PendingReply {
    fn keep(mut self, body: Vec<u8>) {
        self.body = Some(body);
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        let (kind, body) = match self.body.take() {
            Some(body) if body.len() <= MAX_REPLY_BYTES => (Kind::Reply(self.number), body),
            given => {
                if let Some(body) = given {
                    tracing::error!(
                        bytes = body.len(),
                        limit = MAX_REPLY_BYTES,
                        "a reply to another node exceeds the size limit and was not sent"
                    );
                } else if std::thread::panicking() {
                    tracing::error!("panicked while handling a request from another node");
                }
                (Kind::NoReply(self.number), Vec::new())
            }
        };
        self.queue.push_reply(kind, body);
    }
}

#[cfg(test)]
mod tests {
    use mnemon_platform::net::BoundListener;

    use super::*;
    use crate::links::{Links, LinksConfig};

    /// Makes `dialler` connect to `acceptor`, and returns the dialler's error.
    async fn rejection(dialler: &Links, acceptor: &Links) -> ClusterError {
        let bound = BoundListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let (listener, address) = (bound.register().unwrap(), bound.local_addr().to_string());
        let accepting = async {
            let (stream, from) = listener.accept().await.unwrap();
            handshake_inbound(&acceptor.0.local, stream, from).await;
        };
        let calling = dialler.call_address(&address, Vec::new(), Duration::from_secs(30));
        let ((), called) = tokio::join!(accepting, calling);
        called.unwrap_err()
    }

    #[tokio::test]
    async fn a_node_warns_about_a_copy_of_itself_but_not_about_its_own_connection() {
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let config = LinksConfig { listen, node: NodeId(1), name: "n1".to_owned(), secret: None };
        let node = Links::bind(config.clone()).await.unwrap();
        let copy = Links::bind(config).await.unwrap();

        let own = rejection(&node, &node).await;
        assert!(matches!(own, ClusterError::Itself { .. }), "{own}");
        assert_eq!(node.0.local.link_log.failures(), 0);

        let other = rejection(&copy, &node).await;
        assert!(matches!(other, ClusterError::DuplicateId { .. }), "{other}");
        assert_eq!(node.0.local.link_log.failures(), 1);
    }
}
