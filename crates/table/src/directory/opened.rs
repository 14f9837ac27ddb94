//! Matches the tables in data groups with their placeholders.
//!
//! A node applies the main group's log and a data group's log independently, so either can be ahead. A table
//! is served only while the placeholder that this node knows refers to it.

use mnemon_store::TableId;

use super::Directory;
use crate::error::TableError;

/// An open table in a data group.
#[derive(Clone, Copy)]
pub(super) struct OpenedTable {
    pub(super) id: TableId,
    /// The placeholder that the table was created for. When a table moves back to a group, it exists there
    /// before the move completes. A node that still has the placeholder from the table's earlier time in that
    /// group must not serve it. `None` once the schema has changed, which happens only after the move.
    pub(super) placeholder: Option<TableId>,
}

impl Directory {
    /// The table that is open under a name in a group, whether or not a placeholder refers to it.
    pub(crate) fn opened_table(&self, group: u32, name: &str) -> Option<TableId> {
        Some(self.opened.get(&(group, name.to_owned()))?.id)
    }

    /// Like `opened_table`, if the placeholder names this group. Also returns whether it refers to that table.
    fn candidate(&self, group: u32, name: &str) -> Option<(TableId, bool)> {
        let placeholder = self.placeholder(name).filter(|placeholder| placeholder.group == group)?;
        let opened = self.opened.get(&(group, name.to_owned()))?;
        Some((opened.id, opened.placeholder.is_none_or(|id| id == placeholder.id)))
    }

    /// The table in this group that the placeholder of this name refers to.
    pub(crate) fn referenced_table(&self, group: u32, name: &str) -> Option<TableId> {
        self.candidate(group, name).and_then(|(id, is_referenced)| is_referenced.then_some(id))
    }

    /// The table that is open under `name` in `group`, if a newer table of that group has taken the name.
    pub(crate) fn superseded_table(&self, group: u32, name: &str) -> Option<TableId> {
        self.candidate(group, name).and_then(|(id, is_referenced)| (!is_referenced).then_some(id))
    }

    /// Whether this node has seen the table of this name dropped, or moved out of the group.
    pub(crate) fn has_departed(&self, group: u32, name: &str) -> bool {
        self.dropped.contains(&(group, name.to_owned()))
    }

    /// The tables in this node's replica of a group that have departed, and are not returning.
    pub(crate) fn departed_tables(&self, group: u32) -> Result<Vec<TableId>, TableError> {
        let claims = self.group_claims()?;
        let departed = self.dropped.iter().filter(|place| place.0 == group && !claims.contains(place));
        Ok(departed.filter_map(|place| Some(self.opened.get(place)?.id)).collect())
    }

    /// The tables in this node's data groups whose placeholder is missing here or names another group.
    pub(crate) fn unreferenced_tables(&self) -> Vec<(u32, String, TableId)> {
        let unreferenced =
            self.opened.iter().filter(|((group, name), _)| self.group_of(name) != Some(*group));
        unreferenced.map(|((group, name), table)| (*group, name.clone(), table.id)).collect()
    }

    /// The departures that no longer matter, because their rows are gone or in use again.
    pub(crate) fn settled_departures(&self) -> Vec<(u32, String)> {
        let is_settled = |place: &&(u32, String)| {
            !self.opened.contains_key(*place) || self.group_of(&place.1) == Some(place.0)
        };
        self.dropped.iter().filter(|place| !self.awaits_groups && is_settled(place)).cloned().collect()
    }
}
