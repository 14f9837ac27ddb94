//! The tables of a node by name, and the changes of their schemas.

mod alteration;
mod backpressure;
mod bulk_load;
mod changes;
mod cleanup;
mod commits;
mod dropping;
mod eventual;
mod eventual_partitions;
mod fencing;
mod groups;
mod lifecycle;
mod maintenance;
mod moving;
mod name_conflicts;
mod opened;
mod partitioned_tables;
mod partitioning;
mod partitions;
mod placeholders;
mod placer;
mod placing;
mod relocating;
mod remote;
mod reservation;
mod snapshot;
mod storage;
mod submission;
mod uniting;

pub use bulk_load::BulkLoad;
pub use changes::TableChange;
pub use eventual_partitions::{EventualPartition, PartitionReplica};
pub(crate) use moving::RowMapping;
pub use partitioned_tables::{check_whole, is_partition, table_of_partition};
pub(crate) use partitions::NOT_IN_PARTITIONS;
pub use partitions::{PARTITIONS_MAX, PartitionLayout, Partitioned, SLOTS, partition_number, slot};
pub use placer::{GroupPlace, Placer, Placing};
pub use relocating::CopyChange;
pub use snapshot::{CatalogSnapshot, Pages, TableSnapshot};
pub use storage::StorageController;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use imbl::HashMap;
use mnemon_store::group::FIRST_UNNUMBERED;
use mnemon_store::{
    Clock, CommitResult, Durability, Group, LocalReplica, Recovered, Replica, SchemaChange, Sink, Store,
    StoreConfig, TableId, TableReplica,
};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::backup_handler::BackupHandlerCell;
use crate::error::TableError;
use crate::feed::Feed;
use crate::loading::Loads;
use crate::moves::Moves;
use crate::schema::{AttributeType, Placement, Schema, SchemaBuilder, Storage};
use crate::table::{Shared, Table};
use crate::table_version::TableVersion;
use crate::transaction::RetryQueues;
use changes::Changes;
use groups::Groups;
use maintenance::NextRemoval;
use mnemon_store::Kind;
use moving::Moved;
use placeholders::Places;

/// How many numbered databases there are, Redis's default.
pub const DATABASES: usize = 16;

/// How tables are kept on disc unless their makers say otherwise, `db0`…`db15` among them; `None`: in RAM alone.
pub type DefaultStorage = Option<Durability>;

/// Tables by name. A change shares all but a few entries with the map before, so making the ten-thousandth table costs no more than making
/// the first.
pub(crate) type Tables = HashMap<String, Arc<Table>>;

/// All tables of one group on this node.
pub struct Catalog {
    /// The engine of the tables that only this node has.
    pub(crate) replica: Arc<dyn Replica>,
    groups: Groups,
    /// Whether there is any.
    has_groups: AtomicBool,
    /// Whether all their tables are known here.
    are_groups_here: AtomicBool,
    /// Whether some nodes of the cluster have tables that others have not.
    has_placeholders: AtomicBool,
    places: Mutex<Places>,
    /// Whether any database is divided.
    has_partitions: AtomicBool,
    partitioned: ArcSwap<BTreeMap<usize, Arc<Partitioned>>>,
    partitioned_tables: ArcSwap<BTreeMap<String, Arc<Partitioned>>>,
    placer: OnceLock<Weak<dyn Placer>>,
    /// This node's copy of the tables that every node writes by itself.
    eventual: OnceLock<Arc<dyn Group>>,
    /// Names that tables of the groups are about to have.
    reserved: Mutex<BTreeSet<String>>,
    feed: Arc<Feed>,
    tables: ArcSwap<Tables>,
    /// Held while `tables` is changed.
    showing: Mutex<()>,
    /// Held while a schema change of a group is applied to this catalog. Each group has its own thread.
    following: Mutex<()>,
    /// Counts changes of `tables`.
    changes: watch::Sender<u64>,
    databases: [OnceLock<Arc<Table>>; DATABASES],
    next_id: AtomicU32,
    /// One change of a schema at a time; waiting for it must not block a thread that serves others.
    pub(crate) changing: tokio::sync::Mutex<()>,
    under_way: Changes,
    next_removal: NextRemoval,
    /// Tables whose rows have moved: those here are kept for snapshots.
    moved: Mutex<Vec<Moved>>,
    pub(crate) retry_queues: Arc<RetryQueues>,
    pub(crate) moves: Arc<Moves>,
    default_storage: DefaultStorage,
    default_placement: OnceLock<Placement>,
    controller: OnceLock<Weak<dyn StorageController>>,
    pub(crate) reading: Loads,
    pub(crate) backup_handler: BackupHandlerCell,
    /// Attempts of transactions that were lost.
    pub(crate) conflicts: AtomicU64,
}

