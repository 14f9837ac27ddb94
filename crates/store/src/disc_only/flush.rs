//! Flushes a table's changes to its tree. Changes are frozen under the locks and written without them.
//!
//! Invariants: the log is synced up to the changes before they become durable, so recovery never finds a
//! partial commit. A failed flush is retried with the same changes before any newer ones. If the table is
//! cleared during a flush, none of its old contents reappear.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_disc::DiscError;
use mnemon_disc::rows::{Entries, RowChange, RowTree};

use super::meta::{IndexMeta, META_KEY};
use super::replicated::ReplicaTrees;
use super::{Change, Changes, DiscOnlyRows, DiscOnlyTable, MapKind, Meta, tree_key};
use crate::checkpoint::failed;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::index::Index;
use crate::row::Row;
use crate::row_image;
use crate::rows::{Rows, Span};
use crate::store::Store;

const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of entries of a dropped index that one flush deletes.
const INDEX_TOMBSTONES_PER_FLUSH: usize = 10_000;
/// The minimum size of a tree whose tombstones are flushed early when that would free a large part of it.
const EARLY_FLUSH_MIN_TREE_BYTES: u64 = 1 << 20;

/// The result of a flush.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushReport {
    /// Changed rows, including deleted ones.
    pub rows: u64,
}

/// Per-table state that persists between flushes.
#[derive(Default)]
pub(super) struct FlushState {
    /// A frozen batch that has not been written yet.
    waiting: Option<Batch>,
    /// The generation of the most recently created tree.
    newest: u64,
}

impl FlushState {
    pub(super) fn after(generation: u64) -> Self {
        Self { waiting: None, newest: generation }
    }

    pub(super) fn begin_after(&mut self, generation: u64) {
        self.newest = self.newest.max(generation);
    }
}

/// All changes of a table up to a clock.
struct Batch {
    meta: Meta,
    /// `None` if the table was cleared or has never been flushed.
    tree: Option<Arc<dyn RowTree>>,
    /// Sorted by key prefix.
    parts: Vec<(MapKind, Arc<Changes>)>,
}

impl Store {
    /// Flushes the changes of a disk-only table. Afterwards its tree holds all commits applied before this
    /// call. Blocks the caller, but not readers or writers.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`. The changes stay in memory and the next flush retries them.
    pub fn flush_rows(&self, copy: &TableReplica) -> Result<FlushReport, StoreError> {
        self.flush_up_to(copy, || self.clock())
    }

    /// Flushes the changes of a disk-only table. `clock` is called under the locks and returns the clock up to
    /// which the replica holds all commits.
    pub(super) fn flush_up_to(
        &self,
        copy: &TableReplica,
        clock: impl FnOnce() -> u64,
    ) -> Result<FlushReport, StoreError> {
        let Some(disc_table) = copy.disc_only_part() else { return Ok(FlushReport::default()) };
        let mut flushing = disc_table.flushing.lock();
        let mut report = FlushReport::default();
        if flushing.waiting.is_some() {
            self.write(copy, disc_table, &mut flushing, &mut report)?;
        }
        flushing.waiting = copy.freeze_changes(disc_table, clock);
        if flushing.waiting.is_some() {
            self.write(copy, disc_table, &mut flushing, &mut report)?;
        }
        Ok(report)
    }

    fn write(
        &self,
        copy: &TableReplica,
        disc_table: &DiscOnlyTable,
        flushing: &mut FlushState,
        report: &mut FlushReport,
    ) -> Result<(), StoreError> {
        let FlushState { waiting, newest } = flushing;
        let Some(batch) = waiting else { return Ok(()) };
        if !copy.is_frozen(batch) {
            // The table was cleared.
            *waiting = None;
            return Ok(());
        }
        if let Some(journal) = self.journal() {
            // The rows matter more than their history, which only a crash can then shorten.
            drop(self.save_changes(copy));
            journal.log.sync(SYNC_TIMEOUT).map_err(failed)?;
        }
        let (tree, generation) = match &batch.tree {
            Some(tree) => (tree.clone(), disc_table.generation()),
            None => {
                *newest = copy.replica_trees().map_or(*newest + 1, ReplicaTrees::next_generation);
                let made = disc_table.trees.create(u64::from(copy.id().0), *newest);
                (made.map_err(failed)?, *newest)
            }
        };
        let index_tombstones =
            disc_table.index_tombstones(&*tree, batch).map_err(|cause| copy.read_failed(&cause))?;
        tree.ingest(&mut batch.changes(&index_tombstones)).map_err(failed)?;
        report.rows += batch.parts.first().map_or(0, |(_, changes)| changes.len() as u64);
        disc_table.dead.lock().retain(|number| {
            let part = index_tombstones.iter().find(|(holds, _)| *holds == MapKind::Entries(*number));
            part.is_none_or(|(_, changes)| changes.len() >= INDEX_TOMBSTONES_PER_FLUSH)
        });
        copy.release_flushed(disc_table, batch, &tree, generation);
        if let Some(replica) = &disc_table.replica {
            disc_table.saved.store(0, Ordering::SeqCst);
            replica.compaction.record_batch();
        }
        *waiting = None;
        Ok(())
    }

