//! The results of recent commits that other nodes have requested. If the node that ran a request fails before it
//! replies, the sender gets the result from another replica. `docs/internals/requests.md` describes the protocol.
//!
//! Receipts are not part of the replicated state, and snapshots omit them. A missing receipt therefore proves that a
//! request was not applied only if it was sent within the period that [`Receipts::find`] reports.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use smallvec::SmallVec;

use crate::commit::{Check, Commit};
use crate::event::TableId;
use crate::op::{Entry, OpError, Outcome};
use crate::row::Row;
use crate::store::Store;
use crate::two_phase::TransactionId;

/// How long a receipt is kept, unless its slot is reused. This exceeds the default deadline of a request.
const RETENTION: Duration = Duration::from_secs(15);
/// Beyond this size, the receipts of the oldest messages are deleted early.
const BYTES_MAX: usize = 64 << 20;

/// Identifies one call in a message from another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestId {
    /// The message. After a [`Step::Inquire`](crate::two_phase::Step::Inquire) for it, the group rejects its commits.
    pub message: TransactionId,
    /// The sender reuses a slot only when it no longer needs the receipts of the slot's previous message.
    pub slot: u32,
    /// The position of the call in the message.
    pub call: u16,
}

/// How the reply to a request can be recovered. The log stores variants by position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplySource {
    /// It follows from the commit's outcomes and the rows that it has checked.
    Outcomes,
    /// It was known before the commit.
    Stored(ByteBuf),
    /// It cannot be recovered, or is not needed.
    None,
}

/// The record of an applied request.
#[derive(Clone, Debug)]
pub struct Receipt {
    /// The commit's time.
    pub time_ms: u64,
    /// Where the reply comes from. The other fields are needed only for [`ReplySource::Outcomes`].
    pub reply: ReplySource,
    /// The checked keys, with their rows before the commit.
    pub rows: Vec<(TableId, Box<[u8]>, Option<Row>)>,
    /// One outcome per operation.
    pub outcomes: SmallVec<Result<Outcome, OpError>, 1>,
}

impl Receipt {
    /// The receipt for a commit of one operation and no key checks.
    #[must_use]
    pub fn of_write(time_ms: u64, outcome: Result<Outcome, OpError>) -> Self {
        Self { time_ms, reply: ReplySource::Outcomes, rows: Vec::new(), outcomes: [outcome].into() }
    }

    /// Starts the receipt for a commit that is about to be applied. Rows that cannot be read are omitted.
    #[must_use]
    pub fn before(store: &Store, commit: &Commit<'_>, reply: &ReplySource) -> Self {
        let read = |check: &Check<'_>| {
            let (table, key) = (check.table(), check.key().filter(|_| *reply == ReplySource::Outcomes)?);
            let row = store.copy(table).ok()?.read_including_expired(key).ok()?;
            Some((table, key.into(), row.and_then(|row| row.live_at(commit.time_ms))))
        };
        let rows = commit.checks.iter().filter_map(read).collect();
        Self { time_ms: commit.time_ms, reply: reply.clone(), rows, outcomes: SmallVec::new() }
    }

    /// Estimates the memory that the receipt retains.
    fn bytes(&self) -> usize {
        let reply = if let ReplySource::Stored(reply) = &self.reply { reply.len() } else { 0 };
        let rows =
            self.rows.iter().map(|(_, key, row)| key.len() + row.as_ref().map_or(0, Row::unshared_memory));
        let outcomes = self.outcomes.iter().flatten().map(outcome_bytes);
        size_of::<Self>() + reply + rows.chain(outcomes).sum::<usize>()
    }
}

fn outcome_bytes(outcome: &Outcome) -> usize {
    let elements = |all: &[Box<[u8]>]| all.iter().map(|one| size_of_val(one) + one.len()).sum::<usize>();
    let entries =
        |all: &[Entry]| all.iter().flat_map(|(_, fields)| fields).map(|of| elements(of)).sum::<usize>();
    size_of::<Outcome>()
        + match outcome {
            Outcome::Row(Some(row)) | Outcome::Put { old: Some(row), .. } => row.unshared_memory(),
            Outcome::Removed(Some(row)) => row.memory(),
            Outcome::Elements(Some(all)) => elements(all),
            Outcome::Members(all) => all.iter().map(|one| size_of_val(one) + one.0.len()).sum(),
            Outcome::Entries(all) => entries(all),
            Outcome::Claimed(claimed) => entries(&claimed.entries),
            _ => 0,
        }
}

/// A replica's receipts. All times are readings of [`mnemon_platform::since_boot`].
#[derive(Debug)]
pub struct Receipts(Mutex<State>);

#[derive(Debug)]
struct State {
    /// The latest message, by sender and slot.
    slots: BTreeMap<(u64, u32), Message>,
    /// No receipt that a sender may still need is missing for messages sent after this time.
    complete_since: Duration,
    /// The size of all receipts.
    bytes: usize,
}

impl State {
    /// Removes the messages that were first applied before `limit`.
    fn remove_before(&mut self, limit: Duration) -> Vec<Message> {
        self.complete_since = self.complete_since.max(limit);
        let removed = self.slots.extract_if(.., |_, of| of.first_applied_at < limit);
        let removed = Vec::from_iter(removed.map(|(_, message)| message));
        self.bytes -= removed.iter().map(|message| message.bytes).sum::<usize>();
        removed
    }

