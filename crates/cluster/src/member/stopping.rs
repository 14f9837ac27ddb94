//! Graceful shutdown, so that a rolling restart empties no cache and fails no request.
//!
//! The node hands over its single-copy RAM partitions, and receives a share again after it restarts. It asks
//! the other nodes to forward requests elsewhere, and completes those it has already received.

use std::time::Duration;

use mnemon_links::NodeId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::eventual::EventualReplicas;
use super::group_links::MAIN;
use super::groups::GroupController;
use super::service::{Request, encode};

/// Interval between stop announcements, and the timeout for their replies.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(300);
/// The node stops anyway if no partition moves for this long, or if there is no leader for
/// `LEADER_WITHIN_MS`.
const PROGRESS_WITHIN: Duration = Duration::from_secs(60);
const LEADER_WITHIN_MS: u64 = 3_000;
/// How long to wait for running forwarded requests.
const FORWARDED_WITHIN: Duration = Duration::from_secs(2);
/// The number of permits for forwarded requests, more than can ever run concurrently.
pub(super) const FORWARDED_MAX: u32 = 1 << 28;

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
        let staged =
            self.catalog.groups_of_staged_partitions().into_iter().filter(is_only_in_own_ram).count();
        let mut all = self.catalog.everything_partitioned();
        all.retain(|(_, of)| of.partition_layout.in_ram && of.partition_layout.copies == 1);
        let is_here = |name: &&String| {
            let nodes = self.catalog.group_of(name).and_then(|group| self.nodes_of(group));
            self.catalog.placed_here(name).is_some()
                || nodes.is_some_and(|nodes| nodes.contains(&self.peers.own().0))
        };
        let here = all.iter().flat_map(|(_, of)| of.names()).filter(is_here).count();
        (staged > 0 || !all.is_empty())
            .then(|| staged + here + self.peers.eventual.get().map_or(0, EventualReplicas::handing_over))
    }

    /// Announces the shutdown to all reachable nodes and returns them.
    pub(super) async fn announce_stop(&self) -> Vec<NodeId> {
        let peers = &self.peers;
        let others: Vec<NodeId> =
            peers.members.all().into_values().filter(|node| peers.can_reach(*node)).collect();
        peers.stopping.add(peers.own());
        let announce = |node: NodeId| {
            let links = peers.links().clone();
            async move { drop(links.call(node, encode(&Request::Stopping), ANNOUNCE_EVERY).await) }
        };
        others.iter().copied().map(announce).collect::<JoinSet<()>>().join_all().await;
        others
    }

    /// Waits for running forwarded requests, then refuses new ones so that they go to another replica.
    pub(super) async fn finish_forwarded(&self) {
        let all = timeout(FORWARDED_WITHIN, self.peers.forwarded.acquire_many(FORWARDED_MAX)).await;
        self.peers.forwarded.close();
        drop(all);
    }

    /// Waits until other nodes have taken over the single-copy RAM partitions, or are unable to.
    pub(super) async fn move_single_copy_partitions(&self) {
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
