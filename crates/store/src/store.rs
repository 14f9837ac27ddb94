//! The store of one group on this node: its copies, its commit clock, and the way a commit takes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::clock::{ClockEvent, ClockStatus, GroupTime};
use crate::commit::{Before, Commit, TableOp};
use crate::config::{Counters, StoreConfig};
use crate::copy::{TableOptions, TableReplica};
use crate::disc_only::{Found, WriteBuffer};
use crate::error::StoreError;
use crate::event::{Batch, Change, Sink, TableId};
use crate::hash_rows::Hasher;
use crate::journal::{Appended, Journal};
use crate::op::{Op, Outcome};
use crate::precondition::Precondition;
use crate::replica::OpResult;
use crate::row::Row;
use crate::row_guard::CommitContext;
use crate::snapshot::{Snapshot, Snapshots};
use arc_swap::{ArcSwap, Guard};
use crossbeam_utils::CachePadded;
use imbl::GenericHashMap;
use imbl::shared_ptr::DefaultSharedPtr;
use mnemon_disc::{Log, Synced};
use parking_lot::{Mutex, MutexGuard};

/// How long the queries of a commit may read the state before it.
const BEFORE_DEADLINE_MS: u64 = 60_000;

/// Commits between two values of `recent_clock`.
const COMMITS_A_RECENT_CLOCK: u64 = 256;

/// Copies by their tables' numbers. A change shares all but a few entries with the map before.
pub(crate) type Tables = GenericHashMap<TableId, Arc<TableReplica>, Hasher, DefaultSharedPtr>;

/// Tables of one group with their commit clock.
pub struct Store {
    copies: ArcSwap<Tables>,
    /// Whether any table has bounds.
    any_bounded: AtomicBool,
    pub(crate) counters: Arc<Counters>,
    pub(crate) changing_copies: Mutex<()>,
    /// On a cache line of its own: every commit writes it, and nothing that commits only read may go with it.
    clock: CachePadded<AtomicU64>,
    recent_clock: CachePadded<AtomicU64>,
    time: GroupTime,
    snapshots: Arc<Snapshots>,
    sink: Option<Arc<dyn Sink>>,
    /// Held from tick to publication by commits on watched tables, so that events leave in the order of the clock.
    sequencer: Mutex<()>,
    shard_bits: u8,
    hasher: Hasher,
    snapshot_bytes_max: usize,
    /// Set once the store has been brought back from the disc.
    journal: OnceLock<Journal>,
    /// Where tables on disc only have their rows.
    pub(crate) space: OnceLock<WriteBuffer>,
}

