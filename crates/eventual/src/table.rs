//! An eventual table: its rows in the store and the timestamps of their parts.
//!
//! Invariant: a writer holds its key's shard lock from before the commit until the change is recorded. Rows
//! and timestamps therefore stay consistent, and when a shard's change list is taken, it has every change
//! with an earlier timestamp.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use arc_swap::ArcSwap;
use mnemon_store::{RecordShape, Row, TableReplica};
use parking_lot::{Mutex, MutexGuard};

use crate::change::value_of;
use crate::conflicts::LostWrites;
use crate::horizon::Horizon;
use crate::hybrid_clock::HybridTimestamp;
use crate::key_timestamps::{KeyHash, KeyTimestamps, KnownKeys, Parts, hash_of};
use crate::mode::{MAX_INLINE_WRITES, Mode, WouldBlock};
use crate::queued_key::QueuedKey;

/// The shards of an unpartitioned table. Shard counts must be powers of two.
pub(crate) const SHARDS: usize = 64;
/// The shards of one partition of a table. Every batch visits all of them.
pub(crate) const PARTITION_SHARDS: usize = 8;
/// The total capacity, in writes, that a table's change lists retain between batches.
const RETAINED_CAPACITY: usize = 512;
/// The estimated size of a tombstone without its key or name.
const TOMBSTONE_BYTES: usize = 128;

/// The names of some elements of a key, or `None` for all elements.
pub(crate) type Names = Option<Arc<[Box<[u8]>]>>;

/// A local write that is waiting to be replicated.
#[derive(Clone, Debug)]
pub(crate) struct LocalWrite {
    /// The number of the table.
    pub(crate) table: u32,
    /// The written key, or `None` if the table was cleared.
    pub(crate) key: Option<QueuedKey>,
    pub(crate) timestamp: HybridTimestamp,
    pub(crate) names: Names,
    /// Whether the write changed nothing, and only invalidates the key's lease on the other nodes.
    pub(crate) is_invalidation: bool,
}

impl LocalWrite {
    /// The size of the key and of the names.
    pub(crate) fn bytes(&self) -> usize {
        let names =
            self.names.iter().flat_map(|names| names.iter()).map(|name| size_of_val(name) + name.len());
        self.key.as_ref().map_or(0, |key| key.len()) + names.sum::<usize>()
    }
}

/// A deleted key, or a key with deleted elements. Its timestamps are retained until all nodes have the
/// deletion.
#[derive(Debug)]
pub(crate) struct Tombstone {
    pub(crate) key: Arc<[u8]>,
    /// Nothing may be purged until all nodes have every write up to this time.
    pub(crate) timestamp: HybridTimestamp,
    /// A lower bound for `timestamp`.
    retained_until: HybridTimestamp,
    /// The deleted elements.
    pub(crate) names: BTreeSet<Box<[u8]>>,
    /// Whether something was deleted from a row without a time to live.
    pub(crate) is_of_persistent_row: bool,
}

impl Tombstone {
    /// An estimate that includes the timestamps of the key and its deleted elements.
    pub(crate) fn bytes(&self) -> u64 {
        let names: usize = self.names.iter().map(|name| TOMBSTONE_BYTES + 2 * name.len()).sum();
        (TOMBSTONE_BYTES + self.key.len() + names) as u64
    }
}

#[derive(Default)]
pub(crate) struct Shard {
    pub(crate) known: KnownKeys,
    pub(crate) news: Vec<LocalWrite>,
    /// The writes that were made or merged since the table's record of received writes was updated.
    pub(crate) applied: Vec<HybridTimestamp>,
    /// Ordered by hash, so that a repair can resume after any tombstone.
    pub(crate) gone: BTreeMap<KeyHash, Tombstone>,
}

/// An eventual table's rows and replication metadata.
pub(crate) struct Table {
    pub(crate) copy: Arc<TableReplica>,
    /// The shape of the records, or `None` for a database. It changes only while all shards are locked.
    pub(crate) shape: Option<ArcSwap<RecordShape>>,
    shards: Box<[Mutex<Shard>]>,
    seed: u64,
    /// The timestamp of the last clear.
    cleared: AtomicU64,
    /// Whether any shard may have writes to replicate.
    has_pending_writes: AtomicBool,
    /// The number of tombstones in all shards.
    tombstones: AtomicUsize,
    pub(crate) horizon: Horizon,
    pub(crate) lost: Mutex<LostWrites>,
}

/// A key whose shard is locked.
pub(crate) struct Locked<'t> {
    pub(crate) table: &'t Table,
    pub(crate) key: &'t [u8],
    hash: KeyHash,
    pub(crate) shard: &'t mut Shard,
    /// Whether the key had a row without a time to live before the current change.
    pub(crate) was_persistent: bool,
}

