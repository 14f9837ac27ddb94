//! Detects disk groups whose replicas are all permanently lost.
//!
//! When nodes are removed from the cluster, their groups are assigned to other nodes, which may never find a replica to copy. The placement of
//! such a group is cleared, so that its tables are reported as lost and new tables get a new group.
//! A replica that has not received its first snapshot does not count as a replica.
//!
//! Invariant: a founded disk group without a replica never gets one again, so the decision is still correct if it is applied late.

use mnemon_cluster::NodeId;
use mnemon_replica::{Member, Placed, RaftReplica, Status};
use mnemon_store::Replica as _;

use super::group_links::GroupCopy;
use super::groups::GroupController;
use super::joining::ANSWER_WITHIN;
use super::service::{Reply, Request, decode, encode};

impl GroupController {
    /// Whether no node can send the first snapshot that `copy` is waiting for. If so, the placement is cleared.
    pub(super) async fn is_lost(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        now: &Status,
        placed: &Placed,
    ) -> Result<bool, String> {
        if placed.nodes.is_empty() {
            return Ok(true);
        }
        let has_left_cluster = |member: &Member| {
            let node = NodeId(member.node);
            node != self.peers.own() && self.peers.members.number_of(node).is_none()
        };
        if !now.members.iter().any(has_left_cluster) {
            return Ok(false);
        }
        self.abandon_if_lost(main, copy.links.group(), placed).await
    }

    /// Clears the placement of a founded group if no node has a replica. Returns whether it did.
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
        if self.absences(group, &members).await != Some(first_round) || self.copies.absence(group).is_none() {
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
