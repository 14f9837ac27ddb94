//! Resolves name conflicts between a node's local tables and replicated tables.
//!
//! Invariant: a node's rows are never hidden or overwritten by another node's. When a node gives up a local
//! table for a replicated one, it records this in the definition, so that after a restart it waits for the
//! replicated table instead of serving the old rows.

use std::sync::Arc;

use mnemon_store::{Check, Commit, Occupied, Op, SchemaChange, Store, TableId, TableOp, TableReplica};

use super::placeholders::{Located, MAIN};
use super::placing::ASIDE;
use super::{Catalog, DATABASES, database_number, definition};
use crate::error::TableError;
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

impl Catalog {
    /// Frees a name that another node has reserved, or reports the local data that occupies it. Called on the
    /// group's apply thread.
    pub(super) fn make_way(&self, store: &Store, table: TableId, name: &str) {
        let Some(group) = self.group_of_store(store) else { return };
        if !self.belongs_to_main_group(store) {
            // A Raft snapshot can turn a visible database back into a reserved one with the same ID.
            self.forget_opened(table);
            // Names are assigned by the main group. In a data group, a reservation only signals a
            // transformation.
            if name.ends_with(ASIDE) {
                self.reserved.lock().insert(name.to_owned());
            }
            return;
        }
        self.reserved.lock().insert(name.to_owned());
        if let Some(of) = name.strip_suffix(ASIDE) {
            self.places.lock().beside.insert(of.to_owned(), table);
            if self.starts_move(store, table, of) {
                self.router.moves.begin(of);
            }
        }
        let occupied = match database_number(name) {
            Some(number) => self.give_up_database(self.database(number)).err(),
            None => self.tables.load().contains_key(name).then_some(Occupied::Table),
        };
        group.answer_reservation(table, occupied);
    }

    /// Whether a table that is reserved in the main group moves the rows of `of` to another group, into
    /// partitions or out of them. The move of a single partition does not count, because the router always waits
    /// for a locked partition.
    fn starts_move(&self, store: &Store, table: TableId, of: &str) -> bool {
        let definition = store.copy(table).map(|copy| copy.definition()).unwrap_or_default();
        let changes_group = |next: Located<Schema>| match next.group {
            // A table that stays in the main group is being transformed or restored.
            MAIN => self.group_of(of).is_some(),
            _ => !self.is_partition(of),
        };
        serde_json::from_slice(&definition).is_ok_and(changes_group)
    }

    /// Closes an empty local database so that a replicated one can replace it. If the database has keys or
    /// cannot be read, reports it as occupied instead. Clients of a closed database must wait, because this
    /// node cannot know when other nodes start to see rows in it.
    pub(super) fn give_up_database(&self, own: &Arc<Table>) -> Result<(), Occupied> {
        if own.is_shared() {
            return Ok(());
        }
        if *own.schema().placement() != Placement::Local {
            own.copy().await_rows(true);
            return Ok(());
        }
        if own.copy().needs_disc_load() || own.copy().damage().is_some() {
            return Err(Occupied::Table);
        }
        // A local change completes before the call returns.
        drop(self.set_version(own, own.next_schema_version(), true));
        let keys = own.size() as u64;
        if keys > 0 || self.mark_given_up(own, true).is_err() {
            drop(self.set_version(own, own.next_schema_version(), false));
            return Err(Occupied::Keys(keys));
        }
        own.copy().await_rows(true);
        Ok(())
    }

    /// Undoes `make_way` after the reservation was released.
    pub(super) fn take_back_way(&self, store: &Store, name: &str) {
        if !self.belongs_to_main_group(store) && !name.ends_with(ASIDE) {
            return;
        }
        self.reserved.lock().remove(name);
        // A data group's reservation was for a transformation, and a move may still be running.
        if let Some(of) = name.strip_suffix(ASIDE).filter(|_| self.belongs_to_main_group(store)) {
            self.places.lock().beside.remove(of);
            self.router.moves.end(of);
        }
        if self.belongs_to_main_group(store) {
            self.places.lock().abandon_rows(name.trim_end_matches(ASIDE), store);
        }
        // A starting node replays old reservations, so `open_awaited` decides once it has caught up.
        if let Some(own) = self
            .handle_here(name)
            .filter(|_| self.group_of(name).is_none() && !self.awaits_groups())
            .filter(|own| own.is_given_up())
        {
            self.take_back_own(&own);
        }
    }

