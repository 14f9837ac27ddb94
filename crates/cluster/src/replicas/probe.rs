//! Asks another node for the state of its replica of a group. The reply decides when to act, never which rows survive.

use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_replica::{Placed, RaftReplica, ReplicaRegistry, VOTERS_MAX};
use mnemon_store::GroupId;

use super::groups::GroupController;
use crate::network::wire::{ReplicaState, Reply, Request, decode, encode};

const REPLY_WITHIN: Duration = Duration::from_secs(2);

impl ReplicaState {
    pub(crate) fn of(replica: &RaftReplica) -> Self {
        let now = replica.status().borrow().clone();
        Self {
            member: replica.membership().member,
            last_entry: replica.last_entry(),
            voters: now.voters,
            has_leader: now.leader.is_some() && replica.closed().is_none(),
            is_fenced: now.is_fenced,
            has_confirmed_members: replica.has_confirmed_members(),
        }
    }

    /// Whether a majority of the voters may still vote.
    pub(crate) fn has_quorum(&self, registry: &ReplicaRegistry) -> bool {
        let remaining = self.voters.iter().filter(|voter| !registry.is_retired(**voter));
        !self.is_fenced && remaining.count() > self.voters.len() / 2
    }

    /// Whether this replica can help to keep its group available if another fails. `views` are the states of
    /// the group's replicas, any of which may be outdated.
    fn is_current(&self, placed: &Placed, views: &[&Self]) -> bool {
        let is_settled = |view: &Self| view.voters.contains(&self.member) || view.voters.len() >= VOTERS_MAX;
        // One of two voters can continue alone only after both have stored the removal of any third.
        let is_becoming_a_pair = match self.voters.len() {
            2 => !self.has_confirmed_members,
            voters => voters > 2 && placed.voting_nodes().len() == 2,
        };
        self.has_leader
            && !placed.is_left_behind(self.member, &self.voters)
            && !is_becoming_a_pair
            && is_settled(self)
            && views.iter().all(|view| !view.has_leader || view.voters.is_empty() || is_settled(view))
    }
}

/// Why a probe has no result.
pub(crate) enum ProbeError {
    Unreachable,
    /// The node is connected, but did not reply in time.
    TimedOut,
    /// The node is starting or stopping.
    NotServing,
}

impl GroupController {
    /// Whether a working replica on any reachable node sees a leader.
    pub(crate) async fn has_leader(&self, group: GroupId, placed: &Placed) -> bool {
        if self.copies.get(group).is_some_and(|copy| ReplicaState::of(&copy.member).has_leader) {
            return true;
        }
        // While the group moves, its leader may be on a node that the placement no longer names.
        let mut nodes: Vec<NodeId> = self.peers.members.all().into_values().collect();
        nodes.sort_by_key(|node| !placed.nodes.contains(&node.0));
        for node in nodes {
            match self.probe(node, group).await {
                Ok(Some(state)) if state.has_leader => return true,
                // Assume that the node has a leader: a snapshot transfer may be delaying its reply.
                Err(ProbeError::TimedOut) if placed.nodes.contains(&node.0) => return true,
                _ => {}
            }
        }
        false
    }

    /// The voting nodes that report a current replica of a group.
    pub(crate) async fn current_replicas(&self, group: GroupId, placed: &Placed) -> Vec<u128> {
        let mut states = Vec::new();
        for node in placed.voting_nodes() {
            states.extend(self.replica_state(NodeId(node), group).await.map(|state| (node, state)));
        }
        let views: Vec<&ReplicaState> = states.iter().map(|(_, state)| state).collect();
        states.iter().filter(|(_, state)| state.is_current(placed, &views)).map(|(node, _)| *node).collect()
    }

    /// The state of a replica on this node or another. Returns `None` if it is missing or cannot be reached.
    pub(crate) async fn replica_state(&self, node: NodeId, group: GroupId) -> Option<ReplicaState> {
        if node == self.peers.own() {
            return self.copies.get(group).map(|copy| ReplicaState::of(&copy.member));
        }
        self.probe(node, group).await.ok().flatten()
    }

    /// Requests the state of a node's replica of a group. Returns `None` if the node has no open replica.
    pub(crate) async fn probe(
        &self,
        node: NodeId,
        group: GroupId,
    ) -> Result<Option<ReplicaState>, ProbeError> {
        if !self.peers.can_reach(node) {
            return Err(ProbeError::Unreachable);
        }
        match self.peers.links().call(node, encode(&Request::Probe { group }), REPLY_WITHIN).await {
            Ok(reply) => match decode(&reply) {
                Some(Reply::Replica(state)) => Ok(Some(state)),
                Some(Reply::NoCopy) => Ok(None),
                _ => Err(ProbeError::NotServing),
            },
            Err(_) if self.peers.can_reach(node) => Err(ProbeError::TimedOut),
            Err(_) => Err(ProbeError::Unreachable),
        }
    }
}