    /// Compacts the trees of all tables that are due. A table with many deletions is flushed first, so that
    /// its disk space is freed without waiting for another write. Blocks on disk I/O.
    ///
    /// # Errors
    /// `Disc` or `DiscFull` from the first table that failed. The other tables are still compacted.
    pub fn compact_rows(&self) -> Result<(), StoreError> {
        let Some(space) = self.space.get() else { return Ok(()) };
        let Some(_at_work) = space.work() else { return Ok(()) };
        let mut answer = Ok(());
        for copy in self.copies().iter().take_while(|_| !space.is_stopped()) {
            let written =
                if copy.should_flush_tombstones() { self.flush_rows(copy).map(drop) } else { Ok(()) };
            let compacted = copy.tree().map_or(Ok(()), |tree| tree.compact(&space.ended));
            answer = answer.and(written).and(compacted.map_err(failed));
        }
        answer
    }
}

impl DiscOnlyTable {
    /// Returns tombstones for the next entries of dropped indexes.
    fn index_tombstones(
        &self,
        tree: &dyn RowTree,
        batch: &Batch,
    ) -> Result<Vec<(MapKind, Arc<Changes>)>, DiscError> {
        // If this batch still has changes for a dropped index, delete that index's entries in a later flush.
        let is_written =
            |number: &u32| batch.parts.iter().any(|(holds, _)| *holds == MapKind::Entries(*number));
        let dead: Vec<u32> = self.dead.lock().iter().copied().filter(|number| !is_written(number)).collect();
        let keys_of = |number: u32| {
            let mut changes = Changes::new();
            let holds = MapKind::Entries(number);
            let (prefix, end) = (holds.prefix(), holds.end());
            let span = Span { from: Bound::Included(&prefix), to: Bound::Excluded(&end), reverse: false };
            tree.walk(span, &mut |key, _| {
                changes.insert(key.get(prefix.len()..).unwrap_or_default().into(), Change::GONE);
                changes.len() < INDEX_TOMBSTONES_PER_FLUSH
            })?;
            Ok((holds, Arc::new(changes)))
        };
        dead.into_iter().map(keys_of).collect()
    }
}

impl Batch {
    /// Iterates over the whole batch in tree key order.
    fn changes<'b>(
        &'b self,
        index_tombstones: &'b [(MapKind, Arc<Changes>)],
    ) -> impl Iterator<Item = RowChange> + 'b {
        let mut parts: Vec<&(MapKind, Arc<Changes>)> = self.parts.iter().chain(index_tombstones).collect();
        parts.sort_by_key(|(holds, _)| holds.prefix());
        let meta = (META_KEY.to_vec(), Some(self.meta.encode()));
        let of_part = |(holds, changes): &'b (MapKind, Arc<Changes>)| {
            changes.iter().map(|(key, change)| {
                (tree_key(*holds, key).to_vec(), change.row.as_ref().map(|row| value(*holds, row)))
            })
        };
        std::iter::once(meta).chain(parts.into_iter().flat_map(of_part))
    }
}

/// Encodes the value stored under a map key. Expiry queue entries have no value, because the key is
/// sufficient.
fn value(holds: MapKind, row: &Row) -> Vec<u8> {
    if holds == MapKind::Expiry {
        return Vec::new();
    }
    row_image::encode(row, Vec::new()).expect("encoding a row cannot fail")
}

