//! Matches the tables in data groups with their placeholders.
//!
//! A node applies the main group's log and a data group's log independently, so either can be ahead. A table
//! is served only while the placeholder that this node knows refers to it.

use mnemon_store::{GroupId, TableId};

use super::Directory;

/// An open table in a data group.
#[derive(Clone, Copy)]
pub(super) struct OpenedTable {
    pub(super) id: TableId,
    /// The placeholder that the table was created for. When a table moves back to a group, it exists there
    /// before the move completes. A node that still has the placeholder from the table's earlier time in that
    /// group must not serve it. `None` if an older version has changed the schema or recreated the table.
    pub(super) placeholder: Option<TableId>,
}

impl Directory {
    /// The table that is open under a name in a group, whether or not a placeholder refers to it.
    pub(crate) fn opened_table(&self, group: GroupId, name: &str) -> Option<TableId> {
        Some(self.opened.get(&(group, name.to_owned()))?.id)
    }

    /// Like `opened_table`, if the placeholder names this group. Also returns whether it refers to that table.
    fn candidate(&self, group: GroupId, name: &str) -> Option<(TableId, bool)> {
        let placeholder = self.placeholder(name).filter(|placeholder| placeholder.group == group)?;
        let opened = self.opened.get(&(group, name.to_owned()))?;
        Some((opened.id, opened.placeholder.is_none_or(|id| id == placeholder.id)))
    }

    /// The table in this group that the placeholder of this name refers to.
    pub(crate) fn referenced_table(&self, group: GroupId, name: &str) -> Option<TableId> {
        self.candidate(group, name).and_then(|(id, is_referenced)| is_referenced.then_some(id))
    }

    /// The table that is open under `name` in `group`, if a newer table of that group has taken the name.
    pub(crate) fn superseded_table(&self, group: GroupId, name: &str) -> Option<TableId> {
        self.candidate(group, name).and_then(|(id, is_referenced)| (!is_referenced).then_some(id))
    }

    /// Whether a table is open under a name in a group, and the placeholder that this node knows does not refer to it.
    pub(crate) fn is_unreferenced(&self, group: GroupId, name: &str) -> bool {
        self.opened_table(group, name) != self.referenced_table(group, name)
    }

    /// The groups and names of the tables in this node's data groups that no placeholder refers to.
    #[must_use]
    pub fn unreferenced_tables(&self) -> Vec<(GroupId, String)> {
        self.opened.keys().filter(|(group, name)| self.is_unreferenced(*group, name)).cloned().collect()
    }
}
