//! The cluster services that create and move the groups of tables.

use std::sync::Arc;

use mnemon_control::{AttemptId, JobLog};
use mnemon_store::{Group, GroupId};

use crate::router::{ClusterView, Placing};
use crate::schema::{Placement, Schema, Storage};

/// Finds, creates and moves data groups.
pub trait GroupAllocator: ClusterView {
    /// Returns the group for this placement and storage, creating it if necessary. The group is ready when
    /// the future completes.
    fn group(&self, table: &str, placement: &Placement, storage: Storage) -> Placing<GroupPlace>;

    /// Waits until the nodes that start together have joined. Fails with `NoQuorum` after the quorum wait.
    fn await_founders(&self) -> Placing<()>;

    /// Commits the cluster's default placement.
    fn store_default_copies(&self, placement: &Placement) -> Placing<()>;

    /// Asks a member of the group to create the table.
    fn create(&self, group: GroupId, schema: Schema) -> Placing<()>;

    /// Moves a single-table group to the nodes of another placement. Returns `false` if those nodes already
    /// have a group, or if this one has or is getting another table.
    fn move_group(
        &self,
        attempt: AttemptId,
        group: GroupId,
        table: &str,
        placement: &Placement,
    ) -> Placing<bool>;

    /// Waits until a quorum of the voters that are assigned to a group has its rows. Fails with `NoQuorum` if too few
    /// of them can be reached.
    fn await_rows(&self, group: GroupId) -> Placing<()>;

    /// Waits until a quorum of the nodes that are assigned to a group has all writes that were acknowledged before
    /// the call. Fails with `NoQuorum` if too few of them respond.
    fn await_quorum(&self, group: GroupId) -> Placing<()>;

    /// This node's replica of the main group, while it is running.
    fn job_log(&self) -> Option<Arc<dyn JobLog>>;
}

/// A group's number and local replica.
pub struct GroupPlace {
    /// The group's number.
    pub number: GroupId,
    /// This node's replica, if it has one.
    pub here: Option<Arc<dyn Group>>,
}