impl Store {
    /// An empty store.
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        let [a, b, c, d] = config.hash_seed;
        Self {
            copies: ArcSwap::from_pointee(Tables::with_hasher(Hasher::with_seeds(a, b, c, d))),
            any_bounded: AtomicBool::new(false),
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
        }
    }

    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.journal.get()
    }

    /// Whether tables can be kept on disc.
    #[must_use]
    pub fn has_log(&self) -> bool {
        self.journal.get().is_some()
    }

    /// From here on commits on tables that are kept on disc are noted in this log. To be called once, before the first of
    /// them.
    pub fn set_log(&self, log: Log) {
        // A second log would be a mistake of the caller's; the first one stays, as entries are in it.
        let _ = self.journal.set(Journal::new(log));
    }

    /// What must be waited for before anything is told of the present state: `None` when all commits that have to be
    /// durable before they are acknowledged are.
    pub fn unsynced(&self) -> Option<Synced> {
        self.journal()?.unsynced()
    }

    /// The group's time in milliseconds since the epoch. It goes back only when the system clock was set back for good, and never
    /// for a row that has expired. For stamps and expiry; deadlines and ages go by [`Store::monotonic_ms`].
    pub fn now_ms(&self) -> u64 {
        self.time.now_ms()
    }

    /// What `now_ms` answered last, to anybody: nearly free, and as old as that.
    pub fn recent_ms(&self) -> u64 {
        self.time.recent_ms()
    }

    /// Milliseconds by a clock that nobody sets; it showed the time when the store was made. For deadlines and ages.
    pub fn monotonic_ms(&self) -> u64 {
        self.time.monotonic_ms()
    }

    /// Lets the time follow its clock, which is that of the system or of a group's leader. To be called every 100 ms or so, right after
    /// expired rows were deleted: `expired` is how many, and `None` while tables are loaded, whose expired rows are still to come.
    pub fn follow_clock(&self, expired: Option<usize>) -> Option<ClockEvent> {
        self.time.follow(expired, |held_ms| self.snapshots.keep_expired(held_ms))
    }

    /// How the time stands to the system clock.
    pub fn clock_status(&self) -> ClockStatus {
        self.time.status()
    }

    /// The clock of the last commit. Its rows may still be under way; a reader who then takes their locks sees them.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.clock.load(Ordering::SeqCst)
    }

    /// What the clock showed some commits ago. Costs no cache line that commits write, unlike `clock`.
    #[must_use]
    pub fn recent_clock(&self) -> u64 {
        self.recent_clock.load(Ordering::SeqCst)
    }

    /// Sets the clock while the store is brought back and nobody else uses it.
    pub(crate) fn set_clock(&self, clock: u64) {
        self.clock.store(clock, Ordering::SeqCst);
    }

    /// Lets the group's time go on from that of before: of a restart, or of another leader.
    pub fn resume_time(&self, saved_ms: u64) {
        self.time.resume(saved_ms);
    }

    /// Lets the group's time begin with this one, before anybody was told another.
    pub fn begin_time(&self, time_ms: u64) {
        self.time.begin_at(time_ms);
    }

    /// The copy of a table.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn copy(&self, table: TableId) -> Result<Arc<TableReplica>, StoreError> {
        self.copies.load().get(&table).cloned().ok_or(StoreError::NoTable(table))
    }

    /// The copies, held without counting references.
    pub(crate) fn tables(&self) -> Guard<Arc<Tables>> {
        self.copies.load()
    }

    /// Whether any table may ever be over its bounds.
    #[must_use]
    pub fn has_bounded_tables(&self) -> bool {
        self.any_bounded.load(Ordering::Relaxed)
    }

    /// How many copies are being loaded or are damaged. One read of memory.
    #[must_use]
    pub fn closed_copies(&self) -> usize {
        self.counters.closed.load(Ordering::Relaxed)
    }

    /// All copies, in no order.
    #[must_use]
    pub fn copies(&self) -> Vec<Arc<TableReplica>> {
        self.copies.load().values().cloned().collect()
    }

    /// Makes an empty copy.
    ///
    /// # Errors
    /// `Exists`, `Disc` for a table on disc only where [`Store::set_rows`] was not called.
    pub fn create(&self, table: TableId, spec: TableOptions) -> Result<Arc<TableReplica>, StoreError> {
        self.create_over(table, spec, None)
    }

    /// The same over rows that were found on disc.
    pub(crate) fn create_over(
        &self,
        table: TableId,
        spec: TableOptions,
        found: Option<&Found>,
    ) -> Result<Arc<TableReplica>, StoreError> {
        let _changing = self.changing_copies.lock();
        let mut copies = Tables::clone(&self.copies.load());
        if copies.contains_key(&table) {
            return Err(StoreError::Exists(format!("table {}", table.0)));
        }
        let hasher = self.hasher.clone();
        let copy = Arc::new(if spec.disc_only {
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

    /// Forgets a copy. Its rows go when the last reader lets go of it.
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

    /// The live row of a key: one short lock, no allocation. For tables in memory: a row on disc that cannot be read is
    /// none here.
    #[must_use]
    pub fn get(&self, copy: &TableReplica, key: &[u8]) -> Option<Row> {
        self.live(copy.get(key).ok()?.0)
    }

    /// The live row of a key, wherever it is. A row on disc is read without a lock.
    ///
    /// # Errors
    /// `Disc` for rows on disc.
    #[inline]
    pub fn read(&self, copy: &TableReplica, key: &[u8]) -> Result<Option<Row>, StoreError> {
        Ok(self.live(copy.get(key)?.0))
    }

    /// The live row of a key, and the clock of the last removal in its shard: what a reader needs to know whether an
    /// absence is older than itself.
    ///
    /// # Errors
    /// As [`Store::read`].
    pub fn get_versioned(&self, copy: &TableReplica, key: &[u8]) -> Result<(Option<Row>, u64), StoreError> {
        let (row, last_removal) = copy.get(key)?;
        Ok((self.live(row), last_removal))
    }

    /// The row of a key as it was when the snapshot was opened, unless it has expired since.
    ///
    /// # Errors
    /// `SnapshotExpired`; `Disc` for rows on disc.
    pub fn get_at(&self, copy: &TableReplica, key: &[u8], at: &Snapshot) -> Result<Option<Row>, StoreError> {
        let (clock, of) = (at.clock(), copy.at(key));
        let row = self.shard_as_of(copy, copy.shard_of(of), clock, |shard| {
            // The row of now: the policy knows no other, and one that was written since is used no less.
            if copy.is_bounded()
                && let Some(row) = shard.get(of)
            {
                row.warm();
            }
            shard.rows.get_at(of, clock)
        })?;
        let row = row.map_err(|cause| copy.read_failed(&cause))?;
        if row.is_none() && copy.is_gone() {
            return Err(StoreError::NoTable(copy.id()));
        }
        at.check()?;
        Ok(row.filter(|row| row.expires_at().is_none_or(|at_ms| at_ms > at.time_ms(self.now_ms()))))
    }

    /// Drops a row whose time has passed. The clock is read only for rows that have one.
    #[inline]
    fn live(&self, row: Option<Row>) -> Option<Row> {
        row.filter(|row| row.expires_at().is_none_or(|at_ms| at_ms > self.now_ms()))
    }

    /// Opens a snapshot that is closed at the latest after `ttl_ms`.
    #[must_use]
    pub fn snapshot(&self, ttl_ms: u64) -> Snapshot {
        self.snapshots.open(&self.clock, self.monotonic_ms().saturating_add(ttl_ms))
    }

    /// Makes commits keep before-images from the next tick on; `before` then opens the snapshot.
    pub(crate) fn announce_snapshot(&self) {
        self.snapshots.announce();
    }

    /// The state at `clock`, which was reached with all locks of the commit held.
    pub(crate) fn before(&self, clock: u64, changes: Vec<(usize, Change)>) -> Before {
        let deadline_ms = self.monotonic_ms().saturating_add(BEFORE_DEADLINE_MS);
        Before { snapshot: self.snapshots.open_announced(clock, deadline_ms), changes }
    }

    /// Whether a snapshot is of this store.
    #[must_use]
    #[inline]
    pub fn has_opened(&self, snapshot: &Snapshot) -> bool {
        snapshot.is_of(&self.snapshots)
    }

    /// A number that the stores of one catalog have in common, and no others.
    #[must_use]
    pub fn catalog_mark(&self) -> usize {
        Arc::as_ptr(&self.counters) as usize
    }

    /// How many snapshots are open.
    #[must_use]
    pub fn open_snapshots(&self) -> usize {
        self.snapshots.count()
    }

    /// Applies one operation that validates nothing: the way of a plain write. One short lock, no allocation but the
    /// row's.
    ///
    /// # Errors
    /// `WriteLocked`, `Loading`, `Damaged`, `NoTable` for a `Clear`, which a damaged copy takes.
    pub fn commit_one(&self, copy: &TableReplica, time_ms: u64, op: &Op<'_>) -> Result<OpResult, StoreError> {
        self.commit_prepared(copy, Precondition::NONE, time_ms, op)
    }

    /// The same, if what the operation relied on is still so.
    ///
    /// # Errors
    /// As `commit_one`; `WriteLocked` when its schema epoch is over, `Conflict` when its lease has ended.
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
            return self.commit_alone(copy, given, time_ms, op);
        };
        if op.is_read() {
            let row = copy.get(key)?.0.filter(|row| !row.is_expired(time_ms));
            return Ok(((self.clock(), Ok(Outcome::Row(row))), None));
        }
        if copy.is_disc_only() {
            return self.commit_alone(copy, given, time_ms, op);
        }
        self.commit_row(copy, copy.at(key), time_ms, op, &[], given)
    }

    /// An operation on a whole table, or on rows on disc.
    fn commit_alone(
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

    /// Ticks the clock for a commit whose locks are held.
    pub(crate) fn context(&self, now_ms: u64) -> CommitContext {
        let version = self.clock.fetch_add(1, Ordering::SeqCst) + 1;
        if version.is_multiple_of(COMMITS_A_RECENT_CLOCK) {
            self.recent_clock.fetch_max(version, Ordering::SeqCst);
        }
        // After the tick: see `snapshot` for why the order matters.
        CommitContext {
            version,
            now_ms,
            keeping: self.snapshots.keeping(version),
            changes: Vec::new(),
            report_all: false,
            swaps: 0,
            large: None,
        }
    }

    /// Takes the turn that watched tables' commits take from tick to publication.
    pub(crate) fn sequence(&self, subscribed: bool) -> Option<MutexGuard<'_, ()>> {
        subscribed.then(|| self.sequencer.lock())
    }

    #[inline]
    pub(crate) fn publish(&self, sequence: Option<MutexGuard<'_, ()>>, context: &mut CommitContext) {
        if !context.changes.is_empty() {
            self.publish_changes(context);
        }
        drop(sequence);
    }

    #[cold]
    fn publish_changes(&self, context: &mut CommitContext) {
        let changes = std::mem::take(&mut context.changes);
        self.tell(Batch { clock: context.version, changes });
    }

    /// Hands changes to who listens to the store.
    pub(crate) fn tell(&self, batch: Batch) {
        if let Some(sink) = &self.sink {
            sink.publish(batch);
        }
    }

    /// Starts or stops reporting a table's changes. Returns the clock after which every commit is reported: all
    /// commits up to it have been applied, and those that began before have ended.
    pub fn set_subscribed(&self, copy: &TableReplica, subscribed: bool) -> u64 {
        if copy.subscribed.swap(subscribed, Ordering::SeqCst) != subscribed {
            let change = if subscribed { 1 } else { usize::MAX };
            self.counters.subscribed.fetch_add(change, Ordering::SeqCst);
        }
        copy.quiesce();
        self.clock()
    }

    /// Notes that the table's schema has changed; commits that read it under the old one are refused from now on.
    /// A sealed copy takes only commits that have this version in their checks.
    pub fn set_schema_version(&self, copy: &TableReplica, version: u64, sealed: bool) {
        // The caller that reads the version and then finds the copy open has not read that of a write lock, or not for long.
        if sealed {
            copy.seal(true);
        }
        copy.schema_version.store(version, Ordering::SeqCst);
        if !sealed && copy.is_write_locked() {
            // Before the first plain writer comes: it may have been prepared before the sealing.
            self.advance_schema_epoch(copy);
        }
        copy.seal(sealed);
        copy.quiesce();
    }

    /// Closes snapshots that are overdue or too dear and frees before-images nobody needs. To be called every 100 ms
    /// or so.
    pub fn maintain_snapshots(&self) {
        // What closed snapshots left behind goes first, so that it is not held against those that are open.
        self.purge_old_versions();
        if self.snapshots.count() > 0 {
            let bytes = self.copies().iter().map(|copy| copy.old_versions_bytes()).sum();
            self.snapshots.expire(self.monotonic_ms(), bytes, self.snapshot_bytes_max);
            self.purge_old_versions();
        }
    }

    /// Closes all snapshots: what they see is about to go.
    pub(crate) fn expire_snapshots(&self) {
        self.snapshots.expire(u64::MAX, 0, usize::MAX);
        self.purge_old_versions();
    }

    /// Whether no snapshot sees what was before this clock.
    #[must_use]
    pub fn sees_nothing_before(&self, clock: u64) -> bool {
        self.snapshots.are_all_since(clock)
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
