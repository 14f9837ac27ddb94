//! Bulk loading of a whole table, for example from a backup.
//!
//! There are two modes. *Aside*: a hidden table is filled, then takes its name and replaces any table of that
//! name in a single log entry. Readers and crash recovery see either all old rows or all new rows. Handles of
//! the old table become invalid, unless the table is only being moved. *In place*: a local table rejects writes while
//! rows are replaced or merged, and readers may see a mix of old and new rows. Handles and subscriptions stay
//! valid. If an in-place load is abandoned halfway, the table keeps rejecting writes because its contents are
//! inconsistent.

pub(in crate::admin) mod large_row;
pub(in crate::admin) mod row_ops;

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Check, Commit, Op, Row, SchemaChange, SchemaJob, StoreError, TableOp};
use tokio::sync::MutexGuard;

use crate::admin::lifecycle::reservation::ReservedName;
use crate::admin::migration::fencing::MoveFence;
use crate::admin::{Admin, RestoreInto};
use crate::boxed::Boxed;
use crate::directory::{Partitioned, database_number, definition};
use crate::error::TableError;
use crate::router::remote::Request;
use crate::schema::{Consistency, Placement, Schema, partition_of};
use crate::table::Table;

use row_ops::{Batch, add_to_bag, delete, put};

/// Maximum rows per commit.
const BATCH_ROWS: usize = 256;
/// The largest row that one commit writes to a local table. An entry of the log holds 1 GiB.
const LOCAL_ROW_BYTES_MAX: usize = 1_000 << 20;
/// Together, these outlast another node's report that it has no memory.
const MEMORY_RETRIES: u32 = 40;
const MEMORY_RETRY_PAUSE: Duration = Duration::from_millis(200);

/// A bulk load in progress, which blocks other schema changes. Dropping an aside load before
/// [`BulkLoad::finish`] leaves no trace. For in-place loads, see the module documentation.
#[must_use = "nothing is there before it is finished"]
pub struct BulkLoad<'c> {
    admin: &'c Admin,
    /// The schema lock. A load that cannot conflict with a local table does not need it.
    changing: Option<MutexGuard<'c, ()>>,
    table: Arc<Table>,
    way: LoadMode,
    /// Whether the table is the successor of a local one, and has another shape.
    is_transformation: bool,
    finished: bool,
}

enum LoadMode {
    Aside {
        schema: Schema,
        replaces: Option<Arc<Table>>,
        moves: bool,
    },
    InPlace {
        sealed: u64,
        begun: bool,
    },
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
    /// Starts loading a new table, which will replace any local table of the same name.
    ///
    /// # Errors
    /// `Unsupported` for a table on disk without a data directory and for `db0`…`db15`, `Loading`,
    /// `DiscFull`, `Store`.
    pub fn bulk_load_aside(&self, schema: Schema) -> Boxed<'_, BulkLoad<'_>> {
        Box::pin(async move {
            let changing = self.changing.lock().await;
            let there = self.directory().user_replica(schema.name()).map(Table::newest_handle);
            if there.is_none() && partition_of(schema.name()).is_some() {
                let cause = "it is a partition of a table that does not exist on this node; create the partitioned table first";
                return Err(TableError::Unsupported { table: schema.name().to_owned(), cause });
            }
            if there.is_none()
                && (schema.partitions().is_some() || schema.is_eventual())
                && self.directory.has_groups()
            {
                drop(changing);
                let name = schema.name().to_owned();
                self.try_create(schema).await?;
                return self.bulk_load_in_place(&name).await;
            }
            let schema = schema.alter().version(schema.version()).consistency(Consistency::Strong).build()?;
            let schema = if schema.partitions().is_some() { schema.unpartitioned()? } else { schema };
            if there.is_none() && *schema.placement() != Placement::Local && self.directory.has_groups() {
                return self.begin_placed(changing, schema).await;
            }
            let schema = schema.alter().placement(Placement::Local).build()?;
            self.begin_hidden_load(Some(changing), schema, false).await
        })
    }

