//! Delays a graceful stop while this node has the only current copy of a replicated RAM table.

use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;
use mnemon_replica::Placed;
use mnemon_store::GroupId;
use tokio::time::{Instant, sleep};

use super::stopping::has_majority;
use crate::network::node_state::Duty;
use crate::replicas::groups::{CHECK_INTERVAL, GroupController};

/// How long the node waits for another that is receiving the rows.
const TRANSFER_WITHIN: Duration = Duration::from_secs(60);

/// How long it waits for one that is absent, and may be restarting.
const RETURN_WITHIN: Duration = Duration::from_secs(10);

impl GroupController {
    /// Waits until other nodes have the rows, or cannot be expected to get them.
    pub(super) async fn outlast_last_copies(&self) {
        let Some(main) = self.copies.get(GroupId::MAIN).map(|copy| copy.member) else { return };
        let (peers, began, mut has_logged) = (&self.peers, Instant::now(), false);
        loop {
            let is_awaited = |node: &NodeId| {
                let limit = if peers.can_reach(*node) { TRANSFER_WITHIN } else { RETURN_WITHIN };
                !peers.is_stopping(*node) && began.elapsed() < limit
            };
            // Without a quorum, the whole cluster is probably stopping.
            if !has_majority(&main, |node| node == peers.own() || peers.may(node, Duty::Votes)) {
                return;
            }
            let groups = main.groups().borrow().clone();
            let strong = join_all(Vec::from_iter(
                groups.iter().map(|(group, placed)| self.nodes_without_rows(*group, placed)),
            ))
            .await;
            if !strong.iter().chain(&self.sole_eventual_replicas().await).flatten().any(is_awaited) {
                return;
            }
            if !std::mem::replace(&mut has_logged, true) {
                tracing::info!(
                    "this node has the only current copy of RAM tables; waiting for another before stopping"
                );
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// The other nodes of a RAM group with tables, if this node has its rows and none of them has.
    async fn nodes_without_rows(&self, group: GroupId, placed: &Placed) -> Vec<NodeId> {
        let has_rows = self.copies.get(group).is_some_and(|copy| !copy.member.awaits_first_snapshot());
        if !placed.is_in_ram() || !has_rows || self.catalog.directory().tables_of_group(group).is_empty() {
            return Vec::new();
        }
        let others = Vec::from_iter(
            placed.nodes.iter().map(|node| NodeId(*node)).filter(|node| *node != self.peers.own()),
        );
        for node in others.iter().filter(|node| !self.peers.is_stopping(**node)) {
            let state = self.replica_state(*node, group).await;
            if state.is_some_and(|of| {
                of.voters.contains(&of.member) && !placed.failover.is_held_against(of.member)
            }) {
                return Vec::new();
            }
        }
        others
    }
}
