//! Keeps a group with two voters available while one of them is away. [`mnemon_replica::Failover`] has the rules.

use std::time::Duration;

use futures_util::future::join_all;
use mnemon_api::Alarm;
use mnemon_disc::volume;
use mnemon_links::NodeId;
use mnemon_replica::{Grant, MemberId, Placed, RaftReplica, Status};
use mnemon_store::GroupId;
use tokio::time::timeout;

use super::groups::GroupController;
use crate::health::conditions::table_list;
use crate::network::group_links::GroupCopy;
use crate::network::node_state::Duty;
use crate::network::wire::{Reply, Request, encode};

/// How long a stopping node waits for a leadership transfer.
pub(crate) const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);
/// How long a node that has just started waits for the other voter, which may be starting too.
const PEER_STARTUP_GRACE: Duration = Duration::from_secs(5);
/// How long two connected voters have to elect a leader.
const ELECTION_WITHIN_MS: u64 = 2_000;

/// A sync that takes longer than this may be the reason why they have not.
const SYNC_WITHIN: Duration = Duration::from_secs(1);

/// The grant that a replica can ask for, if it is one of two voters.
async fn possible_grant(copy: &GroupCopy) -> Option<Grant> {
    let state = copy.member.voter_state().await.filter(|state| state.is_one_of_two)?;
    let (member, node) = (copy.member.membership().member, copy.links.peers().own().0);
    Some(Grant { member, node, last_entry: state.last_entry })
}

impl GroupController {
    /// Takes the next step towards continuing alone, if the only other voter is gone.
    pub(super) async fn continue_without_other_voter(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        now: &Status,
        placed: &Placed,
    ) -> Result<(), String> {
        let (group, own) = (copy.links.group(), copy.member.membership().member);
        let Some(other) = now.other_voter(own) else { return Ok(()) };
        let Some(leaderless_ms) = copy.member.without_leader_ms() else { return Ok(()) };
        // A connected voter may be loading, or its disk may hang.
        let is_stuck = leaderless_ms >= ELECTION_WITHIN_MS;
        let is_gone = is_stuck || !copy.links.is_connected(other);
        // If this node's own disk hangs, its grant would block the other voter.
        let is_stalled = copy.links.is_connected(other) && volume::current().stalled_for() >= SYNC_WITHIN;
        let is_able =
            !placed.excluded.contains(&own) && copy.member.allocation_failure().is_none() && !is_stalled;
        if !is_gone || !is_able || self.started.elapsed() < PEER_STARTUP_GRACE {
            return Ok(());
        }
        let Some(grant) = possible_grant(copy).await else { return Ok(()) };
        // A proposal changes the placement, which starts the next step at once.
        if placed.excluded.contains(&other) && !placed.failover.is_held_against(own) {
            copy.member.continue_without(placed.excluded.clone());
        } else if placed.failover.grant == Some(grant) {
            copy.member.continue_alone(grant);
        } else if placed.failover.is_current(own, grant.last_entry) {
            main.request_grant(group, grant).await.map_err(|cause| cause.to_string())?;
        }
        Ok(())
    }

    /// On the leader, releases the group's grant once another replica is current again.
    pub(super) async fn release_grant(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        placed: &Placed,
    ) -> Result<(), String> {
        let is_about_to_demote = |grant: &Grant| {
            let other = copy.member.status().borrow().other_voter(grant.member);
            other
                .and_then(|other| copy.links.numbers().node_of(other))
                .is_some_and(|node| self.peers.is_stopping(node))
        };
        let Some(grant) = placed.failover.grant.filter(|grant| !is_about_to_demote(grant)) else {
            return Ok(());
        };
        let mut status = copy.member.status();
        let floor = tokio::select! {
            biased;
            // The other voter has failed again, and the next failover must not wait for the commit.
            () = async { drop(status.wait_for(|now| now.leader.is_none()).await) } => None,
            floor = copy.member.outlive(grant) => floor,
        };
        let Some(floor) = floor else { return Ok(()) };
        main.release_grant(copy.links.group(), grant, floor).await.map_err(|cause| cause.to_string())
    }

