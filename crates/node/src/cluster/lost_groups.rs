//! Detects disk groups whose replicas are all permanently lost.
//!
//! When nodes are removed from the cluster, their groups are assigned to other nodes, which may never find a replica to copy. The placement of
//! such a group is cleared, so that its tables are reported as lost and new tables get a new group.
//!
//! Invariant: a founded disk group without a replica never gets one again, so the decision is still correct if it is applied late.

use mnemon_cluster::NodeId;
use mnemon_replica::{Placed, RaftReplica};
use mnemon_store::Replica as _;

use super::groups::GroupController;
use super::joining::ANSWER_WITHIN;
use super::service::{Reply, Request, decode, encode};

impl GroupController {
    /// Clears the placement of a founded group if every other node reports that it has no replica. Returns whether it did. This node must be
    /// assigned to the group and have no replica.
    pub(super) async fn abandon_if_lost(
        &self,
        main: &RaftReplica,
        group: u32,
        placed: &Placed,
    ) -> Result<bool, String> {
        let (members, request) = (self.copies.members(), encode(&Request::HasReplica { group }));
        let others =
            members.iter().map(|member| NodeId(member.node)).filter(|node| *node != self.peers.own());
        if !others.clone().all(|node| self.peers.can_reach(node)) {
            return Ok(false);
        }
        for node in others {
            let asked = self.peers.links().call(node, request.clone(), ANSWER_WITHIN).await;
            if !matches!(asked.ok().as_deref().and_then(decode), Some(Reply::NoCopy)) {
                return Ok(false);
            }
        }
        // The replies are from different times. While this node is assigned and has no replica, another replica is deleted only after an
        // exclusion, so the rows cannot have evaded the requests unless the placement or the members have changed.
        main.read().await.map_err(|cause| cause.to_string())?;
        if main.groups().borrow().get(&group) != Some(placed) || self.copies.members() != members {
            return Ok(false);
        }
        main.place_group(group, Vec::new(), placed.copies).await.map_err(|cause| cause.to_string())?;
        let tables = self.catalog.tables_of_group(group).join(", ");
        tracing::warn!(
            group,
            tables,
            "all replicas of these tables are lost; drop the tables or restore them from a backup"
        );
        Ok(true)
    }
}
