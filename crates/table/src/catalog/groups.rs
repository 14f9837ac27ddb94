//! The groups whose tables several nodes have: which of them orders a commit, and how this catalog follows their schemas.
//!
//! What must stay true: a table of a group is here what this node's copy of the group has applied, no matter who has asked for it, on whichever
//! node. So nobody but [`SchemaWatcher::table_changed`] puts such a table into the catalog or takes it out.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use mnemon_store::{
    Applied, Check, Clock, Commit, CommitResult, Conflicts, Group, Holders, Replica, SchemaWatcher, Sink,
    Store, StoreConfig, StoreError, TableId, TableOp,
};

use super::Catalog;
use super::placeholders::MAIN;
use crate::error::TableError;
use crate::schema::Schema;
use crate::table::Table;
use crate::table_version::TableVersion;

/// The groups that this node has copies of.
pub(super) type Groups = ArcSwap<Vec<Arc<dyn Group>>>;

/// Lets a catalog follow a group without keeping it alive.
struct Follower(Weak<Catalog>);

impl SchemaWatcher for Follower {
    fn table_changed(&self, store: &Store, table: TableId) {
        if let Some(catalog) = self.0.upgrade() {
            catalog.follow(store, table);
        }
    }

    fn table_replaced(&self, store: &Store, old: TableId, new: TableId) {
        if let Some(catalog) = self.0.upgrade() {
            catalog.follow_replacement(store, old, new);
        }
    }

    fn table_reserved(&self, store: &Store, table: TableId, name: &str) {
        if let Some(catalog) = self.0.upgrade() {
            catalog.make_way(store, table, name);
        }
    }

    fn reservation_ended(&self, store: &Store, name: &str) {
        if let Some(catalog) = self.0.upgrade() {
            catalog.take_back_way(store, name);
        }
    }
}

impl Catalog {
    /// How the store of a group is set up whose tables are to be in this catalog.
    #[must_use]
    pub fn group_store(&self, clock: Box<dyn Clock>) -> StoreConfig {
        let sink = Some(self.feed.clone() as Arc<dyn Sink>);
        StoreConfig { sink, ..StoreConfig::new(clock) }.beside(self.store())
    }

    /// Who tells this catalog which tables a group has. For the group's engine.
    #[must_use]
    pub fn follower(self: &Arc<Self>) -> Arc<dyn SchemaWatcher> {
        Arc::new(Follower(Arc::downgrade(self)))
    }

    /// Whether there may be tables that several nodes have. One read of memory.
    #[must_use]
    #[inline]
    pub fn has_groups(&self) -> bool {
        self.has_groups.load(Ordering::Relaxed)
    }

    /// Takes in a group. Its engine begins after that, and tells which tables there are.
    pub fn add_group(&self, group: Arc<dyn Group>) {
        self.has_groups.store(true, Ordering::Relaxed);
        if self.groups.load().is_empty() {
            self.moves.set_main(&group);
        }
        self.groups.rcu(|groups| groups.iter().cloned().chain([group.clone()]).collect::<Vec<_>>());
    }

    /// Groups are about to come, and with them tables.
    pub fn expect_groups(&self) {
        self.are_groups_here.store(false, Ordering::Relaxed);
    }

    /// Whether groups are still about to come.
    #[must_use]
    pub fn awaits_groups(&self) -> bool {
        !self.are_groups_here.load(Ordering::Relaxed)
    }

    /// This node has what its groups had agreed on when it started. Before, a table that is not here may be about to come.
    pub fn groups_are_here(&self) {
        self.open_awaited();
        self.are_groups_here.store(true, Ordering::Relaxed);
    }

    /// Lets the groups go: their tables answer with errors from here on.
    pub fn remove_groups(&self) {
        self.groups.store(Arc::default());
    }

    /// Waits until `wanted` other nodes have on disc what was written before the call to tables of the same nodes as this one, or of all nodes
    /// if only this node has it. Says how many have; `within` at most, without it until it is so. 0 outside of a cluster.
    pub fn wait_for_copies(
        &self,
        table: &Table,
        wanted: usize,
        within: Option<Duration>,
    ) -> impl Future<Output = usize> + Send + use<> {
        let groups = self.groups.load();
        let group = groups.iter().find(|group| std::ptr::eq(group.store(), table.store()));
        let group = group.or(groups.first()).cloned();
        async move {
            match group {
                Some(group) => group.copied(Some(wanted), within).await,
                None => 0,
            }
        }
    }

    /// The nodes that have copies of a table; `None`: only this one has it.
    #[must_use]
    pub fn holders(&self, table: &Table) -> Option<Holders> {
        let groups = self.groups.load();
        let group = groups.iter().find(|group| std::ptr::eq(group.store(), table.store()));
        group.map(|group| group.holders())
    }

    /// The writes of other nodes to a table that were lost to later ones of this node; `None`: the nodes agree on each write.
    #[must_use]
    pub fn lost_writes(&self, table: &Table) -> Option<Conflicts> {
        let groups = self.groups.load();
        groups.iter().find(|group| std::ptr::eq(group.store(), table.store()))?.conflicts(table.id())
    }

    /// Waits until all nodes that can be reached have on disc all that was written before the call.
    pub async fn wait_for_all_copies(&self) {
        let groups = self.groups.load_full();
        for group in groups.iter() {
            group.copied(None, None).await;
        }
    }

    /// The stores of all groups, that of this node's own tables first.
    pub(crate) fn each_store(&self, mut visit: impl FnMut(&Store)) {
        visit(self.store());
        self.groups.load().iter().for_each(|group| visit(group.store()));
    }

