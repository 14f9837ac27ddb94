//! The engine of eventual tables: a [`Replica`] that applies every write locally and returns immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use mnemon_store::memory::{Replication, admit_commit, admit_op};
use mnemon_store::{
    Applied, Check, Commit, CommitResult, Conflicts, Group, GroupId, Holders, NewTable, Occupied, Op,
    OpResult, Precondition, RecordShape, Replica, SchemaChange, Store, StoreError, TableId, TableOp,
    TableReplica, Victims,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::hybrid_clock::HybridClock;
use crate::peers::Peers;
use crate::pieces::Transfers;
use crate::table::{LocalWrite, Locked, PARTITION_SHARDS, SHARDS, Shard, Table};
use crate::writing::{Before, check};

pub(crate) type Tables = BTreeMap<TableId, Arc<Table>>;

/// Looks up a table by its cluster-wide number.
pub(crate) fn numbered(tables: &Tables, number: u32) -> Option<&Table> {
    tables.get(&TableId::of_group(GroupId::EVENTUAL, number)).map(|table| &**table)
}

/// This node's replica of the eventual tables that share a placement: all unpartitioned tables, or one
/// partition.
pub struct EventualReplica {
    pub(crate) store: Store,
    pub(crate) clock: HybridClock,
    /// This node's member ID in the main group.
    pub(crate) node: u64,
    pub(crate) name: String,
    pub(crate) tables: ArcSwap<Tables>,
    /// The number of shards of each table.
    shard_count: usize,
    pub(crate) peers: Arc<Peers>,
    /// Notified when there are local writes to send.
    pub(crate) news: Notify,
    /// Held while the pending writes of all tables are collected, so that the collected set is complete. Between
    /// collections it contains the writes of an inline collection that could not finish.
    pub(crate) collecting: Mutex<Vec<LocalWrite>>,
    /// Local writes are refused while this is above 0.
    pub(crate) pauses: AtomicUsize,
    /// Whether the cluster time is still unknown. Until it is known, the store uses this node's own clock,
    /// whose time must not advance the hybrid clock.
    pub(crate) awaits_time: AtomicBool,
    pub(crate) transfers: Transfers,
}

impl EventualReplica {
    /// Creates a replica without tables on an empty store. `node` is this node's member ID in the main group.
    /// `start` is the start number, which identifies this run and must be unique across all nodes and
    /// restarts.
    #[must_use]
    pub fn new(store: Store, node: u64, name: String, start: u64) -> Self {
        Self {
            store,
            clock: HybridClock::new(node),
            node,
            name,
            tables: ArcSwap::default(),
            shard_count: SHARDS,
            peers: Arc::new(Peers::new(start)),
            news: Notify::new(),
            collecting: Mutex::default(),
            pauses: AtomicUsize::new(0),
            awaits_time: AtomicBool::new(false),
            transfers: Transfers::default(),
        }
    }

    /// Configures a new replica to hold one of many partitions, whose tables need fewer shards.
    #[must_use]
    pub fn for_partition(mut self) -> Self {
        self.shard_count = PARTITION_SHARDS;
        self
    }

    /// Refuses local writes until [`begin_time`](Self::begin_time) sets the cluster time. The hybrid clock
    /// never goes back, so if this node's clock were ahead, a single write would make the other nodes reject
    /// all its later writes too.
    pub fn expect_time(&self) {
        self.awaits_time.store(true, Ordering::SeqCst);
    }

    /// Initializes the store's time from the cluster time.
    pub fn begin_time(&self, time_ms: u64) {
        self.store.time().begin_at(time_ms);
        self.awaits_time.store(false, Ordering::SeqCst);
    }

    /// Whether there are any tables.
    #[must_use]
    pub fn is_used(&self) -> bool {
        !self.tables.load().is_empty()
    }

    /// Schedules anti-entropy with all peers. Call it periodically and whenever rows may be missing.
    pub fn compare_with_all(&self) {
        self.peers.schedule_repair_with_all();
    }

    /// The peers that have not confirmed all local writes.
    #[must_use]
    pub fn lagging(&self) -> Vec<u64> {
        self.collect();
        self.peers.lagging()
    }

    pub(crate) fn table(&self, id: TableId) -> Result<Arc<Table>, StoreError> {
        self.tables.load().get(&id).cloned().ok_or(StoreError::NoTable(id))
    }

    /// Looks up a table by its cluster-wide number.
    #[cfg(test)]
    pub(crate) fn table_numbered(&self, number: u32) -> Option<Arc<Table>> {
        self.table(TableId::of_group(GroupId::EVENTUAL, number)).ok()
    }

    /// The number of deleted keys whose tombstones are still retained.
    #[cfg(test)]
    pub(crate) fn tombstone_count(&self) -> usize {
        let tables = self.tables.load();
        let keys = tables
            .values()
            .flat_map(|table| (0..table.shard_count()).map(|shard| table.lock(shard).known.len()));
        let rows: usize = self.store.copies().iter().map(|copy| copy.len()).sum();
        keys.sum::<usize>() - rows
    }

    /// Flags the table as having writes to replicate, and wakes the senders. Must be called before the
    /// write's timestamp is taken.
    pub(crate) fn flag_pending_writes(&self, table: &Table) {
        if table.flag_pending_writes() {
            self.news.notify_waiters();
        }
    }

    fn create(&self, new: &NewTable, shape: Option<&RecordShape>) -> Result<TableId, StoreError> {
        let number = new.number.ok_or_else(|| StoreError::Exists(new.name.clone()))?;
        let id = TableId::of_group(GroupId::EVENTUAL, number);
        let create = SchemaChange::create(id, new.spec.clone());
        let define = SchemaChange::Define { table: id, definition: new.definition.clone() };
        let indexes =
            new.indexes.iter().map(|index| SchemaChange::AddIndex { table: id, index: index.clone() });
        for change in [create].into_iter().chain(indexes).chain([define]) {
            self.store.change_schema(&change)?;
        }
        let copy = self.store.copy(id)?;
        self.tables.rcu(|tables| {
            let mut tables = Tables::clone(tables);
            tables.insert(id, Arc::new(Table::new(copy.clone(), shape.cloned(), self.shard_count)));
            tables
        });
        // Peers may already have rows of this table, so schedule anti-entropy.
        self.peers.schedule_repair_with_all();
        self.news.notify_waiters();
        Ok(id)
    }

    fn drop_table(&self, id: TableId) -> Result<(), StoreError> {
        self.tables.rcu(|tables| {
            let mut tables = Tables::clone(tables);
            tables.remove(&id);
            tables
        });
        self.store.change_schema(&SchemaChange::Drop { table: id })
    }

    fn write(
        &self,
        id: TableId,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<OpResult, StoreError> {
        let tables = self.tables.load();
        let Some(table) = tables.get(&id) else { return Err(StoreError::NoTable(id)) };
        let Some(key) = op.key().filter(|_| !op.is_read()) else {
            if op.is_read() {
                return self.store.commit_prepared(&table.copy, given, time_ms, op);
            }
            return self.write_all(table, given, time_ms, op);
        };
        check(id, op)?;
        let _reservation =
            admit_op(&self.store, &table.copy, op, Replication::Eventual(&|| self.peers.names()))?;
        let hash = table.hash(key);
        let mut shard = table.lock_key(hash);
        self.check_takes_writes()?;
        let mut locked = Locked::with_hash(table, key, hash, &mut shard);
        let before = self.begin(&mut locked, time_ms, op, None)?;
        let single = self.store.commit_prepared(&table.copy, given, time_ms, op)?;
        self.note(&mut locked, op, &single.1, (time_ms, single.0), before);
        Ok(single)
    }

    /// Runs an operation on a whole table.
    fn write_all(
        &self,
        table: &Table,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> Result<OpResult, StoreError> {
        check(table.copy.id(), op)?;
        let mut shards: Vec<_> = (0..table.shard_count()).map(|number| table.lock(number)).collect();
        self.check_takes_writes()?;
        let single = self.store.commit_prepared(&table.copy, given, time_ms, op)?;
        self.record_clear(table, shards.iter_mut().map(|shard| &mut **shard), time_ms);
        Ok(single)
    }

    fn record_clear<'s>(&self, table: &Table, shards: impl Iterator<Item = &'s mut Shard>, time_ms: u64) {
        self.flag_pending_writes(table);
        let timestamp = self.clock.tick(time_ms);
        table.clear_before(timestamp);
        let mut last = None;
        for shard in shards {
            table.clear_shard(shard);
            last = Some(shard);
        }
        if let Some(shard) = last {
            let table = table.number();
            shard.news.push(LocalWrite { table, key: None, timestamp, names: None, is_invalidation: false });
        }
    }

    /// Commits several operations atomically on this node. Other nodes apply them key by key.
    fn commit_multiple(&self, commit: &Commit<'_>) -> Result<Applied, StoreError> {
        let is_of_rows =
            |check: &&Check<'_>| !matches!(check, Check::Schema { .. } | Check::SchemaEpoch { .. });
        if let Some(read) = commit.checks.iter().find(is_of_rows) {
            return Err(StoreError::Eventual(read.table()));
        }
        let tables = self.tables.load_full();
        // Lock shards in a fixed order to avoid deadlocks.
        let mut spots: BTreeSet<(TableId, usize)> = BTreeSet::new();
        for TableOp { table: id, op } in &commit.ops {
            check(*id, op)?;
            let table = tables.get(id).ok_or(StoreError::NoTable(*id))?;
            match op.key() {
                _ if op.is_read() => {}
                Some(key) => drop(spots.insert((*id, table.shard_of(key)))),
                None => spots.extend((0..table.shard_count()).map(|shard| (*id, shard))),
            }
        }
        let _reservation = admit_commit(&self.store, commit, Replication::Eventual(&|| self.peers.names()))?;
        let lock = |(id, shard)| Some(((id, shard), tables.get(&id)?.lock(shard)));
        let mut shards: Shards<'_> = spots.into_iter().filter_map(lock).collect();
        if !shards.is_empty() {
            self.check_takes_writes()?;
        }
        let mut befores = Vec::new();
        // Row lengths after the preceding operations.
        let mut lengths: BTreeMap<(TableId, &[u8]), usize> = BTreeMap::new();
        for TableOp { table, op } in &commit.ops {
            let (Some(mut locked), Some(key)) = (locked(&tables, &mut shards, *table, op), op.key()) else {
                befores.push(Before::ANYTHING);
                continue;
            };
            let earlier = lengths.get(&(*table, key)).copied();
            let before = self.begin(&mut locked, commit.time_ms, op, earlier)?;
            lengths.insert((*table, key), before.length);
            befores.push(before);
        }
        let applied = self.store.commit(commit)?;
        let at = (commit.time_ms, applied.clock);
        for ((TableOp { table, op }, outcome), before) in
            commit.ops.iter().zip(&applied.outcomes).zip(befores)
        {
            if let Some(mut locked) = locked(&tables, &mut shards, *table, op) {
                self.note(&mut locked, op, outcome, at, before);
            } else if let (Op::Clear, Some(cleared)) = (op, tables.get(table)) {
                let of_table = shards.range_mut((*table, 0)..(*table, cleared.shard_count()));
                self.record_clear(cleared, of_table.map(|(_, shard)| &mut **shard), commit.time_ms);
            }
        }
        Ok(applied)
    }
}

/// Locked shards, by table and shard number.
type Shards<'t> = BTreeMap<(TableId, usize), MutexGuard<'t, Shard>>;

/// The key that an operation writes. Its shard must be in `shards`.
fn locked<'s>(
    tables: &'s Tables,
    shards: &'s mut Shards<'_>,
    id: TableId,
    op: &'s Op<'_>,
) -> Option<Locked<'s>> {
    let (table, key) = (tables.get(&id)?, op.key().filter(|_| !op.is_read())?);
    let shard = shards.get_mut(&(id, table.shard_of(key)))?;
    Some(Locked::new(table, key, shard))
}

