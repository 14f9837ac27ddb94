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
