//! Redirects the handles of a table when a replica is added to this node or removed from it, or when its rows move.

use std::sync::Arc;

use mnemon_store::{Group, GroupId, Replica, Store, TableReplica};

use crate::directory::groups::Groups;
use crate::directory::{DirectoryWriter, Placeholder, aside};
use crate::error::TableError;
use crate::local::StoredTable;
use crate::router::remote::Remote;
use crate::schema::Schema;
use crate::table::Table;

impl DirectoryWriter<'_> {
    /// Returns the handle of a remote table. `before` is the handle that it replaces, if any.
    pub(in crate::directory) fn remote_table(
        &mut self,
        name: &str,
        before: Option<&Arc<Table>>,
    ) -> Result<Arc<Table>, TableError> {
        let main = self.groups.main(name)?;
        if let Some(known) = self.entries.get(name).and_then(|entry| entry.remote.clone()) {
            return Ok(known);
        }
        let Placeholder { group, id } =
            self.placeholder(name).ok_or_else(|| TableError::NoTable(name.to_owned()))?;
        let copy = main.store().copy(id)?;
        copy.mark_placeholder();
        let partitions = self.partitioned_table(name);
        let is_as_before = |table: &&Arc<Table>| partitions.is_none() && table.partitions().is_none();
        let schema = match before.filter(is_as_before) {
            Some(table) => Schema::clone(&table.schema()),
            None => serde_json::from_slice(&copy.definition())
                .map_err(|cause| TableError::BadSchema(cause.to_string()))?,
        };
        let table = Table::remote(
            Remote::new(group, partitions),
            schema,
            (StoredTable::new(copy), main),
            self.local.shared(),
            before,
        );
        self.update(name, |entry| entry.remote = Some(table.clone()));
        Ok(table)
    }

    /// Replaces the handle of a remote table whose partitions have changed.
    pub(super) fn renew_remote(&mut self, name: &str, before: &Arc<Table>) {
        self.update(name, |entry| entry.remote = None);
        let (Ok(next), before) = (self.remote_table(name, Some(before)), before.newest_handle()) else {
            return;
        };
        self.afterwards(move || {
            if before.schema().has_records_of(&next.schema()) {
                return before.redirect_without_locking(next);
            }
            // Reject the records that were encoded for the old attributes, before and during the redirection.
            next.begin_schema_epoch();
            before.redirect_to(next);
        });
    }

    /// Publishes this node's replica of a table, and redirects any remote handle to it.
    pub(super) fn show_copy(&mut self, copy: Arc<TableReplica>, replica: Arc<dyn Replica>, schema: Schema) {
        let name = schema.name().to_owned();
        debug_assert!(
            copy.id().is_in(GroupId::EVENTUAL)
                || self.groups.is_main(replica.store())
                || self.placeholder(&name).is_some(),
            "a table in a data group is visible only while its placeholder is open"
        );
        let table = match self.update(&name, |entry| entry.remote.take()) {
            Some(remote) => {
                let table = Table::after(&remote, schema, copy, replica);
                table.take_over_from(&remote, 0);
                remote.redirect_without_locking(table.clone());
                table
            }
            None => Table::new(schema, copy, replica, self.local.shared()),
        };
        self.set_replica(&name, Some(table));
    }

    /// Redirects a table's handles and subscriptions to its successor. Neither table may be written during
    /// the call.
    pub(crate) fn lead_on(&mut self, name: &str, old: &Arc<Table>, new: &Arc<Table>) {
        // Use the clock of the new store, which may differ from the old one.
        let clock = new.store().clock();
        // The new table has no history of deletions, so treat any absent key as possibly deleted up to now.
        new.here().inspect(|new| new.copy().record_removals(clock));
        new.take_over_from(old, clock);
        if let Some((old, new)) = old.here().zip(new.here()) {
            old.hand_over_subscribers(new);
        }
        if !old.first_version().id().is_shared()
            && let Some(old) = old.here()
        {
            self.local.store().release_pending_bytes(old.copy());
        }
        old.redirect_to(new.clone());
        // Every snapshot that was opened before the redirection may be reading the old rows.
        self.shared.moved.complete_move(old, old.first_version().store().clock() + 1);
        if !old.first_version().is_numbered() {
            self.set_replica(name, Some(new.clone()));
        }
    }

    /// See [`Catalog::leave_group`](crate::Catalog::leave_group).
    pub(crate) fn leave_group(&mut self, group: GroupId, leaving: bool) {
        if !leaving {
            self.leaving.remove(&group);
            // Tables may have been dropped, moved or replaced in the meantime, so restore only tables that
            // still have a placeholder.
            for name in self.tables_of_group(group) {
                self.take_in_opened(&name, group);
            }
            return;
        }
        let tables = Vec::from_iter(self.user_tables().into_iter().filter(|table| table.id().is_in(group)));
        tables.iter().for_each(|table| self.let_go(table));
        self.leaving.entry(group).or_insert_with(|| tables.into());
    }

    /// Whether a replica is hidden because its group is about to be removed from this node.
    pub(super) fn is_hidden(&self, copy: &Arc<TableReplica>) -> bool {
        let mut hidden = self.leaving.values().flat_map(|tables| tables.iter());
        hidden.any(|table| table.first_version().has_rows_in(copy))
    }

    /// Detaches a data group that no longer has a replica on this node.
    pub fn remove_group(&mut self, group: &Arc<dyn Group>) {
        let is_it = |store: &Store| std::ptr::eq(store, group.store());
        self.forget_opened(|table| group.store().copy(table).is_ok());
        for table in self.tables().iter().filter(|table| is_it(table.store())) {
            self.end_move(&aside(&table.name()));
        }
        self.groups = Groups(self.groups.iter().filter(|other| !is_it(other.store())).cloned().collect());
        for tables in self.leaving.values_mut() {
            *tables = tables.iter().filter(|table| !is_it(table.first_version().store())).cloned().collect();
        }
        self.user_tables().iter().filter(|table| is_it(table.store())).for_each(|table| self.let_go(table));
    }

    /// Removes a table's local replica. Existing handles continue as remote handles.
    pub(super) fn let_go(&mut self, table: &Arc<Table>) {
        let (name, newest) = (table.name(), table.newest_handle());
        self.set_replica(&name, None);
        self.end_move(&aside(&name));
        // If there is no placeholder, the table was dropped.
        if let Ok(remote) = self.remote_table(&name, Some(table)) {
            self.afterwards(move || newest.redirect_without_locking(remote));
        }
        // Close the feed last, so that a subscription created after the close sees the redirect.
        self.close_feed(table.id());
    }
}
