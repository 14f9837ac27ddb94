//! One replica of a table: its shards and indexes.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, AtomicUsize, Ordering};

use arc_swap::{ArcSwap, Guard};
use crossbeam_utils::CachePadded;
use mnemon_derive::ThreadSafe;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::committing::Swaps;
use crate::config::Counters;
use crate::disc_only::DiscOnlyTable;
use crate::durability::{AtomicDurability, Durability};
use crate::error::StoreError;
use crate::event::{Reporting, TableId};
use crate::eviction::{Bounds, Policy};
use crate::filling::Filling;
use crate::freeing;
use crate::gate::Gate;
use crate::hash_rows::Hasher;
use crate::history::HistoryCell;
use crate::index::Index;
use crate::index_id::IndexId;
use crate::key_waiters::KeyWaiters;
use crate::kind::Kind;
use crate::old_versions::Dropped;
use crate::read_hints::HintBuffer;
use crate::row::Row;
use crate::rows::{HashedKey, Position, Rows, leading_hash};
use crate::shard::Shard;
use crate::snapshot::Retention;
use crate::table_totals::CachedTotals;

/// The table options that the store needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableOptions {
    /// The kind of its rows.
    pub kind: Kind,
    /// Maximum number of rows. Beyond it, rows are evicted.
    pub max_entries: Option<u64>,
    /// Maximum size of the rows, as counted by [`Row::memory`].
    pub max_bytes: Option<u64>,
    /// The durability of a disk-backed table, or `None` for a RAM-only table.
    pub disc: Option<Durability>,
    /// Whether the rows are stored on disk, with only a few in RAM, so that they may exceed memory. Requires
    /// `disc`, and cannot be combined with `max_entries` or `max_bytes`.
    // Serialized separately, so that data written before disk-only tables existed stays readable.
    #[serde(skip)]
    pub disc_only: bool,
}

impl TableOptions {
    /// Returns the options for a RAM-only table of this kind with no size limits.
    #[must_use]
    pub fn new(kind: Kind) -> Self {
        Self { kind, max_entries: None, max_bytes: None, disc: None, disc_only: false }
    }

    /// Returns log2 of the maximum shard count. Small caches get few shards, because each shard evicts
    /// independently and a tiny one would evict rows in use.
    fn shard_bits_max(&self) -> u8 {
        const MIN_ROWS_PER_SHARD: u64 = 128;
        let shards = self.max_entries.map_or(u64::MAX, |entries| entries / MIN_ROWS_PER_SHARD);
        shards.checked_ilog2().unwrap_or(0) as u8
    }

    /// Whether rows are evicted to make room for new ones.
    #[must_use]
    pub fn is_bounded(&self) -> bool {
        self.max_entries.is_some() || self.max_bytes.is_some()
    }
}

/// One replica of a table's rows, obtained from [`crate::Store::copy`].
#[derive(ThreadSafe)]
pub struct TableReplica {
    id: TableId,
    spec: TableOptions,
    pub(crate) shards: Box<[CachePadded<RwLock<Shard>>]>,
    shard_bits: u8,
    hasher: Hasher,
    indexes: ArcSwap<Vec<Arc<Index>>>,
    /// Whether any index exists. Most tables have none, and this flag is cheaper to read than the list.
    has_indexes: AtomicBool,
    /// The [`Reporting`] of commits.
    pub(crate) reporting: AtomicU8,
    pub(crate) schema_version: AtomicU64,
    /// The clock at which a schema change created the replica, or 0 if it was loaded.
    pub(crate) created_at_clock: AtomicU64,
    pub(crate) filling: Filling,
    /// Whether the replica is loading, damaged or write-locked.
    pub(crate) gate: Gate,
    /// The row count, maintained only for tables with size limits. Other tables sum their shards on demand.
    pub(crate) entries: AtomicI64,
    /// The total size of the rows, maintained only for tables with size limits.
    pub(crate) bytes: AtomicI64,
    pub(crate) bounds: Bounds,
    /// The number of shards that eviction has sampled, from which it derives the next sample.
    pub(crate) shards_sampled: AtomicU64,
    /// The buffer that reports reads to other replicas. `None` for a local table.
    pub(crate) read_hints: Option<Arc<HintBuffer>>,
    /// Cached totals over all shards.
    pub(crate) totals: CachedTotals,
    /// The table definition, which only the layers above the store interpret.
    pub(crate) definition: ArcSwap<Vec<u8>>,
    /// The clock of the last logged commit. A checkpoint at or after this clock is up to date.
    pub(crate) last_logged: AtomicU64,
    /// The current durability. Changed only under the directory's lock.
    kept: AtomicDurability,
    /// The number of commits with thousands of operations that hold or are about to take its locks.
    pub(crate) long_commits: AtomicUsize,
    /// The history of swaps with other tables.
    pub(crate) swaps: Swaps,
    /// The counter that numbers key leases.
    pub(crate) leases_taken: AtomicU64,
    /// Clients that block until an element is added under a key.
    pub(crate) arrivals: KeyWaiters,
    /// The recent changes.
    pub(crate) history: HistoryCell,
    /// The on-disk rows of a disk-only table.
    pub(crate) disc_table: Option<Box<DiscOnlyTable>>,
}

