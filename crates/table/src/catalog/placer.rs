//! The cluster services that a catalog needs to create and move tables in data groups.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use mnemon_control::{AttemptId, FormatLevel, JobLog};
use mnemon_store::Group;
use mnemon_store::TableId;
use mnemon_store::group::EVENTUAL_GROUP;

use super::Catalog;
use super::placeholders::MAIN;
use crate::error::TableError;
use crate::schema::{Placement, Schema, Storage};

/// The future returned by a `Placer`.
pub type Placing<T> = Pin<Box<dyn Future<Output = Result<T, TableError>> + Send>>;

/// Finds and creates data groups.
pub trait Placer: Send + Sync {
    /// Returns the group for this placement and storage, creating it if necessary. The group is ready when
    /// the future completes.
    fn group(&self, table: &str, placement: &Placement, storage: Storage) -> Placing<GroupPlace>;

    /// Waits until the nodes that start together have joined. Fails with `NoQuorum` after the quorum wait.
    fn await_founders(&self) -> Placing<()>;

    /// Asks a member of the group to create the table.
    fn create(&self, group: u32, schema: Schema) -> Placing<()>;

    /// Moves a single-table group to the nodes of another placement. Returns `false` if those nodes already
    /// have a group, or if this one has or is getting another table.
    fn move_group(&self, attempt: AttemptId, group: u32, table: &str, placement: &Placement)
    -> Placing<bool>;

    /// Waits until one of the nodes that are assigned to a group has its rows. Fails with `NoQuorum` if none of
    /// them can be reached.
    fn await_rows(&self, group: u32) -> Placing<()>;

    /// Whether the group has this placement, according to this node's replica of the main group. Returns
    /// `false` if this node is the group's only node and is about to lose the rows, by leaving or stopping.
    fn has_placement(&self, group: u32, placement: &Placement) -> bool;

    /// This node's replica of the main group, while it is running.
    fn job_log(&self) -> Option<Arc<dyn JobLog>>;

    /// This node's replica of a Raft group, once it has the group's state.
    fn replica(&self, group: u32) -> Option<Arc<dyn Group>>;

    /// The numbers of the Raft groups that have a replica on this node.
    fn groups_here(&self) -> Vec<u32>;

    /// The number of the Raft group that has this slot now.
    fn group_in_slot(&self, slot: u32) -> Option<u32>;

    /// Whether a Raft group has no quorum without the nodes that have stopped, or are about to.
    fn is_stopping(&self, group: u32) -> bool;

    /// How a Raft group is stored. A group that is lost or unknown has no nodes. `None` if this node is stopping.
    fn redundancy(&self, group: u32) -> Option<Redundancy>;

    /// The cluster's format level, as far as this node knows.
    fn format_level(&self) -> FormatLevel;

    /// Raises the cluster's format level if necessary. Fails with `NeedsUpgrade` if it cannot reach `level`.
    fn require_level(&self, level: FormatLevel) -> Placing<()>;

    /// This node's catalog.
    fn catalog(&self) -> Arc<Catalog>;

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
    fn nodes(&self, group: u32) -> Vec<String>;

    /// The names of the nodes that have a Raft group, each with the storage of its replica.
    fn storages(&self, group: u32) -> Vec<(String, Storage)>;

    /// Whether this node is assigned a replica of the group.
    fn is_to_be_here(&self, group: u32) -> bool;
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

/// A group's number and local replica.
pub struct GroupPlace {
    /// The group's number.
    pub number: u32,
    /// This node's replica, if it has one.
    pub here: Option<Arc<dyn Group>>,
}

impl Catalog {
    /// The number of a table's group, or `None` for a local table.
    pub(crate) fn group_of_id(&self, table: TableId) -> Option<u32> {
        table.slot().map(|slot| self.group_in_slot(slot))
    }

    /// The number of the group in a slot. For a free slot, that of a retired group, which refuses all requests.
    pub(crate) fn group_in_slot(&self, slot: u32) -> u32 {
        // The slots of the main group and of eventual tables are never reused.
        let placer = (slot != MAIN && slot != EVENTUAL_GROUP).then(|| self.router.placer()).flatten();
        placer.and_then(|placer| placer.group_in_slot(slot)).unwrap_or(slot)
    }

    /// The ID of this node's cluster, if it has joined one.
    #[must_use]
    pub fn cluster_id(&self) -> Option<u128> {
        self.router.placer()?.cluster_id()
    }

    /// This node's name in its cluster, if it has one.
    #[must_use]
    pub fn member_name(&self) -> Option<String> {
        Some(self.router.placer()?.own_name())
    }

    /// The placement to report for a table. With mixed storage, it lists the replicas that are assigned now. They
    /// differ from those in `schema` after a node was removed, or a RAM replica has become a disk replica.
    #[must_use]
    pub fn current_placement(&self, schema: &Schema) -> Placement {
        if matches!(schema.placement(), Placement::Mixed(_))
            && let Ok(mut replicas) = self.replicas_of_table(schema.name())
            && !replicas.is_empty()
        {
            replicas.sort_by(|one, other| one.0.cmp(&other.0));
            return Placement::Mixed(replicas);
        }
        schema.placement().clone()
    }

    /// Describes the effect of a node failure on a table with one disk replica and some RAM replicas.
    #[must_use]
    pub fn risk_of_mixed(&self, name: &str) -> Option<String> {
        let replicas = self.replicas_of_table(name).ok()?;
        let (on_disc, in_ram): (Vec<_>, Vec<_>) =
            replicas.iter().partition(|(_, storage)| storage.is_on_disc());
        let ([(node, _)], [_, ..]) = (&on_disc[..], &in_ram[..]) else { return None };
        Some(format!("one disk replica: while {node} is down, the table is unavailable"))
    }

    /// The names of the cluster's nodes. Empty without a cluster.
    #[must_use]
    pub fn member_names(&self) -> Vec<String> {
        self.router.placer().map(|placer| placer.all_nodes()).unwrap_or_default()
    }

    /// The names of the cluster's reachable nodes. Empty without a cluster.
    #[must_use]
    pub fn reachable_members(&self) -> Vec<String> {
        self.router.placer().map(|placer| placer.nodes_up()).unwrap_or_default()
    }

    /// The format level of this node's cluster, if it has one.
    #[must_use]
    pub fn format_level(&self) -> Option<u16> {
        Some(self.router.placer()?.format_level().0)
    }
}
