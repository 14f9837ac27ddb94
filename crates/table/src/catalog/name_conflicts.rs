//! What a node has for itself makes way for the tables of its cluster.
//!
//! What must stay true: rows of a node are neither hidden nor overwritten by those of another one. What a node has given up for a table
//! of others says so in its definition, so that a start waits for that table and does not show the rows of before.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Check, Commit, Occupied, Op, SchemaChange, Store, TableId, TableOp, TableReplica};

use super::placing::ASIDE;
use super::{Catalog, DATABASES, database_number, definition};
use crate::error::TableError;
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

/// How often it is looked whether a reserved table still comes.
const LOOK_EVERY: Duration = Duration::from_millis(50);

impl Catalog {
    /// Makes way for a table that another node has asked for, or says what is in the way. Called by the thread that applies the group's
    /// commits.
    pub(super) fn make_way(&self, store: &Store, table: TableId, name: &str) {
        let Some(group) = self.group_with(store) else { return };
        if !self.is_of_all(store) {
            // A snapshot can turn an open database into a reserved one with the same ID.
            self.forget_opened(table);
            // The name was given by the group of all nodes. Here it is only known that the table's records get another shape.
            if name.ends_with(ASIDE) {
                self.reserved.lock().insert(name.to_owned());
            }
            return;
        }
        self.reserved.lock().insert(name.to_owned());
        if let Some(of) = name.strip_suffix(ASIDE) {
            self.places.lock().beside.insert(of.to_owned(), table);
            if self.is_about_partitions(store, table, of) {
                self.moves.begin(of);
            }
        }
        let occupied = match database_number(name) {
            Some(number) => self.give_up_database(self.database(number)).err(),
            None => self.tables.load().contains_key(name).then_some(Occupied::Table),
        };
        group.answer_reservation(table, occupied);
    }

    /// Whether a reserved table has partitions, or takes the place of one that has.
    fn is_about_partitions(&self, store: &Store, table: TableId, of: &str) -> bool {
        let definition = store.copy(table).map(|copy| copy.definition()).unwrap_or_default();
        self.partitioned_table(of).is_some()
            || serde_json::from_slice(&definition).is_ok_and(|schema: Schema| schema.partitions().is_some())
    }

    /// Gives up an empty database, or says what it has. One that cannot be read may have anything. From here on its clients wait: nobody can
    /// tell from here when the others see rows in it.
    pub(super) fn give_up_database(&self, own: &Arc<Table>) -> Result<(), Occupied> {
        if own.is_shared() {
            return Ok(());
        }
        if *own.schema().placement() != Placement::Local {
            own.copy().await_rows(true);
            return Ok(());
        }
        own.copy().check_open().map_err(|_| Occupied::Table)?;
        // Local: done when the call returns.
        drop(self.set_version(own, own.next_schema_version(), true));
        let keys = own.size() as u64;
        if keys > 0 || self.mark_given_up(own, true).is_err() {
            drop(self.set_version(own, own.next_schema_version(), false));
            return Err(Occupied::Keys(keys));
        }
        own.copy().await_rows(true);
        Ok(())
    }

    /// The reserved table does not come.
    pub(super) fn take_back_way(&self, store: &Store, name: &str) {
        if !self.is_of_all(store) && !name.ends_with(ASIDE) {
            return;
        }
        self.reserved.lock().remove(name);
        if let Some(of) = name.strip_suffix(ASIDE) {
            self.places.lock().beside.remove(of);
            self.moves.end(of);
        }
        let own = database_number(name).map(|number| self.database(number));
        if let Some(own) = own.filter(|own| !own.is_shared() && *own.schema().placement() != Placement::Local)
        {
            self.take_back_own(own);
        }
    }

    /// A table that was given up is this node's own again.
    fn take_back_own(&self, own: &Arc<Table>) {
        if let Err(cause) = self.mark_given_up(own, false) {
            tracing::error!(table = own.name(), %cause, "the next start will wait for other nodes to have the table");
        }
        own.copy().await_rows(false);
        drop(self.set_version(own, own.next_schema_version(), false));
    }

    /// Notes for the next start whether the rows of this table are to be those of a group.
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

    /// Shows a table of a group that has opened, in the place of what this node has given up for it.
    pub(super) fn take_in(&self, store: &Store, copy: Arc<TableReplica>, schema: Schema) {
        let name = schema.name().to_owned();
        let Some(group) = self.group_with(store) else { return };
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
                "this node has rows of its own under the name of a table of the cluster, and goes on with them; export them, drop or clear \
                 them and start the node again"
            );
            return;
        }
        // It may have been there and gone before.
        let own = own.newest_handle();
        self.replace_own(&own, &Table::after(&own, schema, copy, group.clone()));
    }

    /// Lets all who use a table of this node go over to that of the group.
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
            tracing::warn!(table = new.name(), %cause, "the rows that this node had for itself stay on its disc until it is started again");
        }
    }

    /// Deletes the rows of a database that several nodes have now.
    pub(super) fn clear_own(&self, own: &TableVersion) {
        if own.id().is_shared() || own.copy().is_loading() || own.size() == 0 {
            return;
        }
        let check = Check::Schema { table: own.id(), version: own.copy().schema_version() };
        let ops = vec![TableOp { table: own.id(), op: Op::Clear }];
        let commit = Commit { time_ms: self.store().now_ms(), checks: vec![check], ops, with_before: false };
        if let Some(Err(cause)) = self.replica.commit(&commit).ready() {
            tracing::warn!(%cause, "the rows that this node had for itself stay on its disc until it is started again");
        }
    }

    /// Closes the databases of a node that is about to join a cluster, so that nothing is written to those that the cluster has. Gives what
    /// of its own has rows, or a name.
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

    /// Opens what this node has waited for and no group has.
    pub(super) fn open_awaited(&self) {
        let reserved = self.reserved.lock().clone();
        for own in self.tables() {
            let is_given_up = !own.is_shared()
                && *own.schema().placement() != Placement::Local
                && self.remote_group(&own.name()).is_none();
            if is_given_up && !reserved.contains(&own.name()) {
                self.take_back_own(&own);
            }
        }
    }

    /// Waits for a table that somebody on any node is making, until it is there or does not come. At once for all other names.
    pub async fn wait_for_reserved(&self, name: &str) {
        let mut changes = self.watch_tables();
        while self.reserved.lock().contains(name) && self.table(name).is_err() {
            // What does not come changes no table.
            let _ = tokio::time::timeout(LOOK_EVERY, changes.changed()).await;
        }
    }

    /// Names that the groups have, or are about to have.
    #[must_use]
    pub fn shared_names(&self) -> Vec<String> {
        let shared = self.tables().into_iter().filter(|table| table.is_shared()).map(|table| table.name());
        let shared = shared.chain(self.remote_tables());
        shared.chain(self.reserved.lock().iter().cloned()).collect()
    }
}
