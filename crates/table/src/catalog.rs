//! The catalog: a node's tables by name, and their schema changes.

mod alteration;
mod backpressure;
mod bulk_load;
mod changes;
mod cleanup;
mod collations;
mod commits;
mod competing_creation;
mod copy_change;
mod cut;
mod defaults;
mod dropping;
mod eventual;
mod eventual_partitions;
mod fencing;
mod goal;
mod groups;
mod indexes;
mod jobs;
mod layout_changes;
mod lifecycle;
mod lost_partitions;
mod maintenance;
mod memory_limit;
mod migration;
mod missing_tables;
mod moving;
mod name_conflicts;
mod names;
mod opened;
mod partition_lease;
mod partition_lifecycle;
mod partition_settings;
mod partitioned_tables;
mod partitions;
mod placeholders;
mod placer;
mod placing;
mod read_hints;
mod remote;
mod reservation;
mod restored_layout;
mod settings;
mod snapshot;
mod storage;
mod submission;
mod switching;
mod unknown_names;

pub use bulk_load::BulkLoad;
pub use changes::TableChange;
pub use copy_change::CopyChange;
pub use cut::{Cut, CutRows, CutTable};
pub use eventual_partitions::{EventualPartition, PartitionReplica};
pub(crate) use fencing::FencePurpose;
pub(crate) use migration::StagingStep;
pub use migration::{LayoutChange, RestoreInto, RowReplacement};
pub use missing_tables::MissingTable;
pub(crate) use moving::RowMapping;
pub use partitioned_tables::{check_whole, table_of_partition};
pub(crate) use partitions::{NOT_IN_PARTITIONS, TEXT_KEY};
pub use partitions::{PARTITIONS_MAX, PartitionLayout, Partitioned, SLOTS, partition_number, slot};
pub(crate) use placeholders::{MAIN, PARTITIONS};
pub use placer::{GroupPlace, Placer, Placing, Redundancy};
pub use snapshot::{CatalogSnapshot, Pages, TableSnapshot};
pub use storage::StorageController;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use imbl::HashMap;
use mnemon_derive::ThreadSafe;
use mnemon_store::{
    Clock, CommitResult, Durability, Group, LocalReplica, Recovered, Replica, SchemaChange, Sink, Store,
    StoreConfig, TableId,
};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::backup_handler::BackupHandlerCell;
use crate::diagnostics::Diagnostics;
use crate::error::{TableError, describe_stored_table};
use crate::feed::Feed;
use crate::loading::Loads;
use crate::router::Router;
use crate::schema::{AttributeType, Placement, Schema};
use crate::table::{Shared, Table};
use crate::table_version::TableVersion;
use crate::transaction::RetryQueues;
use changes::Changes;
use groups::Groups;
use maintenance::NextRemoval;
use mnemon_store::Kind;
use moving::Moved;
use placeholders::Places;

/// The number of numbered databases, as in Redis's default configuration.
pub const DATABASES: usize = 16;

/// The default durability of new tables, including `db0`…`db15`. `None` means RAM only.
pub type DefaultStorage = Option<Durability>;

/// Tables by name. This is a persistent map: an update shares most entries with the previous version, so
/// creating a table stays cheap with thousands of tables.
pub(crate) type Tables = HashMap<String, Arc<Table>>;

