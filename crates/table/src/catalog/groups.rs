//! Replication groups: routing a commit to its group, and applying the groups' schema changes to the catalog.
//!
//! Invariant: the catalog reflects exactly what this node's replica of a group has applied, regardless of
//! which node requested the change. Only [`SchemaWatcher::table_changed`] therefore adds or removes a
//! replicated table.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use mnemon_store::{
    Applied, Check, Clock, Commit, CommitResult, Conflicts, Group, Holders, Replica, SchemaWatcher, Sink,
    Store, StoreConfig, StoreError, TableId, TableOp,
};

use super::Catalog;
use super::placeholders::{Located, MAIN};
use crate::error::{TableError, describe_stored_table};
use crate::schema::Schema;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The groups that this node has replicas of.
pub(super) type Groups = ArcSwap<Vec<Arc<dyn Group>>>;

/// Applies a group's schema changes to the catalog. The reference is weak, so the group does not keep the
/// catalog alive.
struct CatalogSchemaWatcher(Weak<Catalog>);

impl CatalogSchemaWatcher {
    fn with_catalog(&self, follow: impl FnOnce(&Catalog)) {
        if let Some(catalog) = self.0.upgrade() {
            let _following = catalog.following.lock();
            catalog.router.schema_changes.fetch_add(1, Ordering::SeqCst);
            follow(&catalog);
            catalog.router.schema_changes.fetch_add(1, Ordering::SeqCst);
        }
    }
}

impl SchemaWatcher for CatalogSchemaWatcher {
    fn table_changed(&self, store: &Store, table: TableId) {
        self.with_catalog(|catalog| catalog.follow(store, table));
    }

    fn table_replaced(&self, store: &Store, old: TableId, new: TableId) {
        self.with_catalog(|catalog| catalog.follow_replacement(store, old, new));
    }

    fn table_reserved(&self, store: &Store, table: TableId, name: &str) {
        self.with_catalog(|catalog| catalog.make_way(store, table, name));
    }

    fn reservation_ended(&self, store: &Store, name: &str) {
        self.with_catalog(|catalog| catalog.take_back_way(store, name));
    }
}

impl Catalog {
    /// Returns the store configuration for a group whose tables belong to this catalog. All groups hash keys
    /// with the same seed, so a scan cursor stays valid when its table moves to another group.
    #[must_use]
    pub fn group_store(&self, clock: Box<dyn Clock>) -> StoreConfig {
        let sink = Some(self.feed.clone() as Arc<dyn Sink>);
        let hash_seed = self.group_hash_seed();
        StoreConfig { sink, hash_seed, ..StoreConfig::new(clock) }.beside(self.store())
    }

    /// Returns an empty store for a disk-only replica whose trees are in `directory`. It shares the block cache of
    /// the local tables.
    #[must_use]
    pub fn disc_only_group_store(&self, clock: Box<dyn Clock>, directory: &std::path::Path) -> Store {
        self.store().disc_only_beside(self.group_store(clock), directory)
    }

    /// Returns the seed with which all groups hash keys. Clients must not learn it.
    #[must_use]
    pub fn group_hash_seed(&self) -> [u64; 4] {
        *self.group_hash_seed.lock()
    }

    /// Sets the hash seed for later calls of [`Catalog::group_store`]. The default is the local store's seed.
    pub fn set_group_hash_seed(&self, seed: [u64; 4]) {
        *self.group_hash_seed.lock() = seed;
    }

    /// Returns the watcher through which a group's engine reports table changes to this catalog.
    #[must_use]
    pub fn follower(self: &Arc<Self>) -> Arc<dyn SchemaWatcher> {
        Arc::new(CatalogSchemaWatcher(Arc::downgrade(self)))
    }

    /// Whether replicated tables may exist. Costs one memory load.
    #[must_use]
    #[inline]
    pub fn has_groups(&self) -> bool {
        self.has_groups.load(Ordering::Relaxed)
    }

    /// Registers a group. Start its engine afterwards; the engine then reports the group's tables.
    pub fn add_group(&self, group: Arc<dyn Group>) {
        self.has_groups.store(true, Ordering::Relaxed);
        if self.groups.load().is_empty() {
            self.router.moves.set_main(&group);
        }
        self.groups.rcu(|groups| groups.iter().cloned().chain([group.clone()]).collect::<Vec<_>>());
    }

