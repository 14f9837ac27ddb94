//! Hand-over from a replica that was removed from its partition or cluster: it sends the remaining replicas
//! the writes that only it has.
//!
//! Invariant: it sends only its own unconfirmed writes. The others no longer retain tombstones for it, so an
//! older row could resurrect a deleted key.

use crate::change::PartFilter;
use crate::eventual_replica::EventualReplica;
use crate::hybrid_clock::HybridTimestamp;
use crate::merging::Merged;
use crate::messages::{Answer, BatchOutcome, Message, append};
use crate::repair::PageRequest;

/// The transfer of a replica's last writes to one peer, a message at a time. A clone resumes at the same
/// position.
#[derive(Clone)]
pub struct HandOver {
    confirmed: HybridTimestamp,
    /// The time in every message. A retired replica's clock is no longer corrected, so if it is ahead, peers
    /// would never accept its current time.
    retired_at: HybridTimestamp,
    /// Whether the peer has reported which writes it already has.
    has_begun: bool,
    /// The keys that remain to be sent.
    next: Option<PageRequest>,
}

impl HandOver {
    /// The next message, or `None` when finished. Blocks while it reads rows.
    pub fn next_message(&mut self, own: &EventualReplica) -> Option<Vec<u8>> {
        let header = || append(&Message::HandOver(self.retired_at), Vec::new());
        if !self.has_begun {
            return Some(header());
        }
        let mut asked = self.next.take()?;
        let items;
        (items, asked.from) = own.items(&asked, PartFilter::WrittenBy(own.node, self.confirmed));
        self.next = asked.from.is_some().then_some(asked);
        (!items.is_empty()).then(|| [header(), items].concat())
    }

    /// Processes the peer's reply to a message.
    #[must_use]
    pub fn take_answer(&mut self, answer: &[u8]) -> BatchOutcome {
        match postcard::from_bytes(answer) {
            Ok(Answer::Taken(heard)) => {
                (self.confirmed, self.has_begun) = (self.confirmed.max(heard), true);
                BatchOutcome::Taken
            }
            Ok(Answer::Ahead { by_ms }) => BatchOutcome::Ahead(by_ms),
            _ => BatchOutcome::Unknown,
        }
    }

    /// Returns an empty hand-over. The receiver still schedules anti-entropy with all peers.
    #[must_use]
    pub fn without_rows(&self) -> Self {
        Self { next: None, ..*self }
    }

    /// A message that asks another replica whether it has loaded this replica's rows. A restarted replica may
    /// need rows that only this one has.
    #[must_use]
    pub fn has_rows_request() -> Vec<u8> {
        append(&Message::HasRows, Vec::new())
    }

    /// Whether the answer to [`has_rows_request`](Self::has_rows_request) is yes.
    #[must_use]
    pub fn has_rows(answer: &[u8]) -> bool {
        matches!(postcard::from_bytes(answer), Ok(Answer::HasRows(true)))
    }

    /// Whether a message belongs to a hand-over, the only kind that a removed replica may send.
    #[must_use]
    pub fn is_message(message: &[u8]) -> bool {
        matches!(
            postcard::take_from_bytes(message),
            Ok((Message::HandOver(_) | Message::Piece { is_hand_over: true, .. }, _))
        )
    }
}

impl EventualReplica {
    /// Permanently refuses all writes, including those from other replicas.
    pub fn refuse_writes(&self) {
        for table in self.tables.load().values() {
            self.store.set_schema_version(&table.copy, table.copy.schema_version() + 1, true);
        }
        self.wait_for_writers();
    }

    /// Refuses all writes on a removed replica, and returns the hand-over to send to each of the `remaining`
    /// replicas.
    #[must_use]
    pub fn retire(&self, remaining: &[u64]) -> HandOver {
        self.refuse_writes();
        HandOver {
            confirmed: self.peers.confirmed_by_any(remaining),
            retired_at: self.clock.limit(self.store.now_ms()),
            has_begun: false,
            next: Some(PageRequest::all()),
        }
    }

    /// Whether a hand-over could contain anything: a write that this node made in any run, or a clear. Blocks while it
    /// reads rows.
    #[must_use]
    pub fn has_writes_to_hand_over(&self) -> bool {
        let own = PartFilter::WrittenBy(self.node, HybridTimestamp::ZERO);
        !self.items(&PageRequest::all(), own).0.is_empty()
    }

    pub(crate) fn apply_hand_over(&self, from: u64, now: HybridTimestamp, items: &[u8]) -> Answer {
        if let Some(by_ms) = self.ahead_by(now) {
            return Answer::Ahead { by_ms };
        }
        self.clock.see(now);
        if self.merge_items(items, None) == Merged::Refused {
            return Answer::Unknown;
        }
        if !items.is_empty() {
            // The sender may fail to reach the other replicas, so they must fetch these rows from here.
            self.collect();
            self.peers.announce_gap();
        }
        // Schedule anti-entropy. Another replica may still have a tombstone, already purged here, for one of
        // these rows. It may also have a write that the hand-over skips because that replica confirmed it.
        self.peers.schedule_repair_with_all();
        if self.tables.load().values().any(|table| table.copy.is_write_locked()) {
            // This replica has been removed too.
            return Answer::Unknown;
        }
        Answer::Taken(self.peers.received_from_removed(from))
    }
}
