//! Continuing without a quorum: one of two voters after the main group has excluded the other, or a survivor
//! that an operator forces to continue after permanent quorum loss.
//!
//! With two voters, every committed entry is in both logs, and neither can commit while they are separated.
//! One may therefore continue alone if the other certainly does not. The main group guarantees that: an
//! exclusion is permanent, and an excluded member cannot request one.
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
    /// Removes an excluded member's vote if this member is the only other voter. This member can then commit
    /// the entry that removes it from the group.
    pub(super) fn continue_without(&mut self, excluded: &BTreeSet<u64>) -> Result<(), GroupError> {
        let (own, voters) = (self.base.own, self.member.voters());
        let other = match voters.voters[..] {
            [one, other] if one == own => other,
            [other, one] if one == own => other,
            _ => return Ok(()),
        };
        let applied = self.context.shared.applied();
        // As leader, this member may have appended the other's removal just before losing contact. That entry
        // leads to the same configuration, so it is no reason to wait.
        let removal = Some(MemberChange::Remove(other));
        let is_other_change = |entry: &raft::eraftpb::Entry| {
            entry.get_entry_type() != EntryType::EntryNormal
                && !MemberChange::from_entry(&entry.context).is_ok_and(|change| change == removal)
        };
        if !excluded.contains(&other)
            || excluded.contains(&own)
            || voters.is_joint()
            || self.fence.is_closed
            || self.member.is_leader()
            || self.has_recent_leader()
            || !self.machine.has_confirmed_members()
            || self.member.log().after(applied).any(is_other_change)
        {
            return Ok(());
        }
        self.member.apply_change(removal.as_ref())?;
        self.leasing.reset(&self.context.shared.lease, self.now_ms());
        self.member.campaign_if_sole_voter(own);
        let (group, node) = (self.group(), self.node_name(other));
        tracing::warn!(group, node, "the other voting replica is unreachable; this node continues alone");
        Ok(())
    }

    /// Removes all other voters. A pending entry may restore a vote, in which case the caller repeats the
    /// request.
    pub(super) fn force_leadership(&mut self) -> Result<(), GroupError> {
        if self.member.is_leader() || self.has_recent_leader() {
            return Ok(());
        }
        // The only voter has every committed entry, so it loses nothing.
        let was_only_voter =
            self.member.voters().voters == [self.base.own] && !self.member.voters().is_joint();
        self.force_single_voter(self.base.own)?;
        self.is_recovery_unlogged = true;
        self.member.campaign_if_sole_voter(self.base.own);
        if !was_only_voter {
            tracing::warn!(
                group = self.group(),
                "forced recovery: this node continues alone; writes that only the other nodes had are lost"
            );
        }
        Ok(())
    }

    /// Makes `survivor` the only voter in this replica's Raft configuration.
    pub(super) fn force_single_voter(&mut self, survivor: u64) -> Result<(), GroupError> {
        if self.member.voters().is_joint() {
            self.member.apply_change(None)?;
        }
        if !self.member.voters().voters.contains(&survivor) {
            self.member.apply_change(Some(&MemberChange::Promote(survivor)))?;
        }
        let others: Vec<u64> =
            self.member.voters().voters.iter().copied().filter(|voter| *voter != survivor).collect();
        for other in others {
            self.member.apply_change(Some(&MemberChange::Remove(other)))?;
        }
        self.leasing.reset(&self.context.shared.lease, self.now_ms());
        Ok(())
    }
}
