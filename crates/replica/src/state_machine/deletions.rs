//! Records the rows of the placeholders that an entry removes; see [`Deletions`](mnemon_control::Deletions).

use std::sync::Arc;

use mnemon_control::Garbage;
use mnemon_store::{SchemaChange, Store};

use super::StateMachine;

impl StateMachine {
    /// The garbage that a change will leave in a data group. Call this before the store applies the change.
    pub(super) fn garbage_of(&self, store: &Store, change: &SchemaChange) -> Option<Garbage> {
        let (SchemaChange::Drop { table } | SchemaChange::Replace { replaces: table, .. }) = change else {
            return None;
        };
        let was_open = !self.reserved.contains_key(table);
        let garbage = Garbage::of(*table, &store.copy(*table).ok()?.definition(), was_open)?;
        self.groups.placed.contains_key(&garbage.group).then_some(garbage)
    }

    /// Keeps the rows of the reserved placeholders, because this log may have lost the entries that opened them.
    pub(crate) fn spare_reserved_rows(&mut self) {
        if self.group == 0 {
            Arc::make_mut(&mut self.deletions).recover(self.reserved.keys().copied().collect());
        }
    }

    /// Clears the records of retired groups, whose replicas are deleted as a whole.
    pub(super) fn clear_garbage_of_retired_groups(&mut self) {
        let is_retired = |garbage: &Garbage| !self.groups.placed.contains_key(&garbage.group);
        if self.deletions.pending().iter().any(is_retired) {
            Arc::make_mut(&mut self.deletions).clear(is_retired);
        }
    }
}
