//! Spreads the leadership of partitions over the nodes, and returns it to a node that has restarted or joined.
//!
//! Every node derives the same preferred leaders from the placement, so calls go to them first. A preferred leader asks
//! for its groups itself, because only it knows whether it is fit to lead. No guarantee depends on any of this.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_replica::{MemberId, Placed, RaftReplica};
use mnemon_store::GroupId;
use parking_lot::RwLock;
use tokio::time::Instant;

use crate::network::group_links::GroupCopy;
use crate::network::node_state::Duty;
use crate::network::wire::{Reply, Request, encode};
use crate::replicas::failover::{HAND_OVER_WITHIN, hand_over_to};
use crate::replicas::groups::GroupController;

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// How long a node must have been fit to lead a group before it asks for it. A node that keeps failing never does.
const STABLE_FOR: Duration = Duration::from_secs(10);
/// How long a node does not ask for leaderships after it has given them up.
const DECLINE_FOR: Duration = Duration::from_mins(30);
/// Writes pause during a transfer until the new leader has the whole log, so it must be this close already.
const LAG_MAX_MS: u64 = 200;

/// The preferred leader of each Raft group that has partitions.
#[derive(Default)]
pub(crate) struct Leaders {
    preferred: RwLock<BTreeMap<GroupId, u128>>,
    /// When this node last gave up its leaderships because of an alarm.
    pub(super) handed_over_at: RwLock<Option<Instant>>,
}

impl Leaders {
    pub(crate) fn of(&self, group: GroupId) -> Option<u128> {
        self.preferred.read().get(&group).copied()
    }
}

/// A group's voters, founder first, and its number of partitions.
type Candidates = (Vec<u128>, usize);

/// Starts from the founders, and passes a group to another voter as long as that evens out the partitions.
fn spread(groups: &BTreeMap<GroupId, Candidates>) -> BTreeMap<GroupId, u128> {
    let (mut leaders, mut loads) = (BTreeMap::new(), BTreeMap::<u128, usize>::new());
    for (group, (voters, partitions)) in groups {
        if let Some(founder) = voters.first() {
            leaders.insert(*group, *founder);
            *loads.entry(*founder).or_default() += partitions;
        }
    }
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for (group, leader) in &mut leaders {
            let ((voters, partitions), load) =
                (&groups[group], |node: &u128| loads.get(node).map_or(0, |of| *of));
            let best = voters.iter().copied().min_by_key(load);
            if let Some(best) = best.filter(|best| load(best) + partitions < load(leader)) {
                *loads.entry(*leader).or_default() -= partitions;
                *loads.entry(best).or_default() += partitions;
                (*leader, has_changed) = (best, true);
            }
        }
    }
    leaders
}

/// Asks for the leadership of the groups that prefer this node.
pub(crate) struct LeaderBalancer(pub(crate) GroupController);

impl LeaderBalancer {
    /// Runs until the node stops.
    pub(crate) async fn balance(self, main: Arc<RaftReplica>) {
        let mut fit_since = BTreeMap::<GroupId, Instant>::new();
        loop {
            mnemon_platform::next_round(CHECK_EVERY).await;
            let placed = main.groups().borrow().clone();
            let leaders = spread(&self.groups_with_partitions(&placed));
            let own =
                leaders.iter().filter(|(_, node)| **node == self.0.peers.own().0).map(|(group, _)| *group);
            let wanted = own.filter(|group| self.could_take_over(*group, &placed[group]));
            let since = |group| (group, fit_since.get(&group).copied().unwrap_or_else(Instant::now));
            fit_since = wanted.map(since).collect();
            *self.0.services.leaders.preferred.write() = leaders;
            if let Some((group, since)) =
                fit_since.iter_mut().find(|(_, since)| since.elapsed() >= STABLE_FOR)
            {
                // A leader that refuses must not hold up the other groups.
                *since = Instant::now();
                self.ask_for_leadership(*group).await;
            }
        }
    }

    fn groups_with_partitions(&self, placed: &BTreeMap<GroupId, Placed>) -> BTreeMap<GroupId, Candidates> {
        let (directory, mut groups) = (self.0.catalog.directory(), BTreeMap::new());
        for (_, of) in directory.everything_partitioned() {
            for group in of.names().iter().filter_map(|name| directory.group_of(name)) {
                if let Some(placed) = placed.get(&group) {
                    groups.entry(group).or_insert_with(|| (placed.voting_nodes(), 0)).1 += 1;
                }
            }
        }
        groups
    }

    /// Whether this node is a healthy follower of a healthy group.
    fn could_take_over(&self, group: GroupId, placed: &Placed) -> bool {
        let Some(GroupCopy { member, .. }) = self.0.copies.get(group) else { return false };
        let is_up = |node: &u128| self.0.peers.may(NodeId(*node), Duty::Leadership);
        member.leader() != Some(member.membership().member)
            && self.0.is_settled(group, Some(&member), placed)
            && placed.nodes.iter().all(is_up)
            && member.allocation_failure().is_none()
            && self.0.services.leaders.handed_over_at.read().is_none_or(|at| at.elapsed() >= DECLINE_FOR)
    }

    async fn ask_for_leadership(&self, group: GroupId) {
        let leader =
            self.0.copies.get(group).and_then(|copy| copy.links.numbers().node_of(copy.member.leader()?));
        if let Some(leader) = leader {
            let request = encode(&Request::HandOver { group });
            drop(self.0.peers.links().call(leader, request, 2 * HAND_OVER_WITHIN).await);
        }
    }
}

/// Replies to [`Request::HandOver`].
pub(crate) async fn hand_over_on_request(copy: &GroupCopy, from: NodeId) -> Reply {
    let (now, lags) = (copy.member.status().borrow().clone(), copy.member.follower_lags());
    let is_ready = |voter: &MemberId| {
        copy.links.numbers().node_of(*voter) == Some(from)
            && !copy.member.is_sending_snapshot()
            && lags.get(voter).is_none_or(|lag| lag.ms <= LAG_MAX_MS)
    };
    match now.voters.iter().copied().find(is_ready) {
        Some(voter) if now.leader == Some(copy.member.membership().member) => {
            hand_over_to(copy, voter).await;
            Reply::Taken
        }
        _ => Reply::Later("the sender is not a current follower of this replica".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaders(groups: &[(&[u128], usize)]) -> Vec<u128> {
        let groups =
            (1..).map(GroupId).zip(groups.iter().map(|(voters, partitions)| (voters.to_vec(), *partitions)));
        spread(&groups.collect()).into_values().collect()
    }

    #[test]
    fn founders_keep_their_groups_if_that_is_even() {
        assert_eq!(leaders(&[(&[1, 2], 22), (&[2, 3], 21), (&[3, 1], 21)]), [1, 2, 3]);
        assert_eq!(leaders(&[(&[2, 1, 3], 64)]), [2]);
    }

    #[test]
    fn a_node_that_has_founded_nothing_leads_its_share() {
        assert_eq!(leaders(&[(&[1, 2], 22), (&[2, 3], 21), (&[1, 3], 21)]), [1, 2, 3]);
        assert_eq!(leaders(&[(&[1, 2], 16), (&[2, 3], 16), (&[3, 4], 16), (&[1, 4], 16)]), [1, 2, 3, 4]);
    }
}
