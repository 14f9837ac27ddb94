//! The per-table state of a disk-only table, and access to its rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use crossbeam_utils::CachePadded;
use mnemon_disc::DiscError;
use mnemon_disc::rows::{RowTree, RowTrees};
use parking_lot::{Mutex, RwLock};

use super::flush::FlushState;
use super::replicated::ReplicaTrees;
use super::{
    DiscOnlyRows, LoadedRow, MAX_KEY_BYTES, MapKind, Meta, Pending, Place, SHORT_RECORD_BYTES, WriteBuffer,
};
use crate::config::Counters;
use crate::copy::{TableOptions, TableReplica};
use crate::error::StoreError;
use crate::event::TableId;
use crate::hash_rows::Hasher;
use crate::index::{Index, entry_keys};
use crate::kind::Kind;
use crate::op::Op;
use crate::row::Row;
use crate::rows::Rows;
use crate::shard::Shard;

/// The state of a disk-only table.
pub(crate) struct DiscOnlyTable {
    pub(super) trees: Arc<dyn RowTrees>,
    pub(crate) pending: Arc<Pending>,
    /// Serializes flushes.
    pub(super) flushing: Mutex<FlushState>,
    /// The generation of the current tree, or 0 if there is none yet.
    pub(super) generation: AtomicU64,
    /// The clock of the last flush.
    pub(super) flushed: AtomicU64,
    pub(super) next_index: AtomicU32,
    /// Whether index metadata has changed since the last flush.
    pub(super) indexes_changed: AtomicBool,
    /// Numbers of dropped indexes.
    pub(super) dead: Mutex<Vec<u32>>,
    /// Set for a table of a disk-only replica.
    pub(super) replica: Option<Arc<ReplicaTrees>>,
    /// In a replica: the generation of a saved tree that equals the current one, or 0.
    pub(super) saved: AtomicU64,
}

/// An existing on-disk tree, opened at startup.
pub(crate) struct OpenedTree {
    pub(crate) tree: Arc<dyn RowTree>,
    pub(crate) generation: u64,
    pub(crate) meta: Meta,
}

impl DiscOnlyTable {
    /// Creates the state for an empty table, or for one with an existing tree.
    pub(crate) fn new(space: &WriteBuffer, found: Option<&OpenedTree>) -> Self {
        let generation = found.map_or(0, |found| found.generation);
        let meta = found.map(|found| &found.meta);
        // An index whose build was interrupted is rebuilt under a new number.
        let broken = |meta: &Meta| {
            let unfinished = meta.indexes.iter().filter(|index| !index.is_complete);
            meta.dead.iter().copied().chain(unfinished.map(|index| index.number)).collect()
        };
        Self {
            trees: space.trees.clone(),
            pending: Arc::new(Pending::with_total(space.pending.clone())),
            flushing: Mutex::new(FlushState::after(generation)),
            generation: AtomicU64::new(generation),
            flushed: AtomicU64::new(meta.map_or(0, |meta| meta.clock)),
            indexes_changed: AtomicBool::new(false),
            next_index: AtomicU32::new(meta.map_or(0, |meta| meta.next_index)),
            dead: Mutex::new(meta.map(broken).unwrap_or_default()),
            replica: space.replica.clone(),
            saved: AtomicU64::new(0),
        }
    }

    /// Ensures that new trees get a generation greater than `generation`.
    pub(crate) fn begin_after(&self, generation: u64) {
        self.flushing.lock().begin_after(generation);
    }

    /// Marks the tree of this generation as unusable. It is kept until the table is cleared.
    pub(crate) fn retain_damaged_tree(&self, generation: u64) {
        self.begin_after(generation);
        self.generation.store(generation, Ordering::SeqCst);
    }

    /// An empty map of the table.
    pub(crate) fn rows(&self, holds: MapKind, kind: Kind, found: Option<&OpenedTree>) -> DiscOnlyRows {
        let is_ordered = holds != MapKind::Rows || kind == Kind::OrderedSet;
        DiscOnlyRows::new(holds, is_ordered, found.map(|found| found.tree.clone()), self.pending.clone())
    }

    /// Creates the map for a new index, backed by the same tree as `rows`.
    pub(crate) fn entries(&self, rows: &DiscOnlyRows) -> DiscOnlyRows {
        let number = self.next_index.fetch_add(1, Ordering::SeqCst);
        let tree = rows.tree().cloned();
        let mut entries = DiscOnlyRows::new(MapKind::Entries(number), true, tree, self.pending.clone());
        entries.set_complete(false);
        entries
    }

