//! One of two voters continues alone with the permission of the main group.
//!
//! With two voters, every committed entry is in both logs, and neither can commit while they are separated.
//! One may therefore continue alone if the other certainly does not. The main group guarantees that by a
//! [`Grant`]. A stored exclusion of the other member has the same effect.
//!
//! Invariants:
//! - Only one of exactly two voters does this. If an entry in its log could add voters, it waits for them.
//!   The other voter must also know that there are only two, or it could be elected with a removed member's
//!   vote.
//! - The other voter holds no lease, because it has been silent for an election timeout.
//! - A demotion is logged before any other change or snapshot, so that all members get the same voters.

use std::collections::BTreeSet;

use raft::eraftpb::EntryType;

use super::Engine;
use crate::error::GroupError;
use crate::failover::{Grant, VoterState};
use crate::members::{MemberChange, MemberId};

pub(crate) enum FailoverInput {
    Describe(tokio::sync::oneshot::Sender<VoterState>),
    Granted(Grant),
    Excluded(BTreeSet<MemberId>),
}

#[derive(Default)]
pub(super) struct TwoVoters {
    /// The voter that this member has demoted, until an applied entry records that.
    pub(super) unlogged_demotion: Option<MemberId>,
    /// The index of the last membership change, if the last change of the voters has ended this member's time as the
    /// only one. It can return to that state even if the second voter has not confirmed its promotion.
    alone_until: Option<u64>,
}

impl Engine {
    pub(super) fn handle_failover(&mut self, input: FailoverInput) -> Result<(), GroupError> {
        let own = self.base.own;
        match (input, self.silent_other_voter()) {
            (FailoverInput::Describe(reply), _) => drop(reply.send(self.voter_state())),
            (FailoverInput::Granted(grant), Some(other))
                if (grant.member, grant.last_entry) == (own, self.member.last_entry()) =>
            {
                self.two_voters.unlogged_demotion = Some(other);
                self.continue_alone(other, MemberChange::Demote)?;
            }
            (FailoverInput::Excluded(excluded), Some(other))
                if excluded.contains(&other) && !excluded.contains(&own) =>
            {
                self.continue_alone(other, MemberChange::Remove)?;
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn voter_state(&self) -> VoterState {
        let log = self.summarize_log();
        VoterState {
            last_entry: self.member.last_entry(),
            is_one_of_two: log.is_one_of_two,
            committed: log.committed,
            voters: log.voters,
            led_term: self.member.is_leader().then(|| self.member.term()),
        }
    }

    /// Call this before the membership change at `index` is applied.
    pub(super) fn note_change_of_pair(&mut self, index: u64, change: &MemberChange) {
        let was_alone = match change {
            MemberChange::Promote(_) => self.member.voters().voters == [self.base.own],
            _ => change.keeps_voters() && self.two_voters.alone_until == Some(self.machine.changed_at),
        };
        self.two_voters.alone_until = was_alone.then_some(index);
        self.two_voters.unlogged_demotion.take_if(|other| change.takes_vote_of(*other));
    }

    /// Whether this member has promoted a second voter, which has not confirmed that. A snapshot would not record this.
    pub(super) fn awaits_second_voter(&self) -> bool {
        !self.machine.has_confirmed_members() && self.two_voters.alone_until == Some(self.machine.changed_at)
    }

    /// The other voter, if this member is one of exactly two and no entry in its log can change that.
    pub(super) fn only_other_voter(&self) -> Option<MemberId> {
        let (own, voters) = (self.base.own, self.member.voters());
        let other = match voters.voters[..] {
            [one, other] if one == own => other,
            [other, one] if one == own => other,
            _ => return None,
        };
        // As leader, this member may have appended the other's demotion just before losing contact. That entry
        // leads to the same configuration, so it is no reason to wait. Nor is the addition of a learner.
        let is_harmless = |change: MemberChange| change.takes_vote_of(other) || change.keeps_voters();
        let is_other_change = |entry: &raft::eraftpb::Entry| {
            entry.get_entry_type() != EntryType::EntryNormal
                && !MemberChange::from_entry(&entry.context)
                    .is_ok_and(|change| change.is_some_and(is_harmless))
        };
        let is_certain = !voters.is_joint()
            && (self.machine.has_confirmed_members() || self.awaits_second_voter())
            && !self.member.log().after(self.context.shared.applied()).any(is_other_change);
        is_certain.then_some(other)
    }

    /// The only other voter, if it holds no lease and this member could campaign at once.
    fn silent_other_voter(&self) -> Option<MemberId> {
        let can_campaign = !self.fence.is_closed && self.member.can_campaign();
        self.only_other_voter()
            .filter(|_| can_campaign && !self.member.is_leader() && !self.has_recent_leader())
    }

    /// Takes the other member's vote in memory, so that this member can commit the entry that records the change.
    fn continue_alone(
        &mut self,
        other: MemberId,
        change: fn(MemberId) -> MemberChange,
    ) -> Result<(), GroupError> {
        debug_assert!(self.member.voters().voters.len() == 2, "only one of two voters continues alone");
        self.member.apply_change(Some(&change(other)))?;
        self.leasing.reset(&self.context.shared.lease, self.now_ms());
        self.member.campaign_if_sole_voter(self.base.own);
        debug_assert!(
            self.member.is_leader(),
            "a follower could vote for the member that it has left behind"
        );
        let (group, node) = (self.group(), self.node_name(other));
        tracing::warn!(name: "lone_voter", group = group.0, node, "the other voting replica is unreachable; this node continues alone");
        Ok(())
    }
}
