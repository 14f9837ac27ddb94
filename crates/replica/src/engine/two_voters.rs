//! One of two voters continues alone after the main group has excluded the other.
//!
//! With two voters, every committed entry is in both logs, and neither can commit while they are separated.
//! One may therefore continue alone if the other certainly does not. The main group guarantees that: an
//! excluded member cannot request an exclusion, and only a recovery lifts one.
//!
//! Invariants:
//! - Only one of exactly two voters does this. If an entry in its log could add voters, it waits for them.
//!   The other voter must also know that there are only two, or it could be elected with a removed member's
//!   vote.
//! - The other voter holds no lease, because it has been silent for an election timeout.

use std::collections::BTreeSet;

use raft::eraftpb::EntryType;

use super::Engine;
use crate::error::GroupError;
use crate::members::MemberChange;

impl Engine {
    /// The other voter, if this member is one of exactly two and no entry in its log can change that.
    pub(super) fn only_other_voter(&self) -> Option<u64> {
        let (own, voters) = (self.base.own, self.member.voters());
        let other = match voters.voters[..] {
            [one, other] if one == own => other,
            [other, one] if one == own => other,
            _ => return None,
        };
        // As leader, this member may have appended the other's removal just before losing contact. That entry
        // leads to the same configuration, so it is no reason to wait. Nor is the addition of a learner.
        let is_harmless =
            |change: MemberChange| change == MemberChange::Remove(other) || change.keeps_voters();
        let is_other_change = |entry: &raft::eraftpb::Entry| {
            entry.get_entry_type() != EntryType::EntryNormal
                && !MemberChange::from_entry(&entry.context)
                    .is_ok_and(|change| change.is_some_and(is_harmless))
        };
        let is_certain = !voters.is_joint()
            && self.machine.has_confirmed_members()
            && !self.member.log().after(self.context.shared.applied()).any(is_other_change);
        is_certain.then_some(other)
    }

    /// Removes an excluded member's vote if this member is the only other voter. This member can then commit
    /// the entry that removes it from the group.
    pub(super) fn continue_without(&mut self, excluded: &BTreeSet<u64>) -> Result<(), GroupError> {
        let (own, Some(other)) = (self.base.own, self.only_other_voter()) else { return Ok(()) };
        if !excluded.contains(&other)
            || excluded.contains(&own)
            || self.fence.is_closed
            || self.member.is_leader()
            || self.has_recent_leader()
        {
            return Ok(());
        }
        self.member.apply_change(Some(&MemberChange::Remove(other)))?;
        self.leasing.reset(&self.context.shared.lease, self.now_ms());
        self.member.campaign_if_sole_voter(own);
        let (group, node) = (self.group(), self.node_name(other));
        tracing::warn!(group, node, "the other voting replica is unreachable; this node continues alone");
        Ok(())
    }
}
