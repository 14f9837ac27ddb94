//! One version of a table: its schema and access checks, and the location of its rows.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::{ArcSwap, Guard};
use mnemon_control::FormatLevel;
use mnemon_derive::ThreadSafe;
use mnemon_store::memory::MemoryBudget;
use mnemon_store::{
    CommitResult, Durability, Expiry, KeyEvent, Op, Replica, SchemaChange, Snapshot, Store, StoreError,
    TableId, TableReplica,
};
use mnemon_term::key::KeyBytes;
use mnemon_term::{RecordRef, Term, TermRef};
use parking_lot::Mutex;

use crate::directory::{database_number, is_numbered};
use crate::error::TableError;
use crate::feed::Feed;
use crate::fetch::Loads;
use crate::info_cache::InfoCache;
use crate::local::{Evictor, StoredTable};
use crate::router::Router;
use crate::router::remote::Remote;
use crate::schema::{AccessMode, Schema};
use crate::schema_history::SchemaHistory;
use crate::table::{Shared, Table, TableVersionRef};
use crate::transaction::RetryQueues;
use crate::transaction::cross_group::UniquePartition;

/// The value of the `ttl_ms` field for a table whose rows do not expire.
const NO_TTL: u64 = u64::MAX;

/// A table's schema at one storage location. A [`Table`] handle dereferences to its newest `TableVersion`. Moving the
/// rows, for example to disk-only storage or to other nodes, creates a new version.
///
/// Its operations run wherever the rows are. [`local`](Self::local) gives access to this node's replica.
///
/// A caller that still holds the old version after a move reads the rows as they were just before the move,
/// and its writes fail with `Transforming`.
#[derive(ThreadSafe)]
pub struct TableVersion {
    pub(crate) stored: StoredTable,
    /// The group of `stored`.
    replica: Arc<dyn Replica>,
    /// The same as `replica`, if this is a partition with a unique index.
    pub(crate) unique: Option<Arc<UniquePartition>>,
    /// The handle that owns this version.
    table: Weak<Table>,
    schema: ArcSwap<Schema>,
    pub(crate) schema_history: SchemaHistory,
    /// Whether the table is read-only. Cached here, because loading the schema on each write would cost as
    /// much as the write itself.
    read_only: AtomicBool,
    /// The default time to live of a row, or `NO_TTL`. Cached from the schema.
    ttl_ms: AtomicU64,
    /// Whether the key has a collation. Cached from the schema.
    has_collated_key: AtomicBool,
    /// Whether this is a database or a partition of one. Cached, because every command checks it.
    is_database: bool,
    dropped: AtomicBool,

    pub(crate) feed: Arc<Feed>,
    /// The running `fetch` loads. Shared by all versions of the table.
    pub(crate) loads: Arc<Loads>,
    /// The last known statistics of the whole table. Shared by all versions of the table.
    pub(crate) info_cache: Arc<Mutex<InfoCache>>,
    /// The queues in which conflicting writers wait for rows. Shared by all tables.
    pub(crate) retry_queues: Arc<RetryQueues>,
    /// Enforces the node's memory limit. Shared by all tables, some of which it holds.
    pub(crate) evictor: Weak<Evictor>,
    /// Whether commits must be durable before they are reported. Shared by all versions of the table.
    pub(crate) synced: Arc<AtomicBool>,
    /// Held while event publishing is switched on or off. The flag is true once the rows have moved to a
    /// newer version.
    pub(crate) subscribing: Mutex<bool>,
    /// Held while the schema that callers see changes, and while a prepared request is checked against it.
    pub(crate) renewing: Mutex<()>,
    /// The ID of the table's first version.
    lasting_id: TableId,
    /// Where the rows were before they moved to this version. `None` if they never moved.
    origin: Option<Origin>,
    /// The location of the rows, if this node has no replica.
    pub(crate) remote: Option<Remote>,
    pub(crate) router: Arc<Router>,
}

