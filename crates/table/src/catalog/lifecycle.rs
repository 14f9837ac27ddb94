//! Making and dropping tables, and putting schemas in force.
//!
//! What must stay true: the catalog follows the store. A change that the store refuses leaves no trace here; one that the store has
//! made is in force here at the same moment, also when its caller no longer waits for the disc.

use std::sync::Arc;

use mnemon_store::{CommitResult, Replica, SchemaChange, SchemaJob, StoreError, TableId};

use super::{Catalog, Ordering, check_whole, database_number, definition, partition_number};
use crate::error::TableError;
use crate::schema::{Placement, Schema};
use crate::table::Table;
use crate::table_version::TableVersion;

/// A table in the store that has no definition yet. Dropped before it is [`defined`](Self::defined), it takes the table back.
pub(super) struct Undefined<'c> {
    catalog: &'c Catalog,
    pub(super) id: TableId,
    is_defined: bool,
}

impl Undefined<'_> {
    /// From here on the table stays.
    pub(super) fn defined(&mut self) {
        self.is_defined = true;
    }
}

impl Drop for Undefined<'_> {
    fn drop(&mut self) {
        if !self.is_defined {
            self.catalog.take_back(self.id);
        }
    }
}

impl Catalog {
    /// Makes a table.
    ///
    /// # Errors
    /// `TableExists`, also for the names of the databases; `Unsupported` for a table on disc without a data directory; `DiscFull`,
    /// `Store`: there is no such table. `NoCopy`: it was made, on other nodes.
    pub async fn create(&self, schema: Schema) -> Result<Arc<Table>, TableError> {
        let name = schema.name().to_owned();
        match self.create_anywhere(schema).await? {
            Some(table) => Ok(table),
            None => self.table(&name),
        }
    }

    /// As [`create`](Self::create), for callers that do not want to use the table here. `None`: the nodes that have it are others.
    ///
    /// # Errors
    /// As `create`, without `NoCopy`.
    pub async fn create_anywhere(&self, schema: Schema) -> Result<Option<Arc<Table>>, TableError> {
        let may_be_partition = *schema.placement() != Placement::Local && !schema.is_eventual();
        if partition_number(schema.name()).is_some() && !may_be_partition {
            return Err(TableError::TableExists(schema.name().to_owned()));
        }
        if schema.partitions().is_some() {
            return self.create_partitioned(schema).await.map(|()| None);
        }
        if schema.is_eventual() {
            return self.create_eventual(schema).await.map(Some);
        }
        if *schema.placement() == Placement::Local || schema.is_of_all() {
            self.create_here(schema).await.map(Some)
        } else {
            self.create_placed(schema).await
        }
    }

    async fn create_here(&self, schema: Schema) -> Result<Arc<Table>, TableError> {
        let changing = self.changing.lock().await;
        let name = schema.name().to_owned();
        if self.tables.load().contains_key(&name) || database_number(&name).is_some() {
            return Err(TableError::TableExists(name));
        }
        if *schema.placement() != Placement::Local {
            return self.create_shared(changing, schema).await;
        }
        if self.reserved.lock().contains(&name) || self.places.lock().placeholders.contains_key(&name) {
            return Err(TableError::TableExists(name));
        }
        if self.awaits_groups() {
            // The other nodes may have a table of this name.
            return Err(TableError::Loading { table: name, percent: 0 });
        }
        if schema.storage().is_on_disc() && !self.has_place_for(schema.storage()) {
            let cause = "this node has no data directory; start it with one, or keep the table in ram";
            return Err(TableError::Unsupported { table: name, cause });
        }
        let mut made = self.make(&schema).await?;
        let table = made.id;
        for attribute in schema.indexes() {
            let add = SchemaChange::AddIndex { table, attribute: *attribute };
            self.change(&*self.replica, &add, || ()).await?;
        }
        let define = SchemaChange::Define { table, definition: definition(&schema)? };
        let new = Table::new(schema, self.store().copy(table)?, self.replica.clone(), self.shared());
        let in_force = || {
            made.defined();
            self.show(|tables| tables.insert(name, new.clone()));
        };
        self.change(&*self.replica, &define, in_force).await?;
        Ok(new)
    }

    /// Drops a table with all its records, a damaged one too; its subscriptions end.
    ///
    /// # Errors
    /// `NoTable`; `Unsupported` for `db0`…`db15` and for a partition; `DiscFull`, `Store`: the table is as it was.
    pub async fn drop_table(&self, name: &str) -> Result<(), TableError> {
        check_whole(name)?;
        if self.partitioned_table(name).is_some() {
            return self.drop_partitioned(name).await;
        }
        // A node may have started to partition it.
        let partitions = self.partition_placeholders(name);
        self.drop_unpartitioned(name).await?;
        self.drop_placeholders(name, partitions).await;
        Ok(())
    }

    async fn drop_unpartitioned(&self, name: &str) -> Result<(), TableError> {
        let _changing = self.changing.lock().await;
        if self.is_lost(name) {
            return self.drop_name(name).await;
        }
        let table = self.shapeable(name)?;
        table.check_replaceable()?;
        if table.is_shared() && !self.is_of_all(table.store()) {
            return self.drop_placed(&table).await;
        }
        let in_force = || {
            if table.is_shared() {
                // The catalog follows the group, which may have another table of the name already.
                return;
            }
            table.mark_dropped();
            self.show(|tables| tables.remove(name));
            self.feed.close(table.id());
        };
        self.change(&**table.replica(), &SchemaChange::Drop { table: table.id() }, in_force).await
    }

