//! Moves the replicas of unpartitioned tables with a number of copies away from absent nodes.
//!
//! The main group's state machine assigns these replicas without knowing which nodes are up, so its leader corrects it.

use mnemon_links::NodeId;
use mnemon_replica::{Placed, RaftReplica};
use mnemon_store::{Group as _, StoreError};

use super::balancing::Balancer;
use crate::network::node_state::Duty;

impl Balancer {
    /// Substitutes at most one node in each group, if this node leads the main group.
    pub(super) async fn substitute_absent_nodes(&self, main: &RaftReplica) -> Result<(), StoreError> {
        if !main.is_leader() || self.controller.peers.absent().is_empty() {
            return Ok(());
        }
        let groups = main.groups().borrow().clone();
        let load = |node: &u128| groups.values().filter(|placed| placed.nodes.contains(node)).count();
        for (group, placed) in
            groups.iter().filter(|(_, placed)| placed.is_founded && placed.copies.is_some())
        {
            let members = self.controller.copies.members().into_iter().map(|member| member.node);
            let free =
                members.filter(|node| !placed.nodes.contains(node) && self.can_take_replicas(NodeId(*node)));
            let Some((from, to)) = self.overdue_node(placed).zip(free.min_by_key(load)) else { continue };
            // Without a leader, the absent node may have the only current rows.
            if self.controller.has_leader(*group, placed).await
                && main.substitute_node(*group, from, to).await?
            {
                let [from, to] = [from, to].map(|node| self.controller.copies.names_of(&[node]).concat());
                tracing::warn!(group = group.0, from, to, "reassigned a replica of an absent node");
            }
        }
        Ok(())
    }

    /// An assigned node that has been absent for too long, or whose absence holds up a leave.
    fn overdue_node(&self, placed: &Placed) -> Option<u128> {
        let is_urgent = placed.sources.iter().any(|node| self.controller.is_leaving(NodeId(*node)));
        placed.nodes.iter().copied().find(|node| {
            let absence =
                self.controller.peers.absence(NodeId(*node)).filter(|absence| absence.reason.is_some());
            absence
                .is_some_and(|absence| is_urgent || absence.since.elapsed() >= self.controller.replace_after)
        })
    }

    fn can_take_replicas(&self, node: NodeId) -> bool {
        self.controller.peers.may(node, Duty::Placement) && !self.controller.is_leaving(node)
    }
}
