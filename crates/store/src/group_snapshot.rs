//! Snapshots of all tables of a group as of one log entry. They are written concurrently with commits, and
//! installed on another replica or after a restart.
//!
//! Invariants: a snapshot represents a moment between two commits, so it is opened by the thread that commits
//! to the store. Installing it restores exactly what was written: rows with their versions, indexes, schemas
//! and the commit clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_disc::{CheckpointRef, DataDirectory, Disc, NodeId};

use crate::checkpoint::StoreImage;
use crate::checkpoint::patch::TableFiles;
use crate::checkpoint::plan::{Plan, UnsavedTable};
use crate::checkpoint::writing::Writer;
use crate::commit::{Applied, Commit, TableOp};
use crate::copy::TableReplica;
use crate::encoding;
use crate::error::StoreError;
use crate::event::{Batch, Change, TableId};
use crate::history::{Headers, Histories};
use crate::recovery::{Loading, TableLoad};
use crate::replica::OpResult;
use crate::schema_job::SchemaJob;
use crate::snapshot::Snapshot;
use crate::store::Store;

/// How long a snapshot may take to be written, in milliseconds.
const SNAPSHOT_TTL_MS: u64 = 3_600_000;

/// The tables of a group at one moment.
pub struct GroupSnapshot {
    snapshot: Snapshot,
    copies: Vec<Arc<TableReplica>>,
    histories: Histories,
    tables: Vec<u8>,
}

impl GroupSnapshot {
    /// Returns the encoded list of tables, for [`Store::install_snapshot`].
    #[must_use]
    pub fn tables(&self) -> &[u8] {
        &self.tables
    }
}

impl Store {
    /// Like [`Store::commit`], for a commit that the group's replicas have agreed on. Marks its tables for
    /// inclusion in the next snapshot.
    ///
    /// # Errors
    /// Same as [`Store::commit`], and identical on all replicas unless [`Store::check_trees`] fails.
    pub fn commit_agreed(&self, commit: &Commit<'_>) -> Result<Applied, StoreError> {
        self.flush_trees_if_due()?;
        let applied = self.commit(commit)?;
        for op in commit.ops.iter().filter(|op| !op.op.is_read()) {
            if let Some(copy) = self.tables().get(&op.table) {
                copy.last_logged.store(applied.clock, Ordering::SeqCst);
            }
        }
        Ok(applied)
    }

    /// Like [`Store::commit_agreed`], for a commit of one write and no checks.
    ///
    /// # Errors
    /// Same as [`Store::commit_agreed`].
    pub fn commit_agreed_write(&self, time_ms: u64, write: &TableOp<'_>) -> Result<OpResult, StoreError> {
        self.flush_trees_if_due()?;
        let tables = self.tables();
        let Some(copy) = tables.get(&write.table) else { return Err(StoreError::NoTable(write.table)) };
        let (clock, outcome) = self.commit_one(copy, time_ms, &write.op)?;
        copy.last_logged.store(clock, Ordering::SeqCst);
        Ok((clock, outcome))
    }

    /// Opens a snapshot. Must be called by the thread that commits to the store.
    ///
    /// # Errors
    /// `Disc` or `DiscFull` from a disk-only replica, which blocks while it flushes and saves its trees.
    pub fn group_snapshot(&self) -> Result<GroupSnapshot, StoreError> {
        self.flush_trees()?;
        let mut copies = self.copies();
        copies.sort_unstable_by_key(|copy| copy.id());
        let tables = copies.iter().map(|copy| copy.save()).collect::<Result<_, _>>()?;
        let image = StoreImage { clock: self.clock(), time_ms: self.now_ms(), tables };
        // Commits check these clocks, so all replicas need the same ones. Older versions ignore trailing bytes.
        let swap_clocks: Vec<u64> = copies.iter().map(|copy| copy.swapped()).collect();
        let histories = Histories::of(&copies);
        let tables = histories.append_headers(encoding::append(&swap_clocks, image.encode()?)?)?;
        Ok(GroupSnapshot { snapshot: self.snapshot(SNAPSHOT_TTL_MS), copies, histories, tables })
    }