    /// Marks the catalog as incomplete until its replication groups and their tables have been added.
    pub fn expect_groups(&self) {
        self.are_groups_loaded.store(false, Ordering::Relaxed);
    }

    /// Whether the catalog is still waiting for its replication groups and their tables.
    #[must_use]
    pub fn awaits_groups(&self) -> bool {
        !self.are_groups_loaded.load(Ordering::Relaxed)
    }

    /// Records that this node has applied everything its groups had committed when it started. Until then, a
    /// missing table may still appear.
    pub fn groups_are_here(&self) {
        self.are_groups_loaded.store(true, Ordering::Relaxed);
        self.open_awaited();
    }

    /// Detaches all groups. Their tables return errors from now on.
    pub fn remove_groups(&self) {
        self.groups.store(Arc::default());
    }

    /// Ends the sessions of other nodes, which would keep the tables of a stopped node in memory.
    pub fn close_sessions(&self) {
        self.router.sessions.close_all();
    }

    /// Ends all subscriptions, because the node has stopped.
    pub fn close_feed(&self) {
        self.feed.close_all();
    }

    /// The group that this store belongs to, while this node has a replica of it.
    pub(super) fn group_of_store(&self, store: &Store) -> Option<Arc<dyn Group>> {
        self.groups.load().iter().find(|group| std::ptr::eq(group.store(), store)).cloned()
    }

    /// Waits until `wanted` other nodes have synced all earlier writes to the table's group, or to the main
    /// group if the table is local. Waits at most `within`, or indefinitely if it is `None`. Returns the
    /// number of nodes that have synced, which is 0 outside a cluster.
    pub fn wait_for_copies(
        &self,
        table: &Table,
        wanted: usize,
        within: Option<Duration>,
    ) -> impl Future<Output = usize> + Send + use<> {
        let group = self.group_of_store(table.store()).or_else(|| self.groups.load().first().cloned());
        async move {
            match group {
                Some(group) => group.copied(Some(wanted), within).await,
                None => 0,
            }
        }
    }

    /// Returns the nodes with replicas of a table, or `None` for a local table.
    #[must_use]
    pub fn holders(&self, table: &Table) -> Option<Holders> {
        self.group_of_store(table.store()).map(|group| group.holders())
    }

    /// Returns the writes from other nodes that were overridden by later writes on this node, or `None` for a
    /// strong table.
    #[must_use]
    pub fn lost_writes(&self, table: &Table) -> Option<Conflicts> {
        self.group_of_store(table.store())?.conflicts(table.id())
    }

    /// Waits until all reachable nodes have synced every earlier write.
    pub async fn wait_for_all_copies(&self) {
        let groups = self.groups.load_full();
        for group in groups.iter() {
            group.copied(None, None).await;
        }
    }

    /// Visits the local store, then the store of each group.
    pub(crate) fn each_store(&self, mut visit: impl FnMut(&Store)) {
        visit(self.store());
        self.groups.load().iter().for_each(|group| visit(group.store()));
    }

