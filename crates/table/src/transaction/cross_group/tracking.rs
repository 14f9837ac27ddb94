//! Determines whether a write was applied after the node that received it has failed to reply.
//!
//! Invariant: a write is reported as not applied only if its group rejects it from now on, and a replica whose
//! [receipts](mnemon_store::receipts) are complete since before it was sent has none for it.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::receipts::{ReplySource, RequestId};
use mnemon_store::{Check, Commit, GroupId, StoreError};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use tokio::time::Instant;

use super::call::{Reply, Request};
use crate::catalog::Catalog;

/// The slots of a node's tracked messages.
#[derive(Debug, Default)]
pub(super) struct Slots {
    free: Vec<u32>,
    created: u32,
}

impl Slots {
    fn take(&mut self) -> u32 {
        self.free.pop().unwrap_or_else(|| {
            self.created += 1;
            self.created
        })
    }
}

/// A message whose writes leave receipts. Once this is dropped, the replicas may delete them.
#[derive(Debug)]
pub struct TrackedMessage {
    first: RequestId,
    group: GroupId,
    sent_at: Instant,
    /// The same moment, on a clock that also runs during a suspend.
    sent_since_boot: Duration,
    slots: Arc<Mutex<Slots>>,
}

impl TrackedMessage {
    /// The ID of the call at a position in the message.
    #[must_use]
    pub fn request(&self, call: u16) -> RequestId {
        RequestId { call, ..self.first }
    }

    /// When the message was sent.
    #[must_use]
    pub fn sent_at(&self) -> Instant {
        self.sent_at
    }

    /// Makes an encoded commit the only call of this message.
    ///
    /// # Errors
    /// `Closed` if another node has requested the commit from this node's replica, which has closed since.
    pub(super) fn add_check(&self, encoded: &[u8]) -> Result<ByteBuf, StoreError> {
        let mut commit = Commit::decode(encoded)?;
        let table = commit.tables().pop_first().filter(|_| commit.requests().next().is_none());
        let table = table.ok_or(StoreError::Closed)?;
        commit.checks.push(Check::Request { table, id: self.first, reply: ReplySource::None });
        Ok(commit.encode()?.into())
    }

    /// Whether the message was certainly sent within a period that another node has just measured. As for leases, the
    /// two clocks may differ in rate by 15 %.
    fn was_sent_within(&self, period: Duration) -> bool {
        mnemon_platform::since_boot().saturating_sub(self.sent_since_boot) < period.mul_f64(0.85)
    }
}

impl Drop for TrackedMessage {
    fn drop(&mut self) {
        self.slots.lock().free.push(self.first.slot);
    }
}

impl Catalog {
    /// Starts tracking a message that is about to be sent to a replica. Returns `None` if the group keeps no receipts.
    #[must_use]
    pub fn track_message(&self, group: GroupId) -> Option<TrackedMessage> {
        self.directory().is_raft_group(group).then(|| {
            let slots = self.router.coordinators.slots.clone();
            // Take the slot first, so that the numbers of its messages increase.
            let slot = slots.lock().take();
            let first = RequestId { message: self.router.coordinators.next_id(), slot, call: 0 };
            let (sent_at, sent_since_boot) = (Instant::now(), mnemon_platform::since_boot());
            TrackedMessage { first, group, sent_at, sent_since_boot, slots }
        })
    }

    /// Whether a call of the message was applied. After `Some(false)`, it never will be. Returns `None` if no replica
    /// can determine this before the message's deadline.
    pub async fn was_applied(&self, message: &TrackedMessage, call: u16) -> Option<bool> {
        let inquiry = self.ask_group(message.group, Request::Receipt(message.request(call)));
        match self.router.until_deadline(message.sent_at, inquiry).await?.ok()? {
            Reply::Flag(true) => Some(true),
            Reply::NoReceiptWithin(period) if message.was_sent_within(period) => Some(false),
            _ => None,
        }
    }
}