impl TableReplica {
    pub(crate) fn new(
        id: TableId,
        spec: TableOptions,
        shard_bits: u8,
        hasher: Hasher,
        counters: &Arc<Counters>,
    ) -> Self {
        let shard_bits = match spec.kind {
            Kind::OrderedSet => 0,
            Kind::Set | Kind::Bag => shard_bits.min(spec.shard_bits_max()),
        };
        let shard = |number: u64| {
            let rows = match spec.kind {
                Kind::OrderedSet => Rows::Ordered(std::collections::BTreeSet::new()),
                Kind::Set | Kind::Bag => Rows::hashed(number, shard_bits, hasher.clone()),
            };
            let policy = spec.is_bounded().then(|| Policy::new(spec.kind));
            CachePadded::new(RwLock::new(Shard::new(rows, policy)))
        };
        Self {
            id,
            shards: (0..1u64 << shard_bits).map(shard).collect(),
            kept: AtomicDurability::new(spec.disc),
            read_hints: id.is_shared().then(|| counters.read_hints.clone()),
            bounds: Bounds::new(&spec, counters.memory.clone()),
            spec,
            shard_bits,
            hasher,
            indexes: ArcSwap::default(),
            has_indexes: AtomicBool::new(false),
            reporting: AtomicU8::new(Reporting::Off as u8),
            schema_version: AtomicU64::new(0),
            created_at_clock: AtomicU64::new(0),
            filling: Filling::default(),
            gate: Gate::new(counters.closed.clone()),
            entries: AtomicI64::new(0),
            bytes: AtomicI64::new(0),
            shards_sampled: AtomicU64::new(0),
            totals: CachedTotals::new(counters.clone()),
            definition: ArcSwap::default(),
            last_logged: AtomicU64::new(0),
            long_commits: AtomicUsize::new(0),
            swaps: Swaps::default(),
            leases_taken: AtomicU64::new(0),
            arrivals: KeyWaiters::default(),
            history: HistoryCell::default(),
            disc_table: None,
        }
    }

    /// Returns the table ID.
    #[must_use]
    pub fn id(&self) -> TableId {
        self.id
    }

    /// Returns the options at creation. The bounds and durability may have changed since; see [`Self::disc`].
    #[must_use]
    pub fn spec(&self) -> &TableOptions {
        &self.spec
    }

    /// Returns the current durability, or `None` for a RAM-only table. A commit must check it again under its locks.
    #[must_use]
    pub fn disc(&self) -> Option<Durability> {
        self.kept.get()
    }

    pub(crate) fn set_durability(&self, disc: Option<Durability>) {
        self.kept.set(disc);
    }

    /// Returns the table definition; see [`crate::SchemaChange::Define`].
    #[must_use]
    pub fn definition(&self) -> Arc<Vec<u8>> {
        self.definition.load_full()
    }