    /// Makes a change in the store of the table's group. `in_force` runs as soon as the store has made it, before the disc has confirmed
    /// it, and not at all when the store refuses.
    pub(super) async fn change(
        &self,
        replica: &dyn Replica,
        change: &SchemaChange,
        in_force: impl FnOnce(),
    ) -> Result<(), TableError> {
        match replica.change_schema(change) {
            CommitResult::Ready(answer) => answer?,
            unsynced @ CommitResult::Unsynced(_) => {
                in_force();
                return Ok(unsynced.await?);
            }
            CommitResult::Later(answer) => answer.await?,
        }
        in_force();
        // A client that hears of the change may go to another node with it.
        self.tell_all().await;
        Ok(())
    }

    /// Makes the store's part of a table, without indexes.
    pub(super) async fn make(&self, schema: &Schema) -> Result<Undefined<'_>, TableError> {
        let id = TableId(self.next_id.fetch_add(1, Ordering::SeqCst));
        let made = Undefined { catalog: self, id, is_defined: false };
        self.change(&*self.replica, &SchemaChange::create(id, schema.copy_spec()), || ()).await?;
        Ok(made)
    }

    /// Takes back a table that was never defined, also when the log has no room to say so: a start drops what has no definition.
    pub(super) fn take_back(&self, table: TableId) {
        // Where the copies agree first it may be about to be made, and is dropped after that.
        if self.store().copy(table).is_err() && self.replica.answers_at_once() {
            return;
        }
        if let CommitResult::Ready(Err(_)) = self.replica.change_schema(&SchemaChange::Drop { table }) {
            // It is there: nobody else knows its number.
            let _ = self.store().drop_copy(table);
        }
    }

    /// Puts a new schema in force, here and for the next start: transactions that read the old one are refused from here on.
    ///
    /// # Errors
    /// `DiscFull`, `Store`: the old one is in force. `OutcomeUnknown`: the new one may be.
    pub(crate) async fn install(&self, table: &TableVersion, schema: Schema) -> Result<(), TableError> {
        let define = SchemaChange::Define { table: table.id(), definition: definition(&schema)? };
        let mut enforced = None;
        let in_force = || enforced = Some(self.enforce(table, schema));
        self.change(&**table.replica_here()?, &define, in_force).await.map_err(|refused| match refused {
            TableError::Store(refused) => table.explain(refused),
            other => other,
        })?;
        let finished = async {
            if let Some(enforced) = enforced {
                enforced.await.map_err(|refused| table.explain(refused))?;
            }
            self.remember_schema(table).await
        };
        finished.await.map_err(|cause| cause.after_partial("the new schema was committed"))
    }

    /// Notes a table's schema for the next start; here the old one stays in force.
    ///
    /// # Errors
    /// `DiscFull`, `Store`.
    pub(crate) async fn define(&self, table: &Table, schema: &Schema) -> Result<(), TableError> {
        let define = SchemaChange::Define { table: table.id(), definition: definition(schema)? };
        self.change(&**table.replica(), &define, || ()).await
    }

    /// Puts a schema in force that the disc knows already; see [`Catalog::set_version`].
    pub(crate) fn enforce(
        &self,
        table: &TableVersion,
        schema: Schema,
    ) -> CommitResult<Result<(), StoreError>> {
        let version = schema.version();
        table.set_schema(schema);
        self.set_version(table, version, false)
    }

    /// Notes that a table's schema has changed, and whether only those may write who know this version. It is so for whatever is
    /// submitted from here on; when the answer has come, also for what was submitted before. A local store answers at once, and cannot
    /// refuse.
    pub(crate) fn set_version(
        &self,
        table: &TableVersion,
        version: u64,
        sealed: bool,
    ) -> CommitResult<Result<(), StoreError>> {
        if table.is_remote() {
            return CommitResult::Ready(Err(StoreError::Closed));
        }
        table.replica().change_schema(&SchemaChange::Version { table: table.id(), version, sealed })
    }

    /// Builds an index where that holds nobody up. Whether it counts is still to be decided.
    pub(crate) async fn build_index(
        &self,
        table: &TableVersion,
        attribute: u16,
        job: &Arc<SchemaJob>,
    ) -> Result<(), TableError> {
        job.enter("indexing", table.size() as u64);
        let (replica, id, job) = (table.replica_here()?.clone(), table.id(), job.clone());
        let built = tokio::task::spawn_blocking(move || replica.build_index(id, attribute, &job)).await;
        match built {
            Ok(result) => result.await.map_err(|refused| match refused {
                StoreError::WriteLocked(_) => table.explain(refused),
                other => other.into(),
            }),
            Err(stopped) => Err(TableError::Aborted(format!("the building of the index stopped: {stopped}"))),
        }
    }

    /// Drops an index that no schema names. Where the log has no room to say so, the next start builds it once more, unseen.
    pub(crate) async fn drop_index(&self, table: &TableVersion, attribute: u16) -> Result<(), TableError> {
        let del = SchemaChange::DelIndex { table: table.id(), attribute };
        match table.replica_here()?.change_schema(&del).await {
            Err(StoreError::DiscFull(_) | StoreError::Disc(_)) => {
                Ok(table.store().del_index(table.copy(), attribute)?)
            }
            answer => Ok(answer?),
        }
    }
}
