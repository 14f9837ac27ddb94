//! Follows the switch of a table to its new rows on this node, and marks the table as moving until then.

use mnemon_store::{SchemaChange, Store, TableId};

use super::Catalog;
use super::placing::aside;
use crate::schema::Schema;
use crate::table::Table;

impl Catalog {
    /// Marks a table as moving until the returned guard is dropped.
    pub(super) fn moving(&self, name: &str) -> Moving<'_> {
        self.router.moves.begin(name);
        Moving { catalog: self, name: name.to_owned() }
    }

    /// Whether the table is moving, so that operations on it may need a retry.
    #[must_use]
    #[inline]
    pub fn is_moving(&self, name: &str) -> bool {
        self.router.moves.has(name)
    }

    /// Whether any table is moving. Costs one memory load.
    #[must_use]
    #[inline]
    pub fn has_moving_tables(&self) -> bool {
        self.router.moves.has_any()
    }

    /// Redirects all users of a replicated table to its replacement.
    pub(super) fn follow_replacement(&self, store: &Store, old: TableId, new: TableId) {
        if self.belongs_to_main_group(store) && self.follow_to_group(store, old, new) {
            return;
        }
        let Some(own) = self.tables().into_iter().find(|table| table.id() == old) else {
            // The placeholder has not opened on this node yet.
            self.forget_opened(old);
            return self.follow(store, new);
        };
        let Some((group, copy)) = self.group_of_store(store).zip(store.copy(new).ok()) else { return };
        if self.belongs_to_main_group(store) {
            self.end_aside(&own.name());
        } else {
            self.note_opened(&own.name(), new, None);
            // The main group may already have reserved a move, which must stay marked.
            self.reserved.lock().remove(&aside(&own.name()));
        }
        match serde_json::from_slice::<Schema>(&copy.definition()) {
            Ok(schema) => {
                let (created_at_clock, shape) = (copy.created_at_clock(), schema.clone());
                let next = Table::after(&own, schema, copy, group);
                next.begin_layout_change_after(created_at_clock, &shape);
                self.expect_move(&own);
                self.lead_on(&own.name(), &own, &next);
            }
            Err(cause) => {
                tracing::error!(table = own.name(), %cause, "this version of Mnemon cannot read the schema of a replicated table");
            }
        }
    }

    /// Applies a table's move to another group. Returns `false` if the replacement was only a transformation.
    fn follow_to_group(&self, main: &Store, old: TableId, new: TableId) -> bool {
        let Ok(copy) = main.copy(new) else { return false };
        let Some((schema, place)) = self.take_place(old, new, &copy.definition()) else { return false };
        let name = schema.name().to_owned();
        match place {
            None => self.take_in(main, copy, schema),
            Some(group) if self.take_in_opened(&name, group) => {}
            Some(_) => {
                // The table is now stored only on other nodes.
                if let Some(known) = self.handle_here(&name).filter(|known| known.is_shared()) {
                    self.retire_later(&known);
                    if known.is_numbered() {
                        known.mark_dropped();
                        self.feed.close(known.id());
                    } else {
                        self.let_go(&known);
                    }
                }
            }
        }
        // End the move only after the handles are redirected, so that a waiting writer sees either the
        // running move or the new location.
        self.end_aside(&name);
        true
    }

    /// Redirects all users of a local table to the partitions that now hold its rows.
    pub(super) fn give_way_to_partitions(&self, name: &str) {
        let own = self.tables.load().get(name).cloned();
        let Some(own) = own.filter(|own| own.is_given_up()) else {
            return;
        };
        let id = own.id();
        self.retire_later(&own);
        self.let_go(&own);
        if let Some(Err(cause)) = self.replica.change_schema(&SchemaChange::Drop { table: id }).ready() {
            tracing::warn!(table = name, %cause, "could not delete the local rows of a table that is now partitioned; they stay on disk until the node restarts");
        }
    }

    /// Releases the temporary name after the replacement table has taken over.
    fn end_aside(&self, name: &str) {
        self.reserved.lock().remove(&aside(name));
        self.places.lock().beside.remove(name);
        self.router.moves.end(name);
    }
}

/// A guard that marks a table as moving.
pub(super) struct Moving<'c> {
    catalog: &'c Catalog,
    name: String,
}

impl Drop for Moving<'_> {
    fn drop(&mut self) {
        // If another node has already reserved the table's next replacement, the end of that reservation
        // removes the mark. The lock keeps a reservation from arriving between the check and the removal.
        let places = self.catalog.places.lock();
        if !places.beside.contains_key(&self.name) {
            self.catalog.router.moves.end(&self.name);
        }
    }
}
