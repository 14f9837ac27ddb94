//! A table with its rows where they are now: what it is, and who may use it.

mod commits;
mod removal;
mod rows;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::{ArcSwap, Guard};
use mnemon_store::{Durability, Expiry, KeyWaiter, Replica, Snapshot, Store, TableId, TableReplica};
use mnemon_term::key::{self, KeyBytes};
use mnemon_term::{RecordRef, Term};
use parking_lot::Mutex;

use crate::error::TableError;
use crate::feed::Feed;
use crate::fetch::Loads;
use crate::moves::Moves;
use crate::remote::Remote;
use crate::remote_events::Readers;
use crate::row_transfer::Scans;
use crate::schema::{AccessMode, Schema};
use crate::schema_history::SchemaHistory;
use crate::table::{Shared, Table, TableVersionRef};
use crate::transaction::RetryQueues;
use mnemon_store::Kind;
use removal::Removals;

/// Stands for "no time to live" in [`Table::ttl_ms`].
const NO_TTL: u64 = u64::MAX;

/// A table as it stands, which a [`Table`] leads to: the caller that has looked at it sees it through, also when the rows are moved
/// meanwhile. Then it reads what they were at the end, and its writes are refused with `Transforming`.
pub struct TableVersion {
    copy: Arc<TableReplica>,
    replica: Arc<dyn Replica>,
    /// The handle that this is a part of.
    table: Weak<Table>,
    schema: ArcSwap<Schema>,
    pub(crate) schema_history: SchemaHistory,
    /// Of the schema, for those who write: loading it costs as much as writing a row.
    read_only: AtomicBool,
    /// Of the schema.
    ttl_ms: AtomicU64,
    dropped: AtomicBool,
    expired: AtomicU64,
    evicted: AtomicU64,
    removals: Removals,
    pub(crate) feed: Arc<Feed>,
    /// Of all its versions.
    pub(crate) loads: Arc<Loads>,
    /// Of all tables.
    pub(crate) retry_queues: Arc<RetryQueues>,
    /// Whether what is told of it must be durable before; of all its versions.
    pub(crate) synced: Arc<AtomicBool>,
    /// Held while reporting is switched on or off. Whether the rows have moved from here.
    pub(crate) subscribing: Mutex<bool>,
    /// The number of its first version.
    lasting_id: TableId,
    /// The clock of the last commit before the rows were here, and where they were.
    origin: Option<Origin>,
    /// Where the rows are, if this node has no copy of them.
    pub(crate) remote: Option<Remote>,
    /// Which tables are going to other nodes.
    pub(crate) moves: Arc<Moves>,
    pub(crate) scans: Scans,
    pub(crate) readers: Readers,
}

/// Where a table's rows were before.
struct Origin {
    since: OnceLock<u64>,
    before: Weak<Table>,
}

/// What [`TableVersion::info`] tells.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableInfo {
    /// Rows, those included whose time has passed and that are not yet deleted.
    pub size: usize,
    /// Bytes that the rows take in memory.
    pub memory_bytes: usize,
    /// Bytes that they take on disc, when they are there only.
    pub disc_bytes: Option<u64>,
    /// Rows with a time to live.
    pub expiring: usize,
    /// Live subscriptions.
    pub subscribers: usize,
    /// Rows deleted because their time had passed, since the start.
    pub expired: u64,
    /// Rows deleted to keep the table within its bounds, since the start.
    pub evicted: u64,
}

impl TableVersion {
    pub(crate) fn new(
        schema: Schema,
        copy: Arc<TableReplica>,
        replica: Arc<dyn Replica>,
        (feed, retry_queues, moves): Shared,
        table: Weak<Table>,
    ) -> Self {
        let current = Self {
            lasting_id: copy.id(),
            copy,
            replica,
            table,
            schema: ArcSwap::from_pointee(schema.clone()),
            schema_history: SchemaHistory::new(schema.clone()),
            read_only: AtomicBool::default(),
            ttl_ms: AtomicU64::default(),
            dropped: AtomicBool::new(false),
            expired: AtomicU64::new(0),
            evicted: AtomicU64::new(0),
            removals: Removals::default(),
            feed,
            loads: Arc::default(),
            retry_queues,
            synced: Arc::default(),
            subscribing: Mutex::new(false),
            origin: None,
            remote: None,
            moves,
            scans: Scans::default(),
            readers: Readers::default(),
        };
        current.set_schema(schema);
        current
    }

    /// Takes a place among those who wait for elements of the lists or sorted sets under these keys.
    #[must_use]
    pub fn expect(&self, keys: Vec<Box<[u8]>>) -> KeyWaiter {
        self.copy.expect(keys)
    }