/// Where a new version has its rows.
pub(crate) struct Backing {
    pub(crate) stored: StoredTable,
    pub(crate) replica: Arc<dyn Replica>,
    pub(crate) remote: Option<Remote>,
}

impl Backing {
    pub(crate) fn here(copy: Arc<TableReplica>, replica: Arc<dyn Replica>) -> Self {
        Self { stored: StoredTable::new(copy), replica, remote: None }
    }
}

/// The previous location of a table's rows.
struct Origin {
    since: OnceLock<u64>,
    before: Weak<Table>,
}

/// Table statistics, returned by [`LocalTable::info`](crate::LocalTable::info).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableInfo {
    /// Number of rows, including expired rows that have not been deleted yet.
    pub size: usize,
    /// Memory used by the rows, in bytes.
    pub memory_bytes: usize,
    /// Disk space used by a disk-only table, in bytes.
    pub disc_bytes: Option<u64>,
    /// Rows with a time to live.
    pub expiring: usize,
    /// Live subscriptions.
    pub subscribers: usize,
    /// Rows expired since startup.
    pub expired: u64,
    /// Rows evicted since startup.
    pub evicted: u64,
}

impl TableVersion {
    pub(crate) fn new(
        schema: Schema,
        backing: Backing,
        (feed, retry_queues, evictor, router): Shared,
        table: Weak<Table>,
    ) -> Self {
        let Backing { stored, replica, remote } = backing;
        let unique = UniquePartition::new(&schema, stored.id(), &replica, &router);
        let current = Self {
            lasting_id: stored.id(),
            // The handle of a remote database has the ID of its placeholder, so the name decides.
            is_database: database_number(schema.name()).is_some() || schema.is_database_partition(),
            stored,
            replica: unique.clone().map_or(replica, |unique| unique),
            unique,
            table,
            schema: ArcSwap::from_pointee(schema.clone()),
            schema_history: SchemaHistory::new(schema.clone()),
            read_only: AtomicBool::default(),
            ttl_ms: AtomicU64::default(),
            has_collated_key: AtomicBool::default(),
            dropped: AtomicBool::new(false),

            feed,
            loads: Arc::default(),
            info_cache: Arc::default(),
            retry_queues,
            evictor,
            synced: Arc::default(),
            subscribing: Mutex::new(false),
            renewing: Mutex::new(()),
            origin: None,
            remote,
            router,
        };
        current.set_schema(schema);
        current
    }

    /// Creates the version that succeeds `before`, whose rows move to `backing`.
    pub(crate) fn after(before: &Arc<Table>, schema: Schema, backing: Backing, table: Weak<Table>) -> Self {
        let shared =
            (before.feed.clone(), before.retry_queues.clone(), before.evictor.clone(), before.router.clone());
        let schema_history = if std::ptr::eq(before.store(), backing.replica.store()) && !before.is_remote() {
            before.schema_history.clone()
        } else {
            before.schema_history.elsewhere(schema.clone())
        };
        let current = Self::new(schema, backing, shared, table);
        let origin = Origin { since: OnceLock::new(), before: Arc::downgrade(before) };
        Self {
            loads: before.loads.clone(),
            info_cache: before.info_cache.clone(),
            lasting_id: before.lasting_id,
            origin: Some(origin),
            schema_history,
            synced: before.synced.clone(),
            ..current
        }
    }

    /// Takes over the state of the previous version, whose rows were moved here at commit clock `clock`.
    pub(crate) fn take_over_from(&self, before: &Self, clock: u64) {
        if let Some(origin) = &self.origin {
            // This is set only once.
            let _ = origin.since.set(clock);
        }
        self.synced.store(self.is_synced(), Ordering::SeqCst);
        self.end_layout_change();
        self.take_counts_from(before);
    }

    /// The clock of the last commit before the rows moved here, or 0 if they never moved.
    pub(crate) fn since(&self) -> u64 {
        self.origin.as_ref().map_or(0, |origin| origin.since.get().copied().unwrap_or(u64::MAX))
    }