    /// The clock up to which commits on the table are in its tree.
    pub(crate) fn flushed(&self) -> u64 {
        self.flushed.load(Ordering::SeqCst)
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::SeqCst)
    }

    /// Marks an index as complete. The next flush records this, because startup rebuilds incomplete indexes.
    pub(crate) fn mark_index_complete(&self, index: &Index) {
        if let Rows::DiscOnly(entries) = &mut index.entries.write().rows {
            entries.set_complete(true);
        }
        self.indexes_changed.store(true, Ordering::SeqCst);
    }

    /// Schedules a dropped index's entries for deletion by later flushes.
    pub(crate) fn mark_index_dropped(&self, index: &Index) {
        if let Rows::DiscOnly(rows) = &index.entries.read().rows
            && let MapKind::Entries(number) = rows.holds()
        {
            self.dead.lock().push(number);
            self.indexes_changed.store(true, Ordering::SeqCst);
        }
    }
}

/// A key of a commit, and the result of looking it up before the locks were taken.
pub(crate) struct LoadedKey<'k> {
    /// The index of the replica in the commit's list.
    pub(crate) copy: usize,
    pub(crate) key: &'k [u8],
    pub(crate) found_row: LoadedRow,
}

impl TableReplica {
    /// Creates a disk-only replica, either empty or backed by an existing tree.
    pub(crate) fn disc_table(
        id: TableId,
        spec: TableOptions,
        hasher: Hasher,
        counters: &Arc<Counters>,
        (space, found): (&WriteBuffer, Option<&OpenedTree>),
    ) -> Self {
        let disc_table = DiscOnlyTable::new(space, found);
        let mut rows = disc_table.rows(MapKind::Rows, spec.kind, found);
        let mut expiry = disc_table.rows(MapKind::Expiry, spec.kind, found);
        let mut bytes = 0;
        let count = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        if let Some(OpenedTree { meta, .. }) = found {
            rows.set_len(count(meta.rows));
            expiry.set_len(count(meta.expiring));
            bytes = count(meta.bytes);
        }
        let mut copy = Self::new(id, spec, 0, hasher, counters);
        copy.shards = [CachePadded::new(RwLock::new(Shard::disc_table(rows, expiry, bytes)))].into();
        let indexes = found.into_iter().flat_map(|found| &found.meta.indexes);
        let complete = indexes.filter(|index| index.is_complete).map(|index| {
            let entries = disc_table.rows(MapKind::Entries(index.number), copy.spec().kind, found);
            let attribute = Arc::new(Index::disc_table(index.id.clone(), entries));
            attribute.set_complete(0);
            attribute
        });
        copy.set_indexes(complete.collect());
        copy.disc_table = Some(Box::new(disc_table));
        copy
    }

    /// Returns the disk-only state, if this is a disk-only table.
    pub(crate) fn disc_only_part(&self) -> Option<&DiscOnlyTable> {
        self.disc_table.as_deref()
    }

    pub(super) fn replica_trees(&self) -> Option<&ReplicaTrees> {
        self.disc_only_part()?.replica.as_deref()
    }

    /// Whether the rows are stored on disk and may exceed memory.
    #[must_use]
    pub fn is_disc_only(&self) -> bool {
        self.disc_only_part().is_some()
    }

    /// Returns the size of the rows on disk, including overwritten data not yet compacted. 0 for in-memory
    /// tables.
    #[must_use]
    pub fn disc_bytes(&self) -> u64 {
        self.tree().map_or(0, |tree| tree.bytes())
    }

    pub(super) fn tree(&self) -> Option<Arc<dyn RowTree>> {
        self.disc_only_part()?;
        match &self.shards.first()?.read().rows.rows {
            Rows::DiscOnly(rows) => rows.tree().cloned(),
            _ => None,
        }
    }

    /// Looks up a row without holding its lock during the disk read.
    pub(crate) fn load_row(&self, key: &[u8]) -> Result<LoadedRow, StoreError> {
        self.place(key).look(MapKind::Rows, key).map_err(|cause| self.read_failed(&cause))
    }

    fn place(&self, key: &[u8]) -> Place {
        match self.shards.first().map(|shard| shard.read()) {
            Some(shard) => match &shard.rows.rows {
                Rows::DiscOnly(rows) => rows.place(key),
                _ => Place::Tree(None, 0),
            },
            None => Place::Tree(None, 0),
        }
    }