    /// Returns the group that holds all tables of a commit, or `None` if they are local.
    ///
    /// # Errors
    /// `CrossGroup`, `NoTable`; `WriteLocked` if a table has left this node.
    pub(crate) fn replica_for(&self, commit: &Commit<'_>) -> Result<Option<Arc<dyn Replica>>, StoreError> {
        let mut tables = commit.ops.iter().map(|op| op.table).chain(commit.checks.iter().map(Check::table));
        let Some(shared) = tables.clone().find(|table| table.is_shared()) else { return Ok(None) };
        let groups = self.groups.load();
        let has = |group: &Arc<dyn Group>, table| group.store().copy(table).is_ok();
        let group = groups.iter().find(|group| has(group, shared)).ok_or(StoreError::NoTable(shared))?;
        // A replica that is being removed may never learn the outcome.
        if self.places.lock().leaving.keys().any(|leaving| shared.is_in(*leaving)) {
            return Err(StoreError::WriteLocked(shared));
        }
        // A handle has the ID of its placeholder once its rows have left. Rows written there would be lost.
        let is_placeholder =
            |table: &TableId| group.store().copy(*table).is_ok_and(|copy| copy.is_placeholder());
        if shared.slot() == Some(MAIN)
            && let Some(placeholder) = tables.clone().find(is_placeholder)
        {
            return Err(StoreError::WriteLocked(placeholder));
        }
        match tables.find(|table| !has(group, *table)) {
            // The commit was prepared for a local table whose rows have since moved to the group.
            Some(other) if self.has_left_this_node(other) => {
                Err(StoreError::Conflict { table: other, key: None })
            }
            // Reject a table of another group here. The group itself rejects a table that was just dropped.
            Some(other) if !other.is_shared() || groups.iter().any(|group| has(group, other)) => {
                Err(StoreError::CrossGroup(other))
            }
            _ => Ok(self.unique_partition(group.store(), commit).or_else(|| Some(group.clone()))),
        }
    }

    fn has_left_this_node(&self, table: TableId) -> bool {
        let is_database_of_all = || self.database_of(table).is_some_and(|database| database.is_shared());
        !table.is_shared() && (is_database_of_all() || self.name_of_moved(table).is_some())
    }

    /// Runs read-only operations atomically on this node's current state. If a transaction is prepared to write their
    /// rows, they go through the log instead, unless `may_be_stale` is set.
    ///
    /// # Errors
    /// `CrossGroup`, `Loading`, `Damaged`, `NoQuorum`.
    pub fn read_here(
        &self,
        ops: Vec<TableOp<'_>>,
        may_be_stale: bool,
    ) -> CommitResult<Result<Applied, TableError>> {
        let mut commit = Commit { ops, ..Commit::default() };
        let group = match self.replica_for(&commit) {
            Ok(group) => group,
            Err(refused) => return CommitResult::Ready(Err(self.explain(refused))),
        };
        let replica = group.as_ref().unwrap_or(&self.replica);
        commit.time_ms = replica.store().now_ms();
        let pending = replica.store().pending.read();
        let is_locked = !may_be_stale && commit.ops.iter().any(|op| pending.covers(op.table, op.op.key()));
        let read = (!is_locked).then(|| replica.store().commit(&commit));
        drop(pending);
        self.with_table_errors(&commit, read.map_or_else(|| replica.commit(&commit), CommitResult::Ready))
    }

    /// Updates the catalog to match a table in a group's store.
    pub(super) fn follow(&self, store: &Store, id: TableId) {
        let is_it = |table: &Arc<Table>| table.id() == id && std::ptr::eq(table.store(), store);
        let known = self.tables().into_iter().find(is_it);
        let Ok(copy) = store.copy(id) else { return self.follow_drop(store, id, known) };
        if copy.definition().is_empty() {
            return;
        }
        let Located { schema, placeholder, .. } = match serde_json::from_slice::<Located<Schema>>(
            &copy.definition(),
        ) {
            Ok(located) => located,
            Err(cause) => {
                let subject = describe_stored_table(id, &copy.definition());
                tracing::error!(table = id.0, %cause, "this version of Mnemon cannot read the replicated schema of {subject}");
                return;
            }
        };
        let is_named = self.belongs_to_main_group(store) || self.note_opened(schema.name(), id, placeholder);
        // A database that moves back to a group has its old ID, so the existing handle may still refer to the
        // dropped rows. Ignore such a handle.
        match known.filter(|table| table.is_in_store() && !table.is_dropped()) {
            // A Raft snapshot has replaced the table's rows with those of a later move into this group.
            Some(table) if !is_named => self.hide(store, &table),
            Some(table) if **table.schema() == schema => {}
            Some(table) => table.set_schema(schema),
            None if self.belongs_to_main_group(store) && self.note_placeholder(id, &copy.definition()) => {}
            None if is_named && !self.is_leaving(&copy) => self.take_in(store, copy, schema),
            None => {}
        }
    }