impl Replica for EventualReplica {
    fn store(&self) -> &Store {
        &self.store
    }

    fn commit(&self, commit: &Commit<'_>) -> CommitResult<Result<Applied, StoreError>> {
        CommitResult::Ready(self.commit_multiple(commit))
    }

    fn commit_prepared(
        &self,
        copy: &TableReplica,
        given: Precondition<'_>,
        time_ms: u64,
        op: &Op<'_>,
    ) -> CommitResult<Result<OpResult, StoreError>> {
        CommitResult::Ready(self.write(copy.id(), given, time_ms, op))
    }

    fn tombstone_bytes(&self, table: TableId) -> u64 {
        self.table(table).map_or(0, |table| table.horizon.counted_bytes.load(Ordering::Relaxed))
    }

    fn limit_tombstones(&self, table: TableId, limit: Option<(u64, Victims)>) {
        if let Ok(table) = self.table(table) {
            *table.horizon.limit.lock() = limit;
        }
    }

    /// Refuses every change except dropping a table, because the main group decides the schema.
    fn change_schema(&self, change: &SchemaChange) -> CommitResult<Result<(), StoreError>> {
        CommitResult::Ready(match change {
            SchemaChange::Drop { table } => self.drop_table(*table),
            other => Err(StoreError::Eventual(other.table())),
        })
    }
}

