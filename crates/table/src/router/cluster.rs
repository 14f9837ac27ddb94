//! The cluster as the tables see it.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_store::{Group, GroupId, GroupSlot, StoreError, TableId};

use super::Router;
use crate::error::TableError;
use crate::schema::{Placement, Storage};

/// The future returned by a service of the cluster.
pub type Placing<T> = Pin<Box<dyn Future<Output = Result<T, TableError>> + Send>>;

/// This node's view of the cluster's nodes and replication groups.
pub trait ClusterView: Send + Sync {
    /// Whether the group has this placement, according to this node's replica of the main group. Returns
    /// `false` if this node is the group's only node and is about to lose the rows, by leaving or stopping.
    fn has_placement(&self, group: GroupId, placement: &Placement) -> bool;

    /// This node's replica of a Raft group, once it has the group's state.
    fn replica(&self, group: GroupId) -> Option<Arc<dyn Group>>;

    /// The numbers of the Raft groups that have a replica on this node.
    fn groups_here(&self) -> Vec<GroupId>;

    /// The number of the Raft group that has this slot now.
    fn group_in_slot(&self, slot: GroupSlot) -> Option<GroupId>;

    /// Whether a Raft group has no quorum without the nodes that have stopped, or are about to.
    fn is_stopping(&self, group: GroupId) -> bool;

    /// How a Raft group is stored. A group that is lost or unknown has no nodes. `None` if this node is stopping.
    fn redundancy(&self, group: GroupId) -> Option<Redundancy>;

    /// The Raft groups that have no quorum until an operator gives up or repairs their damaged replicas, each with a
    /// description that names the files.
    fn damaged_groups(&self) -> BTreeMap<GroupId, String>;

    /// The cluster's format level, as far as this node knows.
    fn format_level(&self) -> FormatLevel;

    /// Raises the cluster's format level if necessary. Fails with `NeedsUpgrade` if it cannot reach `level`.
    fn require_level(&self, level: FormatLevel) -> Placing<()>;

    /// The placement of tables that do not set one, as far as this node knows.
    fn default_copies(&self) -> Placement;

    /// The names of all nodes of the cluster.
    fn all_nodes(&self) -> Vec<String>;

    /// The names and IDs of all nodes of the cluster.
    fn node_ids(&self) -> Vec<(String, u128)>;

    /// The ID of the cluster, once this node has joined it.
    fn cluster_id(&self) -> Option<u128>;

    /// The name of this node.
    fn own_name(&self) -> String;

    /// The names of the reachable nodes. Stopping and stalled nodes are included only if there are no others.
    fn nodes_up(&self) -> Vec<String>;

    /// Whether a node is known to have stopped. An unreachable node does not count, because it may
    /// still be running.
    fn has_peer_stopped(&self, node: u128) -> bool;

    /// The names of the nodes that have the group.
    fn nodes(&self, group: GroupId) -> Vec<String>;

    /// The names of the nodes that have a Raft group, each with the storage of its replica.
    fn storages(&self, group: GroupId) -> Vec<(String, Storage)>;

    /// Whether this node is assigned a replica of the group.
    fn is_to_be_here(&self, group: GroupId) -> bool;
}

/// How a group is stored. A greater value survives more failures.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Redundancy {
    /// Whether its log is on disk.
    pub is_on_disc: bool,
    /// The number of nodes that are assigned a replica that may vote.
    pub copies: usize,
    /// Whether any node is assigned a replica. A group without voters may still recover from a learner.
    pub has_nodes: bool,
}

impl Router {
    /// The number of a table's group, or `None` for a local table.
    pub(crate) fn group_of_id(&self, table: TableId) -> Option<GroupId> {
        table.slot().map(|slot| self.group_in_slot(slot))
    }

    /// The number of the group in a slot. For a free slot, that of a retired group, which refuses all requests.
    pub(crate) fn group_in_slot(&self, slot: GroupSlot) -> GroupId {
        // The slots of the main group and of eventual tables are never reused.
        let cluster = (slot != GroupId::MAIN.slot() && slot != GroupId::EVENTUAL.slot())
            .then(|| self.cluster())
            .flatten();
        cluster.and_then(|cluster| cluster.group_in_slot(slot)).unwrap_or(slot.first_group())
    }

    /// The error for a table whose group is [damaged](ClusterView::damaged_groups), if it is.
    pub(crate) fn damage_error(&self, table: &str, group: GroupId) -> Option<TableError> {
        let cause = self.cluster()?.damaged_groups().remove(&group)?;
        Some(TableError::Damaged { table: table.to_owned(), cause })
    }

    /// The ID of this node's cluster, if it has joined one.
    #[must_use]
    pub fn cluster_id(&self) -> Option<u128> {
        self.cluster()?.cluster_id()
    }

    /// This node's name in its cluster, if it has one.
    #[must_use]
    pub fn member_name(&self) -> Option<String> {
        Some(self.cluster()?.own_name())
    }

    /// The names of the cluster's nodes. Empty without a cluster.
    #[must_use]
    pub fn member_names(&self) -> Vec<String> {
        self.cluster().map(|cluster| cluster.all_nodes()).unwrap_or_default()
    }

    /// The names of the cluster's reachable nodes. Empty without a cluster.
    #[must_use]
    pub fn reachable_members(&self) -> Vec<String> {
        self.cluster().map(|cluster| cluster.nodes_up()).unwrap_or_default()
    }

    /// The format level of this node's cluster, if it has one.
    #[must_use]
    pub fn format_level(&self) -> Option<u16> {
        Some(self.cluster()?.format_level().0)
    }

    /// Like `cluster`, for a request on `table` that needs one.
    pub(crate) fn require_cluster(&self, table: &str) -> Result<Arc<dyn ClusterView>, TableError> {
        self.cluster().ok_or_else(|| TableError::needs_cluster(table))
    }

    /// Waits until the directory has every table whose creation was acknowledged before the future is first
    /// polled. Must be awaited inside a tokio runtime.
    ///
    /// # Errors
    /// `NoQuorum`; `Store` if this node's replica of the main group has closed.
    pub fn catch_up_on_tables(
        self: &Arc<Self>,
    ) -> impl Future<Output = Result<(), TableError>> + Send + use<> {
        let router = self.clone();
        async move {
            // The main group times out the request to its leader, but not the wait for the missing entries.
            match router.limit_wait(router.moves.agreed()).await {
                Ok(caught_up) => caught_up,
                Err(_) => {
                    let cause = "this node has not caught up with the cluster, so it cannot determine whether \
                         the table exists; check its disk and its connections";
                    Err(StoreError::NoQuorum(cause.to_owned()).into())
                }
            }
        }
    }
}