impl TableReplica {
    /// Freezes the pending changes. Returns `None` if there are none.
    fn freeze_changes(&self, disc_table: &DiscOnlyTable, clock: impl FnOnce() -> u64) -> Option<Batch> {
        let mut shard = self.shards.first()?.write();
        let indexes = Arc::clone(&self.indexes());
        let mut entries: Vec<_> = indexes.iter().map(|index| (index, index.entries.write())).collect();
        // A commit holds the locks from the moment it advances the clock until it ends, so the frozen changes
        // include all commits on the table up to this clock.
        let clock = clock();
        let (len, bytes, expiring) = (shard.len(), shard.bytes(), shard.expiring());
        let (rows, expiry) = shard.disc_only_mut()?;
        let tree = rows.tree().cloned();
        let mut parts = vec![(MapKind::Rows, rows.freeze()), (MapKind::Expiry, expiry.freeze())];
        let mut metas = Vec::new();
        for (index, entries) in &mut entries {
            let Rows::DiscOnly(rows) = &mut entries.rows else { continue };
            parts.push((rows.holds(), rows.freeze()));
            metas.extend(index_meta(index, rows));
        }
        let is_same = parts.iter().all(|(_, changes)| changes.is_empty())
            && !disc_table.indexes_changed.swap(false, Ordering::SeqCst);
        if is_same && self.last_logged.load(Ordering::SeqCst) <= disc_table.flushed() {
            return None;
        }
        let meta = Meta {
            clock,
            rows: len as u64,
            bytes: bytes as u64,
            expiring: expiring as u64,
            indexes: metas,
            dead: disc_table.dead.lock().clone(),
            next_index: disc_table.next_index.load(Ordering::SeqCst),
        };
        Some(Batch { meta, tree, parts })
    }

    /// Whether the pending tombstones would free a large part of the tree.
    fn should_flush_tombstones(&self) -> bool {
        // A table that is being loaded is flushed by its loader.
        let Some(tree) =
            self.tree().filter(|tree| self.is_open() && tree.bytes() >= EARLY_FLUSH_MIN_TREE_BYTES)
        else {
            return false;
        };
        let of_indexes = |index: &Arc<Index>| match &index.entries.read().rows {
            Rows::DiscOnly(entries) => entries.tombstones(),
            _ => 0,
        };
        let waiting = self.shards.first().map_or(0, |shard| shard.read().tombstones())
            + self.indexes().iter().map(of_indexes).sum::<usize>();
        let written = tree.entries();
        let (all, tombstones) = (written.all + waiting as u64, written.tombstones + waiting as u64);
        waiting > 0 && Entries { all, tombstones }.is_compaction_due()
    }

    fn is_frozen(&self, batch: &Batch) -> bool {
        let Some((_, changes)) = batch.parts.first() else { return false };
        match self.shards.first().map(|shard| shard.read()) {
            Some(shard) => matches!(&shard.rows.rows, Rows::DiscOnly(rows) if rows.is_flushing(changes)),
            None => false,
        }
    }

    /// Releases a batch that has been written, so that readers use the tree instead.
    fn release_flushed(
        &self,
        disc_table: &DiscOnlyTable,
        batch: &Batch,
        tree: &Arc<dyn RowTree>,
        generation: u64,
    ) {
        let mut freed = Vec::new();
        {
            let Some(mut shard) = self.shards.first().map(|shard| shard.write()) else { return };
            let indexes = Arc::clone(&self.indexes());
            let entries: Vec<_> = indexes.iter().map(|index| index.entries.write()).collect();
            let Some((rows, expiry)) = shard.disc_only_mut() else { return };
            if !batch.parts.first().is_some_and(|(_, changes)| rows.is_flushing(changes)) {
                // The table was cleared during the flush, so any tree created for this batch is ignored.
                return;
            }
            freed.extend(rows.finish_flush(tree));
            freed.extend(expiry.finish_flush(tree));
            for mut entries in entries {
                if let Rows::DiscOnly(rows) = &mut entries.rows {
                    freed.extend(rows.finish_flush(tree));
                }
            }
            disc_table.generation.store(generation, Ordering::SeqCst);
            disc_table.flushed.fetch_max(batch.meta.clock, Ordering::SeqCst);
        }
        // Free the changes after the locks are released.
        drop(freed);
    }
}

fn index_meta(index: &Index, rows: &DiscOnlyRows) -> Option<IndexMeta> {
    let MapKind::Entries(number) = rows.holds() else { return None };
    Some(IndexMeta { id: index.id.clone(), number, is_complete: index.is_complete() })
}
