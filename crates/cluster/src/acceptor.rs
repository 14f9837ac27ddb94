//! Connections that other nodes open: the handshake, then their messages and requests to the handler.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::server::TlsStream;

use crate::connection::Connection;
use crate::endpoint::{Endpoint, Next};

use crate::frame::{Kind, LONGEST_BODY};
use crate::handler::Handler;
use crate::handshake::{self, Met};
use crate::hello::Purpose;
use crate::local::{HANDSHAKE_WITHIN, Local, Task};
use crate::queue::Queue;
use crate::tls::{Socket, prepare};

/// Connections at a time whose other end has not proved the secret yet. Others wait in the system's queue.
const STRANGERS: usize = 64;
/// Bytes of replies that wait for one connection.
const REPLY_BYTES: usize = 64 << 20;
/// Requests that are answered at a time, for all nodes together.
const ANSWERS: usize = 65_536;
/// How long nothing is accepted after the system has refused to.
const PAUSE: Duration = Duration::from_millis(100);

/// Accepts until its task is ended.
pub(crate) async fn accept(local: Arc<Local>, listener: TcpListener) {
    let strangers = Arc::new(Semaphore::new(STRANGERS));
    let mut handshakes = tokio::task::JoinSet::new();
    let mut has_failed = false;
    loop {
        let place = strangers.clone().acquire_owned().await.expect("nobody closes it");
        while handshakes.try_join_next().is_some() {}
        match listener.accept().await {
            Ok((stream, from)) => {
                has_failed = false;
                let local = local.clone();
                handshakes.spawn(async move {
                    meet(&local, stream, from).await;
                    drop(place);
                });
            }
            Err(cause) => {
                // Too many open files, mostly: it ends when others are closed.
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%cause, "cannot accept connections of other nodes; trying again");
                }
                sleep(PAUSE).await;
            }
        }
    }
}

/// The handshake with the peer, and a task for the connection if all is well.
async fn meet(local: &Arc<Local>, stream: TcpStream, from: SocketAddr) {
    let handshake = async {
        let mut stream = local.tls.acceptor.accept(prepare(stream)?).await?;
        let met = handshake::accept(&mut stream, local, from).await;
        if met.is_err() {
            // The peer reads first what was said.
            stream.shutdown().await?;
        }
        io::Result::Ok((stream, met))
    };
    match timeout(HANDSHAKE_WITHIN, handshake).await {
        Ok(Ok((stream, Ok((met, purpose))))) => admit(local, stream, met, purpose),
        Ok(Ok((_, Err((Some(node), error))))) => local.told.failed(node, &error),
        Ok(Ok((_, Err((None, error))))) => tracing::debug!(%from, %error, "a connection was refused"),
        Ok(Err(cause)) => tracing::debug!(%from, %cause, "no handshake with who has connected"),
        Err(_) => tracing::debug!(%from, "no handshake in time with who has connected"),
    }
}

fn admit(local: &Arc<Local>, stream: TlsStream<Socket>, met: Met, purpose: Purpose) {
    let node = met.peer.node;
    let mut incoming = local.incoming.lock();
    // Looked at under the lock: once the handler is gone, nothing may be added to what is ended after it.
    let Some(handler) = local.handler.read().clone() else { return };
    incoming.retain(|_, task| !task.is_finished());
    let place = match purpose {
        Purpose::Consensus => 0,
        Purpose::Bulk => 1,
        Purpose::Call => {
            let last = incoming.range((node, 0)..=(node, u64::MAX)).next_back();
            last.map_or(2, |((_, place), _)| place + 1).max(2)
        }
    };
    if purpose != Purpose::Call {
        local.told.met(node);
        if let Some(known) = local.known.read().get(&node) {
            known.consensus.encourage();
        }
    }
    // Its node has given the earlier one up. What it still holds must not come after what the new one brings.
    let earlier = incoming.remove(&(node, place));
    let queue = Arc::new(Queue::new(REPLY_BYTES));
    let task = local.spawn(serve(stream, Incoming { local: local.clone(), handler, met, queue }, earlier));
    incoming.insert((node, place), task);
}

async fn serve(stream: TlsStream<Socket>, endpoint: Incoming, earlier: Option<Task>) {
    if let Some(earlier) = earlier {
        earlier.stop().await;
    }
    let node = endpoint.met.peer.node;
    let connection = Connection::new(&endpoint.met, &endpoint.queue, &endpoint.local.terms);
    let cause = connection.carry(stream, &endpoint).await;
    tracing::debug!(%node, %cause, "a connection from a node has ended");
}

/// The acceptor's end of a connection.
struct Incoming {
    local: Arc<Local>,
    handler: Arc<dyn Handler>,
    met: Met,
    /// Replies.
    queue: Arc<Queue>,
}

impl Endpoint for Incoming {
    fn receive(&self, kind: Kind, body: Vec<u8>) {
        match kind {
            Kind::Message => self.handler.receive(&self.met.peer, body),
            Kind::Request(number) => self.answer(number, body),
            // Nothing was asked through this connection.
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
        if under_way >= ANSWERS {
            self.queue.push(Kind::Busy(number), Vec::new());
            return;
        }
        let promised = Promised { queue: self.queue.clone(), number, body: None };
        let answer = self.handler.answer(self.met.peer.clone(), request);
        let work = async move { promised.keep(answer.await) };
        self.local.answers.lock().spawn_on(work, &self.local.runtime);
    }
}

/// A reply that the caller waits for. It is sent when this is dropped, so that a handler that panics is noticed there.
struct Promised {
    queue: Arc<Queue>,
    number: u64,
    body: Option<Vec<u8>>,
}

impl Promised {
    fn keep(mut self, body: Vec<u8>) {
        self.body = Some(body);
    }
}

impl Drop for Promised {
    fn drop(&mut self) {
        let (kind, body) = match self.body.take() {
            Some(body) if body.len() <= LONGEST_BODY => (Kind::Reply(self.number), body),
            given => {
                if let Some(body) = given {
                    tracing::error!(
                        bytes = body.len(),
                        limit = LONGEST_BODY,
                        "a reply is too large to be sent"
                    );
                } else if std::thread::panicking() {
                    tracing::error!("the handler has panicked over a request of another node");
                }
                (Kind::NoReply(self.number), Vec::new())
            }
        };
        // Without room the caller's time runs out: it reads nothing.
        self.queue.push(kind, body);
    }
}