    /// The version of that table when its rows are in this copy, filled from now on.
    pub(crate) fn after(
        before: &Arc<Table>,
        schema: Schema,
        copy: Arc<TableReplica>,
        replica: Arc<dyn Replica>,
        table: Weak<Table>,
    ) -> Self {
        let shared = (before.feed.clone(), before.retry_queues.clone(), before.moves.clone());
        let schema_history = if std::ptr::eq(before.store(), replica.store()) && !before.is_remote() {
            before.schema_history.clone()
        } else {
            before.schema_history.elsewhere(schema.clone())
        };
        let current = Self::new(schema, copy, replica, shared, table);
        let origin = Origin { since: OnceLock::new(), before: Arc::downgrade(before) };
        Self {
            loads: before.loads.clone(),
            lasting_id: before.lasting_id,
            origin: Some(origin),
            schema_history,
            synced: before.synced.clone(),
            ..current
        }
    }

    /// Takes over from the version before, whose rows were moved here up to this clock.
    pub(crate) fn begin_here(&self, before: &Self, clock: u64) {
        if let Some(origin) = &self.origin {
            // It begins once.
            let _ = origin.since.set(clock);
        }
        self.synced.store(self.is_synced(), Ordering::SeqCst);
        self.end_shape();
        self.expired.store(before.expired.load(Ordering::Relaxed), Ordering::Relaxed);
        self.evicted.store(before.evicted.load(Ordering::Relaxed), Ordering::Relaxed);
    }

    /// The clock of the last commit before the rows were here; 0 when they were here ever since.
    pub(crate) fn since(&self) -> u64 {
        self.origin.as_ref().map_or(0, |origin| origin.since.get().copied().unwrap_or(u64::MAX))
    }

    /// Whether a snapshot sees the rows that are here: it is of this version's store, and not of before they were here.
    pub(crate) fn is_seen_by(&self, snapshot: &Snapshot) -> bool {
        self.since() <= snapshot.clock() && self.store().has_opened(snapshot)
    }

    /// The table whose rows were moved here, while anybody has it.
    pub(crate) fn before(&self) -> Option<Arc<Table>> {
        self.origin.as_ref()?.before.upgrade()
    }

    /// A number that the table keeps while the node runs, also when its rows move.
    #[must_use]
    pub fn lasting_id(&self) -> TableId {
        self.lasting_id
    }

    /// The table's number on this node.
    #[must_use]
    pub fn id(&self) -> TableId {
        self.copy.id()
    }

    /// The table's name.
    #[must_use]
    pub fn name(&self) -> String {
        self.schema.load().name().to_owned()
    }

    /// The schema in force.
    #[must_use]
    pub fn schema(&self) -> Guard<Arc<Schema>> {
        self.schema.load()
    }

    pub(crate) fn set_schema(&self, schema: Schema) {
        let is_read_only = schema.access() == AccessMode::ReadOnly;
        if !self.read_only.swap(is_read_only, Ordering::SeqCst) && is_read_only {
            // A writer that was allowed before must not write later.
            self.store().begin_schema_epoch(&self.copy);
        }
        self.ttl_ms.store(schema.ttl_ms().unwrap_or(NO_TTL), Ordering::SeqCst);
        let is_synced = schema.storage().is_on_disc() && schema.durability() == Durability::Commit;
        self.synced.store(is_synced, Ordering::SeqCst);
        self.schema.store(Arc::new(schema));
    }