impl Group for EventualReplica {
    fn holders(&self) -> Holders {
        Holders { leader: None, voters: Vec::new(), followers: self.peers.names() }
    }

    /// Creates the table immediately and only locally. The main group triggers this on every node.
    fn reserve_table(&self, table: NewTable) -> CommitResult<Result<TableId, StoreError>> {
        CommitResult::Ready(self.create(&table, None))
    }

    fn reserve_records(
        &self,
        table: NewTable,
        shape: RecordShape,
    ) -> CommitResult<Result<TableId, StoreError>> {
        CommitResult::Ready(self.create(&table, Some(&shape)))
    }

    fn extend_records(&self, table: TableId, shape: RecordShape, begin: &dyn Fn()) {
        if let Ok(table) = self.table(table) {
            self.extend_table(&table, shape, begin);
        }
    }

    fn vacated(&self, _: TableId, _: bool) -> Pin<Box<dyn Future<Output = Result<(), StoreError>> + Send>> {
        Box::pin(async { Ok(()) })
    }

    fn copied(
        &self,
        wanted: Option<usize>,
        within: Option<Duration>,
    ) -> Pin<Box<dyn Future<Output = usize> + Send>> {
        self.collect();
        Box::pin(self.peers.clone().wait_for_confirmations(self.peers.end(), wanted, within))
    }

    fn awaits_first_rows(&self) -> bool {
        let incomplete = self.incomplete();
        !incomplete.is_empty()
            && incomplete.len() == self.peers.names().len()
            && !incomplete.iter().any(|peer| self.has_loaded_from(*peer))
    }

    fn conflicts(&self, table: TableId) -> Option<Conflicts> {
        Some(self.table(table).ok()?.lost.lock().listed())
    }

    fn answer_reservation(&self, _: TableId, _: Option<Occupied>) {}
}