/// The tables that this node knows, both local and replicated.
#[derive(ThreadSafe)]
pub struct Catalog {
    /// The engine of this node's local tables.
    pub(crate) replica: Arc<dyn Replica>,
    groups: Groups,
    group_hash_seed: Mutex<[u64; 4]>,
    /// Whether this node belongs to any replication group.
    has_groups: AtomicBool,
    /// False until this node has caught up with its replication groups after starting.
    are_groups_loaded: AtomicBool,
    /// Whether any table is stored on only a subset of the nodes.
    has_placeholders: AtomicBool,
    places: Mutex<Places>,
    /// Whether any database is partitioned.
    has_partitions: AtomicBool,
    partitioned: ArcSwap<BTreeMap<usize, Arc<Partitioned>>>,
    partitioned_tables: ArcSwap<BTreeMap<String, Arc<Partitioned>>>,
    /// This node's replica of the eventual tables.
    eventual: OnceLock<Arc<dyn Group>>,
    /// Names reserved for replicated tables that are being created.
    reserved: Mutex<BTreeSet<String>>,
    feed: Arc<Feed>,
    tables: ArcSwap<Tables>,
    /// Held while `tables` is changed.
    tables_lock: Mutex<()>,
    /// Held while a replication group's schema change is applied to this catalog. Each group applies its
    /// changes on its own thread, so they would otherwise race.
    following: Mutex<()>,
    /// Counts changes of `tables`.
    changes: watch::Sender<u64>,
    databases: [OnceLock<Arc<Table>>; DATABASES],
    next_id: AtomicU32,
    /// Serializes schema changes. An async mutex, so that waiting does not block a worker thread.
    pub(crate) changing: tokio::sync::Mutex<()>,
    in_progress: Changes,
    next_removal: NextRemoval,
    memory_limit: memory_limit::MemoryLimit,
    /// Tables whose rows have moved. The old rows are kept for open snapshots.
    moved: Mutex<Vec<Moved>>,
    pub(crate) retry_queues: Arc<RetryQueues>,
    pub(crate) router: Arc<Router>,
    default_storage: DefaultStorage,
    default_placement: OnceLock<Placement>,
    controller: OnceLock<Weak<dyn StorageController>>,
    pub(crate) reading: Loads,
    pub(crate) backup_handler: BackupHandlerCell,
    /// Number of transaction attempts that ended in a conflict.
    pub(crate) conflicts: AtomicU64,
    /// Measurements for operators.
    pub diagnostics: Arc<Diagnostics>,
}

impl Catalog {
    /// An empty catalog whose tables live on this node only.
    #[must_use]
    pub fn local(clock: Box<dyn Clock>) -> Self {
        Self::with_replica(StoreConfig::new(clock), |config| Arc::new(LocalReplica::new(Store::new(config))))
    }

    /// Creates a catalog from a store recovered from disk. `recover` receives the empty store and returns the
    /// tables to add to the catalog. `default` is the storage of new tables, and of `db0`…`db15` on first
    /// use.
    ///
    /// # Errors
    /// Any error from `recover`, and `BadSchema` for an unreadable definition.
    ///
    /// `recover` may leave rows to be loaded later; see [`Catalog::load`].
    pub fn recovered<E: From<TableError>>(
        config: StoreConfig,
        default: DefaultStorage,
        recover: impl FnOnce(&Store) -> Result<Vec<Recovered>, E>,
    ) -> Result<Self, E> {
        let mut tables = Ok(Vec::new());
        let mut catalog = Self::with_replica(config, |config| {
            let store = Store::new(config);
            tables = recover(&store);
            Arc::new(LocalReplica::new(store))
        });
        catalog.default_storage = default;
        for Recovered { table, definition, .. } in tables? {
            catalog.adopt(table, &definition)?;
        }
        catalog.begin_loading();
        Ok(catalog)
    }

    /// Adds a table that already exists in the store.
    fn adopt(&self, id: TableId, definition: &[u8]) -> Result<(), TableError> {
        self.next_id.fetch_max(id.0 + 1, Ordering::SeqCst);
        if definition.is_empty() {
            // The table's creation never completed, so it was never acknowledged to a client.
            return Ok(self.store().drop_copy(id)?);
        }
        let schema: Schema = serde_json::from_slice(definition).map_err(|cause| {
            let table = describe_stored_table(id, definition);
            TableError::BadSchema(format!("cannot decode the stored schema of {table}: {cause}"))
        })?;
        let name = schema.name().to_owned();
        let copy = self.store().copy(id)?;
        indexes::align_after_restart(self.store(), &copy, &schema)?;
        // A stored placement other than `Local` means that a replicated table was about to replace this local
        // one. In that case, wait for the replicated table's rows.
        copy.await_rows(*schema.placement() != Placement::Local);
        let table = Table::new(schema, copy, self.replica.clone(), self.shared());
        if let Some(place) = self.databases.get(id.0 as usize) {
            // The database has not been used yet, so the cell is empty.
            let _ = place.set(table);
            return Ok(());
        }
        self.show(|tables| tables.insert(name, table));
        Ok(())
    }

