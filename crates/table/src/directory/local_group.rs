//! The group of this node's local tables: its engine, the numbered databases, and the defaults of new tables.

use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use mnemon_derive::ThreadSafe;
use mnemon_store::{
    CommitResult, Durability, Kind, Replica, SchemaChange, Sink, Store, StoreConfig, StoreError, TableId,
    TableReplica,
};

use super::encoding::{database_index, definition};
use crate::error::{TableError, describe_stored_table};
use crate::feed::Feed;
use crate::local::Evictor;
use crate::router::Router;
use crate::schema::{AttributeType, Placement, Schema, SchemaBuilder, Storage};
use crate::table::{Shared, Table};
use crate::transaction::RetryQueues;

/// The number of numbered databases, as in Redis's default configuration.
pub const DATABASES: usize = 16;

/// The default durability of new tables, including `db0`…`db15`. `None` means RAM only.
pub type DefaultStorage = Option<Durability>;

#[derive(ThreadSafe)]
pub(crate) struct LocalGroup {
    pub(crate) replica: Arc<dyn Replica>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) retry_queues: Arc<RetryQueues>,
    pub(crate) evictor: Arc<Evictor>,
    pub(crate) router: Arc<Router>,
    /// The handles of `db0`…`db15`. They are never removed, so a client finds one without loading the directory.
    databases: [OnceLock<Arc<Table>>; DATABASES],
    next_id: AtomicU32,
    /// The number of tables that are still to be loaded from disk.
    pub(crate) unloaded: AtomicUsize,
    default_storage: DefaultStorage,
}

impl LocalGroup {
    /// The configuration that is passed to `engine` includes the subscription sink.
    pub(crate) fn new(
        mut config: StoreConfig,
        default_storage: DefaultStorage,
        engine: impl FnOnce(StoreConfig) -> Arc<dyn Replica>,
    ) -> Self {
        let feed = Arc::new(Feed::default());
        config.sink = Some(feed.clone() as Arc<dyn Sink>);
        Self {
            replica: engine(config),
            feed,
            retry_queues: Arc::default(),
            evictor: Arc::default(),
            router: Arc::default(),
            databases: [const { OnceLock::new() }; DATABASES],
            // The first IDs are reserved for the databases, regardless of the order in which they are first used.
            next_id: AtomicU32::new(DATABASES as u32),
            unloaded: AtomicUsize::new(0),
            default_storage,
        }
    }

    /// Creates the handle of a table that was recovered from disk. Returns it if it is a user table.
    pub(crate) fn adopt(&self, id: TableId, definition: &[u8]) -> Result<Option<Arc<Table>>, TableError> {
        self.next_id.fetch_max(id.0 + 1, Ordering::SeqCst);
        if definition.is_empty() {
            // The table's creation never completed, so it was never acknowledged to a client.
            self.store().drop_copy(id)?;
            return Ok(None);
        }
        let schema: Schema = serde_json::from_slice(definition).map_err(|cause| {
            let table = describe_stored_table(id, definition);
            TableError::BadSchema(format!("cannot decode the stored schema of {table}: {cause}"))
        })?;

        let copy = self.store().copy(id)?;
        align_after_restart(self.store(), &copy, &schema)?;
        // A stored placement other than `Local` means that a replicated table was about to replace this local
        // one. In that case, wait for the replicated table's rows.
        copy.await_rows(*schema.placement() != Placement::Local);
        let table = Table::new(schema, copy, self.replica.clone(), self.shared());
        if let Some(place) = self.databases.get(id.0 as usize) {
            // The database has not been used yet, so the cell is empty.
            let _ = place.set(table);
            return Ok(None);
        }
        Ok(Some(table))
    }