impl Catalog {
    /// An empty catalog whose tables live on this node only.
    #[must_use]
    pub fn local(clock: Box<dyn Clock>) -> Self {
        Self::with_replica(StoreConfig::new(clock), |config| Arc::new(LocalReplica::new(Store::new(config))))
    }

    /// The catalog of a store that was brought back from the disc. `recover` is given the empty store; what it returns
    /// of tables becomes the catalog's. `default` is how new tables are kept, and the databases `db0`…`db15` when they
    /// are used for the first time.
    ///
    /// # Errors
    /// `recover`'s, and `BadSchema` for a definition that cannot be read.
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

    /// Takes in a table that is in the store already.
    fn adopt(&self, id: TableId, definition: &[u8]) -> Result<(), TableError> {
        self.next_id.fetch_max(id.0 + 1, Ordering::SeqCst);
        if definition.is_empty() {
            // Its creation was never finished, so nobody was told that it is there.
            return Ok(self.store().drop_copy(id)?);
        }
        let schema: Schema = serde_json::from_slice(definition)
            .map_err(|cause| TableError::BadSchema(format!("the definition of table {}: {cause}", id.0)))?;
        let name = schema.name().to_owned();
        let copy = self.store().copy(id)?;
        self.adjust_indexes(&copy, &schema)?;
        // Its rows were given up for those that all nodes have.
        copy.await_rows(*schema.placement() != Placement::Local);
        let table = Table::new(schema, copy, self.replica.clone(), self.shared());
        if let Some(place) = self.databases.get(id.0 as usize) {
            // Nobody has used it yet.
            let _ = place.set(table);
            return Ok(());
        }
        self.show(|tables| tables.insert(name, table));
        Ok(())
    }

    /// Gives a table in RAM alone, which is empty after a start, the indexes of its schema: the log has no entries of those that a
    /// transformation has changed.
    fn adjust_indexes(&self, copy: &TableReplica, schema: &Schema) -> Result<(), TableError> {
        if schema.storage() != Storage::Ram {
            return Ok(());
        }
        let (there, wanted) = (copy.indexed(), schema.indexes());
        for attribute in there.iter().filter(|attribute| !wanted.contains(attribute)) {
            self.store().del_index(copy, *attribute)?;
        }
        for attribute in wanted.iter().filter(|attribute| !there.contains(attribute)) {
            self.store().add_index(copy, *attribute)?;
        }
        Ok(())
    }

    /// An empty catalog over the engine that `engine` makes; the configuration it is given carries the subscriptions.
    pub fn with_replica(
        mut config: StoreConfig,
        engine: impl FnOnce(StoreConfig) -> Arc<dyn Replica>,
    ) -> Self {
        let feed = Arc::new(Feed::default());
        config.sink = Some(feed.clone() as Arc<dyn Sink>);
        Self {
            replica: engine(config),
            groups: Groups::default(),
            has_groups: AtomicBool::new(false),
            are_groups_here: AtomicBool::new(true),
            has_placeholders: AtomicBool::new(false),
            places: Mutex::default(),
            has_partitions: AtomicBool::new(false),
            partitioned: ArcSwap::default(),
            partitioned_tables: ArcSwap::default(),
            placer: OnceLock::new(),
            eventual: OnceLock::new(),
            reserved: Mutex::default(),
            feed,
            tables: ArcSwap::default(),
            showing: Mutex::default(),
            following: Mutex::default(),
            changes: watch::channel(0).0,
            databases: [const { OnceLock::new() }; DATABASES],
            // The first numbers belong to the databases, whichever of them is used first.
            next_id: AtomicU32::new(DATABASES as u32),
            changing: tokio::sync::Mutex::new(()),
            under_way: Changes::default(),
            next_removal: NextRemoval::default(),
            moved: Mutex::default(),
            retry_queues: Arc::default(),
            moves: Arc::default(),
            default_storage: None,
            default_placement: OnceLock::new(),
            controller: OnceLock::new(),
            reading: Loads::default(),
            backup_handler: BackupHandlerCell::default(),
            conflicts: AtomicU64::new(0),
        }
    }

