//! Writing changes of a table to its tree: set aside under the locks, written without them.
//!
//! What must stay true: the log is durable up to the changes before they are, so that a crash never finds a part of a commit
//! without the rest; a flush that failed is tried again with the same changes before younger ones; a table that was emptied
//! meanwhile gets nothing of what it held.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_disc::DiscError;
use mnemon_disc::rows::{Entries, RowChange, RowTree};

use super::meta::{IndexMeta, META_KEY};
use super::{Change, Changes, DiscOnlyRows, DiscOnlyTable, Holds, Meta, tree_key};
use crate::checkpoint::failed;
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::index::Index;
use crate::row::Row;
use crate::row_image;
use crate::rows::{Rows, Span};
use crate::store::Store;

const SYNC_WITHIN: Duration = Duration::from_secs(60);
/// Entries of a dropped index that a flush takes along.
const INDEX_TOMBSTONES_A_FLUSH: usize = 10_000;
/// Tombstones are written before it is due when they free much of a tree that has so many bytes.
const WORTH_FREEING_BYTES: u64 = 1 << 20;

/// What a flush has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushReport {
    /// Changed rows, those that are gone included.
    pub rows: u64,
}

/// What flushes of a table have to remember.
#[derive(Default)]
pub(super) struct Flushing {
    /// Set aside and not written yet.
    waiting: Option<Batch>,
    /// The generation of the last tree that was made.
    newest: u64,
}

impl Flushing {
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
    /// `None`: the table was emptied, or never written.
    tree: Option<Arc<dyn RowTree>>,
    /// In the order of their prefixes.
    parts: Vec<(Holds, Arc<Changes>)>,
}

impl Store {
    /// Writes what has changed of a table whose rows are on disc to the disc. Readers and writers go on. Afterwards its tree
    /// holds all commits that had been applied when this was called. Blocks.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`: the changes stay in memory and are tried again with the next flush.
    pub fn flush_rows(&self, copy: &TableReplica) -> Result<FlushReport, StoreError> {
        self.flush_up_to(copy, || self.clock())
    }

    /// The same with the clock up to which the copy holds all commits, asked for under its locks.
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
        flushing.waiting = copy.set_aside(disc_table, clock);
        if flushing.waiting.is_some() {
            self.write(copy, disc_table, &mut flushing, &mut report)?;
        }
        Ok(report)
    }

    fn write(
        &self,
        copy: &TableReplica,
        disc_table: &DiscOnlyTable,
        flushing: &mut Flushing,
        report: &mut FlushReport,
    ) -> Result<(), StoreError> {
        let Flushing { waiting, newest } = flushing;
        let Some(batch) = waiting else { return Ok(()) };
        if !copy.is_set_aside(batch) {
            // The table was emptied.
            *waiting = None;
            return Ok(());
        }
        if let Some(journal) = self.journal() {
            journal.log.sync(SYNC_WITHIN).map_err(failed)?;
        }
        let (tree, generation) = match &batch.tree {
            Some(tree) => (tree.clone(), disc_table.generation()),
            None => {
                *newest += 1;
                let made = disc_table.trees.create(u64::from(copy.id().0), *newest);
                (made.map_err(failed)?, *newest)
            }
        };
        let index_tombstones =
            disc_table.index_tombstones(&*tree, batch).map_err(|cause| copy.read_failed(&cause))?;
        tree.ingest(&mut batch.changes(&index_tombstones)).map_err(failed)?;
        report.rows += batch.parts.first().map_or(0, |(_, changes)| changes.len() as u64);
        disc_table.dead.lock().retain(|number| {
            let part = index_tombstones.iter().find(|(holds, _)| *holds == Holds::Entries(*number));
            part.is_none_or(|(_, changes)| changes.len() >= INDEX_TOMBSTONES_A_FLUSH)
        });
        copy.put_back(disc_table, batch, &tree, generation);
        *waiting = None;
        Ok(())
    }

    /// Compacts the trees of all tables, as far as that is due. Of a table that has lost much, what waits is written before, so that
    /// its room on disc is free soon, and not when something else is written. Blocks, for as long as the disc takes.
    ///
    /// # Errors
    /// `Disc`, `DiscFull` of the first that failed; the others were compacted.
    pub fn compact_rows(&self) -> Result<(), StoreError> {
        let Some(space) = self.space.get() else { return Ok(()) };
        let Some(_at_work) = space.work() else { return Ok(()) };
        let mut answer = Ok(());
        for copy in self.copies().iter().take_while(|_| !space.has_ended()) {
            let written = if copy.has_much_to_free() { self.flush_rows(copy).map(drop) } else { Ok(()) };
            let compacted = copy.tree().map_or(Ok(()), |tree| tree.compact(&space.ended));
            answer = answer.and(written).and(compacted.map_err(failed));
        }
        answer
    }
}