    /// Creates an empty catalog on the engine returned by `engine`. The configuration passed to `engine`
    /// includes the subscription sink.
    pub fn with_replica(
        mut config: StoreConfig,
        engine: impl FnOnce(StoreConfig) -> Arc<dyn Replica>,
    ) -> Self {
        let feed = Arc::new(Feed::default());
        config.sink = Some(feed.clone() as Arc<dyn Sink>);
        Self {
            group_hash_seed: Mutex::new(config.hash_seed),
            replica: engine(config),
            groups: Groups::default(),
            has_groups: AtomicBool::new(false),
            are_groups_loaded: AtomicBool::new(true),
            has_placeholders: AtomicBool::new(false),
            places: Mutex::default(),
            has_partitions: AtomicBool::new(false),
            partitioned: ArcSwap::default(),
            partitioned_tables: ArcSwap::default(),
            eventual: OnceLock::new(),
            reserved: Mutex::default(),
            feed,
            tables: ArcSwap::default(),
            tables_lock: Mutex::default(),
            following: Mutex::default(),
            changes: watch::channel(0).0,
            databases: [const { OnceLock::new() }; DATABASES],
            // The first IDs are reserved for the databases, regardless of the order in which they are first
            // used.
            next_id: AtomicU32::new(DATABASES as u32),
            changing: tokio::sync::Mutex::new(()),
            in_progress: Changes::default(),
            next_removal: NextRemoval::default(),
            memory_limit: Default::default(),
            moved: Mutex::default(),
            retry_queues: Arc::default(),
            router: Arc::default(),
            default_storage: None,
            default_placement: OnceLock::new(),
            controller: OnceLock::new(),
            reading: Loads::default(),
            backup_handler: BackupHandlerCell::default(),
            conflicts: AtomicU64::new(0),
            diagnostics: Arc::default(),
        }
    }

    /// Returns handles to the subscription feed, retry queues and router, which all tables share.
    fn shared(&self) -> Shared {
        (self.feed.clone(), self.retry_queues.clone(), self.router.clone())
    }

    /// The store that holds the rows.
    pub(crate) fn store(&self) -> &Store {
        self.replica.store()
    }

    /// The store of this node's local tables. For the owner of the data directory only; other code goes
    /// through the catalog and its tables.
    #[must_use]
    pub fn local_store(&self) -> &Store {
        self.store()
    }

    /// Number of transaction attempts retried after a conflict since startup.
    #[must_use]
    pub fn conflicts(&self) -> u64 {
        self.conflicts.load(Ordering::Relaxed)
    }