    #[inline]
    pub(crate) fn is_loading(&self) -> bool {
        self.unloaded.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn next_id(&self) -> TableId {
        TableId(self.next_id.fetch_add(1, Ordering::SeqCst))
    }

    /// Like [`database`](Self::database), but does not create it.
    pub(crate) fn used_database(&self, number: usize) -> Option<&Arc<Table>> {
        self.databases[number].get()
    }

    /// Returns handles to the subscription feed, retry queues and router, which all tables share.
    pub(crate) fn shared(&self) -> Shared {
        (self.feed.clone(), self.retry_queues.clone(), Arc::downgrade(&self.evictor), self.router.clone())
    }

    /// The store that holds the rows.
    pub(crate) fn store(&self) -> &Store {
        self.replica.store()
    }

    /// Returns a numbered database, creating it on first use. Its keys are raw bytes, and its values are
    /// strings and collections.
    ///
    /// # Panics
    /// When `number` is not less than [`DATABASES`].
    #[inline]
    pub(crate) fn database(&self, number: usize) -> &Arc<Table> {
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
    pub(crate) fn database_of(&self, table: TableId) -> Option<&Arc<Table>> {
        self.databases.get(database_index(table))?.get()
    }

    /// Creates all numbered databases up front, so that no client has to wait for one to be logged. Call this
    /// on nodes with a log, after attaching the log to the store.
    ///
    /// # Errors
    /// `DiscFull` or `Store` if the log rejects writes.
    pub(crate) fn make_databases(&self) -> Result<(), TableError> {
        // Skip existing databases, so that a node with a full disk can still start and serve reads.
        for (number, place) in self.databases.iter().enumerate().filter(|(_, place)| place.get().is_none()) {
            let made = self.create_database(number, &self.database_schema(number))?;
            // Nothing else creates databases before the node has started.
            let _ = place.set(made);
        }
        Ok(())
    }

    /// The numbered databases that have been used.
    pub(crate) fn databases(&self) -> impl Iterator<Item = (usize, &Arc<Table>)> {
        self.databases.iter().enumerate().filter_map(|(number, table)| Some((number, table.get()?)))
    }

    /// Returns a schema builder preset with this node's default storage and durability. The caller can override them.
    pub(crate) fn schema(&self, name: impl Into<String>) -> SchemaBuilder {
        Schema::builder(name)
            .default_storage(self.default_storage())
            .durability(self.default_storage.unwrap_or_default())
    }

    /// The storage of tables that do not set one.
    pub(crate) fn default_storage(&self) -> Storage {
        if self.default_storage.is_some() { Storage::Disc } else { Storage::Ram }
    }

    /// Whether this node supports the given storage.
    pub(crate) fn has_place_for(&self, storage: Storage) -> bool {
        match storage {
            Storage::Ram => true,
            Storage::Disc => self.store().has_log(),
            Storage::DiscOnly => self.store().has_log() && self.store().has_rows_on_disc(),
        }
    }

    /// Waits until all writes to this node's local disk tables are synced.
    ///
    /// # Errors
    /// `DiscFull`, `Store`.
    pub(crate) async fn own_is_synced(&self) -> Result<(), TableError> {
        Ok(self.store().all_synced().await?)
    }

    /// Awaits a change that may be dropped at any point, and drops it if the disk has stalled.
    pub(crate) async fn unless_disc_stalls<T>(
        &self,
        change: impl Future<Output = Result<T, TableError>>,
    ) -> Result<T, TableError> {
        tokio::select! {
            biased;
            result = change => result,
            () = self.store().log_stalled() => {
                let cause = "the disk has stalled; check the table once the disk has recovered";
                Err(StoreError::OutcomeUnknown(cause.to_owned()).into())
            }
        }
    }

    /// Removes a table that was never defined, even if the log is full: recovery drops tables without a
    /// definition.
    pub(crate) fn discard_undefined_table(&self, table: TableId) {
        // With an asynchronous replica, the creation may still be pending. Submit the drop anyway; it runs
        // after the creation.
        if self.store().copy(table).is_err() && self.replica.answers_at_once() {
            return;
        }
        if let CommitResult::Ready(Err(_)) = self.replica.change_schema(&SchemaChange::Drop { table }) {
            // This cannot fail: no other code knows the table's ID, so the table still exists.
            let _ = self.store().drop_copy(table);
        }
    }
}

/// Corrects the recovered indexes of a local table. A RAM table is empty and gets exactly the indexes of its schema,
/// because a transformation does not log its index changes.
fn align_after_restart(store: &Store, copy: &TableReplica, schema: &Schema) -> Result<(), TableError> {
    if schema.storage() == Storage::Ram {
        return Ok(store.align_indexes(copy, schema.index_ids())?);
    }
    let mut stray = copy.indexed().into_iter().filter(|index| schema.is_stray_constraint(index));
    Ok(stray.try_for_each(|index| store.del_index(copy, &index))?)
}