impl Table {
    pub(crate) fn new(copy: Arc<TableReplica>, shape: Option<RecordShape>, shard_count: usize) -> Self {
        let seed = std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        let shards = (0..shard_count).map(|_| Mutex::default()).collect();
        let (cleared, has_pending_writes) = (AtomicU64::new(0), AtomicBool::new(false));
        Self {
            copy,
            shape: shape.map(ArcSwap::from_pointee),
            shards,
            seed,
            cleared,
            has_pending_writes,
            tombstones: AtomicUsize::new(0),
            horizon: Horizon::default(),
            lost: Mutex::default(),
        }
    }

    /// The table's cluster-wide number.
    pub(crate) fn number(&self) -> u32 {
        self.copy.id().number()
    }

    pub(crate) fn hash(&self, key: &[u8]) -> KeyHash {
        hash_of(key, self.seed)
    }

    pub(crate) fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// The shard of a key.
    pub(crate) fn shard_of(&self, key: &[u8]) -> usize {
        self.shard_of_hash(self.hash(key))
    }

    fn shard_of_hash(&self, hash: KeyHash) -> usize {
        ((hash >> 64) as usize) & (self.shards.len() - 1)
    }

    pub(crate) fn lock(&self, number: usize) -> MutexGuard<'_, Shard> {
        self.shards[number].lock()
    }

    /// Locks the shard of the key with this hash.
    pub(crate) fn lock_key(&self, hash: KeyHash) -> MutexGuard<'_, Shard> {
        self.lock(self.shard_of_hash(hash))
    }

    /// Like [`lock_key`](Self::lock_key), but fails if the shard is locked and `mode` does not allow waiting.
    pub(crate) fn try_lock_key(
        &self,
        hash: KeyHash,
        mode: Mode,
    ) -> Result<MutexGuard<'_, Shard>, WouldBlock> {
        match mode {
            Mode::Inline => self.shards[self.shard_of_hash(hash)].try_lock().ok_or(WouldBlock),
            Mode::Blocking => Ok(self.lock_key(hash)),
        }
    }

    pub(crate) fn has_locked_shard(&self) -> bool {
        self.shards.iter().any(|shard| shard.is_locked())
    }

    /// Removes all timestamps and tombstones from one of this table's shards.
    pub(crate) fn clear_shard(&self, shard: &mut Shard) {
        self.tombstones.fetch_sub(shard.gone.len(), Ordering::SeqCst);
        shard.known.clear();
        shard.gone.clear();
    }

    /// The timestamp of the last clear, which deleted all older rows.
    pub(crate) fn cleared(&self) -> HybridTimestamp {
        HybridTimestamp::from_bits(self.cleared.load(Ordering::SeqCst))
    }

    pub(crate) fn clear_before(&self, timestamp: HybridTimestamp) {
        self.cleared.fetch_max(timestamp.bits(), Ordering::SeqCst);
    }

    /// Flags the table as having writes to replicate, and returns whether the flag was clear before. Must be
    /// called before the write's timestamp is taken, so that any later collection of writes sees the flag.
    pub(crate) fn flag_pending_writes(&self) -> bool {
        !self.has_pending_writes.load(Ordering::SeqCst)
            && !self.has_pending_writes.swap(true, Ordering::SeqCst)
    }

    pub(crate) fn take_pending_writes(&self, into: &mut Vec<LocalWrite>) {
        if self.has_pending_writes.swap(false, Ordering::SeqCst) {
            self.shards.iter().for_each(|shard| self.drain_writes(&mut shard.lock(), into));
        }
    }

    /// Like [`take_pending_writes`](Self::take_pending_writes), but stops at a locked shard or when there are
    /// too many writes. The remaining writes then stay pending.
    pub(crate) fn try_take_pending_writes(&self, into: &mut Vec<LocalWrite>) -> Result<(), WouldBlock> {
        if !self.has_pending_writes.swap(false, Ordering::SeqCst) {
            return Ok(());
        }
        for shard in &self.shards {
            let shard = shard.try_lock().filter(|shard| into.len() + shard.news.len() <= MAX_INLINE_WRITES);
            let Some(mut shard) = shard else {
                self.has_pending_writes.store(true, Ordering::SeqCst);
                return Err(WouldBlock);
            };
            self.drain_writes(&mut shard, into);
        }
        Ok(())
    }

    fn drain_writes(&self, shard: &mut Shard, into: &mut Vec<LocalWrite>) {
        into.append(&mut shard.news);
        // The buffer must not stay large after a burst of writes.
        if shard.news.capacity() * self.shards.len() > RETAINED_CAPACITY {
            shard.news = Vec::new();
        }
    }

    pub(crate) fn take_applied_writes(&self) -> Vec<HybridTimestamp> {
        self.shards.iter().flat_map(|shard| std::mem::take(&mut shard.lock().applied)).collect()
    }

    pub(crate) fn visit_tombstones(&self, mut visit: impl FnMut(&Tombstone)) {
        self.shards.iter().for_each(|shard| shard.lock().gone.values().for_each(&mut visit));
    }

    /// Purges the selected tombstones up to a time.
    pub(crate) fn purge_tombstones(&self, until: HybridTimestamp, is_selected: impl Fn(&Tombstone) -> bool) {
        for shard in &self.shards {
            let Shard { known, gone, .. } = &mut *shard.lock();
            let before = gone.len();
            gone.retain(|hash, gone| {
                gone.timestamp > until
                    || !is_selected(gone)
                    || self.purge_key_tombstones(known, *hash, gone, until)
            });
            self.tombstones.fetch_sub(before - gone.len(), Ordering::SeqCst);
        }
    }

    /// Purges a key's tombstones up to `until`. Returns whether later ones remain.
    fn purge_key_tombstones(
        &self,
        known: &mut KnownKeys,
        hash: KeyHash,
        gone: &mut Tombstone,
        until: HybridTimestamp,
    ) -> bool {
        let row = self.copy.get_including_expired(&gone.key);
        let mut left = None;
        let latest = match known.get_mut(&hash) {
            None => return false,
            Some(KeyTimestamps::Whole(timestamp)) => {
                gone.names.clear();
                *timestamp
            }
            Some(KeyTimestamps::Parts(parts)) => {
                gone.names.retain(|name| {
                    let written = parts.elements.get(name).filter(|_| value_of(row.as_ref(), name).is_none());
                    let Some(timestamp) = written.copied() else { return false };
                    if timestamp <= until {
                        parts.elements.remove(name);
                        return false;
                    }
                    left = Some(left.map_or(timestamp, |left: HybridTimestamp| left.min(timestamp)));
                    true
                });
                parts.latest()
            }
        };
        if row.is_none() {
            if latest <= until {
                known.remove(&hash);
                return false;
            }
            left = Some(left.map_or(latest, |left| left.min(latest)));
        }
        left.into_iter().for_each(|left| gone.timestamp = left);
        left.is_some()
    }

    pub(crate) fn has_gone(&self) -> bool {
        self.tombstones.load(Ordering::SeqCst) > 0
    }
}

