//! Batches of calls. The pipelined commands of one client that go to the same node travel in one message.
//!
//! Only first attempts are batched. A call that is rejected is retried alone.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use mnemon_table::router::{Attempting, Peer, Protocol};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::wire;
use crate::answer::Answer;
use crate::failure::Failure;
use crate::session::PendingReply;

/// A larger call travels alone.
const BATCHED_BYTES_MAX: usize = 16 << 10;

/// The calls of one client that have not been sent yet.
#[derive(Debug, Default)]
pub(crate) struct Outbox(Mutex<Batches>);

#[derive(Debug, Default)]
struct Batches {
    /// Whether a command is making its first attempt.
    is_collecting: bool,
    by_node: Vec<Batch>,
}

#[derive(Debug)]
struct Batch {
    peer: Peer,
    message: Vec<u8>,
    callers: Vec<oneshot::Sender<Option<Answer>>>,
}

impl Outbox {
    /// Starts a routed command, but holds back what it sends until any pending reply of the client is polled.
    pub(crate) fn start(self: &Arc<Self>, mut answering: PendingReply) -> PendingReply {
        self.0.lock().is_collecting = true;
        // The connection polls the reply again, with its own waker.
        let first_poll = answering.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        self.0.lock().is_collecting = false;
        let outbox = self.clone();
        Box::pin(async move {
            outbox.flush();
            match first_poll {
                Poll::Ready(answer) => answer,
                Poll::Pending => answering.await,
            }
        })
    }

    /// Sends the calls that were held back.
    pub(crate) fn flush(&self) {
        for batch in self.0.lock().by_node.drain(..) {
            tokio::spawn(batch.send());
        }
    }

    /// Sends a call, in a batch if possible.
    pub(super) fn send(&self, peer: Peer, request: Vec<u8>) -> Attempting<'static, Option<Answer>> {
        let mut batches = self.0.lock();
        if !batches.is_collecting || request.len() > BATCHED_BYTES_MAX {
            return send_alone(&peer, request);
        }
        let (caller, answer) = oneshot::channel();
        match batches.by_node.iter_mut().find(|batch| batch.peer.node() == peer.node()) {
            Some(batch) => {
                batch.message.extend(request);
                batch.callers.push(caller);
            }
            None => batches.by_node.push(Batch { peer, message: request, callers: vec![caller] }),
        }
        Box::pin(async move {
            answer.await.unwrap_or_else(|_| {
                let text = "OUTCOMEUNKNOWN the node is shutting down; check whether the command was applied \
                    before retrying";
                Some(Answer::failed(Failure::Unknown, text))
            })
        })
    }
}

impl Batch {
    async fn send(self) {
        let replies = self.peer.send(Protocol::Commands, self.message).await;
        let mut rest = replies.as_ref().map(Option::as_deref);
        for caller in self.callers {
            let answer = match &mut rest {
                Ok(replies) => replies.as_mut().and_then(wire::take_reply),
                Err(cause) => Some(Answer::refused(cause)),
            };
            // The client may have disconnected.
            drop(caller.send(answer));
        }
    }
}

/// Sends one call in a separate message.
pub(super) fn send_alone(peer: &Peer, request: Vec<u8>) -> Attempting<'static, Option<Answer>> {
    let sent = peer.send(Protocol::Commands, request);
    Box::pin(async move {
        match sent.await {
            Ok(reply) => wire::take_reply(&mut &reply?[..]),
            Err(cause) => Some(Answer::refused(&cause)),
        }
    })
}