    /// Writes the tables that have changed since `known` was written, and returns the checkpoints of all
    /// tables. A table that does not fit on the disk is saved as a patch. Blocks the caller on disk I/O, but does
    /// not block the group.
    ///
    /// # Errors
    /// `Disc`, `DiscFull`, `SnapshotExpired`. No new file remains.
    pub fn write_snapshot(
        &self,
        image: &GroupSnapshot,
        known: &[CheckpointRef],
        disc: &Arc<dyn Disc>,
        node: NodeId,
    ) -> Result<Vec<CheckpointRef>, StoreError> {
        let (mut saved, mut unsaved) = (Vec::new(), Vec::new());
        for copy in image.copies.iter().filter(|copy| !copy.is_disc_only()) {
            let writer = Writer { store: self, copy, snapshot: &image.snapshot, disc, node };
            let known = TableFiles::find(known, copy.id());
            let current = known.filter(|known| known.clock() >= copy.last_logged.load(Ordering::SeqCst));
            match current.filter(|files| !files.can_be_merged(copy.len(), &**disc)) {
                Some(files) => saved.push(files),
                None => unsaved.push(UnsavedTable {
                    writer,
                    known,
                    is_current: current.is_some(),
                    meta: Vec::new(),
                }),
            }
        }
        let plan = Plan::new(&unsaved, disc, &SchemaJob::default())?;
        saved.extend(match write_all(&plan, &unsaved) {
            Err(StoreError::DiscFull(_)) if plan.fits() => {
                write_all(&Plan::smallest(&unsaved, disc, &SchemaJob::default())?, &unsaved)?
            }
            written => written?,
        });
        saved.sort_by_key(TableFiles::table);
        let histories = image.histories.write(known, disc, node)?;
        Ok(saved.into_iter().flat_map(TableFiles::files).chain(histories).collect())
    }

    /// Replaces all tables with the tables of a snapshot whose rows are in the directory. Tables that remain
    /// keep their replicas, so existing handles stay valid; they return `Loading` until their rows are
    /// [loaded](Loading::run). Must be called by the thread that commits to the store.
    ///
    /// # Errors
    /// `Encoding`; `Disc` or `DiscFull` from a disk-only replica.
    pub fn install_snapshot(
        &self,
        tables: &[u8],
        checkpoints: &[CheckpointRef],
        directory: &DataDirectory,
    ) -> Result<Loading, StoreError> {
        let (image, rest) = StoreImage::decode_prefix(tables)?;
        let (swap_clocks, rest): (Vec<u64>, _) = match rest {
            [] => (Vec::new(), rest),
            rest => encoding::take(rest).map_err(StoreError::Encoding)?,
        };
        let histories = Headers::decode(rest)?;
        self.expire_snapshots();
        self.reserve_generations(&image, directory.node());
        for copy in self.copies() {
            if !image.tables.iter().any(|table| table.table == copy.id()) {
                self.drop_copy(copy.id())?;
            }
        }
        let mut loads = Vec::new();
        for (position, table) in image.tables.into_iter().enumerate() {
            let id = table.table;
            let copy = self.copy_for_install(&table)?;
            let checkpoint = TableFiles::find(checkpoints, id);
            copy.definition.store(table.definition.into());
            copy.schema_version.store(table.schema_version, Ordering::SeqCst);
            copy.last_logged.store(checkpoint.map_or(0, |of| of.clock()), Ordering::SeqCst);
            drop(copy.take_filling());
            copy.swaps.reset(swap_clocks.get(position).copied().unwrap_or(0));
            let mut load = TableLoad::of_image(copy.clone(), checkpoint, table.indexes);
            load.begin();
            load.history = histories.install(&copy, checkpoints);
            if table.rows.is_some_and(|generation| generation > 0) {
                copy.shards.iter().for_each(|shard| shard.write().rows.record_removals(image.clock));
            } else {
                copy.set_indexes(Vec::new());
                copy.clear_without_events(image.clock);
            }
            self.notify_rows_replaced(&copy, image.clock);
            loads.push(load);
        }
        self.set_clock(image.clock);
        self.time().resume(image.time_ms);
        Ok(Loading::new(directory, loads))
    }

    /// Notifies subscribers that all rows were replaced, by reporting a swap of the table with itself.
    pub fn notify_rows_replaced(&self, copy: &TableReplica, clock: u64) {
        let table: TableId = copy.id();
        if copy.is_subscribed() {
            self.send_to_sink(Batch { clock, changes: vec![Change::Swapped { table, with: table }] });
        }
    }
}

/// Writes all tables or none.
fn write_all(plan: &Plan, tables: &[UnsavedTable<'_>]) -> Result<Vec<TableFiles>, StoreError> {
    if !plan.fits() {
        return Err(plan.lack_of_space());
    }
    let mut saved = Vec::new();
    let written = tables.iter().enumerate().try_for_each(|(position, table)| {
        plan.write(position, table, &SchemaJob::default()).map(|files| saved.push(files))
    });
    for (table, files) in tables.iter().zip(&saved).filter(|_| written.is_err()) {
        let name = files.newest().file();
        if table.known.iter().flat_map(|known| known.files()).all(|known| known.file() != name) {
            // A file that remains is removed with the next manifest.
            let _ = table.writer.disc.remove(&name);
        }
    }
    written.map(|()| saved)
}