    /// The group of all tables of a commit; `None`: this node's own.
    ///
    /// # Errors
    /// `CrossGroup`, `NoTable`.
    pub(crate) fn replica_for(&self, commit: &Commit<'_>) -> Result<Option<Arc<dyn Replica>>, StoreError> {
        let mut tables = commit.ops.iter().map(|op| op.table).chain(commit.checks.iter().map(Check::table));
        let Some(shared) = tables.clone().find(|table| table.is_shared()) else { return Ok(None) };
        let groups = self.groups.load();
        let has = |group: &Arc<dyn Group>, table| group.store().copy(table).is_ok();
        let group = groups.iter().find(|group| has(group, shared)).ok_or(StoreError::NoTable(shared))?;
        match tables.find(|table| !has(group, *table)) {
            // What was read of it was read before its rows went to the group.
            Some(other) if self.has_left_this_node(other) => {
                Err(StoreError::Conflict { table: other, key: None })
            }
            // One that was just dropped is refused by the group, one of another group here.
            Some(other) if !other.is_shared() || groups.iter().any(|group| has(group, other)) => {
                Err(StoreError::CrossGroup(other))
            }
            _ => Ok(Some(group.clone())),
        }
    }

    fn has_left_this_node(&self, table: TableId) -> bool {
        let is_database_of_all = || self.database_of(table).is_some_and(|database| database.is_shared());
        !table.is_shared() && (is_database_of_all() || self.name_of_moved(table).is_some())
    }

    /// Reads as one state what this node has now, without asking the other nodes. For operations that only read.
    ///
    /// # Errors
    /// `CrossGroup`, `Loading`, `Damaged`.
    pub fn read_here(&self, ops: Vec<TableOp<'_>>) -> Result<Applied, TableError> {
        let commit = Commit { time_ms: self.now_ms(), checks: Vec::new(), ops, with_before: false };
        let read = self.replica_for(&commit).and_then(|group| {
            let store = group.as_ref().unwrap_or(&self.replica).store();
            store.commit(&Commit { time_ms: store.now_ms(), ..commit })
        });
        read.map_err(|refused| self.explain(refused))
    }

    /// Lets the catalog have of a group's table what the store has.
    fn follow(&self, store: &Store, id: TableId) {
        // A database keeps the handle of a copy that is gone, and the next one has the same number.
        let is_it = |table: &Arc<Table>| table.id() == id && std::ptr::eq(table.store(), store);
        let known = self.tables().into_iter().find(is_it);
        let schema = match store.copy(id) {
            Ok(copy) if copy.definition().is_empty() => return,
            Ok(copy) => serde_json::from_slice::<Schema>(&copy.definition()).map(|schema| (copy, schema)),
            Err(_) => {
                self.forget_placeholder(id);
                // Programs here may have used it on other nodes.
                self.changes.send_modify(|changes| *changes += 1);
                if let Some(dropped) = known {
                    dropped.mark_dropped();
                    self.show(|tables| tables.remove(&dropped.name()));
                    self.feed.close(id);
                }
                return;
            }
        };
        match (schema, known) {
            (Ok((_, schema)), Some(table)) if **table.schema() == schema => {}
            (Ok((_, schema)), Some(table)) => table.set_schema(schema),
            (Ok((copy, _)), None)
                if self.is_of_all(store) && self.note_placeholder(id, &copy.definition()) => {}
            (Ok((_, schema)), None) if !self.is_of_all(store) && !self.is_named(schema.name(), id) => {}
            (Ok((copy, schema)), None) => self.take_in(store, copy, schema),
            (Err(cause), _) => {
                tracing::error!(table = id.0, %cause, "a table of the cluster has a schema that this version cannot read");
            }
        }
    }
}

impl TableVersion {
    /// Waits until this node's copy has all that was answered to anybody, on any node, before the call. At once for a table that only
    /// this node has, or of which it has no copy.
    ///
    /// # Errors
    /// `NoQuorum`; `Store` when this node's copy has closed.
    #[inline]
    pub async fn caught_up(&self) -> Result<(), TableError> {
        if self.id().is_shared() { self.ask_group().await } else { Ok(()) }
    }

    #[cold]
    async fn ask_group(&self) -> Result<(), TableError> {
        if self.is_remote() {
            return Ok(());
        }
        if self.moves.has(&self.name()) {
            // Others may write to it elsewhere already.
            self.moves.agreed().await?;
        }
        self.replica().read().await.map_err(|refused| self.explain(refused))?;
        if self.may_have_moved() {
            self.moves.agreed().await?;
        }
        Ok(())
    }

    /// Whether the rows may have been copied to another group, and be written there. Only the group of all nodes knows: this one has no
    /// more than the write lock that such a move begins with.
    #[must_use]
    pub fn may_have_moved(&self) -> bool {
        self.copy().is_write_locked()
            && !self.is_read_only()
            && self.id().group().is_some_and(|group| group != MAIN)
    }

    /// As `caught_up`, for who goes on at once if nobody has to be asked.
    ///
    /// # Errors
    /// As `caught_up`.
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
    /// Whether one commit can be on both tables.
    pub(crate) fn is_in_group_of(&self, other: &Self) -> bool {
        std::ptr::eq(self.store(), other.store())
    }

    /// Whether several nodes have the table.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        self.id().is_shared()
    }

    /// Refuses for a table that several nodes have what can be done to a node's own only.
    ///
    /// # Errors
    /// `Unsupported`.
    pub(crate) fn check_own(&self, cause: &'static str) -> Result<(), TableError> {
        if self.id().is_shared() {
            Err(TableError::Unsupported { table: self.name(), cause })
        } else {
            Ok(())
        }
    }
}
