//! The numbers of groups, and the retirement of what a long-lived cluster no longer uses.
//!
//! Invariant: numbers only grow, so a message, file or prepared transaction of a retired group never refers to a later
//! one. Only the [slot](GroupId::slot) of a number is reused.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_store::{GroupId, GroupSlot, StoreError};

use super::proposing::is_applied;
use super::{GroupChange, Groups};
use crate::entry::Body;
use crate::raft_replica::RaftReplica;

/// The number of slots for data groups. The main group has the slot before them, and eventual tables the one after.
pub(super) const SLOTS: u32 = GroupId::EVENTUAL.slot().0 - 1;

impl Groups {
    /// The next number with a free slot. After slot `last_slot`, the search continues in the next generation.
    pub(super) fn next_number(&self, last_slot: u32) -> Option<GroupId> {
        let taken = BTreeSet::from_iter(self.placed.keys().copied().map(GroupId::slot));
        debug_assert_eq!(taken.len(), self.placed.len(), "two groups have the same slot");
        let is_free = |slot: &u32| !taken.contains(&GroupSlot(*slot));
        let generation = self.made.generation() * GroupSlot::COUNT;
        let number = match (self.made.slot().0 + 1..=last_slot.min(SLOTS)).find(is_free) {
            Some(slot) => generation + slot,
            None => generation.checked_add(GroupSlot::COUNT + (1..=SLOTS).find(is_free)?)?,
        };
        Some(GroupId(number))
    }
}

impl RaftReplica {
    /// The number of the group that has this slot. Only the main group knows it.
    #[must_use]
    pub fn group_in_slot(&self, slot: GroupSlot) -> Option<GroupId> {
        self.shared.groups.borrow().keys().copied().find(|group| group.slot() == slot)
    }

    /// Whether this replica has no tables, and no lock or decision of any transaction.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.shared.store.copies().is_empty() && self.shared.unfinished.lock().is_empty()
    }

    /// Deletes a group that had no tables at log index `as_of`. Returns `false` if a table was reserved since.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`, `NoGroup`.
    pub async fn retire_group(&self, group: GroupId, as_of: u64) -> Result<bool, StoreError> {
        is_applied(self.propose_for_group(&Body::GroupAsOf { change: GroupChange::Retire(group), as_of }))
            .await
    }

    /// About how many removed members this group still has records of.
    #[must_use]
    pub fn removed_members(&self) -> usize {
        self.shared.removed_proposers.load(Relaxed)
    }

    /// Deletes the records of removed members.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`.
    pub async fn forget_removed_members(&self) -> Result<(), StoreError> {
        self.propose_and_wait(&Body::ForgetRemoved).await
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn make(groups: &mut Groups, node: u128) -> Result<GroupId, StoreError> {
        groups.change(GroupChange::Make { nodes: vec![node], copies: None }, &BTreeMap::new())
    }

    #[test]
    fn a_cluster_can_create_more_groups_in_its_life_than_it_has_slots() {
        let mut groups = Groups::default();
        let kept = make(&mut groups, 0).unwrap();
        let mut last = kept;
        for _ in 0..3 * GroupSlot::COUNT {
            let group = make(&mut groups, 1).unwrap();
            assert!(group > last && (kept.0 + 1..=SLOTS).contains(&group.slot().0), "{group} after {last}");
            last = groups.change(GroupChange::Retire(group), &BTreeMap::new()).unwrap();
        }
    }

    #[test]
    fn a_cluster_with_all_slots_in_use_gets_a_new_group_after_a_retirement() {
        let placed = (1..=SLOTS).map(|group| (GroupId(group), super::super::Placed::default())).collect();
        let mut groups = Groups { placed, made: GroupId(SLOTS) };
        assert!(matches!(make(&mut groups, 1), Err(StoreError::Exists(_))));
        groups.change(GroupChange::Retire(GroupId(7)), &BTreeMap::new()).unwrap();
        assert_eq!(make(&mut groups, 1).unwrap(), GroupId(GroupSlot::COUNT + 7));
    }
}