    /// Whether what is told of the table must be durable before: see [`Store::unsynced`].
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.copy.disc() == Some(Durability::Commit)
    }

    /// Whether its commits are noted in the log.
    #[must_use]
    pub fn is_logged(&self) -> bool {
        self.copy.disc().is_some()
    }

    /// The kind of its rows.
    #[must_use]
    #[inline]
    pub fn kind(&self) -> Kind {
        self.copy.spec().kind
    }

    /// This node's copy of the rows.
    pub(crate) fn copy(&self) -> &TableReplica {
        &self.copy
    }

    pub(crate) fn shared_copy(&self) -> &Arc<TableReplica> {
        &self.copy
    }

    /// The store that holds the copy.
    pub(crate) fn store(&self) -> &Store {
        self.replica.store()
    }

    pub(crate) fn replica(&self) -> &Arc<dyn Replica> {
        &self.replica
    }

    /// The replica that holds the rows, for schema changes.
    ///
    /// # Errors
    /// `NoCopy` for a remote table, whose [`replica`](Self::replica) and ID are those of its placeholder.
    pub(crate) fn replica_here(&self) -> Result<&Arc<dyn Replica>, TableError> {
        self.remote.as_ref().map_or(Ok(&self.replica), |remote| Err(remote.no_copy(self.name())))
    }

    /// Whether what is submitted is answered when the call returns: always, unless other nodes have copies that must agree first.
    #[must_use]
    pub fn answers_at_once(&self) -> bool {
        self.replica.answers_at_once()
    }

    /// This version, for an answer that comes when its caller may have gone.
    pub(crate) fn kept(&self) -> TableVersionRef<'static> {
        TableVersionRef::Kept(self.table.upgrade().expect("a form is used through its table"))
    }

    /// The handle that this is a part of, while anybody has it.
    pub(crate) fn handle(&self) -> Option<Arc<Table>> {
        self.table.upgrade()
    }

    /// Sizes and counts. O(shards) after a write, else O(1). While a commit of thousands of operations is under way they may be those of a
    /// moment before it.
    #[must_use]
    pub fn info(&self) -> TableInfo {
        let (size, expiring) = self.copy.recent_rows();
        TableInfo {
            size,
            memory_bytes: self.copy.recent_memory(),
            disc_bytes: self.copy.is_disc_only().then(|| self.copy.disc_bytes()),
            expiring,
            subscribers: self.feed.count(self.id()),
            expired: self.expired.load(Ordering::Relaxed),
            evicted: self.evicted.load(Ordering::Relaxed),
        }
    }

    /// Rows deleted since the start: because their time had passed, and to keep the table within its bounds.
    pub(crate) fn removed_rows(&self) -> (u64, u64) {
        (self.expired.load(Ordering::Relaxed), self.evicted.load(Ordering::Relaxed))
    }

    /// Rows in the table. O(shards) after a write, else O(1).
    #[must_use]
    pub fn size(&self) -> usize {
        self.copy.len()
    }

    pub(crate) fn mark_dropped(&self) {
        self.dropped.store(true, Ordering::SeqCst);
        // A write that was allowed before must not be answered as if the table were there.
        self.store().begin_schema_epoch(&self.copy);
    }

    pub(crate) fn is_dropped(&self) -> bool {
        self.dropped.load(Ordering::SeqCst)
    }

    /// # Errors
    /// `NoTable` once the table was dropped, `Loading` while its rows come from the disc, `Damaged` when they cannot.
    pub(crate) fn check_exists(&self) -> Result<(), TableError> {
        if self.dropped.load(Ordering::Relaxed) {
            return Err(TableError::NoTable(self.name()));
        }
        if let Some(remote) = &self.remote {
            return Err(remote.no_copy(self.name()));
        }
        self.check_open()
    }

    /// For the caller that gives the rows up: a damaged table will do.
    ///
    /// # Errors
    /// `NoTable`, `Loading`.
    pub(crate) fn check_replaceable(&self) -> Result<(), TableError> {
        match self.check_exists() {
            Err(TableError::Damaged { .. }) => Ok(()),
            answer => answer,
        }
    }

    pub(crate) fn check_writable(&self) -> Result<(), TableError> {
        self.check_exists()?;
        if self.is_read_only() { Err(TableError::ReadOnly(self.name())) } else { Ok(()) }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only.load(Ordering::SeqCst)
    }

    /// A key as the bytes its rows are found by.
    #[must_use]
    pub fn key_bytes(&self, term: &Term) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(24);
        key::encode(term, self.kind().keying(), &mut bytes);
        bytes
    }

    /// As `key_bytes`, for as long as a row is looked for.
    pub(crate) fn key(&self, term: &Term) -> KeyBytes {
        KeyBytes::of(term.into(), self.kind().keying())
    }

    /// The key bytes of a record that fits the schema.
    pub(crate) fn record_key(&self, record: RecordRef<'_>) -> Result<KeyBytes, TableError> {
        let key = self.schema.load().checked_key(record)?;
        Ok(KeyBytes::of(key, self.kind().keying()))
    }

    /// The expiry of a record written now without one of its own.
    pub(crate) fn default_expiry(&self) -> Expiry {
        match self.ttl_ms.load(Ordering::SeqCst) {
            NO_TTL => Expiry::Never,
            ttl_ms => self.expiry_in(ttl_ms),
        }
    }

    /// When a record that is written now without a time to live of its own expires, by the table's `ttl_ms`.
    #[must_use]
    pub fn default_expires_at(&self) -> Option<u64> {
        match self.default_expiry() {
            Expiry::At(at_ms) => Some(at_ms),
            Expiry::Never | Expiry::Keep => None,
        }
    }

    /// The expiry of a record that is to live this long.
    pub(crate) fn expiry_in(&self, ttl_ms: u64) -> Expiry {
        Expiry::At(self.store().now_ms().saturating_add(ttl_ms))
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