    /// Before a shutdown, gives up this node's vote in the groups that would otherwise pause until their failover.
    pub(crate) async fn give_up_votes(&self) {
        let request = |copy: GroupCopy| {
            let other = copy.member.status().borrow().other_voter(copy.member.membership().member)?;
            let (group, node) = (copy.links.group(), copy.links.numbers().node_of(other)?);
            (group != GroupId::MAIN && self.peers.can_reach(node)).then_some(async move {
                // The other voter must be the leader to demote this node.
                if !self.peers.is_stopping(node) {
                    hand_over(&copy).await;
                }
                self.peers
                    .links()
                    .call(node, encode(&Request::DemoteSender { group }), HAND_OVER_WITHIN)
                    .await
            })
        };
        join_all(Vec::from_iter(self.copies.all().into_iter().filter_map(request))).await;
    }

    /// One alarm for each node that has the only current copy of replicated tables.
    pub(crate) fn last_copy_alarms(&self) -> Vec<Alarm> {
        let Some(main) = self.copies.get(GroupId::MAIN) else { return Vec::new() };
        let held = |(group, placed): (&GroupId, &Placed)| {
            (placed.voting_nodes().len() > 1).then_some((*group, placed.failover.grant?.node))
        };
        let held = Vec::from_iter(main.member.groups().borrow().iter().filter_map(held));
        let alarms = self.copies.members().into_iter().filter_map(|member| {
            let groups = held.iter().filter(|(_, node)| *node == member.node);
            let tables = Vec::from_iter(
                groups.flat_map(|(group, _)| self.catalog.directory().tables_of_group(*group)),
            );
            (!tables.is_empty()).then(|| Alarm {
                name: "last_copy".to_owned(),
                text: format!("{} has the only current copy of {}", member.name, table_list(&tables)),
                subject: member.name,
                cure: "Keep this node running, and start or reconnect the other nodes of these tables."
                    .to_owned(),
                ..Alarm::default()
            })
        });
        alarms.collect()
    }
}

/// Replies to [`Request::DemoteSender`].
pub(crate) async fn demote_stopping_voter(main: &RaftReplica, copy: &GroupCopy, from: NodeId) -> Reply {
    let (peers, own, mut status) =
        (copy.links.peers(), copy.member.membership().member, copy.member.status());
    let demotion = async {
        let other = status.wait_for(|now| now.leader == Some(own)).await.ok()?.other_voter(own)?;
        let grant =
            possible_grant(copy).await.filter(|_| copy.links.numbers().node_of(other) == Some(from))?;
        main.request_grant(copy.links.group(), grant)
            .await
            .ok()?
            .then(|| copy.member.demote_member(other))?;
        status.wait_for(|now| now.voters == [own]).await.ok().map(drop)
    };
    // Two nodes that stop together both stay current, so that either can start without the other.
    let may_continue = !peers.is_stopping(peers.own());
    if may_continue && timeout(HAND_OVER_WITHIN, demotion).await == Ok(Some(())) {
        return Reply::Taken;
    }
    Reply::Later("the other voter cannot continue alone".to_owned())
}

/// If this node is the leader, transfers leadership so that the group avoids an election timeout.
pub(crate) async fn hand_over(copy: &GroupCopy) {
    let (own, now) = (copy.member.membership().member, copy.member.status().borrow().clone());
    if now.leader != Some(own) {
        return;
    }
    let peers = copy.links.peers();
    let others = now.voters.iter().copied().filter(|number| *number != own);
    let nodes = others.filter_map(|number| Some((number, copy.links.numbers().node_of(number)?)));
    let working = nodes.filter(|(_, node)| peers.is_working(*node));
    if let Some((next, _)) = working.min_by_key(|(_, node)| !peers.may(*node, Duty::Leadership)) {
        hand_over_to(copy, next).await;
    }
}

/// Transfers this node's leadership to a voter, and waits for the new leader.
pub(crate) async fn hand_over_to(copy: &GroupCopy, voter: MemberId) {
    let (own, mut status) = (copy.member.membership().member, copy.member.status());
    copy.member.hand_over(voter);
    let another = status.wait_for(|now| now.leader.is_some_and(|leader| leader != own));
    if timeout(HAND_OVER_WITHIN, another).await.is_err() {
        tracing::warn!("timed out transferring Raft leadership to another node");
    }
}