    /// Returns the current schema version, which transactions include in their read set.
    #[must_use]
    pub fn schema_version(&self) -> u64 {
        self.schema_version.load(Ordering::SeqCst)
    }

    #[inline]
    pub(crate) fn at<'k>(&self, key: &'k [u8]) -> HashedKey<'k> {
        // An ordered table finds rows by comparing, so hashing would be wasted.
        let hash = if self.spec.kind == Kind::OrderedSet { 0 } else { self.hasher.hash_one(key) };
        HashedKey { hash, key }
    }

    #[inline]
    pub(crate) fn shard_of(&self, at: HashedKey<'_>) -> usize {
        if self.shard_bits == 0 { 0 } else { (at.hash >> (64 - self.shard_bits)) as usize }
    }

    /// Returns a key's position in scan order.
    #[must_use]
    pub fn position(&self, key: &[u8]) -> Vec<u8> {
        let at = self.at(key);
        self.shard(at).read().rows.rows.position(at).to_vec()
    }

    /// Returns a value that sorts keys in the scan order of an in-memory replica.
    #[must_use]
    pub fn order_in_memory<'k>(&self, key: &'k [u8]) -> (u64, &'k [u8]) {
        (self.at(key).hash, key)
    }

    /// The shard in which a scan from this position begins.
    pub(crate) fn first_shard(&self, from: Bound<&[u8]>) -> usize {
        match from {
            Bound::Included(position) | Bound::Excluded(position) if self.shard_bits > 0 => {
                self.shard_of(HashedKey { hash: leading_hash(position), key: &[] })
            }
            _ => 0,
        }
    }

    /// Returns the scan position just before the first row of `shard`.
    pub(crate) fn before_shard(&self, shard: usize) -> Position {
        let first_hash = (shard as u64).checked_shl(64 - u32::from(self.shard_bits)).unwrap_or(0);
        Position::from(first_hash.to_be_bytes())
    }

    /// Whether rows are evicted to keep the replica within its bounds.
    #[must_use]
    #[inline]
    pub fn is_bounded(&self) -> bool {
        self.bounds.is_tracked()
    }

    #[inline]
    pub(crate) fn shard(&self, at: HashedKey<'_>) -> &RwLock<Shard> {
        &self.shards[self.shard_of(at)]
    }

    pub(crate) fn indexes(&self) -> Guard<Arc<Vec<Arc<Index>>>> {
        self.indexes.load()
    }

    /// Returns the indexes that a commit must update. The commit's shards must be locked.
    pub(crate) fn indexes_to_update(&self) -> Option<Arc<Vec<Arc<Index>>>> {
        self.has_indexes.load(Ordering::SeqCst).then(|| self.indexes.load_full())
    }

    pub(crate) fn has_indexes(&self) -> bool {
        self.has_indexes.load(Ordering::SeqCst)
    }

    pub(crate) fn set_indexes(&self, indexes: Vec<Arc<Index>>) {
        let any = !indexes.is_empty();
        self.indexes.store(Arc::new(indexes));
        self.has_indexes.store(any, Ordering::SeqCst);
    }

    pub(crate) fn index(&self, id: &IndexId) -> Option<Arc<Index>> {
        self.indexes.load().iter().find(|index| index.id == *id).cloned()
    }

    /// Whether commits report their changes.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        self.reporting() != Reporting::Off
    }

    /// How much commits report.
    #[must_use]
    #[inline]
    pub fn reporting(&self) -> Reporting {
        Reporting::from_bits(self.reporting.load(Ordering::SeqCst))
    }

    /// Returns the indexes that are fully built.
    #[must_use]
    pub fn indexed(&self) -> Vec<IndexId> {
        self.indexes.load().iter().filter(|index| index.is_complete()).map(|index| index.id.clone()).collect()
    }

    /// Waits for running commits to finish. Later commits see any state that was set before this call.
    pub(crate) fn quiesce(&self) {
        for shard in &self.shards {
            drop(shard.write());
        }
    }

    /// Returns the current row, even if it has expired; the caller checks expiry. Takes one short lock.
    ///
    /// # Errors
    /// Fails if a disk-only row cannot be read, or if the row is missing from a replica that is loading or has moved.
    #[inline]
    pub(crate) fn get(&self, key: &[u8]) -> Result<(Option<Row>, u64), StoreError> {
        if self.disc_table.is_some() {
            return self.get_disc_only(key);
        }
        let at = self.at(key);
        let shard = self.shard(at).read();
        let row = shard.get(at).cloned();
        row.iter().for_each(|row| self.record_access(row));
        let last_removal = shard.rows.last_removal;
        if row.is_none() {
            // The gate closes before the rows are removed, so this check is exact while the lock is held.
            self.check_open()?;
        }
        Ok((row, last_removal))
    }

    /// Returns the current row of an in-memory table, even if it has expired. Does not count as a read for eviction.
    #[must_use]
    pub fn get_including_expired(&self, key: &[u8]) -> Option<Row> {
        let at = self.at(key);
        self.shard(at).read().get(at).cloned()
    }

    /// Like [`Self::get_including_expired`], for any table.
    ///
    /// # Errors
    /// Fails if a disk-only row cannot be read.
    pub fn read_including_expired(&self, key: &[u8]) -> Result<Option<Row>, StoreError> {
        Ok(if self.is_disc_only() { self.get_disc_only(key)?.0 } else { self.get_including_expired(key) })
    }

    /// Whether a commit after `clock` may have written or deleted this key, even if its value is now the same. There
    /// are no false negatives, and false positives occur only if many nearby rows were deleted. Takes one short lock.
    #[must_use]
    pub fn may_have_changed(&self, key: &[u8], clock: u64) -> bool {
        let at = self.at(key);
        // If the row cannot be read, assume that it changed.
        self.shard(at).read().rows.may_have_changed(at, clock).unwrap_or(true)
    }

    /// Returns the row count, including expired rows not yet deleted. O(shards) after a write, else O(1).
    #[must_use]
    pub fn len(&self) -> usize {
        self.sums().rows
    }

    /// The number of records in a bag, unless it is disk-only. O(shards).
    #[must_use]
    pub fn bag_records(&self) -> Option<usize> {
        let shards = Vec::from_iter(self.shards.iter().map(|shard| shard.read()));
        (!self.is_disc_only()).then(|| shards.iter().map(|shard| shard.bag_records()).sum())
    }

    /// Like [`len`](Self::len), but never counts a part of a commit, because it locks all shards together. O(shards).
    #[must_use]
    pub fn exact_len(&self) -> usize {
        let shards = Vec::from_iter(self.shards.iter().map(|shard| shard.read()));
        shards.iter().map(|shard| shard.len()).sum()
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of the rows in memory. O(shards) after a write, else O(1).
    #[must_use]
    pub fn memory(&self) -> usize {
        if let Some(disc_table) = &self.disc_table {
            return disc_table.pending.own();
        }
        self.row_bytes()
    }

    /// Bytes that the rows take, or would take, in memory. O(shards) after a write, else O(1).
    #[must_use]
    pub fn row_bytes(&self) -> usize {
        self.sums().bytes
    }

    /// Rows that have a time to live. O(shards) after a write, else O(1).
    #[must_use]
    pub fn expiring(&self) -> usize {
        self.sums().expiring
    }

    /// Updates the totals after a change to a shard, which must be locked.
    pub(crate) fn count(&self, entries: i64, bytes: i64) {
        self.invalidate_totals();
        if self.is_bounded() {
            self.entries.fetch_add(entries, Ordering::Relaxed);
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
            self.bounds.shared_totals().inspect(|totals| totals.add_bytes(bytes));
        }
    }

    /// Whether the replica exceeds its bounds.
    #[must_use]
    #[inline]
    pub fn is_over_bounds(&self) -> bool {
        self.is_bounded() && self.is_over_bounds_without(0, 0) && !self.history.is_receiving()
    }

    /// Whether the replica would still exceed its bounds after removing `rows` rows of `bytes` bytes in total.
    #[must_use]
    #[inline]
    pub fn is_over_bounds_without(&self, rows: u64, bytes: u64) -> bool {
        let over = |value: &AtomicI64, max: Option<u64>, gone: u64| {
            let is_over = |value: u64, max: u64| value > max.saturating_add(gone);
            max.is_some_and(|max| {
                u64::try_from(value.load(Ordering::Relaxed)).is_ok_and(|value| is_over(value, max))
            })
        };
        over(&self.entries, self.bounds.max_entries(), rows)
            || over(&self.bytes, self.bounds.max_bytes(), bytes)
    }

    /// Returns the rows of one shard that have expired at `now_ms`, earliest first.
    #[must_use]
    pub fn due(&self, shard: usize, now_ms: u64, limit: usize) -> Vec<Row> {
        if self.history.is_receiving() {
            return Vec::new();
        }
        if self.disc_table.is_some() {
            // Unreadable disk rows cannot be deleted either. Their readers get the error.
            return self.due_disc_only(now_ms, limit).unwrap_or_default();
        }
        self.shards.get(shard).map(|shard| shard.read().due(now_ms, limit)).unwrap_or_default()
    }

    /// Returns the number of shards.
    #[must_use]
    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Bytes of before-images, estimated.
    pub(crate) fn old_versions_bytes(&self) -> usize {
        let rows: usize = self.shards.iter().map(|shard| shard.read().rows.old_versions.bytes()).sum();
        let indexes = self.indexes();
        rows + indexes.iter().map(|index| index.entries.read().old_versions_bytes()).sum::<usize>()
    }

    /// Drops before-images that no snapshot needs, one page per lock acquisition.
    pub(crate) fn purge_old_versions(&self, retention: &Retention) {
        self.swaps.purge(retention);
        for shard in &self.shards {
            if shard.read().rows.old_versions.is_empty() {
                continue;
            }
            purge(|from| shard.write().rows.old_versions.purge(retention, from));
        }
        for index in self.indexes().iter() {
            if !index.entries.read().old_versions.is_empty() {
                purge(|from| index.entries.write().old_versions.purge(retention, from));
            }
            if index.entries.read().bags.as_ref().is_some_and(|bags| !bags.old_versions.is_empty()) {
                purge(|from| index.entries.write().bags_mut().old_versions.purge(retention, from));
            }
        }
    }
}

