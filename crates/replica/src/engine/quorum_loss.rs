//! Members that go on without others: one of two voters, because the group of all nodes has excluded the other one, and the survivor of a group
//! whose majority is lost for good, because an operator says so.
//!
//! Two voters need each other for every entry, so what was agreed on is in the logs of both, and neither can agree on anything while they are
//! apart. So one of them may go on alone, if it is certain that the other one does not. The group of all nodes sees to that: it excludes a
//! member for good, and never at the wish of one that was excluded itself.
//!
//! What must stay true:
//! - Only one of exactly two voters does this. If others could vote by an entry that stands in its log, it waits for them. And the other one
//!   must know that there are only two: else it could lead with the vote of one that was removed.
//! - The other one has no lease any more: it was silent for an election's time.

use std::collections::BTreeSet;

use raft::eraftpb::EntryType;

use super::Engine;
use crate::error::GroupError;
use crate::members::MemberChange;

impl Engine {
    /// Takes the vote away from an excluded member, if this one is the only other that has one. That it is a member no more is an entry, which
    /// this one can agree on from then on.
    pub(super) fn go_on_without(&mut self, excluded: &BTreeSet<u64>) -> Result<(), GroupError> {
        let (own, voters) = (self.base.own, self.member.voters());
        let other = match voters.voters[..] {
            [one, other] if one == own => other,
            [other, one] if one == own => other,
            _ => return Ok(()),
        };
        let applied = self.around.shared.applied();
        let changes_members = |entry: &raft::eraftpb::Entry| entry.get_entry_type() != EntryType::EntryNormal;
        if !excluded.contains(&other)
            || excluded.contains(&own)
            || voters.is_joint()
            || self.fence.is_closed
            || self.member.is_leader()
            || self.is_bound()
            || !self.machine.has_confirmed_members()
            || self.member.log().after(applied).any(changes_members)
        {
            return Ok(());
        }
        self.member.apply_change(Some(&MemberChange::Remove(other)))?;
        self.leasing.begin_again(&self.around.shared.lease, self.now_ms());
        self.member.lead_alone(own);
        tracing::warn!(member = other, "this node goes on without the other one that has these tables");
        Ok(())
    }

    /// Takes the vote away from all others. An entry that gives one of them a vote may still come: then this is asked for again.
    pub(super) fn stand_alone(&mut self) -> Result<(), GroupError> {
        if self.member.is_leader() || self.is_bound() {
            return Ok(());
        }
        self.force_single_voter()?;
        self.member.lead_alone(self.base.own);
        tracing::warn!("this node goes on alone; what only others had agreed on is lost");
        Ok(())
    }

    /// Makes this member the only voter, without a log entry.
    pub(super) fn force_single_voter(&mut self) -> Result<(), GroupError> {
        let own = self.base.own;
        if self.member.voters().is_joint() {
            self.member.apply_change(None)?;
        }
        if !self.member.voters().voters.contains(&own) {
            self.member.apply_change(Some(&MemberChange::Promote(own)))?;
        }
        let others: Vec<u64> =
            self.member.voters().voters.iter().copied().filter(|voter| *voter != own).collect();
        for other in others {
            self.member.apply_change(Some(&MemberChange::Remove(other)))?;
        }
        self.leasing.begin_again(&self.around.shared.lease, self.now_ms());
        Ok(())
    }
}