    /// Starts loading a hidden table that receives the rows of an existing table. Afterwards, handles of the
    /// old table refer to the new one. The old table must be locked against writes before the load completes. Without `changing`, the
    /// caller must hold that lock until the load is dropped.
    pub(in crate::admin) async fn begin_move<'c>(
        &'c self,
        changing: Option<MutexGuard<'c, ()>>,
        schema: Schema,
    ) -> Result<BulkLoad<'c>, TableError> {
        self.begin_hidden_load(changing, schema, true).await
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
        BulkLoad { admin: self, changing, table, way, is_transformation: false, finished: false }
    }

    async fn begin_hidden_load<'c>(
        &'c self,
        changing: Option<MutexGuard<'c, ()>>,
        schema: Schema,
        moves: bool,
    ) -> Result<BulkLoad<'c>, TableError> {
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
        let way = LoadMode::Aside { schema, replaces, moves };
        // From here on `BulkLoad` is responsible for removing the table on failure.
        made.defined();
        let bulk_load =
            BulkLoad { admin: self, changing, table, way, is_transformation: false, finished: false };
        if bulk_load.table.local()?.copy().is_disc_only() {
            // Maintain the indexes during the load, because a second pass over the disk would take as long
            // again. Unique ones come last, because rows that are copied at different times may have the same values.
            for index in bulk_load.table.schema().index_ids().iter().filter(|index| !index.is_unique()) {
                self.build_index(&bulk_load.table, index, &Arc::default()).await?;
            }
        }
        Ok(bulk_load)
    }

    /// Starts loading into an existing table. Loaded rows are added, replacing rows with the same key. Until
    /// the load finishes, writes to a local table fail with `Transforming`.
    ///
    /// # Errors
    /// `NoTable`, `Loading`, `DiscFull`, `Store`.
    pub fn bulk_load_in_place<'f, 'c: 'f>(&'c self, name: &'f str) -> Boxed<'f, BulkLoad<'c>> {
        Box::pin(async move {
            let changing = self.changing.lock().await;
            self.directory().check_arrived(name)?;
            let table = self.directory.get(name)?;
            if table.is_remote() {
                // Another node may have changed the schema.
                table.ask(Request::Schema).await?;
            }
            // A replicated table is never locked, because its group would release the lock when this node restarts.
            if table.is_remote() || table.is_shared() {
                let way = LoadMode::Elsewhere { partitions: None, large_rows: Vec::new() };
                return Ok(BulkLoad {
                    admin: self,
                    changing: Some(changing),
                    table,
                    way,
                    is_transformation: false,
                    finished: true,
                });
            }
            // A damaged table must be cleared first.
            table.check_replaceable()?;
            let sealed = table.next_schema_version();
            let way = LoadMode::InPlace { sealed, begun: false };
            // Create the guard first, so that writes are unblocked if this future is dropped.
            let bulk_load = BulkLoad {
                admin: self,
                changing: Some(changing),
                table,
                way,
                is_transformation: false,
                finished: false,
            };
            bulk_load.table.set_version(sealed, true).await?;
            Ok(bulk_load)
        })
    }
}

impl<'c> BulkLoad<'c> {
    /// The table that is being loaded.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Whether the table's schema may have changed since [`Catalog::schema_epoch`](crate::Catalog::schema_epoch) returned `schema_epoch`.
    /// The schema cannot change during the load.
    #[must_use]
    pub fn has_changed_since(&self, schema_epoch: u64) -> bool {
        !self.is_elsewhere() && self.table.check_epoch(schema_epoch).is_err()
    }

    /// Whether the rows are sent to other nodes as ordinary commits.
    #[must_use]
    pub fn is_elsewhere(&self) -> bool {
        matches!(self.way, LoadMode::Elsewhere { .. })
    }

    /// Declares that the rows of a hidden successor have another shape. It is locked like a reserved table, so that its
    /// rows, which replace others, are not refused for `max_memory`.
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
    pub fn select_partitions<'f>(&'f mut self, names: &'f [String]) -> Boxed<'f, ()> {
        Box::pin(async move {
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
        })
    }

    fn selection(&self) -> Option<(&Partitioned, &[usize])> {
        let LoadMode::Elsewhere { partitions: Some(selected), .. } = &self.way else { return None };
        Some((self.table.first_version().partitions()?, selected))
    }

    /// Whether a row belongs to the selected partitions. Other rows must not be loaded.
    #[must_use]
    pub fn selects(&self, row: &Row) -> bool {
        self.selection().is_none_or(|(of, selected)| selected.contains(&of.of_row(row.key())))
    }