    /// What tables have of the catalog.
    fn shared(&self) -> Shared {
        (self.feed.clone(), self.retry_queues.clone(), self.moves.clone())
    }

    /// The store that holds the rows.
    pub(crate) fn store(&self) -> &Store {
        self.replica.store()
    }

    /// The store of the tables that are this node's own, for the owner of the data directory. All others ask the catalog and its
    /// tables.
    #[must_use]
    pub fn local_store(&self) -> &Store {
        self.store()
    }

    /// Attempts of transactions that lost against others and had to run again, since the start.
    #[must_use]
    pub fn conflicts(&self) -> u64 {
        self.conflicts.load(Ordering::Relaxed)
    }

    /// A table by name: a user's, or `db0`…`db15`.
    ///
    /// # Errors
    /// `NoTable`; `NoCopy` when other nodes of the cluster have it.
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

    /// Why a table is not among those of this node: other nodes may have it.
    #[must_use]
    pub fn absence(&self, name: &str) -> TableError {
        match self.remote_group(name) {
            Some(group) => self.no_copy(name, group),
            None if self.awaits_groups() => TableError::Loading { table: name.to_owned(), percent: 0 },
            None => TableError::NoTable(name.to_owned()),
        }
    }

    /// A numbered database, made on first use. Its keys are raw bytes, its values strings and collections.
    ///
    /// # Panics
    /// When `number` is not less than [`DATABASES`].
    pub fn database(&self, number: usize) -> &Arc<Table> {
        self.databases[number].get_or_init(|| {
            let schema = self.database_schema(number);
            self.make_database(number, &schema).unwrap_or_else(|_| {
                // The log takes nothing, so commits on the database will be refused; it can still be read.
                drop(self.store().create(TableId(number as u32), schema.copy_spec()));
                self.database_over_copy(number, schema)
            })
        })
    }

    /// Begins the schema of a new table, which is kept as this node keeps tables by default. Storage and durability that
    /// are given to the builder take the place of that.
    pub fn schema(&self, name: impl Into<String>) -> SchemaBuilder {
        let storage = if self.default_storage.is_some() { Storage::Disc } else { Storage::Ram };
        let placement = self.default_placement.get().cloned().unwrap_or_default();
        Schema::builder(name)
            .default_storage(storage)
            .default_placement(placement)
            .durability(self.default_storage.unwrap_or_default())
    }

    /// Which nodes have new tables that are kept in RAM and on disc, unless their makers say otherwise. Counts once.
    pub fn set_default_placement(&self, placement: Placement) {
        let _ = self.default_placement.set(placement);
    }

    fn database_schema(&self, number: usize) -> Schema {
        self.schema(format!("db{number}"))
            .placement(Placement::Local)
            .attribute("key", AttributeType::Any)
            .attribute("value", AttributeType::Any)
            .kind(Kind::Set)
            .build()
            .expect("a fixed schema that a test builds")
    }

    /// # Errors
    /// `DiscFull`, `Store`: there is no such database.
    fn make_database(&self, number: usize, schema: &Schema) -> Result<Arc<Table>, TableError> {
        let table = TableId(number as u32);
        let definition = definition(schema)?;
        let create = SchemaChange::Create { table, spec: schema.copy_spec() };
        for change in [create, SchemaChange::Define { table, definition }] {
            // Stands in the log before the first commit on the database, so it needs not be waited for.
            if let CommitResult::Ready(Err(refused)) = self.replica.change_schema(&change) {
                self.take_back(table);
                return Err(refused.into());
            }
        }
        Ok(self.database_over_copy(number, schema.clone()))
    }

    fn database_over_copy(&self, number: usize, schema: Schema) -> Arc<Table> {
        let copy = self.store().copy(TableId(number as u32));
        let copy = copy.expect("its caller has made it, and a database is never dropped");
        Table::new(schema, copy, self.replica.clone(), self.shared())
    }

    /// The numbered database that this table is.
    #[must_use]
    pub fn database_of(&self, table: TableId) -> Option<&Arc<Table>> {
        self.databases.get(database_place(table))?.get()
    }

