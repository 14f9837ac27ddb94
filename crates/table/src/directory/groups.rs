//! The replication groups of which this node has replicas.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Conflicts, Group, Holders, ReadHints, ReadKeys, Store, TableReplica};

use crate::error::TableError;
use crate::table::Table;

/// How long to wait for reachable nodes to apply a table change.
pub(crate) const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's replicas of replication groups. The main group is the first.
#[derive(Clone, Default)]
pub struct Groups(pub(super) Arc<[Arc<dyn Group>]>);

impl Deref for Groups {
    type Target = [Arc<dyn Group>];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Groups {
    /// Returns the main group.
    pub(crate) fn main(&self, table: &str) -> Result<Arc<dyn Group>, TableError> {
        self.first().cloned().ok_or_else(|| TableError::needs_cluster(table))
    }

    /// Whether a store belongs to the main group.
    pub(crate) fn is_main(&self, store: &Store) -> bool {
        self.first().is_some_and(|main| std::ptr::eq(main.store(), store))
    }

    /// The group that this store belongs to, while this node has a replica of it.
    pub(crate) fn of_store(&self, store: &Store) -> Option<Arc<dyn Group>> {
        self.iter().find(|group| std::ptr::eq(group.store(), store)).cloned()
    }

    /// Returns the nodes with replicas of a table, or `None` for a local table.
    #[must_use]
    pub fn holders(&self, table: &Table) -> Option<Holders> {
        self.of_store(table.store()).map(|group| group.holders())
    }

    /// Returns the writes from other nodes that were overridden by later writes on this node, or `None` for a
    /// strong table.
    #[must_use]
    pub fn lost_writes(&self, table: &Table) -> Option<Conflicts> {
        self.of_store(table.store())?.conflicts(table.id())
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
        let group = self.of_store(table.store()).or_else(|| self.first().cloned());
        async move {
            match group {
                Some(group) => group.copied(Some(wanted), within).await,
                None => 0,
            }
        }
    }

    /// Waits until all reachable nodes have synced every earlier write.
    pub async fn wait_for_all_copies(&self) {
        for group in self.iter() {
            group.copied(None, None).await;
        }
    }

    /// Waits until all reachable nodes have applied the current set of tables.
    pub(crate) async fn wait_for_nodes(&self) {
        let main = self.first().cloned();
        if let Some(main) = main {
            main.copied(None, Some(APPLY_TIMEOUT)).await;
        }
    }

    pub(crate) fn each_hinted_replica(
        &self,
        hints: &ReadHints,
        mut visit: impl FnMut(&dyn Group, &TableReplica, &ReadKeys),
    ) {
        for group in self.iter().filter(|group| group.store().has_bounded_tables()) {
            for copy in group.store().copies() {
                if let Some(keys) = hints.get(&copy.id()) {
                    visit(&**group, &copy, keys);
                }
            }
        }
    }
}

impl std::fmt::Debug for Groups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Groups").field(&self.len()).finish()
    }
}
