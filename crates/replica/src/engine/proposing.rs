//! Sends proposals and read requests to the leader, and batches proposals into log entries.

use super::Engine;
use super::driver::Runner;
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
    pub(super) fn propose(&mut self, runner: Runner) -> Result<(), GroupError> {
        if !self.member.is_leader() {
            // This member is not the leader, so drop the queued proposals. Their proposers will resend them.
            self.waiting.clear();
            self.accepted.clear();
        }
        // A new leader first applies every entry that the proposers had applied. When a proposal is applied,
        // a quorum has therefore recorded the membership that its proposer saw.
        let applied = self.context.shared.applied();
        if self.is_held() || self.waiting.is_empty() {
            return Ok(());
        }
        // Proposals that arrive during a sync share the next entry. In a RAM group, replication plays the
        // role of the sync.
        let is_replicating = self.journal.is_in_ram() && self.member.last_index() > self.member.committed();
        let has_calls = self.has_calls();
        if self.journal.is_syncing()
            || is_replicating
            || has_calls && (runner == Runner::Task || !self.has_applied_log())
            || self.retention.is_congested(self.member.log())
            || self.waiting.iter().any(|proposal| proposal.made_at > applied)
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
            self.append(&Entry { time_ms, proposals: &proposals });
        } else {
            let waiting = std::mem::take(&mut self.waiting);
            split_into_batches(&waiting).for_each(|proposals| self.append(&Entry { time_ms, proposals }));
        }
        self.finish_hold();
        Ok(())
    }

    fn append(&mut self, entry: &Entry<'_>) {
        let is_appended = match encode(entry) {
            Ok(data) => self.member.propose(data),
            Err(cause) => {
                tracing::error!(%cause, "cannot encode a Raft log entry; dropping its proposals");
                false
            }
        };
        if is_appended {
            self.record_waiting(entry.proposals);
        } else {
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
