//! Matches the tables in data groups with their placeholders.
//!
//! A node applies the main group's log and a data group's log independently, so either can be ahead. A table
//! is served only while the placeholder that this node knows refers to it.

use std::sync::Arc;

use mnemon_store::{Store, TableId, TableReplica};

use super::Catalog;
use super::placeholders::{MAIN, Placeholder, Places};
use crate::table::Table;

/// An open table in a data group.
#[derive(Clone, Copy)]
pub(super) struct OpenedTable {
    pub(super) id: TableId,
    /// The placeholder that the table was created for. When a table moves back to a group, it exists there
    /// before the move completes. A node that still has the placeholder from the table's earlier time in that
    /// group must not serve it. `None` once the schema has changed, which happens only after the move.
    placeholder: Option<TableId>,
}

impl Places {
    /// The table in this group that the placeholder of this name refers to.
    pub(super) fn referenced_table(&self, group: u32, name: &str) -> Option<TableId> {
        let placeholder = self.placeholders.get(name).filter(|placeholder| placeholder.group == group)?;
        let opened = self.opened.get(&(group, name.to_owned()))?;
        opened.placeholder.is_none_or(|id| id == placeholder.id).then_some(opened.id)
    }

    /// Sets or removes the placeholder of a name. If the table has moved, marks its old rows as dropped.
    pub(super) fn set_placeholder(&mut self, name: &str, new: Option<Placeholder>) {
        debug_assert!(
            new.is_none_or(|new| new.group != MAIN),
            "a table of the main group has no placeholder"
        );
        // When an old move is replayed, the group may already hold newer rows under this name.
        if let Some(old) = self.placeholders.get(name).map(|old| old.group)
            && new.is_none_or(|new| new.group != old)
            && self.referenced_table(old, name).is_some()
        {
            self.dropped.insert((old, name.to_owned()));
        }
        match new {
            Some(new) => self.placeholders.insert(name.to_owned(), new),
            None => self.placeholders.remove(name),
        };
    }

    /// Marks tables of this name as dropped if the main group no longer has the placeholder they were created for.
    pub(super) fn abandon_rows(&mut self, name: &str, main: &Store) {
        let is_abandoned = |table: &OpenedTable| table.placeholder.is_some_and(|id| main.copy(id).is_err());
        let abandoned = self.opened.iter().filter(|((_, of), table)| of == name && is_abandoned(table));
        self.dropped.extend(abandoned.map(|(place, _)| place.clone()));
    }

    /// The ID of the table that is open under `name` in `group`, if a newer table of that group has taken the name.
    pub(super) fn superseded_table(&self, group: u32, name: &str) -> Option<TableId> {
        let placeholder = self.placeholders.get(name).filter(|placeholder| placeholder.group == group)?;
        let opened = self.opened.get(&(group, name.to_owned()))?;
        opened.placeholder.is_some_and(|id| id != placeholder.id).then_some(opened.id)
    }
}

impl Catalog {
    /// Adds this node's replica of a table to the catalog, now that its placeholder refers to `group`.
    /// Returns `false` if the replica does not have the table yet.
    pub(super) fn take_in_opened(&self, name: &str, group: u32) -> bool {
        let Some(id) = self.places.lock().referenced_table(group, name) else { return false };
        let groups = self.groups.load();
        let found = groups.iter().find_map(|group| Some((group, group.store().copy(id).ok()?)));
        let Some((replica, copy)) = found else { return false };
        let is_shown = |table: Arc<Table>| Arc::ptr_eq(table.shared_copy(), &copy) && !table.is_dropped();
        if self.is_leaving(&copy) || self.handle_here(name).is_some_and(is_shown) {
            self.show(|_| None);
            return true;
        }
        let Ok(schema) = serde_json::from_slice(&copy.definition()) else { return false };
        self.take_in(replica.store(), copy, schema);
        true
    }

    /// Whether this replica is hidden because its group is about to be removed from this node.
    pub(super) fn is_leaving(&self, copy: &Arc<TableReplica>) -> bool {
        let places = self.places.lock();
        places.leaving.values().flatten().any(|table| Arc::ptr_eq(table.first_version().shared_copy(), copy))
    }

    /// Records a table that has opened in a data group. Returns whether its placeholder refers to it.
    pub(super) fn note_opened(&self, name: &str, id: TableId, placeholder: Option<TableId>) -> bool {
        // The placement may already list the next group in this slot, but this node has only one replica in it.
        let here =
            self.router.placer().and_then(|of| of.groups_here().into_iter().find(|group| id.is_in(*group)));
        let (mut places, group) = (self.places.lock(), here.or(id.slot()).unwrap_or(MAIN));
        places.opened.insert((group, name.to_owned()), OpenedTable { id, placeholder });
        places.referenced_table(group, name).is_some()
    }

    pub(super) fn forget_opened(&self, id: TableId) {
        self.places.lock().opened.retain(|_, opened| opened.id != id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Moves a table out of group 1, whose rows were created for the placeholder `owner`.
    fn are_rows_dropped_by_move(owner: TableId) -> bool {
        let (mut places, place) = (Places::default(), (1, "t".to_owned()));
        places.opened.insert(place.clone(), OpenedTable { id: TableId(7), placeholder: Some(owner) });
        places.set_placeholder("t", Some(Placeholder { group: 1, id: TableId(10) }));
        places.set_placeholder("t", Some(Placeholder { group: 2, id: TableId(11) }));
        places.dropped.contains(&place)
    }

    #[test]
    fn a_move_drops_its_old_rows_but_not_those_of_a_later_return() {
        assert!(are_rows_dropped_by_move(TableId(10)));
        assert!(!are_rows_dropped_by_move(TableId(12)));
    }
}
