//! Bulk loading of a whole table, for example from a backup.
//!
//! The rows go to a hidden or reserved table, which then takes its name and replaces any table of that name in a
//! single log entry. Readers and crash recovery see either all old rows or all new rows. Handles of the old table
//! become invalid, unless the table is only being moved. Only a replicated table that cannot be replaced is loaded *in
//! place*, by ordinary commits.

pub(in crate::admin) mod large_row;
pub(in crate::admin) mod row_ops;

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Check, Commit, Op, Row, SchemaChange, SchemaJob, StoreError, TableId, TableOp};
use tokio::sync::MutexGuard;

use crate::admin::Admin;
use crate::admin::lifecycle::reservation::ReservedName;
use crate::admin::migration::fencing::MoveFence;
use crate::directory::{Partitioned, database_number, definition};
use crate::error::TableError;
use crate::router::remote::Request;
use crate::schema::{Consistency, Placement, Schema, partition_of};
use crate::table::Table;

use row_ops::{Batch, add_to_bag, delete, put};

/// Maximum rows per commit.
const BATCH_ROWS: usize = 256;
/// Together, these outlast another node's report that it has no memory.
const MEMORY_RETRIES: u32 = 40;
const MEMORY_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A bulk load in progress. Dropping it before it is complete leaves no trace, unless it is in place.
#[must_use = "nothing is there before it is finished"]
pub(in crate::admin) struct BulkLoad<'c> {
    admin: &'c Admin,
    /// The schema lock. A load that cannot conflict with a local table does not need it.
    _changing: Option<MutexGuard<'c, ()>>,
    table: Arc<Table>,
    way: LoadMode,
    /// Whether the table is the successor of a local one, and is locked while it is filled.
    is_transformation: bool,
    finished: bool,
}

enum LoadMode {
    Aside {
        schema: Arc<Schema>,
        replaces: Option<Arc<Table>>,
        moves: bool,
    },
    /// The target is a hidden table that will swap its rows with a local database, whose ID is fixed. It is cleared
    /// instead of dropped, because a running checkpoint may need it to replay the swap. The next start drops it.
    Spare,
    /// The target is a reserved replicated table.
    Reserved {
        sealed: u64,
        /// The fence on the table being replaced. It is declared first, so that dropping lifts it before the
        /// reservations are released.
        fence: Option<MoveFence>,
        rows: ReservedName,
        /// The table's placeholder in the main group, if the table enters a data group.
        placeholder: Option<ReservedName>,
    },
    /// The table is replicated. Other writers are not blocked during the load.
    Elsewhere {
        /// The positions of the only partitions to load, in the layout of the table's first version.
        partitions: Option<Vec<usize>>,
        /// The rows that are too large for a commit. Clients would see their pieces, so a migration adds them at the end.
        large_rows: Vec<Row>,
    },
}