    /// Reopens a local table that was closed in favour of a replicated one.
    fn take_back_own(&self, own: &Arc<Table>) {
        if let Err(cause) = self.mark_given_up(own, false) {
            tracing::error!(table = own.name(), %cause, "could not mark the table as local again; after a restart this node will wait for a replicated table of this name");
        }
        own.copy().await_rows(false);
        drop(self.set_version(own, own.next_schema_version(), false));
    }

    /// Persists whether this local table is being replaced by a replicated one.
    pub(super) fn mark_given_up(&self, own: &Arc<Table>, given_up: bool) -> Result<(), TableError> {
        let placement = if given_up { Placement::All } else { Placement::Local };
        if *own.schema().placement() == placement {
            return Ok(());
        }
        let storage = if own.is_database() { Storage::Disc } else { own.schema().storage() };
        let schema = own.schema().alter().storage(storage).placement(placement).build()?;
        let define = SchemaChange::Define { table: own.id(), definition: definition(&schema)? };
        if let Some(Err(refused)) = self.replica.change_schema(&define).ready() {
            return Err(refused.into());
        }
        own.set_schema(schema);
        Ok(())
    }

    /// Adds a replicated table to the catalog, replacing the local table of the same name if that was closed
    /// for it.
    pub(super) fn take_in(&self, store: &Store, copy: Arc<TableReplica>, schema: Schema) {
        let name = schema.name().to_owned();
        let Some(group) = self.group_of_store(store) else { return };
        self.reserved.lock().remove(&name);
        let own = match database_number(&name) {
            Some(number) => Some(self.database(number).clone()),
            None => self.tables.load().get(&name).cloned(),
        };
        let Some(own) = own else {
            self.show_copy(copy, group.clone(), schema);
            return;
        };
        let makes_way = match own.schema().placement() {
            Placement::Local => own.is_database() && self.give_up_database(&own).is_ok(),
            _ => true,
        };
        if !makes_way {
            tracing::error!(
                table = name,
                "a local table has the same name as a replicated table, and this node keeps using the \
                 local one; export the local table, drop or clear it, and restart the node"
            );
            return;
        }
        // Use the newest handle, because this node may have held and lost a replica of the table before.
        let own = own.newest_handle();
        self.replace_own(&own, &Table::after(&own, schema, copy, group.clone()));
    }

    /// Redirects all users of a local table to the replicated one.
    fn replace_own(&self, own: &Arc<Table>, new: &Arc<Table>) {
        self.expect_move(own);
        self.lead_on(&new.name(), own, new);
        let old = own.first_version();
        old.copy().await_rows(false);
        if !old.is_database()
            && !old.id().is_shared()
            && let Some(Err(cause)) =
                self.replica.change_schema(&SchemaChange::Drop { table: old.id() }).ready()
        {
            tracing::warn!(table = new.name(), %cause, "could not delete the local rows that a replicated table has replaced; they stay on disk until the node restarts");
        }
    }

    /// Deletes the local rows of a database that is now replicated.
    pub(super) fn clear_own(&self, own: &TableVersion) {
        if own.id().is_shared() || own.copy().is_loading() || own.size() == 0 {
            return;
        }
        let check = Check::Schema { table: own.id(), version: own.copy().schema_version() };
        let ops = vec![TableOp { table: own.id(), op: Op::Clear }];
        let commit = Commit { time_ms: self.store().now_ms(), checks: vec![check], ops, with_before: false };
        if let Some(Err(cause)) = self.replica.commit(&commit).ready() {
            tracing::warn!(%cause, "could not delete the local rows that a replicated table has replaced; they stay on disk until the node restarts");
        }
    }