    /// Makes all numbered databases, so that none has to be noted in the log while a client waits for it. For nodes with
    /// a log, after it was given to the store.
    ///
    /// # Errors
    /// `DiscFull`, `Store` when the log takes nothing.
    pub fn make_databases(&self) -> Result<(), TableError> {
        // A node whose disc is full can still be read, if nothing has to be noted.
        for (number, place) in self.databases.iter().enumerate().filter(|(_, place)| place.get().is_none()) {
            let made = self.make_database(number, &self.database_schema(number))?;
            // Nobody else makes databases before the node has started.
            let _ = place.set(made);
        }
        Ok(())
    }

    /// The numbered databases that have been used.
    pub fn databases(&self) -> impl Iterator<Item = (usize, &Arc<Table>)> {
        self.databases.iter().enumerate().filter_map(|(number, table)| Some((number, table.get()?)))
    }

    /// The users' tables, by name.
    #[must_use]
    pub fn user_tables(&self) -> Vec<Arc<Table>> {
        let mut tables: Vec<_> = self.tables.load().values().cloned().collect();
        tables.sort_by_cached_key(|table| table.name());
        tables
    }

    /// All tables: the databases in use, then the users'.
    #[must_use]
    pub fn tables(&self) -> Vec<Arc<Table>> {
        self.databases().map(|(_, table)| table.clone()).chain(self.user_tables()).collect()
    }

    /// Changes which tables there are, and tells those who watch.
    pub(crate) fn show(&self, change: impl FnOnce(&mut Tables) -> Option<Arc<Table>>) {
        let _showing = self.showing.lock();
        let mut tables = Tables::clone(&self.tables.load());
        change(&mut tables);
        self.tables.store(Arc::new(tables));
        self.changes.send_modify(|changes| *changes += 1);
    }

    /// Tells whenever tables were made, dropped or replaced by others of their name; [`tables`](Self::tables) says which there
    /// are. Several changes may be told as one.
    #[must_use]
    pub fn watch_tables(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(crate) fn user_table(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let table = self.shapeable(name)?;
        table.check_exists()?;
        Ok(table)
    }

    fn shapeable(&self, name: &str) -> Result<Arc<Table>, TableError> {
        check_whole(name)?;
        // A database that is partitioned is no table of this node.
        let table = if database_number(name).is_some() { None } else { Some(self.table(name)?) };
        table.filter(|table| !is_database(table.id())).ok_or_else(|| {
            let cause = "the databases db0…db15 keep their shape; make a table of your own";
            TableError::Unsupported { table: name.to_owned(), cause }
        })
    }
}

/// What the store keeps of a schema for the way back from the disc.
fn definition(schema: &Schema) -> Result<Vec<u8>, TableError> {
    serde_json::to_vec(schema).map_err(|cause| TableError::BadSchema(cause.to_string()))
}

/// Databases that several nodes have are numbered by their group as by a node.
fn database_place(table: TableId) -> usize {
    table.number() as usize
}

/// Whether this is a numbered database or a partition of one: those have raw keys and keep their shape.
pub(crate) fn is_database(table: TableId) -> bool {
    database_place(table) < DATABASES || table.is_shared() && table.number() < FIRST_UNNUMBERED
}

/// The number in `db0`…`db15`, which no other tables can be called.
#[must_use]
pub fn database_number(name: &str) -> Option<usize> {
    let number = name.strip_prefix("db")?;
    let canonical = number == "0" || !number.starts_with('0');
    number.parse().ok().filter(|number| canonical && *number < DATABASES)
}

impl TableVersion {
    /// The version of the next schema; never one that a transaction may have noted.
    pub(crate) fn next_schema_version(&self) -> u64 {
        self.copy().schema_version().max(self.schema().version()) + 1
    }

    /// Whether this is one of `db0`…`db15`, or a partition of one: their keys are raw bytes.
    #[must_use]
    pub fn is_database(&self) -> bool {
        is_database(self.id())
    }

    /// Whether this is one of `db0`…`db15` as a whole.
    pub(crate) fn is_numbered(&self) -> bool {
        database_place(self.id()) < DATABASES
    }
}

impl std::fmt::Debug for Catalog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Catalog")
            .field("tables", &self.tables.load().keys().collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}