impl Admin {
    /// Starts loading a new table, which will replace any local table of the same name. The caller holds the schema lock.
    ///
    /// # Errors
    /// `Unsupported` for a table on disk without a data directory and for `db0`…`db15`, `Loading`,
    /// `DiscFull`, `Store`.
    pub(in crate::admin) async fn begin_new(&self, schema: &Schema) -> Result<BulkLoad<'_>, TableError> {
        let is_missing = self.directory().user_replica(schema.name()).is_none();
        if is_missing && partition_of(schema.name()).is_some() {
            let cause = "it is a partition of a table that does not exist on this node; create the partitioned table first";
            return Err(TableError::Unsupported { table: schema.name().to_owned(), cause });
        }
        let schema = schema.alter().version(schema.version()).consistency(Consistency::Strong).build()?;
        let schema = if schema.partitions().is_some() { schema.unpartitioned()? } else { schema };
        if is_missing && *schema.placement() != Placement::Local && self.directory.has_groups() {
            return self.begin_placed(schema).await;
        }
        let schema = schema.alter().placement(Placement::Local).build()?;
        self.begin_hidden_load(schema, false).await
    }

    /// Starts loading the next rows of a local database. The caller holds the schema lock.
    pub(in crate::admin) async fn begin_spare(&self, database: &Table) -> Result<BulkLoad<'_>, TableError> {
        database.check_replaceable()?;
        let (schema, known) =
            (Schema::clone(&database.schema()), self.spares.lock().get(&database.id()).copied());
        let id = match known {
            Some(id) => id,
            None => {
                let mut made = self.make(&schema).await?;
                made.defined();
                self.spares.lock().insert(database.id(), made.id);
                made.id
            }
        };
        let table =
            Table::new(schema, self.local.store().copy(id)?, self.local.replica.clone(), self.local.shared());
        let mut load = BulkLoad::new(self, None, table, LoadMode::Spare);
        load.begin_transformation().await?;
        if load.table.local()?.size() > 0 {
            load.clear().await?;
        }
        Ok(load)
    }

    /// Starts loading a hidden table that receives the rows of an existing table. Afterwards, handles of the
    /// old table refer to the new one. The old table must be locked against writes before the load completes. The
    /// caller must hold the schema lock until the load is dropped.
    pub(in crate::admin) async fn begin_move(&self, schema: Schema) -> Result<BulkLoad<'_>, TableError> {
        self.begin_hidden_load(schema, true).await
    }

    /// Starts loading a reserved replicated table, which opens on all its nodes when the load finishes.
    pub(in crate::admin) fn bulk_load_reserved<'c>(
        &'c self,
        changing: Option<MutexGuard<'c, ()>>,
        table: Arc<Table>,
        rows: ReservedName,
        placeholder: Option<ReservedName>,
    ) -> BulkLoad<'c> {
        let way = LoadMode::Reserved { sealed: table.schema().version(), fence: None, rows, placeholder };
        BulkLoad::new(self, changing, table, way)
    }

    async fn begin_hidden_load(&self, schema: Schema, moves: bool) -> Result<BulkLoad<'_>, TableError> {
        let name = schema.name().to_owned();
        if database_number(&name).is_some() {
            let cause = "the schema of the databases db0…db15 is fixed, so they cannot be recreated; load the rows into the existing database";
            return Err(TableError::Unsupported { table: name, cause });
        }
        if !self.local.has_place_for(schema.storage()) {
            let cause = "the table needs disk storage, but this node has no data directory; restart the node with one";
            return Err(TableError::Unsupported { table: name, cause });
        }
        let replaces = self.directory().user_replica(&name).cloned();
        if let Some(old) = &replaces {
            old.check_replaceable()?;
            old.check_local(
                "a replicated table cannot be replaced; load the rows into it, or drop it first",
            )?;
        }
        if *schema.placement() != Placement::Local {
            let cause = "a replicated table must be created before rows are loaded into it";
            return Err(TableError::Unsupported { table: name, cause });
        }
        // Do not reuse a schema version that transactions may have recorded for the old table.
        let version = replaces.as_ref().map_or(1, |old| old.next_schema_version());
        let schema = schema.alter().version(version).build()?;
        let mut made = self.make(&schema).await?;
        let copy = self.local.store().copy(made.id)?;
        let table = match &replaces {
            Some(old) if moves => Table::after(old, schema.clone(), copy, self.local.replica.clone()),
            _ => Table::new(schema.clone(), copy, self.local.replica.clone(), self.local.shared()),
        };
        let way = LoadMode::Aside { schema: schema.into(), replaces, moves };
        // From here on `BulkLoad` is responsible for removing the table on failure.
        made.defined();
        let bulk_load = BulkLoad::new(self, None, table, way);
        if bulk_load.table.local()?.copy().is_disc_only() {
            // Maintain the indexes during the load, because a second pass over the disk would take as long
            // again. Unique ones come last, because rows that are copied at different times may have the same values.
            for index in bulk_load.table.schema().index_ids().iter().filter(|index| !index.is_unique()) {
                self.build_index(&bulk_load.table, index, &Arc::default()).await?;
            }
        }
        Ok(bulk_load)
    }

    /// Starts loading into a replicated table, whose other writers are not blocked. Loaded rows are added, replacing
    /// rows with the same key.
    pub(in crate::admin) async fn bulk_load_in_place(&self, name: &str) -> Result<BulkLoad<'_>, TableError> {
        self.directory().check_arrived(name)?;
        let table = self.directory.get(name)?;
        if table.is_remote() {
            // Another node may have changed the schema.
            table.ask(Request::Schema).await?;
        }
        Ok(BulkLoad::new(self, None, table, LoadMode::Elsewhere { partitions: None, large_rows: Vec::new() }))
    }
}