    /// Looks up a user table or one of `db0`…`db15` by name.
    ///
    /// # Errors
    /// `NoTable`; `NoCopy` if the table is stored only on other nodes.
    pub fn table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        if self.remote_group(name).is_some() {
            return Err(self.absence(name));
        }
        if let Some(table) = self.tables.load().get(name) {
            return Ok(table.clone());
        }
        match database_number(name) {
            Some(number) => Ok(self.database(number).clone()),
            None => Err(self.absence(name)),
        }
    }

    /// Returns the error for a table that this node does not have: `NoCopy` if other nodes store it,
    /// `Loading` if this node is still waiting for its replication groups, and otherwise `NoTable`.
    #[must_use]
    pub fn absence(&self, name: &str) -> TableError {
        match self.remote_group(name) {
            Some(group) => self.no_copy(name, group),
            None if self.awaits_groups() => TableError::Loading { table: name.to_owned(), percent: 0 },
            None => TableError::NoTable(name.to_owned()),
        }
    }

    /// Returns a numbered database, creating it on first use. Its keys are raw bytes, and its values are
    /// strings and collections.
    ///
    /// # Panics
    /// When `number` is not less than [`DATABASES`].
    pub fn database(&self, number: usize) -> &Arc<Table> {
        self.databases[number].get_or_init(|| {
            let schema = self.database_schema(number);
            self.create_database(number, &schema).unwrap_or_else(|_| {
                // The log rejects writes, so commits on the database will fail, but it can still be read.
                drop(self.store().create(TableId(number as u32), schema.copy_spec()));
                self.database_handle(number, schema)
            })
        })
    }

    fn database_schema(&self, number: usize) -> Schema {
        self.schema(format!("db{number}"))
            .placement(Placement::Local)
            .attribute("key", AttributeType::Any)
            .attribute("value", AttributeType::Any)
            .kind(Kind::Set)
            .build()
            .expect("the fixed schema of db0…db15 is valid")
    }

    /// Creates a numbered database in the store.
    ///
    /// # Errors
    /// `DiscFull`, `Store`: the database was not created.
    fn create_database(&self, number: usize, schema: &Schema) -> Result<Arc<Table>, TableError> {
        let table = TableId(number as u32);
        let definition = definition(schema)?;
        let create = SchemaChange::Create { table, spec: schema.copy_spec() };
        for change in [create, SchemaChange::Define { table, definition }] {
            // No need to wait for the sync: this entry precedes the database's first commit in the log.
            if let CommitResult::Ready(Err(refused)) = self.replica.change_schema(&change) {
                self.discard_undefined_table(table);
                return Err(refused.into());
            }
        }
        Ok(self.database_handle(number, schema.clone()))
    }

    fn database_handle(&self, number: usize, schema: Schema) -> Arc<Table> {
        let copy = self.store().copy(TableId(number as u32));
        let copy = copy.expect("the caller created the database, and databases are never dropped");
        Table::new(schema, copy, self.replica.clone(), self.shared())
    }

    /// Returns the numbered database with this table ID.
    #[must_use]
    pub fn database_of(&self, table: TableId) -> Option<&Arc<Table>> {
        self.databases.get(database_index(table))?.get()
    }

    /// Creates all numbered databases up front, so that no client has to wait for one to be logged. Call this
    /// on nodes with a log, after attaching the log to the store.
    ///
    /// # Errors
    /// `DiscFull` or `Store` if the log rejects writes.
    pub fn make_databases(&self) -> Result<(), TableError> {
        // Skip existing databases, so that a node with a full disk can still start and serve reads.
        for (number, place) in self.databases.iter().enumerate().filter(|(_, place)| place.get().is_none()) {
            let made = self.create_database(number, &self.database_schema(number))?;
            // Nothing else creates databases before the node has started.
            let _ = place.set(made);
        }
        Ok(())
    }

    /// The numbered databases that have been used.
    pub fn databases(&self) -> impl Iterator<Item = (usize, &Arc<Table>)> {
        self.databases.iter().enumerate().filter_map(|(number, table)| Some((number, table.get()?)))
    }

    /// The user tables, sorted by name.
    #[must_use]
    pub fn user_tables(&self) -> Vec<Arc<Table>> {
        let mut tables: Vec<_> = self.tables.load().values().cloned().collect();
        tables.sort_by_cached_key(|table| table.name());
        tables
    }

    /// All tables: the databases in use, then the user tables.
    #[must_use]
    pub fn tables(&self) -> Vec<Arc<Table>> {
        self.databases().map(|(_, table)| table.clone()).chain(self.user_tables()).collect()
    }

    /// Updates the table map and notifies watchers.
    pub(crate) fn show(&self, change: impl FnOnce(&mut Tables) -> Option<Arc<Table>>) {
        let _showing = self.tables_lock.lock();
        let mut tables = Tables::clone(&self.tables.load());
        change(&mut tables);
        self.tables.store(Arc::new(tables));
        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Returns a receiver that is notified when tables are created, dropped or replaced. Notifications may be
    /// coalesced; call [`tables`](Self::tables) for the current set.
    #[must_use]
    pub fn watch_tables(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(crate) fn user_table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let table = self.alterable_table(name)?;
        table.check_exists()?;
        Ok(table)
    }

    fn alterable_table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        check_whole(name)?;
        // Check the name first, because a partitioned database is not a table of this node.
        let table = if database_number(name).is_some() { None } else { Some(self.table(name)?) };
        table.filter(|table| !table.is_database()).ok_or_else(|| {
            let cause = "the schema of the databases db0…db15 is fixed; create a separate table instead";
            TableError::Unsupported { table: name.to_owned(), cause }
        })
    }
}

/// Serializes a schema into the definition that the store persists for recovery.
fn definition(schema: &Schema) -> Result<Vec<u8>, TableError> {
    serde_json::to_vec(schema).map_err(|cause| TableError::BadSchema(cause.to_string()))
}

/// The index in `databases` for a table ID. A database has the same table number in every store.
fn database_index(table: TableId) -> usize {
    table.number() as usize
}

/// Whether this is the ID of one of `db0`…`db15`, as opposed to a partition or a user table.
pub(crate) fn is_numbered(table: TableId) -> bool {
    database_index(table) < DATABASES
}

/// Parses the number from `db0`…`db15`. These names are reserved.
#[must_use]
pub fn database_number(name: &str) -> Option<usize> {
    let number = name.strip_prefix("db")?;
    let canonical = number == "0" || !number.starts_with('0');
    number.parse().ok().filter(|number| canonical && *number < DATABASES)
}

impl TableVersion {
    /// Returns the next schema version, which is greater than any version a transaction may have recorded.
    pub(crate) fn next_schema_version(&self) -> u64 {
        self.copy().schema_version().max(self.schema().version()) + 1
    }

    /// Whether this is one of `db0`…`db15` itself, as opposed to a partition or a user table.
    pub(crate) fn is_numbered(&self) -> bool {
        is_numbered(self.id())
    }
}

impl std::fmt::Debug for Catalog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Catalog")
            .field("tables", &self.tables.load().keys().collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}
