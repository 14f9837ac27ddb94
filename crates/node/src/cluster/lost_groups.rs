//! Detects disk groups whose replicas are all permanently lost.
//!
//! When nodes are removed from the cluster, their groups are assigned to other nodes, which may never find a replica to copy. The placement of
//! such a group is cleared, so that its tables are reported as lost and new tables get a new group.
//!
//! Invariant: a founded disk group without a replica never gets one again, so the decision is still correct if it is applied late.

use mnemon_cluster::NodeId;
use mnemon_replica::{Member, Placed, RaftReplica};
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
        // The nodes reply at different times, so one round could miss a replica that is moving between them.
        // If a second round gets the same replies, no member had a replica when the main group was read.
        let members = main.status().borrow().members.clone();
        let Some(first_round) = self.absences(group, &members).await else { return Ok(false) };
        main.read().await.map_err(|cause| cause.to_string())?;
        if main.groups().borrow().get(&group) != Some(placed) || main.status().borrow().members != members {
            return Ok(false);
        }
        if self.absences(group, &members).await != Some(first_round) {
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

    /// The [absence](super::copies::Copies::absence) that each other member reports, or `None` if one may have a replica.
    async fn absences(&self, group: u32, members: &[Member]) -> Option<Vec<u64>> {
        let others =
            members.iter().map(|member| NodeId(member.node)).filter(|node| *node != self.peers.own());
        if !others.clone().all(|node| self.peers.can_reach(node)) {
            return None;
        }
        let (request, mut absences) = (encode(&Request::HasReplica { group }), Vec::new());
        for node in others {
            let reply = self.peers.links().call(node, request.clone(), ANSWER_WITHIN).await.ok()?;
            let Reply::Absent(absence) = decode(&reply)? else { return None };
            absences.push(absence);
        }
        Some(absences)
    }
}
