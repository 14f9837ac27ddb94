//! Resolves name conflicts between this node's local tables and replicated tables.

use std::sync::Arc;

use mnemon_store::{GroupId, Occupied, SchemaChange, Store, TableId, TableReplica};

use crate::directory::DirectoryWriter;
use crate::directory::encoding::{ASIDE, Located, database_number};
use crate::router::Extent;
use crate::schema::{Placement, Schema};
use crate::table::Table;

impl DirectoryWriter<'_> {
    /// Frees a name that another node has reserved, or reports the local data that occupies it. Called on the
    /// group's apply thread.
    pub(super) fn make_way(&mut self, store: &Store, table: TableId, name: &str) {
        let Some(group) = self.groups.of_store(store) else { return };
        if !self.groups.is_main(store) {
            // A Raft snapshot can turn a visible database back into a reserved one with the same ID.
            self.forget_opened(|opened| opened == table);
            // Names are assigned by the main group. In a data group, a reservation only signals a
            // transformation.
            if let Some(of) = name.strip_suffix(ASIDE) {
                self.begin_staging(of, store);
            }
            return;
        }
        self.set_reserved(name, true);
        if let Some(of) = name.strip_suffix(ASIDE) {
            self.being_replaced.insert(of.to_owned());
            if self.starts_move(store, table, of) {
                self.router.moves.begin(of, Extent::Cluster);
            } else {
                self.begin_staging(of, store);
            }
        }
        let occupied = match database_number(name) {
            Some(number) => self.local.give_up_database(self.local.database(number)).err(),
            None => self.user_replica(name).is_some().then_some(Occupied::Table),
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
            GroupId::MAIN => self.group_of(of).is_some(),
            _ => !self.is_partition(of),
        };
        serde_json::from_slice(&definition).is_ok_and(changes_group)
    }

    /// Undoes `make_way` after the reservation was released.
    pub(super) fn take_back_way(&mut self, store: &Store, name: &str) {
        if !self.groups.is_main(store) && !name.ends_with(ASIDE) {
            return;
        }
        self.set_reserved(name, false);
        // A data group's reservation was for a transformation, and a move may still be running.
        if let Some(of) = name.strip_suffix(ASIDE).filter(|_| self.groups.is_main(store)) {
            self.being_replaced.remove(of);
            self.end_move(of);
        }
        // A starting node replays old reservations, so `Admin::groups_are_here` decides once it has caught up.
        if let Some(own) = self
            .handle_here(name)
            .filter(|_| self.group_of(name).is_none() && !self.awaits_groups())
            .filter(|own| own.is_given_up())
        {
            self.local.take_back_own(own);
        }
    }

    /// Adds a replicated table to the directory, replacing the local table of the same name if that was closed
    /// for it.
    pub(super) fn take_in(&mut self, store: &Store, copy: Arc<TableReplica>, schema: Schema) {
        let name = schema.name().to_owned();
        let Some(group) = self.groups.of_store(store) else { return };
        self.set_reserved(&name, false);
        let own = match database_number(&name) {
            Some(number) => Some(self.local.database(number).clone()),
            None => self.user_replica(&name).cloned(),
        };
        let Some(own) = own else {
            self.show_copy(copy, group.clone(), schema);
            return;
        };
        let makes_way = match own.schema().placement() {
            Placement::Local => own.is_database() && self.local.give_up_database(&own).is_ok(),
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
    fn replace_own(&mut self, own: &Arc<Table>, new: &Arc<Table>) {
        debug_assert!(
            own.is_shared() || own.is_remote() || own.is_given_up(),
            "a replicated table hides only a local one that was given up"
        );
        self.shared.moved.expect_move(own);
        self.lead_on(&new.name(), own, new);
        let old = own.first_version();
        old.await_rows(false);
        if !old.is_database()
            && !old.id().is_shared()
            && let Some(Err(cause)) =
                self.local.replica.change_schema(&SchemaChange::Drop { table: old.id() }).ready()
        {
            tracing::warn!(table = new.name(), %cause, "could not delete the local rows that a replicated table has replaced; they stay on disk until the node restarts");
        }
    }

    /// Closes the empty local databases until this node knows that its cluster directory is current. A wiped or
    /// outdated directory does not record which databases the cluster replicates.
    pub fn hold_empty_databases(&self) {
        let empty =
            self.local.databases().filter_map(|(_, own)| own.here()).filter(|own| own.try_size() == Ok(0));
        empty.for_each(|own| own.await_rows(true));
    }

    /// Reopens the held databases that have not been given up since.
    pub fn release_held_databases(&self) {
        let local = self.local.databases().filter(|(_, own)| *own.schema().placement() == Placement::Local);
        local.for_each(|(_, own)| own.await_rows(false));
    }

    /// Closes a table that was given up to readers too, because other nodes may be writing to its replacement.
    pub(crate) fn close_if_given_up(&self, own: &Table) {
        if own.is_given_up() {
            own.await_rows(true);
        }
    }

    /// Deletes the local rows of databases that were copied into partitions or to other nodes.
    pub(crate) fn clear_replaced_databases(&self) {
        for (_, own) in self.local.databases().filter(|(_, own)| own.has_replaced_rows()) {
            if own.is_given_up() && self.remote_group(&own.name()).is_some() {
                own.await_rows(false);
                self.local.clear_own(own);
                own.await_rows(true);
            }
        }
    }
}
