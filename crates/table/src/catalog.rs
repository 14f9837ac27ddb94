//! The catalog, which owns the parts of a node's tables, and is the entry point for all other crates.

mod cluster;
mod durability;
mod loading;
mod maintenance;
mod statistics;
mod submission;

pub use durability::WriteMark;
pub use loading::{TableDamage, TableLoading};
pub use maintenance::Maintenance;
pub(crate) use submission::CommitTables;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::Guard;
use mnemon_derive::ThreadSafe;
use mnemon_store::{Clock, ClockStatus, LocalReplica, Recovered, Replica, Store, StoreConfig, TableId};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::admin::{Admin, DefaultCopies, Definitions};
use crate::backup_handler::BackupHandlerCell;
use crate::boxed::Boxed;
use crate::diagnostics::Diagnostics;
use crate::directory::{
    DATABASE_NAMES, DefaultStorage, Directory, Groups, LocalGroup, Partitioned, SharedDirectory,
};
use crate::error::TableError;
use crate::router::Router;
use crate::schema::{SchemaBuilder, Storage};
use crate::table::Table;
use loading::Loads;

/// The tables that this node knows, both local and replicated.
///
/// [`directory`](Self::directory) locates them, [`admin`](Self::admin) changes them, and
/// [`router`](Self::router) sends requests to them.
#[derive(ThreadSafe)]
pub struct Catalog {
    pub(crate) local: Arc<LocalGroup>,
    pub(crate) directory: Arc<SharedDirectory>,
    pub(crate) router: Arc<Router>,
    admin: Arc<Admin>,
    maintenance: Arc<Maintenance>,
    loads: Loads,
    group_hash_seed: Mutex<[u64; 4]>,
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
        let catalog = Self::new(config, default, |config| {
            let store = Store::new(config);
            tables = recover(&store);
            Arc::new(LocalReplica::new(store))
        });
        let mut writer = catalog.directory.write();
        for Recovered { table, definition, .. } in tables? {
            if let Some(table) = catalog.local.adopt(table, &definition)? {
                writer.set_replica(&table.name(), Some(table));
            }
        }
        drop(writer);
        catalog.begin_loading();
        Ok(catalog)
    }

    /// Creates an empty catalog on the engine returned by `engine`. The configuration passed to `engine`
    /// includes the subscription sink.
    pub fn with_replica(config: StoreConfig, engine: impl FnOnce(StoreConfig) -> Arc<dyn Replica>) -> Self {
        Self::new(config, None, engine)
    }

    fn new(
        config: StoreConfig,
        default: DefaultStorage,
        engine: impl FnOnce(StoreConfig) -> Arc<dyn Replica>,
    ) -> Self {
        let group_hash_seed = Mutex::new(config.hash_seed);
        let local = Arc::new(LocalGroup::new(config, default, engine));
        let directory = Arc::new(SharedDirectory::new(local.clone()));
        Self {
            diagnostics: local.router.diagnostics.clone(),
            router: local.router.clone(),
            admin: Admin::new(directory.clone()),
            maintenance: Maintenance::new(directory.clone()),
            local,
            directory,
            loads: Loads::default(),
            group_hash_seed,
            backup_handler: BackupHandlerCell::default(),
            conflicts: AtomicU64::new(0),
        }
    }

    /// The tables and their locations at this moment. Takes no lock. Load it once for several related questions, and
    /// again after a wait.
    #[must_use]
    #[inline]
    pub fn directory(&self) -> Guard<Arc<Directory>> {
        self.directory.load()
    }

    /// Creates, alters, moves and drops tables.
    #[must_use]
    pub fn admin(&self) -> &Arc<Admin> {
        &self.admin
    }

    /// Whether the table is moving, so that operations on it may need a retry.
    #[must_use]
    #[inline]
    pub fn is_moving(&self, name: &str) -> bool {
        self.router.moves.has(name)
    }

    /// Whether any table is moving. Costs one memory load.
    #[must_use]
    #[inline]
    pub fn has_moving_tables(&self) -> bool {
        self.router.moves.has_any()
    }

    /// The router for requests on this catalog's tables.
    #[must_use]
    pub fn router(&self) -> &Arc<Router> {
        &self.router
    }

    /// The background work on this node's rows.
    #[must_use]
    pub fn maintenance(&self) -> &Maintenance {
        &self.maintenance
    }

    /// The replication groups of which this node has replicas now.
    #[must_use]
    pub fn groups(&self) -> Groups {
        self.directory().groups.clone()
    }

    /// Returns the handle of a table or database, wherever its rows are, as far as this node knows.
    ///
    /// # Errors
    /// `NoTable`; `Loading` if this node is starting and does not know the name yet.
    pub fn get(&self, name: &str) -> Result<Arc<Table>, TableError> {
        self.directory.get(name)
    }

    /// Like [`get`](Self::get), but catches up with the cluster if the name is unknown, and fetches the current
    /// schema of a remote table.
    ///
    /// # Errors
    /// Same as `get`; `Unsupported` for a partitioned database; `NoQuorum` without a quorum of the main group if the
    /// name is unknown, or when no node that has the table can be reached.
    pub fn open<'f>(&'f self, name: &'f str) -> Boxed<'f, Arc<Table>> {
        self.directory.open(name)
    }

    /// Catches up with the main group if the name [is unknown](Directory::is_unknown), so that `NoTable` from the next
    /// lookup is certain.
    ///
    /// # Errors
    /// Same as [`Router::catch_up_on_tables`].
    pub async fn catch_up_if_unknown(&self, name: &str) -> Result<(), TableError> {
        self.directory.catch_up_if_unknown(name).await
    }

    /// Returns a receiver that is notified when the directory changes. Notifications may be coalesced.
    #[must_use]
    pub fn watch_tables(&self) -> watch::Receiver<u64> {
        self.directory.watch()
    }

    /// Whether replicated tables may exist. Costs one memory load.
    #[must_use]
    #[inline]
    pub fn has_groups(&self) -> bool {
        self.directory.has_groups()
    }

    /// Whether there may be tables without a replica on this node. Costs one memory load.
    #[must_use]
    #[inline]
    pub fn has_remote_tables(&self) -> bool {
        self.directory.has_placeholders()
    }

    /// Returns a numbered database's partitioning, if it is partitioned.
    #[must_use]
    #[inline]
    pub fn partitioned(&self, database: usize) -> Option<Arc<Partitioned>> {
        if self.has_remote_tables() {
            self.directory().partitions_of(DATABASE_NAMES.get(database)?)
        } else {
            None
        }
    }

    /// Returns a numbered database, creating it on first use. Its keys are raw bytes, and its values are
    /// strings and collections.
    ///
    /// # Panics
    /// When `number` is not less than [`DATABASES`](crate::DATABASES).
    #[must_use]
    #[inline]
    pub fn database(&self, number: usize) -> &Arc<Table> {
        self.local.database(number)
    }

    /// Returns the numbered database with this table ID.
    #[must_use]
    pub fn database_of(&self, table: TableId) -> Option<&Arc<Table>> {
        self.local.database_of(table)
    }

    /// The numbered databases that have been used.
    pub fn databases(&self) -> impl Iterator<Item = (usize, &Arc<Table>)> {
        self.local.databases()
    }

    /// Creates all numbered databases up front, so that no client has to wait for one to be logged. Call this
    /// on nodes with a log, after attaching the log to the store.
    ///
    /// # Errors
    /// `DiscFull` or `Store` if the log rejects writes.
    pub fn make_databases(&self) -> Result<(), TableError> {
        self.local.make_databases()
    }

    /// Returns a schema builder preset with this node's default storage and durability, and its cluster's default placement.
    pub fn schema(&self, name: impl Into<String>) -> SchemaBuilder {
        self.local.schema(name).default_placement(self.default_copies().get())
    }

    /// The placement of tables that do not set one.
    #[must_use]
    pub fn default_copies(&self) -> DefaultCopies<'_> {
        DefaultCopies::new(&self.admin)
    }

    /// Changes tables on behalf of the definitions in a program.
    #[must_use]
    pub fn definitions(&self) -> Definitions<'_> {
        Definitions::new(&self.admin)
    }

    /// Whether this node supports the given storage.
    #[must_use]
    pub fn has_place_for(&self, storage: Storage) -> bool {
        self.local.has_place_for(storage)
    }

    /// The store of this node's local tables.
    pub(crate) fn store(&self) -> &Store {
        self.local.store()
    }

    /// The store of this node's local tables. For the owner of the data directory only; other code goes
    /// through the catalog and its tables.
    #[must_use]
    pub fn local_store(&self) -> &Store {
        self.store()
    }

    /// The node's time in milliseconds since the epoch, for timestamps. Records expire by their table's time:
    /// `TableVersion::now_ms`.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.store().now_ms()
    }

    /// The sizes in which this node copies rows.
    #[must_use]
    pub fn limits(&self) -> &mnemon_store::Limits {
        self.store().limits()
    }

    /// Monotonic milliseconds, for deadlines and ages.
    #[must_use]
    pub fn monotonic_ms(&self) -> u64 {
        self.store().monotonic_ms()
    }

    /// The state of the node's time relative to the system clock.
    #[must_use]
    pub fn clock_status(&self) -> ClockStatus {
        self.store().clock_status()
    }
}

impl std::fmt::Debug for Catalog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Catalog").field(&**self.directory()).finish()
    }
}
