//! Delays proposals during a write hold (`write_hold.rs`), and opens the hold's snapshot.

use super::Engine;
use crate::write_hold::Phase;

impl Engine {
    /// Whether proposals must wait. Must be called before any are appended.
    pub(super) fn is_held(&mut self) -> bool {
        let mut hold = self.context.shared.hold.lock();
        if hold.phase == Phase::Holding && self.now_ms() >= hold.until_ms {
            hold.phase = Phase::Lapsed;
        }
        hold.phase = match (hold.phase, self.waiting.is_empty()) {
            (Phase::Lapsed, false) => Phase::Draining,
            (Phase::Draining, true) => Phase::None,
            (phase, _) => phase,
        };
        let (is_held, request) = (hold.phase == Phase::Holding, hold.request.take());
        drop(hold);
        if let Some(request) = request
            && self.member.is_leader()
            && self.member.term() == request.term
        {
            self.snapshot_requests.push((self.member.last_index(), request));
            self.open_requested_snapshots(self.context.shared.applied());
        }
        is_held
    }

    /// When the current hold lapses.
    pub(super) fn hold_deadline_ms(&self) -> Option<u64> {
        let hold = self.context.shared.hold.lock();
        (hold.phase == Phase::Holding && self.installing.is_none()).then_some(hold.until_ms)
    }

    /// Records that the waiting proposals have been appended, which allows the next hold.
    pub(super) fn finish_hold(&self) {
        let mut hold = self.context.shared.hold.lock();
        if hold.phase == Phase::Draining && hold.request.is_none() {
            hold.phase = Phase::None;
        }
    }

    /// Opens the snapshots that end with entry `applied`, and fails those whose entry was skipped. They also
    /// fail if a transaction is prepared, because the snapshot of another group may have its writes.
    pub(super) fn open_requested_snapshots(&mut self, applied: u64) {
        for (index, request) in self.snapshot_requests.extract_if(.., |(index, _)| *index <= applied) {
            if index == applied && self.context.shared.store.pending.is_empty() {
                drop(request.reply.send(self.context.shared.store.snapshot(request.ttl_ms)));
            }
        }
    }
}