impl<'c> BulkLoad<'c> {
    fn new(admin: &'c Admin, changing: Option<MutexGuard<'c, ()>>, table: Arc<Table>, way: LoadMode) -> Self {
        Self { admin, _changing: changing, table, way, is_transformation: false, finished: false }
    }

    /// The table that is being loaded.
    pub(in crate::admin) fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Declares that the rows of a hidden successor are transformed or restored. It is locked like a reserved table, so
    /// that its rows, which replace others, are not refused for `max_memory`.
    pub(in crate::admin) async fn begin_transformation(&mut self) -> Result<(), TableError> {
        self.is_transformation = true;
        Ok(self.table.set_version(self.table.schema_version(), true).await?)
    }

    /// Makes a reserved table replace the table that has this fence.
    pub(in crate::admin) fn replace_fenced(&mut self, replaced: Option<MoveFence>) {
        if let LoadMode::Reserved { fence, .. } = &mut self.way {
            *fence = replaced;
        }
    }

    /// Restricts the load to the named partitions, if there are any. Recreates the lost partitions that it covers.
    ///
    /// # Errors
    /// `NoTable` if the table has no such partition; `NoQuorum`, `OutcomeUnknown`.
    pub(in crate::admin) async fn select_partitions(&mut self, names: &[String]) -> Result<(), TableError> {
        let all = self.table.first_version().partitions().map_or(&[][..], |of| of.names());
        let position = |name: &String| {
            all.iter().position(|of| of == name).ok_or_else(|| TableError::NoTable(name.clone()))
        };
        let selected = names.iter().map(position).collect::<Result<Vec<_>, _>>()?;
        for name in if names.is_empty() { all } else { names } {
            self.admin.reset_if_lost(name).await?;
        }
        if let LoadMode::Elsewhere { partitions, .. } = &mut self.way {
            *partitions = Some(selected).filter(|selected| !selected.is_empty());
        }
        Ok(())
    }

    fn selection(&self) -> Option<(&Partitioned, &[usize])> {
        let LoadMode::Elsewhere { partitions: Some(selected), .. } = &self.way else { return None };
        Some((self.table.first_version().partitions()?, selected))
    }

    /// Whether a row belongs to the selected partitions. Other rows must not be loaded.
    pub(in crate::admin) fn selects(&self, row: &Row) -> bool {
        self.selection().is_none_or(|(of, selected)| selected.contains(&of.of_row(row.key())))
    }

    /// Deletes all rows, or those of the selected partitions.
    ///
    /// # Errors
    /// Same as [`BulkLoad::put`].
    pub(in crate::admin) async fn clear(&mut self) -> Result<(), TableError> {
        // Unlike `Request::Clear`, a commit also works on a read-only table.
        let ops = vec![TableOp { table: self.table.id(), op: Op::Clear }];
        let Some(of) = self.table.first_version().partitions() else { return self.submit(ops).await };
        let clear = Commit { ops, ..Commit::default() }.encode()?;
        for index in 0..of.names().len() {
            if self.selection().is_none_or(|(_, selected)| selected.contains(&index)) {
                self.table.ask_at(of.destination(index), Request::Commit(clear.clone())).await?;
            }
        }
        Ok(())
    }

    /// Loads rows in place, skipping expired ones. Row versions are not preserved. Records are not validated, so the
    /// caller must ensure that they match the schema.
    ///
    /// # Errors
    /// `DiscFull`, `Store`, `OutcomeUnknown`.
    pub(in crate::admin) async fn put(&mut self, rows: &[Row]) -> Result<(), TableError> {
        let (now_ms, limits) = (self.table.now_ms(), self.admin.local.store().limits());
        let mut batch = Batch::new(BATCH_ROWS, limits);
        for row in rows.iter().filter(|row| !row.is_expired(now_ms)) {
            if let LoadMode::Elsewhere { large_rows, .. } = &mut self.way
                && !limits.fits_in_commit(row)
            {
                large_rows.push(row.clone());
            } else if let Some(additions) = add_to_bag(row) {
                // Readers see all records of a key appear at once.
                additions.for_each(|op| batch.push(op));
            } else {
                batch.push(put(row));
            }
            self.write(batch.take_if_full()).await?;
        }
        self.write(batch.take()).await
    }

