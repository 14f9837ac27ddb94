//! Disposable nodes, whose data directories need not outlast them. They leave when they stop, and the leader
//! removes dead members.
//!
//! Invariant: a member is removed only while each of its tables has enough current replicas on other nodes.

use std::time::Duration;

use mnemon_api::{ErrorCode, Group};
use mnemon_links::NodeId;
use mnemon_store::Group as _;
use tokio::time::{Instant, sleep};

use crate::health::status::ClusterStatus;
use crate::network::node_state::Duty;

/// The default time for which a disposable node may be absent.
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(15);
/// A stopping node gives up leaving after this time.
const LEAVE_WITHIN: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Whether removing a node may lose rows of a group. A stored move may name only its new nodes, so the rows may be
/// on any other node until one of them is current.
fn may_need(group: &Group, node: &str) -> bool {
    group.depends_on(node) || !group.up.is_empty() && group.up == group.catching_up
}

impl ClusterStatus {
    /// Removes lost members whenever this node leads the main group. Runs until the node stops.
    pub(crate) async fn remove_lost_members(self) {
        loop {
            mnemon_platform::next_round(CHECK_INTERVAL).await;
            if self.present().is_ok_and(|main| main.is_leader()) {
                self.remove_absent().await;
            }
        }
    }

    async fn remove_absent(&self) {
        for member in self.members() {
            let (node, absence) = (member.name, self.peers.absence(NodeId(member.node)));
            if absence.is_none_or(|absence| absence.since.elapsed() < self.controller.replace_after)
                || self.probed_placement().await.iter().any(|group| may_need(group, &node))
            {
                continue;
            }
            match self.forget(&node).await {
                Ok(()) => tracing::warn!(node, "removed an absent node from the cluster"),
                Err(failure) => {
                    tracing::debug!(node, cause = failure.message, "cannot remove an absent node yet")
                }
            }
        }
    }

    /// Leaves the cluster if another node can continue it. A dead member delays this until it is removed, because
    /// the remaining nodes could otherwise lose their quorum.
    pub(super) async fn leave_before_stopping(&self) {
        let until = Instant::now() + LEAVE_WITHIN;
        while let Err(failure) = self.plain_leave_round().await {
            let is_transient = matches!(
                failure.code(),
                Some(ErrorCode::Moving | ErrorCode::NoQuorum | ErrorCode::OutcomeUnknown)
            );
            if !is_transient || !self.has_successor() || Instant::now() >= until {
                return tracing::warn!(cause = failure.message, "stopping without leaving the cluster");
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Whether the cluster works, and has another node that is not about to stop.
    fn has_successor(&self) -> bool {
        let stays = |node| self.peers.may(node, Duty::Votes) && !self.controller.is_leaving(node);
        self.failure().is_none() && self.peers.reachable_members().into_iter().any(stays)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_needs_its_former_node_until_a_new_one_has_the_rows() {
        let moved_to_n2 = |catching_up: &[&str]| {
            let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
            let (tables, nodes, up) = (names(&["t"]), names(&["n2"]), names(&["n2"]));
            Group { tables, nodes, up, catching_up: names(catching_up), ..Group::default() }
        };
        assert!(may_need(&moved_to_n2(&["n2"]), "n1"));
        assert!(!may_need(&moved_to_n2(&[]), "n1"));
        let from_n1 = Group { sources: vec!["n1".to_owned()], ..moved_to_n2(&[]) };
        assert!(!may_need(&from_n1, "n1"));
        assert!(may_need(&Group { up: Vec::new(), ..from_n1 }, "n1"), "n2 may have failed without the rows");
    }
}