impl DiscOnlyTable {
    /// What is to go of dropped indexes.
    fn index_tombstones(
        &self,
        tree: &dyn RowTree,
        batch: &Batch,
    ) -> Result<Vec<(Holds, Arc<Changes>)>, DiscError> {
        // One that was dropped while its last changes wait goes when those are there.
        let is_written =
            |number: &u32| batch.parts.iter().any(|(holds, _)| *holds == Holds::Entries(*number));
        let dead: Vec<u32> = self.dead.lock().iter().copied().filter(|number| !is_written(number)).collect();
        let keys_of = |number: u32| {
            let mut changes = Changes::new();
            let holds = Holds::Entries(number);
            let (prefix, end) = (holds.prefix(), holds.end());
            let span = Span { from: Bound::Included(&prefix), to: Bound::Excluded(&end), reverse: false };
            tree.walk(span, &mut |key, _| {
                changes.insert(key.get(prefix.len()..).unwrap_or_default().into(), Change::GONE);
                changes.len() < INDEX_TOMBSTONES_A_FLUSH
            })?;
            Ok((holds, Arc::new(changes)))
        };
        dead.into_iter().map(keys_of).collect()
    }
}

impl Batch {
    /// All of it in the order of the tree's keys.
    fn changes<'b>(
        &'b self,
        index_tombstones: &'b [(Holds, Arc<Changes>)],
    ) -> impl Iterator<Item = RowChange> + 'b {
        let mut parts: Vec<&(Holds, Arc<Changes>)> = self.parts.iter().chain(index_tombstones).collect();
        parts.sort_by_key(|(holds, _)| holds.prefix());
        let meta = (META_KEY.to_vec(), Some(self.meta.encode()));
        let of_part = |(holds, changes): &'b (Holds, Arc<Changes>)| {
            changes.iter().map(|(key, change)| {
                (tree_key(*holds, key).to_vec(), change.row.as_ref().map(|row| value(*holds, row)))
            })
        };
        std::iter::once(meta).chain(parts.into_iter().flat_map(of_part))
    }
}

/// What stands under a key of a map. The expiry queue's keys say all.
fn value(holds: Holds, row: &Row) -> Vec<u8> {
    if holds == Holds::Expiry {
        return Vec::new();
    }
    row_image::encode(row, Vec::new()).expect("bytes and numbers of known length can be encoded")
}

impl TableReplica {
    /// Sets aside what has changed. `None` when nothing has.
    fn set_aside(&self, disc_table: &DiscOnlyTable, clock: impl FnOnce() -> u64) -> Option<Batch> {
        let mut shard = self.shards.first()?.write();
        let indexes = Arc::clone(&self.indexes());
        let mut entries: Vec<_> = indexes.iter().map(|index| (index, index.entries.write())).collect();
        // A commit holds the locks from its tick to its end, so all commits on the table up to here are in.
        let clock = clock();
        let (len, bytes, expiring) = (shard.len(), shard.bytes(), shard.expiring());
        let (rows, expiry) = shard.disc_only_mut()?;
        let tree = rows.tree().cloned();
        let mut parts = vec![(Holds::Rows, rows.freeze()), (Holds::Expiry, expiry.freeze())];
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

    /// Whether the tombstones that wait free a large part of the tree.
    fn has_much_to_free(&self) -> bool {
        // One that is being loaded is written by who loads it.
        let Some(tree) = self.tree().filter(|tree| self.is_open() && tree.bytes() >= WORTH_FREEING_BYTES)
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

    fn is_set_aside(&self, batch: &Batch) -> bool {
        let Some((_, changes)) = batch.parts.first() else { return false };
        match self.shards.first().map(|shard| shard.read()) {
            Some(shard) => matches!(&shard.rows.rows, Rows::DiscOnly(rows) if rows.is_flushing(changes)),
            None => false,
        }
    }

    /// What was set aside is in the tree: readers find it there.
    fn put_back(&self, disc_table: &DiscOnlyTable, batch: &Batch, tree: &Arc<dyn RowTree>, generation: u64) {
        let mut freed = Vec::new();
        {
            let Some(mut shard) = self.shards.first().map(|shard| shard.write()) else { return };
            let indexes = Arc::clone(&self.indexes());
            let entries: Vec<_> = indexes.iter().map(|index| index.entries.write()).collect();
            let Some((rows, expiry)) = shard.disc_only_mut() else { return };
            if !batch.parts.first().is_some_and(|(_, changes)| rows.is_flushing(changes)) {
                // Emptied meanwhile: a tree that was made for it counts as none.
                return;
            }
            freed.extend(rows.thaw(tree));
            freed.extend(expiry.thaw(tree));
            for mut entries in entries {
                if let Rows::DiscOnly(rows) = &mut entries.rows {
                    freed.extend(rows.thaw(tree));
                }
            }
            disc_table.generation.store(generation, Ordering::SeqCst);
            disc_table.flushed.fetch_max(batch.meta.clock, Ordering::SeqCst);
        }
        // Freed here, when no lock is held any more.
        drop(freed);
    }
}

fn index_meta(index: &Index, rows: &DiscOnlyRows) -> Option<IndexMeta> {
    let Holds::Entries(number) = rows.holds() else { return None };
    Some(IndexMeta { attribute: index.attribute, number, is_complete: index.is_complete() })
}