    /// Deletes a row in place.
    pub(in crate::admin) async fn delete(&mut self, key: &[u8]) -> Result<(), TableError> {
        self.write(Some(vec![delete(key)])).await
    }

    /// Takes the rows that [`put`](Self::put) has set aside.
    pub(in crate::admin) fn take_large_rows(&mut self) -> Vec<Row> {
        let LoadMode::Elsewhere { large_rows, .. } = &mut self.way else { return Vec::new() };
        std::mem::take(large_rows)
    }

    /// Loads each row with one commit, whatever its size.
    pub(in crate::admin) async fn put_whole(&mut self, rows: &[Row]) -> Result<(), TableError> {
        for row in rows {
            self.write(Some(add_to_bag(row).map_or_else(|| vec![put(row)], Vec::from_iter))).await?;
        }
        Ok(())
    }

    async fn write(&mut self, ops: Option<Vec<Op<'_>>>) -> Result<(), TableError> {
        let (Some(ops), table) = (ops, self.table.id()) else { return Ok(()) };
        let ops = Vec::from_iter(ops.into_iter().map(|op| TableOp { table, op }));
        // The old rows may be gone already, but their memory is freed and reported only after a delay.
        for _ in 0..MEMORY_RETRIES {
            match self.submit(ops.clone()).await {
                Err(TableError::OutOfMemory(_)) => tokio::time::sleep(MEMORY_RETRY_PAUSE).await,
                written => return written,
            }
        }
        self.submit(ops).await
    }

    pub(in crate::admin) async fn submit(&mut self, ops: Vec<TableOp<'_>>) -> Result<(), TableError> {
        if self.table.is_remote() {
            return self.table.commit_elsewhere(ops.into()).await.map(drop);
        }
        let mut checks = Vec::new();
        if let LoadMode::Reserved { sealed, .. } = &self.way {
            checks.push(Check::Schema { table: self.table.id(), version: *sealed });
        } else if self.is_transformation {
            checks.push(Check::Schema { table: self.table.id(), version: self.table.schema_version() });
        }
        let time_ms = self.table.now_ms();
        let commit = Commit { time_ms, checks, ops, with_before: false };
        match self.table.replica().commit(&commit).await {
            // The reservation was revoked.
            Err(StoreError::NoTable(_)) if matches!(self.way, LoadMode::Reserved { .. }) => {
                Err(TableError::Transforming(self.table.name()))
            }
            // Only this load can write to the locked table, so a conflict means that the table was dropped.
            Err(StoreError::Conflict { .. } | StoreError::NoTable(_)) => {
                Err(TableError::NoTable(self.table.name()))
            }
            Err(StoreError::Duplicate { index, .. }) => Err(self.table.schema().duplicate_error(&index)),
            Err(cause) if matches!(self.way, LoadMode::Reserved { .. }) => {
                Err(TableError::from(cause).before_switch())
            }
            Err(cause) => Err(TableError::reading(self.table.name(), cause)),
            Ok(applied) => match applied.outcomes.into_iter().find_map(Result::err) {
                Some(cause) => Err(TableError::Refused { table: self.table.name(), cause }),
                None => Ok(()),
            },
        }
    }

    /// Completes the load and makes the rows visible. If the rows were loaded into a hidden table, its indexes are
    /// built first, which takes O(n log n) time. `job` can be cancelled until just before the table becomes visible.
    pub(in crate::admin) async fn complete(&mut self, job: &Arc<SchemaJob>) -> Result<(), TableError> {
        match &self.way {
            LoadMode::Reserved { .. } => {
                job.decide()?;
                self.open_reserved().await?;
                self.finished = true;
                // Wait for the other nodes, because the client may use the table on one of them as soon as
                // this returns.
                self.admin.groups().wait_for_nodes().await;
                Ok(())
            }
            LoadMode::Aside { .. } => {
                self.build_indexes(job).await?;
                job.decide()?;
                if self.is_transformation {
                    self.table.begin_layout_of_copy();
                }
                self.install().await
            }
            LoadMode::Spare | LoadMode::Elsewhere { .. } => Ok(()),
        }
    }