    /// Returns the current row and the clock of the last deletion.
    pub(crate) fn get_disc_only(&self, key: &[u8]) -> Result<(Option<Row>, u64), StoreError> {
        let place = {
            let shard = self.shards[0].read();
            let Rows::DiscOnly(rows) = &shard.rows.rows else { return Ok((None, 0)) };
            match rows.place(key) {
                Place::Here(row, _) => return Ok((row, shard.rows.last_removal)),
                place => place,
            }
        };
        let found_row = place.look(MapKind::Rows, key).map_err(|cause| self.read_failed(&cause))?;
        let shard = self.shards[0].read();
        let Rows::DiscOnly(rows) = &shard.rows.rows else { return Ok((None, 0)) };
        let row = match rows.confirm(key, &found_row) {
            Some(row) => row,
            None => rows.find(key).map_err(|cause| self.read_failed(&cause))?,
        };
        if row.is_none() && self.replica_trees().is_some() {
            // A snapshot may be replacing the rows.
            self.check_open()?;
        }
        if row.is_none() && self.is_gone() {
            return Err(StoreError::NoTable(self.id()));
        }
        Ok((row, shard.rows.last_removal))
    }

    /// Returns expired rows, earliest first. Only their keys are looked up under the lock.
    pub(crate) fn due_disc_only(&self, now_ms: u64, limit: usize) -> Result<Vec<Row>, StoreError> {
        let Some(shard) = self.shards.first() else { return Ok(Vec::new()) };
        let keys = shard.read().due_keys(now_ms, limit).map_err(|cause| self.read_failed(&cause))?;
        // Check the expiry again: the row may have been rewritten since its key was looked up.
        let due = |row: &Row| row.due_ms().is_some_and(|at_ms| at_ms <= now_ms);
        keys.iter()
            .filter_map(|key| self.get_disc_only(key).map(|(row, _)| row.filter(due)).transpose())
            .collect()
    }

    /// Rejects keys that are too long for a tree. Operations that cannot create a row are allowed, and simply
    /// find none.
    ///
    /// # Errors
    /// `KeyTooLong`; `Unlike` for a swap in a Raft replica.
    pub(crate) fn check_keys(&self, op: &Op<'_>) -> Result<(), StoreError> {
        if let (Op::Swap { with }, Some(replica)) = (op, self.replica_trees()) {
            // In-memory replicas may apply the swap.
            return Err(replica.fail(StoreError::Unlike(self.id(), *with)));
        }
        let op = op.unnamed();
        let makes_no_row =
            matches!(op, Op::Get { .. } | Op::Delete { .. } | Op::DeleteObject { .. } | Op::ExpireAt { .. });
        let Some(key) = op.key().filter(|_| !makes_no_row) else { return Ok(()) };
        self.check_key_len(key.len())?;
        match op {
            Op::Put { body, .. }
                if self.has_indexes()
                    && (body.len() + key.len() > SHORT_RECORD_BYTES
                        || self.indexes().iter().any(|index| index.id.is_collated())) =>
            {
                self.check_entries(&Row::bytes(1, None, key, body))
            }
            _ => Ok(()),
        }
    }

    /// Rejects a row whose index entries are too long for a tree.
    ///
    /// # Errors
    /// `KeyTooLong`.
    pub(crate) fn check_entries(&self, row: &Row) -> Result<(), StoreError> {
        let indexes = self.indexes();
        let keys = indexes.iter().flat_map(|index| entry_keys(row, &index.id));
        keys.map(|key| key.len()).try_for_each(|len| self.check_key_len(len))
    }

    fn check_key_len(&self, bytes: usize) -> Result<(), StoreError> {
        if bytes <= MAX_KEY_BYTES {
            return Ok(());
        }
        Err(StoreError::KeyTooLong { table: self.id(), bytes, limit: MAX_KEY_BYTES })
    }

    /// Converts the error of a failed disk read. Corruption marks the replica as damaged, so all other
    /// callers get the same error. Any error fails a disk-only Raft replica.
    pub(crate) fn read_failed(&self, cause: &DiscError) -> StoreError {
        let error = if cause.is_damage() {
            StoreError::Damaged { table: self.id(), cause: cause.to_string() }
        } else {
            StoreError::Disc(cause.to_string())
        };
        if let Some(replica) = self.replica_trees() {
            return replica.fail(error);
        }
        if cause.is_damage() {
            self.mark_damaged(cause.to_string());
        }
        error
    }
}