    /// Whether a snapshot sees this version. The snapshot must belong to the same store and must not be older
    /// than the move that created this version.
    pub(crate) fn is_visible_in(&self, snapshot: &Snapshot) -> bool {
        self.since() <= snapshot.clock() && self.store().owns_snapshot(snapshot)
    }

    /// The previous version's handle, if it is still alive.
    pub(crate) fn before(&self) -> Option<Arc<Table>> {
        self.origin.as_ref()?.before.upgrade()
    }

    /// An ID that stays the same across moves while the node runs.
    #[must_use]
    pub fn lasting_id(&self) -> TableId {
        self.lasting_id
    }

    /// Whether this is one of `db0`…`db15`, or a partition of one: their keys are raw bytes.
    #[must_use]
    #[inline]
    pub fn is_database(&self) -> bool {
        self.is_database
    }

    /// Makes a write to this table report `event` instead of its usual events. The write stays as it is below format level 19,
    /// and on a local table without subscribers of keys.
    #[must_use]
    pub fn with_event<'a>(&self, event: impl Into<Option<KeyEvent>>, op: Op<'a>) -> Op<'a> {
        let is_observed =
            self.id().is_shared() || self.here().is_none_or(|rows| rows.copy().reporting().has_keys());
        if is_observed && self.router.has_level(FormatLevel::SAFE_DEFAULTS) {
            Op::Named { event: event.into(), op: Box::new(op) }
        } else {
            op
        }
    }

    /// Whether commits to this table may have the operations of format level 19.
    #[must_use]
    pub fn has_newest_ops(&self) -> bool {
        self.router.has_level(FormatLevel::SAFE_DEFAULTS)
    }

    /// Whether a commit may move a row to another key with [`Op::Reinsert`]. Both keys are then in one replica.
    #[must_use]
    pub fn can_reinsert(&self) -> bool {
        self.here().is_some() && !self.schema().is_eventual() && self.has_newest_ops()
    }

    /// The table's name.
    #[must_use]
    pub fn name(&self) -> String {
        self.schema.load().name().to_owned()
    }

    /// The current schema.
    #[must_use]
    pub fn schema(&self) -> Guard<Arc<Schema>> {
        self.schema.load()
    }

    pub(crate) fn set_schema(&self, schema: Schema) {
        let is_read_only = schema.access() == AccessMode::ReadOnly;
        if !self.read_only.swap(is_read_only, Ordering::SeqCst) && is_read_only {
            // Invalidate writes that passed the access check earlier.
            self.begin_schema_epoch();
        }
        self.ttl_ms.store(schema.ttl_ms().unwrap_or(NO_TTL), Ordering::SeqCst);
        if let Some(rows) = self.here() {
            self.store().set_bounds(rows.copy(), schema.max_entries(), schema.max_bytes());
        }
        let is_synced = schema.storage().is_on_disc() && schema.durability() == Durability::Commit;
        self.synced.store(is_synced, Ordering::SeqCst);
        self.has_collated_key.store(!schema.collation(0).is_plain(), Ordering::SeqCst);
        self.schema.store(Arc::new(schema));
    }

    /// The memory budget of this node.
    #[must_use]
    #[inline]
    pub fn memory_budget(&self) -> &Arc<MemoryBudget> {
        &self.store().memory
    }

    /// The store of the rows or, for a remote table, of its placeholder. It provides the table's time.
    #[inline]
    pub(crate) fn store(&self) -> &Store {
        self.replica.store()
    }

    #[inline]
    pub(crate) fn replica(&self) -> &Arc<dyn Replica> {
        &self.replica
    }

    /// Whether a submitted operation completes before the call returns. True unless replicas must agree
    /// first.
    #[must_use]
    pub fn answers_at_once(&self) -> bool {
        self.replica.answers_at_once()
    }

    /// An owned reference to this version, for a reply that may outlive its caller.
    pub(crate) fn kept(&self) -> TableVersionRef<'static> {
        TableVersionRef::Kept(self.owner())
    }

    /// The handle that owns this version.
    pub(crate) fn owner(&self) -> Arc<Table> {
        self.table.upgrade().expect("a version is only reachable through its table handle")
    }

    pub(crate) fn mark_dropped(&self) {
        self.dropped.store(true, Ordering::SeqCst);
        // A write that passed its checks earlier must not succeed on the dropped table.
        self.begin_schema_epoch();
        self.end_sessions();
    }

    /// Sends the clients that use or wait for these rows to the table's new location, if it has one.
    pub(crate) fn end_sessions(&self) {
        if let Some(rows) = self.here() {
            self.router.sessions.close_all_on(rows.copy());
            rows.copy().dismiss_waiters();
        }
    }

    /// The schema epoch to pass to [`submit_prepared`](crate::LocalTable::submit_prepared), which rejects operations
    /// prepared for an outdated schema. Read it before reading the schema or the access mode. `db0`…`db15`
    /// have a fixed schema, so operations prepared for them never become outdated.
    #[must_use]
    #[inline]
    pub fn schema_epoch(&self) -> u64 {
        if self.is_database() { u64::MAX } else { self.store().schema_epoch() }
    }

    /// Converts a store error to a `TableError` that names this table.
    pub(crate) fn explain(&self, error: StoreError) -> TableError {
        match error {
            StoreError::WriteLocked(_) | StoreError::NoTable(_) if self.is_dropped() => self.dropped_error(),
            // The handle of a dropped table keeps its replica, which may never run or have a quorum again.
            StoreError::Closed | StoreError::NoQuorum(_) if self.is_dropped() => self.dropped_error(),
            // The table became read-only after the operation passed its checks.
            StoreError::WriteLocked(_) if self.is_read_only() => TableError::ReadOnly(self.name()),
            // The rows are being restored, have just moved, or are about to move.
            StoreError::WriteLocked(_) | StoreError::NoTable(_) => TableError::Transforming(self.name()),
            StoreError::Loading(_) | StoreError::Damaged { .. } => self.unavailable_error(),
            StoreError::Duplicate { index, .. } => self.schema().duplicate_error(&index),
            StoreError::CrossGroup(_) => TableError::CrossGroup(self.name()),
            StoreError::Eventual(_) => TableError::eventual(&self.name()),
            StoreError::Unmergeable(_) => {
                let cause = "an eventually consistent database cannot merge concurrent writes to lists, sorted sets, \
         streams or expiring hash fields; keep them in a database with consistency strong";
                TableError::Unsupported { table: self.name(), cause }
            }
            StoreError::KeyTooLong { bytes, limit, .. } => {
                TableError::key_too_long(&self.name(), bytes, limit)
            }
            other => TableError::from(other),
        }
    }

    pub(crate) fn is_dropped(&self) -> bool {
        self.dropped.load(Ordering::SeqCst)
    }

    /// The error for using rows that were dropped. A database always exists, so its rows have only moved.
    pub(crate) fn dropped_error(&self) -> TableError {
        if self.is_numbered() {
            TableError::Transforming(self.name())
        } else {
            TableError::NoTable(self.name())
        }
    }

    /// Checks that the table can be read on this node.
    ///
    /// # Errors
    /// `NoTable` after the table is dropped, `Loading` while its rows are read from disk, `Damaged` if they
    /// cannot be read.
    #[inline]
    pub(crate) fn check_exists(&self) -> Result<(), TableError> {
        if self.dropped.load(Ordering::Relaxed) {
            return Err(self.dropped_error());
        }
        self.local()?.check_open()
    }

    /// Like `check_exists`, but accepts a damaged table, for callers that discard the rows.
    ///
    /// # Errors
    /// `NoTable`, `Loading`.
    pub(crate) fn check_replaceable(&self) -> Result<(), TableError> {
        self.check_exists().or_else(TableError::unless_damaged)
    }

    pub(crate) fn check_writable(&self) -> Result<(), TableError> {
        self.check_exists()?;
        if self.is_read_only() { Err(TableError::ReadOnly(self.name())) } else { Ok(()) }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only.load(Ordering::SeqCst)
    }

    /// Whether keys are encoded by a collation. If not, their bytes depend only on the table's kind.
    #[must_use]
    #[inline]
    pub fn has_collated_key(&self) -> bool {
        self.has_collated_key.load(Ordering::Relaxed)
    }

    /// Encodes a key for lookup.
    #[must_use]
    pub fn key_bytes(&self, term: &Term) -> Vec<u8> {
        self.key(term).to_vec()
    }

    /// Like `key_bytes`, but returns a temporary buffer for a single lookup.
    #[inline]
    pub fn key<'t>(&self, term: impl Into<TermRef<'t>>) -> KeyBytes {
        if self.has_collated_key() {
            return KeyBytes::with(|bytes| self.schema.load().encode_key(term, bytes));
        }
        KeyBytes::of(term.into(), self.kind().keying())
    }

    /// Validates a record and returns its encoded key.
    pub(crate) fn record_key(&self, record: RecordRef<'_>) -> Result<KeyBytes, TableError> {
        Ok(self.key(self.schema.load().checked_key(record)?))
    }

    /// The expiry of a record written now with the table's default time to live.
    pub(crate) fn default_expiry(&self) -> Expiry {
        match self.ttl_ms.load(Ordering::SeqCst) {
            NO_TTL => Expiry::Never,
            ttl_ms => self.expiry_in(ttl_ms),
        }
    }

    /// The expiry time of a record written now with the table's `ttl_ms`.
    #[must_use]
    pub fn default_expires_at(&self) -> Option<u64> {
        match self.default_expiry() {
            Expiry::At(at_ms) => Some(at_ms),
            Expiry::Never | Expiry::Keep => None,
        }
    }

    /// The expiry of a record written now with this time to live.
    pub(crate) fn expiry_in(&self, ttl_ms: u64) -> Expiry {
        Expiry::At(self.store().now_ms().saturating_add(ttl_ms))
    }

    /// Sets the schema version. With `sealed`, the table is write-locked: only commits that carry this
    /// version may write. The change applies to all commits submitted later and, once the result is
    /// available, to those still pending. On a local store it completes immediately and cannot fail.
    pub(crate) fn set_version(&self, version: u64, sealed: bool) -> CommitResult<Result<(), StoreError>> {
        if self.is_remote() {
            return CommitResult::Ready(Err(StoreError::Closed));
        }
        self.replica().change_schema(&SchemaChange::Version { table: self.id(), version, sealed })
    }

    /// Whether this is one of `db0`…`db15` itself, as opposed to a partition or a user table.
    pub(crate) fn is_numbered(&self) -> bool {
        is_numbered(self.id())
    }

    /// Checks that `source` is still the table's schema.
    ///
    /// # Errors
    /// `Transforming` if the table's schema has changed since `source` was read.
    pub(crate) fn check_schema_is(&self, source: &Schema) -> Result<(), TableError> {
        if **self.schema() == *source { Ok(()) } else { Err(TableError::Transforming(self.name())) }
    }

    /// The time in milliseconds since the epoch by which the table's records expire.
    #[must_use]
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.store().now_ms()
    }

    /// The most recent value that [`now_ms`](Self::now_ms) returned to any caller. Nearly free, but possibly
    /// stale.
    #[must_use]
    #[inline]
    pub fn recent_ms(&self) -> u64 {
        self.store().recent_ms()
    }
}

impl std::fmt::Debug for TableVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TableVersion")
            .field("id", &self.id())
            .field("schema", &*self.schema.load())
            .finish_non_exhaustive()
    }
}
