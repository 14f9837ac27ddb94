//! Sends proposals and read requests to the leader, and batches proposals into log entries.

use std::sync::atomic::Ordering::Relaxed;

use super::Engine;
use super::in_flight::{InFlight, Positions};
use super::leader_time::LeaderTime;
use crate::entry::{Entry, encode, split_into_batches};
use crate::error::GroupError;
use crate::members::MemberId;
use crate::wire::encode_proposals;

impl Engine {
    /// Sends new proposals to the leader, and all unanswered ones if a resend is due.
    pub(super) fn send_proposals(&mut self) {
        let leader = self.leader();
        if self.context.shared.leader() != leader.1 {
            self.publish_status(self.machine.members.values().cloned().collect());
        }
        if leader.1 == MemberId::NONE || !self.reads.has_begun() {
            return;
        }
        let proposals = self.context.shared.proposals.lock();
        let (proposer, oldest) = (proposals.proposer(), proposals.oldest());
        drop(proposals);
        self.check_sent(leader, proposer, oldest);
        if oldest.is_none() {
            return;
        }
        let unsent = self.context.shared.proposals.lock().send_after(self.sent.number);
        let Some(last) = unsent.last() else { return };
        self.sent.number = last.number;
        if self.member.is_leader() {
            self.accept(unsent);
            return;
        }
        for part in split_into_batches(&unsent) {
            if let Ok(frame) = encode_proposals(part) {
                self.context.links.send(leader.1, frame);
            }
        }
    }

    /// Batches the queued proposals into one entry, or several if they are large.
    pub(super) fn propose(&mut self) -> Result<(), GroupError> {
        if !self.member.is_leader() {
            // This member is not the leader, so drop the queued proposals. Their proposers will resend them.
            self.waiting.clear();
            self.accepted.clear();
        }
        // A new leader first applies every entry that the proposers had applied. When a proposal is applied,
        // a quorum has therefore recorded the membership that its proposer saw.
        let log = self.positions();
        self.in_flight.enter_term(self.member.term());
        if self.is_held() || self.waiting.is_empty() {
            return Ok(());
        }
        // Proposals that arrive during a sync share the next entry. In a RAM group, replication plays the
        // role of the sync.
        let is_replicating = self.journal.is_in_ram() && log.last > self.member.committed();
        let has_calls = self.has_calls();
        if self.journal.is_syncing()
            || is_replicating && !self.in_flight.has_room(log)
            || has_calls && !self.in_flight.may_run_calls(log)
            || self.retention.is_congested(self.member.log())
            || self.waiting.iter().any(|proposal| proposal.made_at > log.applied)
        {
            return Ok(());
        }
        if std::mem::replace(&mut self.timed_term, self.member.term()) != self.member.term() {
            // Resume from the previous leader's time. After that the time follows this node's clock; see
            // `GroupTime`.
            self.confirm_time();
            self.context.shared.store.time().resume(self.machine.time_ms);
            self.leader_time = LeaderTime::Known;
        }
        let time_ms = self.context.shared.store.now_ms();
        if has_calls {
            let proposals = self.run_calls(time_ms)?;
            if proposals.is_empty() {
                return Ok(());
            }
            self.append(&Entry { time_ms, proposals: &proposals });
        } else {
            let waiting = std::mem::take(&mut self.waiting);
            split_into_batches(&waiting).for_each(|proposals| self.append(&Entry { time_ms, proposals }));
        }
        self.finish_hold();
        Ok(())
    }

    pub(super) fn positions(&self) -> Positions {
        Positions { applied: self.context.shared.applied(), last: self.member.last_index() }
    }

    fn append(&mut self, entry: &Entry<'_>) {
        let before = self.positions();
        let is_appended = match encode(entry) {
            Ok(data) => self.member.propose(data),
            Err(cause) => {
                tracing::error!(%cause, "cannot encode a Raft log entry; dropping its proposals");
                false
            }
        };
        if is_appended {
            self.context.shared.statistics.entries_built.fetch_add(1, Relaxed);
            self.record_waiting(entry.proposals);
            let now_ms = self.now_ms();
            self.in_flight.add(&self.machine, before, entry.proposals, now_ms);
        } else {
            // This also forgets the effects of the entry's calls.
            self.in_flight = InFlight::default();
            self.accepted.clear();
        }
    }

    /// Sends one ReadIndex request for all waiting reads.
    pub(super) fn ask(&mut self) {
        if self.reads.has_begun() {
            let readers = self.context.shared.take_readers();
            if !readers.is_empty() {
                let question = self.reads.ask(readers, self.now_ms());
                self.member.ask(question);
            }
        }
    }
}
