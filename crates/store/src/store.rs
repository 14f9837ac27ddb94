//! The store of one group on this node: its replicas, its commit clock and the commit path.

mod time;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::clock::GroupTime;
use crate::commit::{Before, Commit, TableOp};
use crate::config::{Counters, StoreConfig};
use crate::copy::{TableOptions, TableReplica};
use crate::disc_only::{OpenedTree, WriteBuffer};
use crate::error::StoreError;
use crate::event::{Batch, Change, Reporting, Sink, TableId};
use crate::explicit_locks::ExplicitLocks;
use crate::hash_rows::Hasher;
use crate::journal::{Appended, Journal};
use crate::limits::Limits;
use crate::memory::MemoryBudget;
use crate::op::{Op, Outcome};
use crate::precondition::Precondition;
use crate::receipts::Receipts;
use crate::replica::OpResult;
use crate::row::Row;
use crate::row_guard::CommitContext;
use crate::snapshot::{Snapshot, Snapshots};
use crate::stamp::LastStamp;
use crate::two_phase::PendingWrites;
use arc_swap::{ArcSwap, Guard};
use crossbeam_utils::CachePadded;
use imbl::GenericHashMap;
use imbl::shared_ptr::DefaultSharedPtr;
use mnemon_derive::ThreadSafe;
use mnemon_disc::{Log, Synced};
use parking_lot::{Mutex, MutexGuard};

/// How long the snapshot requested by [`Commit::with_before`] stays readable.
const BEFORE_DEADLINE_MS: u64 = 60_000;

/// The number of commits between updates of `recent_clock`.
const RECENT_CLOCK_INTERVAL: u64 = 256;

/// Replicas by table ID, in a persistent map: a change copies only a few entries.
pub(crate) type Tables = GenericHashMap<TableId, Arc<TableReplica>, Hasher, DefaultSharedPtr>;

/// Tables of one group with their commit clock.
#[derive(ThreadSafe)]
pub struct Store {
    copies: ArcSwap<Tables>,
    /// Whether any table has bounds.
    pub(crate) any_bounded: AtomicBool,
    pub(crate) counters: Arc<Counters>,
    pub(crate) changing_copies: Mutex<()>,
    /// Padded because every commit writes it, so it must not share a cache line with read-only fields.
    clock: CachePadded<AtomicU64>,
    recent_clock: CachePadded<AtomicU64>,
    time: GroupTime,
    snapshots: Arc<Snapshots>,
    sink: Option<Arc<dyn Sink>>,
    /// Keeps events and stamps in commit order. Commits with subscribers or history hold it until they are published.
    sequencer: Mutex<()>,
    shard_bits: u8,
    hasher: Hasher,
    snapshot_bytes_max: usize,
    /// The log, which is set after recovery.
    journal: OnceLock<Journal>,
    /// The storage for disk-only tables.
    pub(crate) space: OnceLock<WriteBuffer>,
    /// See [`Store::limit_keys`].
    pub(crate) limits_keys: bool,
    /// The writes of transactions over several groups that are prepared but not resolved.
    pub pending: PendingWrites,
    /// The results of recent commits that other nodes have requested.
    pub receipts: Receipts,
    /// The locks that transactions have asked for.
    pub locks: ExplicitLocks,
    /// The highest stamp of the commits on tables with history, and of the transactions over several groups.
    pub last_stamp: LastStamp,
    /// The memory budget, which all stores of a catalog share.
    pub memory: Arc<MemoryBudget>,
}