impl Drop for TableReplica {
    fn drop(&mut self) {
        let rows = self.shards.iter_mut().map(|shard| shard.get_mut().len()).sum();
        if self.disc_table.is_none() && freeing::is_large(rows) {
            let bytes = self.shards.iter_mut().map(|shard| shard.get_mut().bytes()).sum();
            freeing::free((std::mem::take(&mut self.shards), std::mem::take(&mut self.indexes)), bytes);
        }
    }
}

fn purge(mut page: impl FnMut(Option<&Position>) -> (Option<Position>, Dropped)) {
    let mut from = None;
    loop {
        let (next, dropped) = page(from.as_ref());
        drop(dropped);
        match next {
            Some(position) => from = Some(position),
            None => return,
        }
    }
}

impl TableReplica {
    /// Returns the store's clock at table creation, or 0 if the table was loaded. All its rows are newer.
    #[must_use]
    pub fn created_at_clock(&self) -> u64 {
        self.created_at_clock.load(Ordering::SeqCst)
    }
}

impl std::fmt::Debug for TableReplica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TableReplica").field("id", &self.id).field("spec", &self.spec).finish_non_exhaustive()
    }
}

/// Borrows an owned bound.
pub(crate) fn borrowed<T: AsRef<[u8]>>(bound: &Bound<T>) -> Bound<&[u8]> {
    match bound {
        Bound::Included(bytes) => Bound::Included(bytes.as_ref()),
        Bound::Excluded(bytes) => Bound::Excluded(bytes.as_ref()),
        Bound::Unbounded => Bound::Unbounded,
    }
}