    /// Makes a reserved table visible on all nodes, in place of the fenced table if there is one.
    pub(in crate::admin) async fn open_reserved(&mut self) -> Result<(), TableError> {
        self.prepare_opening().await?;
        let LoadMode::Reserved { fence, rows, placeholder, .. } = &mut self.way else { return Ok(()) };
        placeholder.as_mut().unwrap_or(rows).open(fence.as_mut()).await
    }

    /// Opens the rows of a reserved table in a data group, where they stay invisible. Returns the table or placeholder
    /// that the main group must open.
    pub(in crate::admin) async fn prepare_opening(&mut self) -> Result<TableId, TableError> {
        let LoadMode::Reserved { rows, placeholder: Some(placeholder), .. } = &mut self.way else {
            return Ok(self.table.id());
        };
        placeholder.check_held()?;
        // If the placeholder does not open, `garbage.rs` deletes the rows.
        rows.open(None).await.map_err(TableError::before_switch)?;
        Ok(placeholder.id)
    }

    /// Builds the indexes that a hidden table lacks.
    pub(in crate::admin) async fn build_indexes(&self, job: &Arc<SchemaJob>) -> Result<(), TableError> {
        let (schema, known) = (self.table.schema().clone(), self.table.local()?.copy().indexed());
        for index in schema.index_ids().iter().filter(|index| !known.contains(index)) {
            self.admin.build_index(&self.table, index, job).await?;
        }
        Ok(())
    }

    /// Defines the loaded table, replacing the old one if there is one.
    async fn install(&mut self) -> Result<(), TableError> {
        let (admin, Some(change)) = (self.admin, self.announce()?) else { return Ok(()) };
        admin.change(&*admin.local.replica, &change, || self.take_effect()).await
    }

    /// Returns the change that puts a hidden table in the place of its name. Once the store has applied it, call
    /// [`take_effect`](Self::take_effect). A spare has none.
    pub(in crate::admin) fn announce(&self) -> Result<Option<SchemaChange>, TableError> {
        let LoadMode::Aside { schema, replaces, moves } = &self.way else { return Ok(None) };
        let (table, definition) = (self.table.id(), definition(schema)?);
        let Some(old) = replaces else { return Ok(Some(SchemaChange::Define { table, definition })) };
        if *moves {
            self.admin.directory.moved.expect_move(old);
        }
        Ok(Some(SchemaChange::Replace { table, definition, replaces: old.id() }))
    }

    /// Publishes a hidden table that the store has defined.
    pub(in crate::admin) fn take_effect(&mut self) {
        let Self { admin, table, way: LoadMode::Aside { schema, replaces, moves }, finished, .. } = self
        else {
            return;
        };
        *finished = true;
        match replaces {
            // Redirect the old table's handles to the new table.
            Some(old) if *moves => admin.directory.write().lead_on(schema.name(), old, table),
            _ => {
                replaces.iter().for_each(|old| old.mark_dropped());
                admin.directory.write().set_replica(schema.name(), Some(table.clone()));
                replaces.iter().for_each(|old| admin.local.feed.close(old.id()));
            }
        }
    }
}

impl Drop for BulkLoad<'_> {
    fn drop(&mut self) {
        let table = self.table.id();
        match &self.way {
            _ if self.finished => {}
            LoadMode::Aside { replaces, moves, .. } => {
                self.admin.local.discard_undefined_table(table);
                if let Some(old) = replaces.as_ref().filter(|_| *moves) {
                    self.admin.directory.moved.forget_move(old);
                    drop(old.set_version(old.next_schema_version(), false));
                }
            }
            LoadMode::Spare => {
                let checks = vec![Check::Schema { table, version: self.table.schema_version() }];
                let (time_ms, ops) = (self.table.now_ms(), vec![TableOp { table, op: Op::Clear }]);
                drop(self.table.replica().commit(&Commit { time_ms, checks, ops, with_before: false }));
            }
            LoadMode::Reserved { .. } | LoadMode::Elsewhere { .. } => {}
        }
    }
}