    /// Removes the oldest messages until half the limit is free, but not the newest one.
    #[cold]
    fn remove_oldest(&mut self) -> Vec<Message> {
        let mut sizes = Vec::from_iter(self.slots.values().map(|of| (of.first_applied_at, of.bytes)));
        sizes.sort_unstable();
        let (mut left, mut limit) = (self.bytes, Duration::ZERO);
        for (applied_at, bytes) in sizes {
            limit = applied_at;
            if left <= BYTES_MAX / 2 {
                break;
            }
            left -= bytes;
        }
        self.remove_before(limit)
    }
}

#[derive(Debug, Default)]
struct Message {
    number: u64,
    first_applied_at: Duration,
    calls: Vec<(u16, Receipt)>,
    bytes: usize,
}

impl Default for Receipts {
    fn default() -> Self {
        let complete_since = mnemon_platform::since_boot();
        Self(Mutex::new(State { slots: BTreeMap::new(), complete_since, bytes: 0 }))
    }
}

impl Receipts {
    /// Records an applied request.
    pub fn insert(&self, id: RequestId, receipt: Receipt) {
        let (bytes, mut locked) = (receipt.bytes(), self.0.lock());
        let state = &mut *locked;
        let latest = state.slots.entry((id.message.coordinator, id.slot)).or_default();
        if latest.number < id.message.number {
            latest.number = id.message.number;
            latest.calls.clear();
            state.bytes -= std::mem::take(&mut latest.bytes);
        }
        if latest.calls.is_empty() {
            latest.first_applied_at = mnemon_platform::since_boot();
        }
        if latest.number == id.message.number {
            latest.calls.push((id.call, receipt));
            latest.bytes += bytes;
            state.bytes += bytes;
        }
        if state.bytes > BYTES_MAX {
            let removed = state.remove_oldest();
            drop((locked, removed));
        }
    }

    /// The receipt of a request.
    ///
    /// # Errors
    /// If there is none, the period up to now for which the receipts are complete.
    pub fn find(&self, id: RequestId) -> Result<Receipt, Duration> {
        let state = self.0.lock();
        let latest = state.slots.get(&(id.message.coordinator, id.slot));
        let message = latest.filter(|latest| latest.number == id.message.number);
        match message.and_then(|message| message.calls.iter().find(|(call, _)| *call == id.call)) {
            Some((_, receipt)) => Ok(receipt.clone()),
            None => Err(mnemon_platform::since_boot().saturating_sub(state.complete_since)),
        }
    }

    /// Records that the replica may skip committed entries, because it loads a snapshot or its group is recovered.
    pub fn note_gap(&self) {
        self.0.lock().complete_since = mnemon_platform::since_boot();
    }

    /// Deletes the receipts that are too old at `now`.
    pub fn expire(&self, now: Duration) {
        let mut state = self.0.lock();
        let expired = state.remove_before(now.saturating_sub(RETENTION));
        // Receipts may hold the last references to large rows, so unlock first.
        drop((state, expired));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64, slot: u32, call: u16) -> RequestId {
        RequestId { message: TransactionId { coordinator: 7, number }, slot, call }
    }

    fn with(ids: &[RequestId]) -> Receipts {
        let receipts = Receipts::default();
        ids.iter().for_each(|id| receipts.insert(*id, Receipt::of_write(1, Ok(Outcome::Int(1)))));
        receipts
    }

    #[test]
    fn a_slot_keeps_its_latest_message_even_if_an_earlier_one_is_applied_late() {
        let ids = [id(0, 0, 0), id(1, 1, 0), id(2, 0, 1), id(0, 0, 2), id(2, 0, 3)];
        let receipts = with(&ids);
        assert_eq!(ids.map(|id| receipts.find(id).is_ok()), [false, true, true, false, true]);
        assert!(receipts.find(id(2, 0, 0)).is_err() && receipts.find(id(2, 0, 2)).is_err());
    }

    #[test]
    fn the_complete_period_excludes_expired_receipts() {
        let (request, before) = (id(1, 0, 0), mnemon_platform::since_boot());
        let receipts = with(&[request]);
        receipts.expire(before + RETENTION);
        assert!(receipts.find(request).is_ok());
        receipts.expire(before + 1_000 * RETENTION);
        assert_eq!(receipts.find(request).err(), Some(Duration::ZERO));
    }

    #[test]
    fn large_receipts_displace_the_oldest_and_shorten_the_complete_period() {
        let (receipts, row) = (Receipts::default(), Row::bytes(1, None, b"k", &vec![0; BYTES_MAX / 64]));
        let mut after_first = None;
        for slot in 0..100 {
            receipts.insert(id(1, slot, 0), Receipt::of_write(1, Ok(Outcome::Removed(Some(row.clone())))));
            after_first.get_or_insert_with(mnemon_platform::since_boot);
        }
        assert!(receipts.find(id(1, 0, 0)).is_err() && receipts.find(id(1, 99, 0)).is_ok());
        let state = receipts.0.lock();
        assert!(state.slots.len() < 64 && Some(state.complete_since) >= after_first);
    }
}
