//! Records the rows of the placeholders that an entry removes; see [`Deletions`](mnemon_control::Deletions).

use std::sync::Arc;

use mnemon_control::Garbage;
use mnemon_store::{GroupId, SchemaChange, Store};

use super::StateMachine;
use crate::placement::Groups;

impl StateMachine {
    /// The garbage that a change will leave in a data group. Call this before the store applies the change.
    pub(super) fn garbage_of(&self, store: &Store, change: &SchemaChange) -> Option<Garbage> {
        let (SchemaChange::Drop { table } | SchemaChange::Replace { replaces: table, .. }) = change else {
            return None;
        };
        let was_open = !self.reserved.contains_key(table);
        let garbage = Garbage::of(*table, &store.copy(*table).ok()?.definition(), was_open)?;
        has_nodes(&self.groups, garbage.group).then_some(garbage)
    }

    /// Keeps the rows of the reserved placeholders, because this log may have lost the entries that opened them.
    pub(crate) fn spare_reserved_rows(&mut self) {
        if self.group == GroupId::MAIN {
            Arc::make_mut(&mut self.deletions).recover(self.reserved.keys().copied().collect());
        }
    }

    /// Clears the records of retired and lost groups, which have no replica left to collect them.
    pub(super) fn clear_garbage_without_replicas(&mut self) {
        let is_gone = |garbage: &Garbage| !has_nodes(&self.groups, garbage.group);
        if self.deletions.pending().iter().any(is_gone) {
            Arc::make_mut(&mut self.deletions).clear(is_gone);
        }
    }
}

fn has_nodes(groups: &Groups, group: GroupId) -> bool {
    groups.placed.get(&group).is_some_and(|placed| !placed.nodes.is_empty())
}

#[cfg(test)]
mod tests {
    use mnemon_control::FormatLevel;
    use mnemon_store::{ManualClock, StoreConfig, TableId};

    use super::*;
    use crate::members::{Member, MemberChange, MemberId};
    use crate::placement::GroupChange;
    use crate::shared::Shared;

    /// A member whose node ID equals its member ID.
    fn member(number: u64) -> Member {
        Member {
            number: MemberId(number),
            node: number.into(),
            name: format!("n{number}"),
            address: String::new(),
        }
    }

    /// Founds a group on these nodes, and records the rows of one dropped table in it.
    fn group_with_garbage(main: &mut StateMachine, nodes: &[u128]) -> GroupId {
        let make = GroupChange::Make { nodes: nodes.to_vec(), copies: None };
        let group = main.change_groups(make, 0).unwrap();
        main.change_groups(GroupChange::Founded(group), 0).unwrap();
        let definition = format!(r#"{{"name":"t","group":{group}}}"#);
        let placeholder = TableId::of_group(GroupId::MAIN, group.0);
        let garbage = Garbage::of(placeholder, definition.as_bytes(), true).unwrap();
        Arc::make_mut(&mut main.deletions).record(garbage, FormatLevel::NEWEST);
        group
    }

    #[test]
    fn the_records_of_a_group_are_cleared_when_it_has_lost_all_its_nodes() {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let shared = Shared::new(store, MemberId(3));
        let mut main = StateMachine::with_members(GroupId::MAIN, &[1, 2, 3].map(member));
        main.level = FormatLevel::NEWEST;
        let lost = group_with_garbage(&mut main, &[1, 2]);
        let surviving = group_with_garbage(&mut main, &[2, 3]);
        let pending =
            |main: &StateMachine| Vec::from_iter(main.deletions.pending().iter().map(|of| of.group));

        main.change_members(&shared.effects(None), &MemberChange::Remove(MemberId(1))).unwrap();
        assert_eq!(pending(&main), [lost, surviving]);

        main.change_members(&shared.effects(None), &MemberChange::Remove(MemberId(2))).unwrap();
        assert!(main.groups.placed[&lost].nodes.is_empty(), "the group is lost, not retired");
        assert_eq!(pending(&main), [surviving]);
    }
}
