//! Batches the first attempts of all clients' commands on remote partitions.
//!
//! The outbox collects calls until the tasks that are ready have run, so it adds no delay on an idle node. It
//! never retries: if the attempt is not final, the router continues from its result.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Weak};

use futures_util::future::join_all;
use mnemon_platform::waits::Wait;
use mnemon_store::GroupId;
use mnemon_table::cross_group::TrackedMessage;
use mnemon_table::router::{Address, Peer, Protocol};
use mnemon_table::{Catalog, TableError};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::{Caller, wire};
use crate::answer::Answer;
use crate::failure::Failure;
use crate::protocol::Args;

/// A larger command travels alone.
pub(super) const BATCHED_BYTES_MAX: usize = 16 << 10;
/// The limits of a batch. Its messages stay small enough not to queue behind bulk transfers.
pub(super) const CALLS_MAX: usize = 256;
const BATCH_BYTES: usize = 40 << 10;

/// The result of a call's first attempt.
#[derive(Debug)]
pub(super) struct FirstAttempt {
    pub(super) node: u128,
    pub(super) sent_at: Instant,
    /// `None` if the node did not run the call.
    pub(super) reply: Option<Answer>,
    /// If the reply to a tracked message was lost: that message, and the position of the call in it.
    pub(super) lost: Option<(Arc<TrackedMessage>, u16)>,
}

/// The batch that is being collected, if any. The task that will send it owns it.
#[derive(Debug, Default)]
pub(crate) struct Outbox(Mutex<Weak<Mutex<Batch>>>);

#[derive(Debug, Default)]
struct Batch {
    /// The encoded calls.
    bytes: Vec<u8>,
    calls: Vec<QueuedCall>,
    is_closed: bool,
}

#[derive(Debug)]
struct QueuedCall {
    group: GroupId,
    kind: CallKind,
    bytes: Range<usize>,
    caller: Waiter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CallKind {
    Read,
    Write,
    TrackedWrite,
}

impl CallKind {
    pub(super) fn new(only_reads: bool, can_be_tracked: bool) -> Self {
        match only_reads {
            true => Self::Read,
            false if can_be_tracked => Self::TrackedWrite,
            false => Self::Write,
        }
    }
}

/// Receives `None` if the call was not sent, because no replica is reachable.
type Waiter = oneshot::Sender<Option<FirstAttempt>>;

/// The calls that travel together.
struct Message {
    peer: Peer,
    protocol: Protocol,
    tracked: Option<TrackedMessage>,
    bytes: Vec<u8>,
    callers: Vec<Waiter>,
}

impl Outbox {
    /// Queues a call. It is sent even if the returned future is not polled.
    pub(super) fn send(
        &self,
        caller: &Caller,
        address: &Address,
        kind: CallKind,
        commands: &[Args<'_>],
    ) -> impl Future<Output = Option<FirstAttempt>> + use<> {
        let (sender, attempt) = oneshot::channel();
        let mut open = self.0.lock();
        loop {
            let batch = open.upgrade().unwrap_or_else(|| {
                let batch = Arc::default();
                *open = Arc::downgrade(&batch);
                tokio::spawn(send_batch(caller.host.catalog.clone(), Arc::clone(&batch)));
                batch
            });
            let mut batch = batch.lock();
            if batch.is_closed || batch.calls.len() == CALLS_MAX || batch.bytes.len() >= BATCH_BYTES {
                *open = Weak::new();
                continue;
            }
            let start = batch.bytes.len();
            wire::append_call(&mut batch.bytes, caller, address, kind == CallKind::Read, commands);
            let bytes = start..batch.bytes.len();
            batch.calls.push(QueuedCall { group: address.group, kind, bytes, caller: sender });
            break;
        }
        async move {
            Wait::Network.during(attempt).await.unwrap_or_else(|_| {
                let text = "OUTCOMEUNKNOWN the node is shutting down; check whether the command was applied \
                    before retrying";
                let reply = Some(Answer::failed(Failure::Unknown, text));
                Some(FirstAttempt { node: 0, sent_at: Instant::now(), reply, lost: None })
            })
        }
    }
}

async fn send_batch(catalog: Arc<Catalog>, batch: Arc<Mutex<Batch>>) {
    let closed = Batch { is_closed: true, ..Batch::default() };
    let Batch { bytes, calls, .. } = std::mem::replace(&mut *batch.lock(), closed);
    let (mut peers, mut messages) = (BTreeMap::new(), BTreeMap::new());
    for call in calls {
        let peer = peers.entry(call.group).or_insert_with(|| catalog.router().first_peer(call.group));
        let Some(peer) = peer else {
            drop(call.caller.send(None));
            continue;
        };
        // A message is answered as a whole, so reads do not travel with writes, nor one Raft group with
        // another. Eventual partitions never wait.
        let group =
            if call.group.slot() == GroupId::EVENTUAL.slot() { GroupId::EVENTUAL } else { call.group };
        let message = messages.entry((peer.node(), group, call.kind));
        let message = message.or_insert_with(|| {
            let tracked =
                (call.kind == CallKind::TrackedWrite).then(|| catalog.track_message(call.group)).flatten();
            let mut message = Vec::with_capacity(wire::HEADER_BYTES + bytes.len() - call.bytes.start);
            // The rules of the Redis Cluster port matter only to scripts, which are not batched.
            let protocol = wire::begin(&mut message, tracked.as_ref(), false);
            Message { peer: peer.clone(), protocol, tracked, bytes: message, callers: Vec::new() }
        });
        message.bytes.extend_from_slice(&bytes[call.bytes]);
        message.callers.push(call.caller);
    }
    join_all(messages.into_values().map(Message::send)).await;
}

impl Message {
    async fn send(self) {
        let (node, sent_at) = (self.peer.node(), Instant::now());
        let replies = self.peer.send(self.protocol, self.bytes).await;
        let lost =
            self.tracked.filter(|_| matches!(replies, Err(TableError::OutcomeUnknown(_)))).map(Arc::new);
        let mut rest = replies.as_ref().map(Option::as_deref);
        for (position, caller) in (0..).zip(self.callers) {
            let reply = match &mut rest {
                Ok(replies) => replies.as_mut().and_then(wire::take_reply),
                Err(cause) => Some(Answer::refused(cause)),
            };
            let lost = lost.clone().map(|message| (message, position));
            // The client may have disconnected.
            drop(caller.send(Some(FirstAttempt { node, sent_at, reply, lost })));
        }
    }
}