impl Store {
    /// An empty store.
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        let [a, b, c, d] = config.hash_seed;
        Self {
            copies: ArcSwap::from_pointee(Tables::with_hasher(Hasher::with_seeds(a, b, c, d))),
            any_bounded: AtomicBool::new(false),
            memory: config.counters.budget.clone(),
            counters: config.counters,
            changing_copies: Mutex::new(()),
            clock: CachePadded::default(),
            recent_clock: CachePadded::default(),
            time: GroupTime::new(config.clock),
            snapshots: Arc::default(),
            sink: config.sink,
            sequencer: Mutex::new(()),
            shard_bits: config.shards.clamp(1, 4096).next_power_of_two().trailing_zeros() as u8,
            hasher: Hasher::with_seeds(a, b, c, d),
            snapshot_bytes_max: config.snapshot_bytes_max,
            journal: OnceLock::new(),
            space: OnceLock::new(),
            limits_keys: false,
            pending: PendingWrites::default(),
            receipts: Receipts::default(),
            locks: ExplicitLocks::default(),
            last_stamp: LastStamp::default(),
        }
    }

    /// The sizes in which this node copies rows.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.counters.limits
    }

    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.journal.get()
    }

    /// Whether disk-backed tables are available.
    #[must_use]
    pub fn has_log(&self) -> bool {
        self.journal.get().is_some()
    }

    /// Sets the log for commits on disk-backed tables. Call this once, before the first such commit.
    pub fn set_log(&self, log: Log) {
        // A second call is a caller error. Keep the first log, which already has entries.
        let _ = self.journal.set(Journal::new(log));
    }

    /// Returns the sync to await before showing the current state to a client, if one is outstanding.
    pub fn unsynced(&self) -> Option<Synced> {
        self.journal()?.unsynced()
    }

    /// Returns the clock of the last commit. That commit may still be running, but readers wait for its locks
    /// and so see its rows.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.clock.load(Ordering::SeqCst)
    }

    /// Returns a slightly stale clock. Unlike `clock`, it avoids the cache line that every commit writes.
    #[must_use]
    pub fn recent_clock(&self) -> u64 {
        self.recent_clock.load(Ordering::SeqCst)
    }

    /// Sets the clock during recovery, while no commit is running.
    pub fn set_clock(&self, clock: u64) {
        self.clock.store(clock, Ordering::SeqCst);
    }

    /// Returns the group time, for callers that set it.
    pub fn time(&self) -> &GroupTime {
        &self.time
    }

    /// Returns the replica of a table.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn copy(&self, table: TableId) -> Result<Arc<TableReplica>, StoreError> {
        self.copies.load().get(&table).cloned().ok_or(StoreError::NoTable(table))
    }

    /// Returns the replicas without touching their reference counts.
    pub(crate) fn tables(&self) -> Guard<Arc<Tables>> {
        self.copies.load()
    }

    /// Whether a table of this store has ever had a size limit.
    #[must_use]
    pub fn has_bounded_tables(&self) -> bool {
        self.any_bounded.load(Ordering::Relaxed)
    }

    /// Returns the number of replicas that are loading or damaged. Costs one atomic load.
    #[must_use]
    pub fn closed_copies(&self) -> usize {
        self.counters.closed.load(Ordering::Relaxed)
    }

    /// Returns all replicas, in unspecified order.
    #[must_use]
    pub fn copies(&self) -> Vec<Arc<TableReplica>> {
        self.copies.load().values().cloned().collect()
    }

    /// Creates an empty replica.
    ///
    /// # Errors
    /// `Exists`, or `Disc` for a disk-only table if [`Store::set_row_trees`] was not called.
    pub fn create(&self, table: TableId, spec: TableOptions) -> Result<Arc<TableReplica>, StoreError> {
        self.create_with_tree(table, spec, None)
    }

    /// Like `create`, optionally backed by an existing tree.
    pub(crate) fn create_with_tree(
        &self,
        table: TableId,
        spec: TableOptions,
        found: Option<&OpenedTree>,
    ) -> Result<Arc<TableReplica>, StoreError> {
        let _changing = self.changing_copies.lock();
        let mut copies = Tables::clone(&self.copies.load());
        if copies.contains_key(&table) {
            return Err(StoreError::Exists(format!("the table with ID {}", table.0)));
        }
        let hasher = self.hasher.clone();
        let copy = Arc::new(if spec.disc_only || self.is_disc_only() {
            let space = self.space()?;
            TableReplica::disc_table(table, spec, hasher, &self.counters, (space, found))
        } else {
            TableReplica::new(table, spec, self.shard_bits, hasher, &self.counters)
        });
        if copy.is_bounded() {
            self.any_bounded.store(true, Ordering::SeqCst);
        }
        copies.insert(table, copy.clone());
        self.copies.store(Arc::new(copies));
        Ok(copy)
    }

    /// Removes a replica. Its rows are freed when the last reader drops it.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn drop_copy(&self, table: TableId) -> Result<(), StoreError> {
        let _changing = self.changing_copies.lock();
        let mut copies = Tables::clone(&self.copies.load());
        copies.remove(&table).ok_or(StoreError::NoTable(table))?;
        self.copies.store(Arc::new(copies));
        Ok(())
    }

    /// Returns the live row of a key, with one short lock and no allocation. Meant for in-memory tables: a disk-only
    /// row that cannot be read is reported as absent.
    #[must_use]
    pub fn get(&self, copy: &TableReplica, key: &[u8]) -> Option<Row> {
        self.live(copy.get(key).ok()?.0)
    }

    /// Returns the live row of a key in any table. Disk reads happen without a lock.
    ///
    /// # Errors
    /// `Disc` for disk-only rows.
    #[inline]
    pub fn read(&self, copy: &TableReplica, key: &[u8]) -> Result<Option<Row>, StoreError> {
        Ok(self.live(copy.get(key)?.0))
    }

    /// Like [`read`](Self::read), but rows and fields expire by the given time.
    ///
    /// # Errors
    /// Same as `read`.
    pub fn read_at_time(
        &self,
        copy: &TableReplica,
        key: &[u8],
        time_ms: u64,
    ) -> Result<Option<Row>, StoreError> {
        Ok(copy.get(key)?.0.and_then(|row| row.live_by(|| time_ms)))
    }

    /// Returns the live row of a key and the clock of the last deletion in its shard. If the row is absent,
    /// it has been absent at least since that clock.
    ///
    /// # Errors
    /// Same as [`Store::read`].
    pub fn get_versioned(&self, copy: &TableReplica, key: &[u8]) -> Result<(Option<Row>, u64), StoreError> {
        let (row, last_removal) = copy.get(key)?;
        Ok((self.live(row), last_removal))
    }

    /// The row of a key as it was when the snapshot was opened, unless it has expired since.
    ///
    /// # Errors
    /// `SnapshotExpired`, or `Disc` for disk-only rows.
    pub fn get_at(&self, copy: &TableReplica, key: &[u8], at: &Snapshot) -> Result<Option<Row>, StoreError> {
        let (clock, of) = (at.clock(), copy.at(key));
        let row = self.shard_as_of(copy, copy.shard_of(of), clock, |shard| {
            // Record the read on the current row, because eviction does not track old versions.
            if copy.is_bounded()
                && let Some(row) = shard.get(of)
            {
                copy.record_access(row);
            }
            shard.rows.get_at(of, clock)
        })?;
        let row = row.map_err(|cause| copy.read_failed(&cause))?;
        if row.is_none() && copy.is_gone() {
            return Err(StoreError::NoTable(copy.id()));
        }
        at.check()?;
        Ok(row.and_then(|row| row.live_by(|| at.time_ms(self.now_ms()))))
    }

    /// Filters out an expired row or expired fields. The clock is read only for rows with an expiry.
    #[inline]
    fn live(&self, row: Option<Row>) -> Option<Row> {
        row?.live_by(|| self.now_ms())
    }

    /// Opens a snapshot that is closed at the latest after `ttl_ms`.
    #[must_use]
    pub fn snapshot(&self, ttl_ms: u64) -> Snapshot {
        self.snapshots.open(&self.clock, self.monotonic_ms().saturating_add(ttl_ms))
    }

    /// Makes all later commits keep before-images. Must be followed by `before`, which opens the snapshot.
    pub(crate) fn announce_snapshot(&self) {
        self.snapshots.announce();
    }

    /// Opens the announced snapshot at `clock`. The commit's locks must be held.
    pub(crate) fn before(&self, clock: u64, changes: Vec<(usize, Change)>) -> Before {
        let deadline_ms = self.monotonic_ms().saturating_add(BEFORE_DEADLINE_MS);
        Before { snapshot: self.snapshots.open_announced(clock, deadline_ms), changes }
    }

    /// Whether a snapshot belongs to this store.
    #[must_use]
    #[inline]
    pub fn owns_snapshot(&self, snapshot: &Snapshot) -> bool {
        snapshot.is_of(&self.snapshots)
    }

    /// Returns an ID that two stores share if and only if they belong to the same catalog.
    #[must_use]
    pub fn catalog_id(&self) -> usize {
        Arc::as_ptr(&self.counters) as usize
    }

    /// Returns the number of open snapshots.
    #[must_use]
    pub fn open_snapshots(&self) -> usize {
        self.snapshots.count()
    }

    /// Applies one operation without checks, as plain writes do. Takes one short lock and allocates only the row.
    ///
    /// # Errors
    /// `WriteLocked`, `Loading`, `Damaged`, or `NoTable` for a `Clear`. A damaged replica accepts `Clear`.
    pub fn commit_one(&self, copy: &TableReplica, time_ms: u64, op: &Op<'_>) -> Result<OpResult, StoreError> {
        self.commit_prepared(copy, Precondition::NONE, time_ms, op)
    }

    /// Like `commit_one`, but only if the precondition still holds.
    ///
    /// # Errors
    /// Same as `commit_one`, plus `WriteLocked` for an outdated epoch and `Conflict` for an invalid lease.
    pub fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<OpResult, StoreError> {
        self.commit_one_logged(copy, given, time_ms, op).map(|(single, _)| single)
    }

    pub(crate) fn commit_one_logged(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<(OpResult, Appended), StoreError> {
        let Some(key) = op.key() else {
            if op.is_read() {
                return Ok(((self.clock(), Ok(Outcome::Int(copy.len() as i64))), None));
            }
            return self.commit_on_general_path(copy, given, time_ms, op);
        };
        if op.is_read() {
            let row = copy.get(key)?.0.and_then(|row| row.live_at(time_ms));
            return Ok(((self.clock(), Ok(Outcome::Row(row))), None));
        }
        if copy.is_disc_only() || self.limits_keys {
            return self.commit_on_general_path(copy, given, time_ms, op);
        }
        self.commit_row(copy, copy.at(key), time_ms, op, None, given)
    }

    /// Commits an operation on a whole table or on disk-only rows.
    fn commit_on_general_path(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<(OpResult, Appended), StoreError> {
        let ops = vec![TableOp { table: copy.id(), op: op.clone() }];
        let commit = Commit { time_ms, checks: Vec::new(), ops, with_before: false };
        let (mut applied, logged) = self.commit_logged(&commit, given)?;
        Ok(((applied.clock, applied.outcomes.pop().unwrap_or(Ok(Outcome::Int(0)))), logged))
    }

    /// Advances the clock and creates the context for a commit. The commit's locks must be held.
    pub(crate) fn context(&self, now_ms: u64) -> CommitContext {
        let version = self.clock.fetch_add(1, Ordering::SeqCst) + 1;
        if version.is_multiple_of(RECENT_CLOCK_INTERVAL) {
            self.recent_clock.fetch_max(version, Ordering::SeqCst);
        }
        // `keeping` must be read after the clock has advanced; the `snapshot` module explains why.
        CommitContext::new(version, now_ms, self.snapshots.keeping(version))
    }

    /// Takes the lock that keeps events and stamps in commit order, if the commit has either.
    pub(crate) fn sequence(&self, is_observed: bool) -> Option<MutexGuard<'_, ()>> {
        is_observed.then(|| self.sequencer.lock())
    }

    /// Passes the changes of a commit on `copies` to their histories and subscribers.
    #[inline]
    pub(crate) fn publish(
        &self,
        sequence: Option<MutexGuard<'_, ()>>,
        context: &mut CommitContext,
        copies: &[&TableReplica],
    ) {
        if let Some(recording) = &mut context.recording {
            self.finish_recording(recording, copies);
        }
        if !context.changes.is_empty() {
            self.publish_changes(context);
        }
        drop(sequence);
    }

    #[cold]
    fn publish_changes(&self, context: &mut CommitContext) {
        let changes = std::mem::take(&mut context.changes);
        self.send_to_sink(Batch { clock: context.version, changes });
    }

    /// Passes changes to the store's sink.
    pub(crate) fn send_to_sink(&self, batch: Batch) {
        if let Some(sink) = &self.sink {
            sink.publish(batch);
        }
    }

    /// Sets how a table's changes are reported. Returns the clock after which every commit reports them so. All commits
    /// up to it have been applied, and all commits that started earlier have finished.
    pub fn set_reporting(&self, copy: &TableReplica, reporting: Reporting) -> u64 {
        let subscribed = reporting != Reporting::Off;
        if (copy.reporting.swap(reporting as u8, Ordering::SeqCst) != Reporting::Off as u8) != subscribed {
            let change = if subscribed { 1 } else { usize::MAX };
            self.counters.subscribed.fetch_add(change, Ordering::SeqCst);
        }
        copy.quiesce();
        self.clock()
    }

    /// Sets the table's schema version, so commits that checked the old version are rejected from now on. A sealed
    /// replica accepts only commits that check this version.
    pub fn set_schema_version(&self, copy: &TableReplica, version: u64, sealed: bool) {
        // Lock before setting the version. Otherwise another writer could read the new version, find the
        // table unlocked, and later pass the check that is meant for the lock's owner.
        if sealed && !copy.is_write_locked() {
            copy.begin_filling();
            copy.seal(true);
        }
        copy.schema_version.store(version, Ordering::SeqCst);
        if !sealed && copy.is_write_locked() {
            // Advance the epoch before unlocking, so that writes prepared under the old schema are rejected.
            self.advance_schema_epoch(copy);
        }
        copy.seal(sealed);
        copy.quiesce();
    }

    /// Closes overdue or oversized snapshots and frees unneeded before-images. Call this about every 100 ms.
    pub fn maintain_snapshots(&self) {
        // Purge the images of closed snapshots first, so that they do not count against open ones.
        self.purge_old_versions();
        if self.snapshots.count() > 0 {
            let bytes = self.copies().iter().map(|copy| copy.old_versions_bytes()).sum();
            self.snapshots.expire(self.monotonic_ms(), bytes, self.snapshot_bytes_max);
            self.purge_old_versions();
        }
    }

    /// Closes all snapshots, because their data is about to be replaced.
    pub(crate) fn expire_snapshots(&self) {
        self.snapshots.expire(u64::MAX, 0, usize::MAX);
        self.purge_old_versions();
    }

    /// Whether no snapshot is older than this clock.
    #[must_use]
    pub fn has_no_snapshot_before(&self, clock: u64) -> bool {
        self.snapshots.has_none_older_than(clock)
    }

    fn purge_old_versions(&self) {
        if let Some(retention) = self.snapshots.to_purge(&self.clock) {
            for copy in self.copies() {
                copy.purge_old_versions(&retention);
            }
        }
    }
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("clock", &self.clock()).finish_non_exhaustive()
    }
}