    /// Closes the empty local databases until this node knows that its cluster directory is current. A wiped or
    /// outdated directory does not record which databases the cluster replicates.
    pub fn hold_empty_databases(&self) {
        let empty = self.databases().filter(|(_, own)| own.copy().is_open() && own.size() == 0);
        empty.for_each(|(_, own)| own.copy().await_rows(true));
    }

    /// Reopens the held databases that have not been given up since.
    pub fn release_held_databases(&self) {
        let _following = self.following.lock();
        let local = self.databases().filter(|(_, own)| *own.schema().placement() == Placement::Local);
        local.for_each(|(_, own)| own.copy().await_rows(false));
    }

    /// Closes a table that was given up to readers too, because other nodes may be writing to its replacement.
    pub(super) fn close_if_given_up(&self, own: &Table) {
        let _following = self.following.lock();
        if own.is_given_up() {
            own.copy().await_rows(true);
        }
    }

    /// Closes the databases of a node that is about to join a cluster, so that clients cannot write to a
    /// database that the cluster replicates. Returns the non-empty local databases and all local user tables.
    #[must_use]
    pub fn await_databases(&self) -> Vec<(String, Option<u64>)> {
        let mut kept = Vec::new();
        for number in 0..DATABASES {
            let own = self.database(number);
            match self.give_up_database(own) {
                Ok(()) => {}
                Err(Occupied::Keys(keys)) => kept.push((own.name(), Some(keys))),
                Err(Occupied::Table) => kept.push((own.name(), None)),
            }
        }
        kept.extend(self.user_tables().iter().map(|table| (table.name(), None)));
        kept
    }

    /// Reopens local tables that were closed in favour of a replicated table that does not exist in any
    /// group.
    pub(super) fn open_awaited(&self) {
        self.release_held_databases();
        self.tables().iter().for_each(|own| self.reopen_if_not_replaced(&own.name()));
    }

    /// Reopens a local table that was closed in favour of a replicated one, unless that exists or may still open.
    pub(super) fn reopen_if_not_replaced(&self, name: &str) {
        let is_filling =
            self.job_of(name).is_some_and(|job| job.attempt().is_some_and(|of| of.reservation.is_some()));
        let _following = self.following.lock();
        let Some(own) = self.handle_here(name) else { return };
        if own.is_given_up()
            && !is_filling
            && self.remote_group(name).is_none()
            && !self.reserved.lock().contains(name)
        {
            self.take_back_own(&own);
        }
    }

    /// Deletes the local rows of databases that were copied into partitions or to other nodes.
    pub(super) fn clear_replaced_databases(&self) {
        for (_, own) in
            self.databases().filter(|(_, own)| !own.is_shared() && own.copy().is_loading() && own.size() > 0)
        {
            let _following = self.following.lock();
            if own.is_given_up() && self.remote_group(&own.name()).is_some() {
                own.copy().await_rows(false);
                self.clear_own(own);
                own.copy().await_rows(true);
            }
        }
    }

    /// The names of all replicated tables, including reserved names.
    #[must_use]
    pub fn shared_names(&self) -> Vec<String> {
        let shared = self.tables().into_iter().filter(|table| table.is_shared()).map(|table| table.name());
        let shared = shared.chain(self.remote_tables());
        shared.chain(self.reserved.lock().iter().cloned()).collect()
    }
}

impl TableVersion {
    /// Whether this is a local table that a replicated one has replaced, or is about to.
    pub(crate) fn is_given_up(&self) -> bool {
        !self.id().is_shared() && !self.is_remote() && *self.schema().placement() != Placement::Local
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;

    #[test]
    fn a_reservation_outside_the_main_group_does_not_end_a_move() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let _moving = catalog.moving("t");
        catalog.take_back_way(catalog.store(), "t~");
        assert!(catalog.is_moving("t"));
    }
}
