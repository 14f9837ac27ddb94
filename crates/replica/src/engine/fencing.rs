//! A RAM replica's part in recovering a group that has lost its quorum. The replica stops, and restarts the
//! group as its only member if the [registry](crate::ReplicaRegistry) chooses it.

use super::Engine;
use crate::error::GroupError;
use crate::members::{Member, MemberChange, MemberId};

/// Isolates this replica from members of earlier generations. Each recovery of a group starts a new
/// generation.
#[derive(Default)]
pub(super) struct Fence {
    /// The replica is stopped: it neither votes, campaigns nor accepts entries.
    pub(super) is_closed: bool,
    /// The highest member ID of earlier generations.
    last_member: MemberId,
    /// Membership changes up to this log index were proposed in an earlier generation and are skipped. No
    /// other replica applies these entries, because new members start from a later snapshot.
    pub(super) last_index: u64,
    /// The log may lack commits that readers have seen, so the histories must end after `last_index`.
    pub(super) ends_histories: bool,
}

impl Fence {
    /// Whether messages from this member are dropped.
    pub(super) fn blocks(&self, member: MemberId) -> bool {
        self.is_closed || member <= self.last_member
    }
}

impl Engine {
    /// Stops this replica. Its log does not change until [`Self::start_generation`].
    pub(super) fn close_fence(&mut self) {
        self.fence.is_closed = true;
        self.member.step_down();
        self.leasing.reset(&self.context.shared.lease, self.now_ms());
        *self.context.shared.last.lock() = self.member.last_entry();
        self.publish_members();
    }

    /// Continues as the only member of the Raft configuration. No lease has to expire first, because all
    /// other replicas are fenced or gone.
    pub(super) fn start_generation(
        &mut self,
        own: Member,
        last_member: MemberId,
        has_every_write: bool,
    ) -> Result<(), GroupError> {
        if !self.fence.is_closed {
            return Ok(());
        }
        self.fail_pending_before_recovery();
        // This log may lack committed entries.
        self.context.shared.store.receipts.note_gap();
        let ends_histories = self.fence.ends_histories || !has_every_write;
        self.fence =
            Fence { is_closed: false, last_member, last_index: self.member.last_index(), ends_histories };
        self.machine.last_member = self.machine.last_member.max(last_member);
        // Add this member back in case it has applied its own removal. The other members are removed by log
        // entries, which also release their table reservations.
        self.machine.members.entry(own.number).or_insert(own);
        self.force_single_voter(self.base.own)?;
        for learner in self.member.voters().learners.clone() {
            self.member.apply_change(Some(&MemberChange::Remove(learner)))?;
        }
        self.member.campaign_if_sole_voter(self.base.own);
        self.publish_members();
        Ok(())
    }
}