    fn follow_drop(&self, store: &Store, id: TableId, known: Option<Arc<Table>>) {
        if self.belongs_to_main_group(store) {
            self.forget_placeholder(id);
        } else {
            self.forget_opened(id);
        }
        // Notify watchers even without a local replica, since local programs may have used the table
        // remotely.
        self.changes.send_modify(|changes| *changes += 1);
        if let Some(dropped) = known {
            self.hide(store, &dropped);
        }
    }

    /// Stops serving a table whose rows are gone from this store.
    fn hide(&self, store: &Store, table: &Arc<Table>) {
        let name = table.name();
        if !self.belongs_to_main_group(store) && !table.is_numbered() && self.group_of(&name).is_some() {
            // This node lags behind the main group, which will report whether the table was moved or dropped.
            return self.let_go(table);
        }
        table.mark_dropped();
        self.show(|tables| tables.remove(&name));
        self.feed.close(table.id());
    }
}

impl TableVersion {
    /// Whether the store still has these rows under this version's ID.
    pub(super) fn is_in_store(&self) -> bool {
        self.store().copy(self.id()).is_ok_and(|copy| Arc::ptr_eq(&copy, self.shared_copy()))
    }

    /// Read barrier: waits until this node's replica has every write acknowledged on any node before the
    /// call. Returns immediately for a local or remote table.
    ///
    /// # Errors
    /// `NoQuorum`; `Store` if this node's replica has closed.
    #[inline]
    pub async fn caught_up(&self) -> Result<(), TableError> {
        if self.needs_barrier() { self.ask_group().await } else { Ok(()) }
    }

    /// Whether other nodes may have acknowledged writes to this table.
    #[inline]
    pub(crate) fn needs_barrier(&self) -> bool {
        self.id().is_shared() || self.is_write_locked() && self.is_given_up()
    }

    #[cold]
    async fn ask_group(&self) -> Result<(), TableError> {
        if self.is_remote() {
            return Ok(());
        }
        if self.router.moves.has(&self.name()) {
            // Other nodes may already be writing to the new location.
            self.router.moves.agreed().await?;
        }
        match self.replica().read().await {
            // The replica was removed during the wait. The caller finds the handle redirected.
            Err(StoreError::Closed) if self.has_gone_on() => return Ok(()),
            caught_up => caught_up.map_err(|refused| self.explain(refused))?,
        }
        if self.may_have_moved() {
            self.router.moves.agreed().await?;
        }
        if self.is_superseded() { Err(TableError::Transforming(self.name())) } else { Ok(()) }
    }

    /// Whether the rows may have been copied to another group that now accepts writes. Only the main group
    /// knows for certain; the table's own group sees only the write lock that starts a move.
    #[must_use]
    pub fn may_have_moved(&self) -> bool {
        self.copy().is_write_locked() && self.id().slot().is_some_and(|group| group != MAIN)
    }

    /// Like `caught_up`, but completes synchronously if no other node has to be contacted.
    ///
    /// # Errors
    /// Same as `caught_up`.
    pub fn catch_up(&self) -> CommitResult<Result<(), TableError>> {
        if self.may_have_moved() {
            let current = self.kept();
            return CommitResult::Later(Box::pin(async move { current.ask_group().await }));
        }
        match self.replica().read() {
            CommitResult::Later(answer) => {
                let current = self.kept();
                CommitResult::Later(Box::pin(async move {
                    answer.await.map_err(|refused| current.explain(refused))
                }))
            }
            other => {
                CommitResult::Ready(other.ready().unwrap_or(Ok(())).map_err(|refused| self.explain(refused)))
            }
        }
    }
}

impl Table {
    /// Whether one commit can span both tables.
    pub(crate) fn is_in_same_group(&self, other: &Self) -> bool {
        std::ptr::eq(self.store(), other.store())
    }

    /// Whether the table is replicated.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.id().is_shared()
    }

    /// Rejects an operation that only local tables support if the table is replicated.
    ///
    /// # Errors
    /// `Unsupported`.
    pub(crate) fn check_local(&self, cause: &'static str) -> Result<(), TableError> {
        if self.id().is_shared() {
            Err(TableError::Unsupported { table: self.name(), cause })
        } else {
            Ok(())
        }
    }
}
