//! Graceful shutdown, so that a rolling restart empties no cache and fails no request.
//!
//! The node hands over its single-copy RAM partitions, and receives a share again after it restarts. It asks
//! the other nodes to forward requests elsewhere, and completes those it has already received.

use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;
use mnemon_replica::{RaftReplica, VOTERS_MAX};
use tokio::time::{Instant, sleep, timeout};

use crate::eventual::EventualReplicas;
use crate::network::group_links::MAIN;
use crate::network::wire::{Request, encode};
use crate::replicas::groups::GroupController;

/// Interval between stop announcements, and the timeout for their replies.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(300);
/// The node stops anyway if no partition moves for this long, or if there is no leader for
/// `LEADER_WITHIN_MS`.
const PROGRESS_WITHIN: Duration = Duration::from_secs(60);
const LEADER_WITHIN_MS: u64 = 3_000;
/// How long to wait for running forwarded requests.
const FORWARDED_WITHIN: Duration = Duration::from_secs(2);
/// The number of permits for forwarded requests, more than can ever run concurrently.
pub(crate) const FORWARDED_MAX: u32 = 1 << 28;

impl GroupController {
    /// The number of single-copy RAM partitions on or moving to this node, or `None` if the cluster has none.
    fn single_copy_partition_count(&self) -> Option<usize> {
        let groups = self.copies.get(MAIN)?.member.groups();
        let is_only_in_own_ram = |group: &u32| {
            groups
                .borrow()
                .get(group)
                .is_some_and(|placed| placed.is_in_ram() && placed.nodes == [self.peers.own().0])
        };
        // Counted first, because they may become current at any time.
        let staged = self
            .catalog
            .directory()
            .groups_of_staged_partitions()
            .into_iter()
            .filter(is_only_in_own_ram)
            .count();
        let mut all = self.catalog.directory().everything_partitioned();
        all.retain(|(_, of)| of.partition_layout.in_ram && of.partition_layout.copies == 1);
        let is_here = |name: &&String| {
            let nodes = self.catalog.directory().group_of(name).and_then(|group| self.nodes_of(group));
            self.catalog.directory().placed_here(name).is_some()
                || nodes.is_some_and(|nodes| nodes.contains(&self.peers.own().0))
        };
        let here = all.iter().flat_map(|(_, of)| of.names()).filter(is_here).count();
        (staged > 0 || !all.is_empty())
            .then(|| staged + here + self.eventual.get().map_or(0, EventualReplicas::handing_over))
    }

    /// Announces the shutdown to all reachable nodes and returns them.
    pub(crate) async fn announce_stop(&self) -> Vec<NodeId> {
        self.peers.stopping.add(self.peers.own());
        self.announce(&Request::Stopping, ANNOUNCE_EVERY).await
    }

    /// Sends a request to all reachable nodes and returns them.
    pub(crate) async fn announce(&self, request: &Request, within: Duration) -> Vec<NodeId> {
        let peers = &self.peers;
        let others: Vec<NodeId> =
            peers.members.all().into_values().filter(|node| peers.can_reach(*node)).collect();
        join_all(Vec::from_iter(
            others.iter().map(|node| peers.links().call(*node, encode(request), within)),
        ))
        .await;
        others
    }

    /// If a group needs this node, waits until all nodes have finished their transactions. Rows in other groups would
    /// stay locked if this one stopped between the preparation and the decision.
    pub(crate) async fn announce_closing(&self) {
        self.peers.closing.add(self.peers.own());
        if self.copies.all().iter().any(|copy| self.is_stopping(copy.links.group())) {
            self.announce(&Request::Closing, FORWARDED_WITHIN).await;
        }
    }

    /// Whether a group cannot continue without the nodes that have stopped or are closing.
    pub(crate) fn is_stopping(&self, group: u32) -> bool {
        let Some(main) = self.copies.get(MAIN).map(|copy| copy.member) else { return false };
        let stays = |node: &u128| !self.peers.is_going(NodeId(*node));
        if group == MAIN {
            return !has_majority(&main, |node| stays(&node.0));
        }
        main.groups().borrow().get(&group).is_some_and(|placed| {
            let voting = placed.voting_nodes();
            // One of two voters continues alone, and a RAM group recovers from any replica.
            let needed = if voting.len() <= 2 || placed.is_in_ram() {
                1
            } else {
                voting.len().min(VOTERS_MAX) / 2 + 1
            };
            !voting.is_empty()
                && voting.iter().chain(&placed.sources).filter(|node| stays(node)).count() < needed
        })
    }

    /// Waits for running forwarded requests, then refuses new ones so that they go to another replica.
    pub(crate) async fn finish_forwarded(&self) {
        let all = timeout(FORWARDED_WITHIN, self.services.forwarded.acquire_many(FORWARDED_MAX)).await;
        self.services.forwarded.close();
        drop(all);
    }

    /// Asks the other nodes to stop forwarding requests to this node, even as a last resort.
    pub(crate) async fn announce_disconnection(&self) {
        self.announce(&Request::Disconnecting, ANNOUNCE_EVERY).await;
    }

    /// Waits until other nodes have taken over the single-copy RAM partitions, or are unable to.
    pub(crate) async fn move_single_copy_partitions(&self) {
        // A new partition is either reserved before this point, and is counted, or `has_placement` refuses it.
        self.peers.stopping.add(self.peers.own());
        let Some((main, mut least)) = self.copies.get(MAIN).zip(self.single_copy_partition_count()) else {
            return;
        };
        tracing::info!(
            partitions = least,
            "moving single-copy RAM partitions to other nodes before stopping"
        );
        let (peers, mut moved_at) = (&self.peers, Instant::now());
        loop {
            let others = self.announce_stop().await;
            // A move to this node may already have been in progress.
            sleep(ANNOUNCE_EVERY).await;
            let Some(left @ 1..) = self.single_copy_partition_count() else { return };
            if left < least {
                (least, moved_at) = (left, Instant::now());
            }
            if others.iter().all(|node| peers.stopping.has(*node))
                || main.member.without_leader_ms().is_some_and(|for_ms| for_ms >= LEADER_WITHIN_MS)
                || moved_at.elapsed() >= PROGRESS_WITHIN
            {
                tracing::warn!(
                    partitions = left,
                    "no other node can take these partitions; their rows are lost when this node stops"
                );
                return;
            }
        }
    }
}

/// Whether most voters of the main group meet a condition.
pub(super) fn has_majority(main: &RaftReplica, counts: impl Fn(NodeId) -> bool) -> bool {
    let now = main.status().borrow().clone();
    let voters = now.members.iter().filter(|member| now.voters.contains(&member.number));
    2 * voters.filter(|member| counts(NodeId(member.node))).count() > now.voters.len()
}