impl<'t> Locked<'t> {
    /// Wraps a key and its locked shard. `shard` must be the shard that the key belongs to.
    pub(crate) fn new(table: &'t Table, key: &'t [u8], shard: &'t mut Shard) -> Self {
        Self::with_hash(table, key, table.hash(key), shard)
    }

    /// Like [`new`](Self::new), for a caller that already has the key's hash.
    pub(crate) fn with_hash(table: &'t Table, key: &'t [u8], hash: KeyHash, shard: &'t mut Shard) -> Self {
        Self { table, key, hash, shard, was_persistent: false }
    }

    pub(crate) fn row(&self) -> Option<Row> {
        self.table.copy.get_including_expired(self.key)
    }

    pub(crate) fn known(&self) -> Option<&KeyTimestamps> {
        self.shard.known.get(&self.hash)
    }

    /// Removes the key's timestamps, so that the caller can change them and [put them back](Self::keep).
    pub(crate) fn take(&mut self, row: Option<&Row>) -> Box<Parts> {
        let mut parts =
            self.shard.known.remove(&self.hash).map(KeyTimestamps::into_parts).unwrap_or_default();
        if let Some(row) = row {
            parts.expires_at = row.expires_at();
        }
        parts
    }

    /// Stores the key's timestamps. `is_there` is whether the key has a row.
    pub(crate) fn keep(&mut self, parts: Box<Parts>, is_there: bool) {
        self.shard.known.insert(self.hash, parts.known(is_there));
    }

    pub(crate) fn keep_whole(&mut self, timestamp: HybridTimestamp) {
        self.shard.known.insert(self.hash, KeyTimestamps::Whole(timestamp));
    }

    /// Adds a tombstone for the key or the named elements. It is retained until all nodes have seen it.
    pub(crate) fn add_tombstone(&mut self, timestamp: HybridTimestamp, names: Names) {
        let new = || {
            self.table.tombstones.fetch_add(1, Ordering::SeqCst);
            Tombstone {
                key: self.key.into(),
                timestamp,
                retained_until: HybridTimestamp::ZERO,
                names: BTreeSet::new(),
                is_of_persistent_row: false,
            }
        };
        let gone = self.shard.gone.entry(self.hash).or_insert_with(new);
        gone.timestamp = gone.timestamp.min(timestamp).max(gone.retained_until);
        gone.is_of_persistent_row |= self.was_persistent;
        gone.names.extend(names.iter().flat_map(|names| names.iter().cloned()));
    }

    /// Keeps the key's tombstone until all nodes have the writes up to a later time than that of its deletion.
    pub(crate) fn retain_tombstone_until(&mut self, until: HybridTimestamp) {
        if let Some(gone) = self.shard.gone.get_mut(&self.hash) {
            (gone.timestamp, gone.retained_until) = (until, until);
        }
    }

    /// Queues the local write with this timestamp for replication.
    pub(crate) fn queue_for_replication(&mut self, timestamp: HybridTimestamp, names: Names) {
        let (table, key) = (self.table.number(), Some(self.key.into()));
        self.shard.applied.push(timestamp);
        self.shard.news.push(LocalWrite { table, key, timestamp, names, is_invalidation: false });
    }
}