    /// Deletes all rows, or those of the selected partitions.
    ///
    /// # Errors
    /// Same as [`BulkLoad::put`].
    pub fn clear(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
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
        })
    }

    /// Loads rows, skipping expired ones. Row versions are not preserved. Records are not validated, so the
    /// caller must ensure that they match the schema.
    ///
    /// # Errors
    /// `DiscFull`, `Store`, `OutcomeUnknown`.
    pub async fn put(&mut self, rows: &[Row]) -> Result<(), TableError> {
        let (now_ms, limits) = (self.table.now_ms(), self.admin.local.store().limits());
        let is_hidden = matches!(self.way, LoadMode::Aside { .. } | LoadMode::Reserved { .. });
        let is_reserved = matches!(self.way, LoadMode::Reserved { .. });
        let whole_bytes_max = if is_reserved { limits.piece_bytes() } else { LOCAL_ROW_BYTES_MAX };
        let mut batch = Batch::new(BATCH_ROWS, limits);
        for row in rows.iter().filter(|row| !row.is_expired(now_ms)) {
            let is_large = row.memory() > whole_bytes_max;
            if let LoadMode::Elsewhere { large_rows, .. } = &mut self.way
                && !limits.fits_in_commit(row)
            {
                large_rows.push(row.clone());
            } else if let Some(additions) = add_to_bag(row) {
                for op in additions {
                    batch.push(op);
                    // Readers see all records of a key appear at once.
                    if is_hidden || is_large {
                        self.write(batch.take_if_full()).await?;
                    }
                }
            } else if is_large {
                self.put_large(row).await?;
            } else {
                batch.push(put(row));
            }
            self.write(batch.take_if_full()).await?;
        }
        self.write(batch.take()).await
    }

    async fn put_large(&mut self, row: &Row) -> Result<(), TableError> {
        let schema = Schema::clone(&self.table.schema());
        for ops in large_row::commits(row, &schema, self.admin.local.store().limits()) {
            match self.write(Some(ops)).await {
                Err(cause) if large_row::was_evicted(&cause, &schema) => {
                    return self.write(Some(vec![delete(row.key())])).await;
                }
                written => written?,
            }
        }
        Ok(())
    }

    /// Adds the rows that [`put`](Self::put) has set aside.
    async fn add_large_rows(&mut self) -> Result<(), TableError> {
        let LoadMode::Elsewhere { large_rows, .. } = &mut self.way else { return Ok(()) };
        let rows = std::mem::take(large_rows);
        if rows.is_empty() {
            return Ok(());
        }
        drop(self.changing.take());
        let schema = Schema::clone(&self.table.schema());
        if let Some(replacement) = self.admin.replace_rows(&schema, RestoreInto::PresentRows).await? {
            replacement.put(rows).await;
            return replacement.finish().await;
        }
        // The table cannot migrate, so each row must fit in one commit.
        for row in &rows {
            self.write(Some(add_to_bag(row).map_or_else(|| vec![put(row)], Vec::from_iter))).await?;
        }
        Ok(())
    }

    async fn write(&mut self, ops: Option<Vec<Op<'_>>>) -> Result<(), TableError> {
        let (Some(ops), table) = (ops, self.table.id()) else { return Ok(()) };
        let ops = Vec::from_iter(ops.into_iter().map(|op| TableOp { table, op }));
        // The old rows may be gone already, but their memory is freed and reported only after a delay.
        let retries = if matches!(self.way, LoadMode::InPlace { .. } | LoadMode::Elsewhere { .. }) {
            MEMORY_RETRIES
        } else {
            0
        };
        for _ in 0..retries {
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
        if let LoadMode::InPlace { sealed, .. } | LoadMode::Reserved { sealed, .. } = &self.way {
            checks.push(Check::Schema { table: self.table.id(), version: *sealed });
        } else if self.is_transformation {
            checks.push(Check::Schema { table: self.table.id(), version: self.table.schema_version() });
        }
        let time_ms = self.table.now_ms();
        let commit = Commit { time_ms, checks, ops, with_before: false };
        let applied = self.table.replica().commit(&commit).await;
        if let LoadMode::InPlace { begun, .. } = &mut self.way {
            *begun |= matches!(applied, Ok(_) | Err(StoreError::OutcomeUnknown(_)));
        }
        match applied {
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

    /// Completes the load and makes the rows visible. If the rows were loaded into a hidden table, its
    /// indexes are built first, which takes O(n log n) time.
    ///
    /// # Errors
    /// After `DiscFull` or `Store`, a hidden table is discarded, and a table loaded in place keeps rejecting
    /// writes. After `OutcomeUnknown`, the load may have completed.
    pub fn finish(mut self) -> Boxed<'c, Arc<Table>> {
        Box::pin(async move {
            self.add_large_rows().await?;
            if let LoadMode::Reserved { .. } = self.way
                && let Some(group) = self.admin.router.group_of_id(self.table.id())
            {
                self.admin.allocator(&self.table.name())?.await_quorum(group).await?;
            }
            // This step of a bulk load cannot be cancelled.
            self.complete(&Arc::default()).await?;
            if let LoadMode::Aside { moves: true, .. } = self.way {
                let rows = self.table.local()?;
                rows.store().notify_rows_replaced(rows.copy(), rows.clock());
            }
            match self.way {
                // The catalog creates its own handle for a replicated table, as on every other node.
                LoadMode::Reserved { .. } => self.admin.directory.get(&self.table.name()),
                _ => Ok(self.table.clone()),
            }
        })
    }

    /// Like `finish`, but keeps the schema lock so that the caller can undo its own steps on failure. `job`
    /// can be cancelled until just before the table becomes visible.
    pub(in crate::admin) async fn complete(&mut self, job: &Arc<SchemaJob>) -> Result<(), TableError> {
        match &self.way {
            LoadMode::InPlace { sealed, .. } => {
                self.table.set_version(sealed + 1, false).await?;
                self.finished = true;
                // The caller removes its load-in-progress marker next, so sync the rows regardless of the
                // table's durability.
                Ok(self.table.store().all_synced().await?)
            }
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
            LoadMode::Elsewhere { .. } => Ok(()),
        }
    }

    /// Makes a reserved table visible on all nodes, in place of the fenced table if there is one.
    pub(in crate::admin) async fn open_reserved(&mut self) -> Result<(), TableError> {
        let LoadMode::Reserved { fence, rows, placeholder, .. } = &mut self.way else { return Ok(()) };
        let Some(placeholder) = placeholder else { return rows.open(fence.as_mut()).await };
        placeholder.check_held()?;
        // If the placeholder does not open, `garbage.rs` deletes the rows.
        rows.open(None).await.map_err(TableError::before_switch)?;
        placeholder.open(fence.as_mut()).await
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
        let Self { admin, table, way: LoadMode::Aside { schema, replaces, moves }, finished, .. } = self
        else {
            return Ok(());
        };
        let (admin, id, definition) = (*admin, table.id(), definition(schema)?);
        let Some(old) = replaces else {
            let define = SchemaChange::Define { table: id, definition };
            let in_force = || {
                *finished = true;
                admin.directory.write().set_replica(schema.name(), Some(table.clone()));
            };
            return admin.change(&*admin.local.replica, &define, in_force).await;
        };
        let replace = SchemaChange::Replace { table: id, definition, replaces: old.id() };
        if *moves {
            admin.directory.moved.expect_move(old);
        }
        let in_force = || {
            *finished = true;
            if *moves {
                // Redirect the old table's handles to the new table.
                admin.directory.write().lead_on(schema.name(), old, table);
            } else {
                old.mark_dropped();
                admin.directory.write().set_replica(schema.name(), Some(table.clone()));
                admin.local.feed.close(old.id());
            }
        };
        let installed = admin.change(&*admin.local.replica, &replace, in_force).await;
        if *moves && !*finished {
            admin.directory.moved.forget_move(old);
        }
        installed
    }
}

impl Drop for BulkLoad<'_> {
    fn drop(&mut self) {
        match &self.way {
            _ if self.finished => {}
            LoadMode::Aside { replaces, moves, .. } => {
                self.admin.local.discard_undefined_table(self.table.id());
                if let Some(old) = replaces.as_ref().filter(|_| *moves) {
                    drop(old.set_version(old.next_schema_version(), false));
                }
            }
            LoadMode::InPlace { begun: true, .. }
            | LoadMode::Reserved { .. }
            | LoadMode::Elsewhere { .. } => {}
            LoadMode::InPlace { sealed, .. } => drop(self.table.set_version(sealed + 1, false)),
        }
    }
}

impl std::fmt::Debug for BulkLoad<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Refill").field("table", &self.table).finish_non_exhaustive()
    }
}
