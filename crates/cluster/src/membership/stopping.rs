//! Graceful shutdown, so that a rolling restart empties no cache and fails no request.
//!
//! A departure passes through the [phases](Phase) in order, and begins the work of each once the reachable members
//! have acknowledged it. A disposable node first passes through them to leave (`leaving.rs`).
//!
//! 1. `Draining`: the node hands over its single-copy RAM partitions, of which it receives a share again after it
//!    restarts. It waits while it has the only current copy of other RAM tables, and gives up leaderships and votes.
//! 2. `Closing`: it completes the forwarded requests that it has received. Its own clients then finish.
//! 3. `Disconnecting`: it closes its replicas and links.

use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_replica::{RaftReplica, VOTERS_MAX};
use mnemon_store::GroupId;
use tokio::time::{Instant, sleep, timeout};

use super::State;
use crate::eventual::EventualReplicas;
use crate::health::status::ClusterStatus;
use crate::network::node_state::{Goal, Phase};
use crate::replicas::failover::hand_over;
use crate::replicas::groups::GroupController;

const CHECK_INTERVAL: Duration = Duration::from_millis(300);
/// The node stops anyway if no partition moves for this long, or if there is no leader for
/// `LEADER_WITHIN_MS`.
const PROGRESS_WITHIN: Duration = Duration::from_secs(60);
const LEADER_WITHIN_MS: u64 = 3_000;
/// How long to wait for running forwarded requests.
const FORWARDED_WITHIN: Duration = Duration::from_secs(2);
/// The number of permits for forwarded requests, more than can ever run concurrently.
pub(crate) const FORWARDED_MAX: u32 = 1 << 28;

impl ClusterStatus {
    /// Whether the node has entered its cluster, and has not left it.
    fn is_in_cluster(&self) -> bool {
        *self.state.borrow() == State::In
    }

    /// Runs the phases of a stop in which this node still has clients.
    pub(crate) async fn drain_and_close(&self) {
        if self.is_disposable && self.is_in_cluster() {
            self.leave_before_stopping().await;
        }
        if self.is_in_cluster() {
            self.peers.enter(Phase::Draining(Goal::Stop)).await;
            self.controller.move_single_copy_partitions().await;
            self.controller.outlast_last_copies().await;
        }
        for copy in self.copies.all() {
            hand_over(&copy).await;
        }
        if self.is_in_cluster() {
            self.controller.give_up_votes().await;
            self.peers.enter(Phase::Closing).await;
        }
        self.controller.finish_forwarded().await;
    }

    /// Enters the last phase, unless the node was aborted without the earlier ones.
    pub(crate) async fn disconnect(&self) {
        if !self.controller.services.forwarded.is_closed() {
            return;
        }
        // A group may have lost its third voter while this node's clients were finishing.
        if self.is_in_cluster() {
            self.controller.give_up_votes().await;
        }
        self.peers.enter(Phase::Disconnecting(Goal::Stop)).await;
    }
}

impl GroupController {
    /// The number of single-copy RAM partitions on or moving to this node, or `None` if the cluster has none.
    fn single_copy_partition_count(&self) -> Option<usize> {
        let groups = self.copies.get(GroupId::MAIN)?.member.groups();
        let is_only_in_own_ram = |group: &GroupId| {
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

    pub(crate) fn is_any_group_stopping(&self) -> bool {
        let Some(main) = self.copies.get(GroupId::MAIN) else { return false };
        let groups = Vec::from_iter(main.member.groups().borrow().keys().copied());
        groups.into_iter().chain([GroupId::MAIN]).any(|group| self.is_stopping(group))
    }

    /// Whether a group cannot continue without the nodes that have stopped or are closing.
    pub(crate) fn is_stopping(&self, group: GroupId) -> bool {
        let Some(main) = self.copies.get(GroupId::MAIN).map(|copy| copy.member) else { return false };
        let stays = |node: &u128| !self.peers.is_going(NodeId(*node));
        if group == GroupId::MAIN {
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
    async fn finish_forwarded(&self) {
        let all = timeout(FORWARDED_WITHIN, self.services.forwarded.acquire_many(FORWARDED_MAX)).await;
        self.services.forwarded.close();
        drop(all);
    }

    /// Waits until other nodes have taken over the single-copy RAM partitions, or are unable to.
    async fn move_single_copy_partitions(&self) {
        // A new partition is either reserved before this point, and is counted, or `has_placement` refuses it.
        debug_assert!(self.peers.is_stopping(self.peers.own()));
        let Some((main, mut least)) = self.copies.get(GroupId::MAIN).zip(self.single_copy_partition_count())
        else {
            return;
        };
        tracing::info!(
            partitions = least,
            "moving single-copy RAM partitions to other nodes before stopping"
        );
        let (peers, mut moved_at) = (&self.peers, Instant::now());
        loop {
            // A move to this node may already have been in progress.
            sleep(CHECK_INTERVAL).await;
            let Some(left @ 1..) = self.single_copy_partition_count() else { return };
            if left < least {
                (least, moved_at) = (left, Instant::now());
            }
            if peers.reachable_members().into_iter().all(|node| peers.is_stopping(node))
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
