//! Reconciles local replicas with the placement: this node founds or joins the groups assigned to it, and
//! leaves the others.
//!
//! Invariants: a replica with tables is deleted only after other nodes have them. A group is founded once, by its
//! first node.

use std::sync::Arc;
use std::time::Duration;

use mnemon_derive::ThreadSafe;
use mnemon_disc::random_uuid;
use mnemon_links::NodeId;
use mnemon_replica::{GroupDirectory, Member, MemberId, Membership, Placed, RaftReplica, Status, Timing};
use mnemon_store::{Group, GroupId, Replica as _, Store};
use mnemon_table::Catalog;
use tokio::time::Instant;

use super::copies::Copies;
use super::failover::hand_over;
use super::recovery::ram_groups::has_registered_members;
use crate::eventual::SharedReplicas;
use crate::membership::changes::remove;
use crate::membership::joining::ANSWER_WITHIN;
use crate::network::group_links::GroupCopy;
use crate::network::peers::Peers;
use crate::network::state_exchange::Hold;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::services::Services;
use crate::services::dispatcher::{REMOVE_WITHIN, RETIRE_WITHIN};
use crate::supervision::Workers;

/// How often a group's membership is compared with its placement.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The check interval for a settled group when no change is signalled.
const SETTLED_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before warning. Every new group briefly waits for its nodes.
const WARN_AFTER: Duration = Duration::from_secs(3);
/// How long a group must be leaderless before a replica asks whether it is still a member.
const SILENCE_MS: u64 = 3_000;

/// Keeps this node's replicas in line with the placement committed in the main group.
#[derive(Clone, ThreadSafe)]
pub(crate) struct GroupController {
    pub(crate) peers: Arc<Peers>,
    pub(crate) copies: Arc<Copies>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) timing: Timing,
    /// How long a node may be absent before its partitions are reassigned.
    pub(crate) replace_after: Duration,
    pub(crate) group_slots: Option<u32>,
    /// The setting `default_copies`.
    pub(crate) default_copies: Option<mnemon_table::schema::Placement>,
    /// The number of nodes that start together, if this node has not been a member before.
    pub(crate) founders: Option<usize>,
    /// When this node started.
    pub(crate) started: Instant,
    pub(crate) services: Arc<Services>,
    pub(crate) eventual: SharedReplicas,
    /// Keeps this node draining between the rounds of a leave that has no job.
    pub(crate) plain_leave: tokio::sync::watch::Sender<Option<Hold>>,
}

impl GroupController {
    /// The nodes assigned to a strong or eventual group, or `None` if the group does not exist.
    pub(crate) fn nodes_of(&self, group: GroupId) -> Option<Vec<u128>> {
        if let Some(nodes) = self.nodes_of_eventual(group) {
            return Some(nodes.into_iter().map(|node| node.0).collect());
        }
        let groups = self.copies.get(GroupId::MAIN)?.member.groups();
        groups.borrow().get(&group).map(|placed| placed.nodes.clone())
    }

    /// Runs until dropped. Each group has its own worker, so a group that waits for its nodes blocks no other.
    /// The next group in a slot waits for the worker of the last, because their tables have the same IDs.
    /// Killing this task does not interrupt a worker, whose steps are not safe to cancel.
    pub(crate) async fn keep(self, main: Arc<RaftReplica>, workers: Arc<Workers>) {
        debug_assert!(main.status().borrow().level >= mnemon_control::FormatLevel::OLDEST);
        let mut groups = main.groups();
        loop {
            for group in groups.borrow_and_update().keys().copied() {
                workers.ensure(group.slot().0, || self.clone().reconcile_group(main.clone(), group));
            }
            tokio::select! {
                biased;
                Some(()) = workers.join_next() => {}
                changed = groups.changed() => if changed.is_err() {
                    return;
                },
            }
        }
    }

    async fn reconcile_group(self, main: Arc<RaftReplica>, group: GroupId) {
        let own = self.peers.own().0;
        let (mut groups, mut last_warning, mut failing_since) = (main.groups(), String::new(), None);
        loop {
            let placed = groups.borrow_and_update().get(&group).cloned();
            let copy = self.copies.get(group).map(|copy| copy.member);
            // Subscribe first, so that no later change is missed.
            let status = copy.as_ref().map(|copy| copy.status());
            let failure = match &placed {
                Some(placed)
                    if placed.sources.contains(&own)
                        && copy.is_none()
                        && !self.copies.has_directory(group) =>
                {
                    main.release_source(group, own).await.err().map(|cause| cause.to_string())
                }
                Some(placed) if placed.is_in_ram() => {
                    self.reconcile_ram_group(&main, group, placed).await.err()
                }
                Some(placed) if !placed.storage.may_vote(own) => {
                    self.reconcile_ram_learner(&main, group, placed).await.err()
                }
                Some(placed) => self.reconcile_disc_group(&main, group, placed).await.err(),
                None => match self.delete_retired(group).await {
                    Ok(()) => return,
                    Err(cause) => Some(cause),
                },
            };
            failing_since = failure.as_ref().map(|_| failing_since.unwrap_or_else(Instant::now));
            if let Some(cause) = failure
                && cause != last_warning
                && failing_since.is_some_and(|since| since.elapsed() >= WARN_AFTER)
            {
                tracing::warn!(
                    group = group.0,
                    cause,
                    "a replica group is not yet running on the nodes assigned to it; retrying"
                );
                last_warning = cause;
            }
            if copy.is_none() && self.copies.get(group).is_some() {
                // Follow the new replica at once, because a table may be waiting for its group.
                continue;
            }
            let is_hidden = copy.is_some() && self.catalog.directory().is_leaving(group);
            let is_settled =
                !is_hidden && placed.is_some_and(|placed| self.is_settled(group, copy.as_deref(), &placed));
            let wait = if is_settled { SETTLED_CHECK_INTERVAL } else { CHECK_INTERVAL };
            let changed = async {
                match (status, &copy) {
                    (Some(mut status), Some(copy)) if is_settled => tokio::select! {
                        _ = status.changed() => {}
                        _ = copy.ended() => {}
                    },
                    (Some(mut status), _) => drop(status.changed().await),
                    _ => std::future::pending().await,
                }
            };
            tokio::select! {
                _ = groups.changed() => {}
                () = changed => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    /// Whether the local replica sees a leader and the assigned members. On a node that is not assigned to
    /// the group, whether the local replica is gone.
    pub(crate) fn is_settled(&self, group: GroupId, copy: Option<&RaftReplica>, placed: &Placed) -> bool {
        let is_wanted = placed.nodes.contains(&self.peers.own().0);
        let is_registered = placed.registry.member_on(self.peers.own().0).is_some();
        let Some(copy) = copy else {
            let is_source = placed.sources.contains(&self.peers.own().0);
            return !is_wanted && !is_registered && !is_source && !self.copies.has_directory(group);
        };
        let status = copy.status();
        let now = status.borrow();
        let is_in_place = |member: &Member| {
            placed.nodes.contains(&member.node) && !placed.must_replace(member.number, &now.voters)
        };
        is_wanted
            && placed.is_founded
            && copy.closed().is_none()
            && now.leader.is_some()
            && placed.failover.grant.is_none_or(|grant| now.voters == [grant.member])
            && now.members.len() == placed.nodes.len()
            && now.members.iter().all(is_in_place)
            && (!placed.is_in_ram() || has_registered_members(&placed.registry, &now))
    }

    /// Lets this node's clients use a replica that is assigned here, unless it has failed or is being removed. The
    /// leader may have begun the removal under an earlier placement.
    pub(super) fn offer_to_clients(&self, copy: &GroupCopy) {
        let has_failed = matches!(copy.member.closed(), Some(Some(_)));
        self.catalog.leave_group(copy.links.group(), has_failed || copy.expects_removal());
    }

    /// Performs the next reconciliation step for a disk group.
    async fn reconcile_disc_group(
        &self,
        main: &Arc<RaftReplica>,
        group: GroupId,
        placed: &Placed,
    ) -> Result<(), String> {
        let own = self.peers.own();
        let is_wanted = placed.nodes.contains(&own.0);
        self.end_own_turn(main, group, placed).await?;
        if self.discard_if_failed(group, placed).await? {
            return Ok(());
        }
        match self.copies.get(group) {
            // A replica that is no longer assigned here may still be the only one with the rows.
            None if is_wanted || self.copies.has_directory(group) => self.begin(main, group, placed).await,
            None => Ok(()),
            Some(copy) => {
                let now = copy.member.status().borrow().clone();
                if is_wanted {
                    self.offer_to_clients(&copy);
                }
                let number = copy.member.membership().member;
                if now.leader == Some(number) {
                    self.record_founded(main, group, placed).await?;
                    self.release_grant(main, &copy, placed).await?;
                    self.remove_others(&copy, &now, placed).await?;
                    return self
                        .mark_missing_tables(main, &copy, placed)
                        .await
                        .map_err(|cause| cause.to_string());
                }
                if !copy.member.awaits_first_snapshot() {
                    self.continue_without_other_voter(main, &copy, &now, placed).await?;
                    self.recover_if_most_advanced(main, &copy, placed).await?;
                } else if now.leader.is_none() && self.is_lost(main, &copy, &now, placed).await? {
                    return self.end(&copy).await;
                }
                if self.was_removed(&copy, is_wanted).await {
                    self.end(&copy).await?;
                }
                Ok(())
            }
        }
    }

    /// Founds the group or joins it.
    async fn begin(&self, main: &RaftReplica, group: GroupId, placed: &Placed) -> Result<(), String> {
        if !placed.is_founded {
            // A starting node replays the main group's log, so the group may have been founded by a later
            // entry.
            main.read().await.map_err(|cause| cause.to_string())?;
            if main.groups().borrow().get(&group) != Some(placed) {
                return Ok(());
            }
        }
        let path = self.copies.directory(group);
        let note_unreadable = |_: &String| {
            self.copies.unreadable.write().insert(group);
        };
        let mut directory = self
            .open_step(group, move || GroupDirectory::open(&path, random_uuid))
            .await
            .inspect_err(note_unreadable)?;
        let (store, clock) = self.new_store(group, placed);
        if directory.membership().is_none() {
            if !placed.nodes.contains(&self.peers.own().0) {
                return self.remove_directory(group).await;
            }
            let known = main.status().borrow().members.clone();
            let own = known.into_iter().find(|member| member.node == self.peers.own().0);
            let own = own.ok_or("this node is not a member of the cluster yet")?;
            if placed.is_founded {
                self.copies.joining.write().insert(group);
                if let Err(cause) = self.join(&mut directory, &store, group, placed, own).await {
                    return if self.abandon_if_lost(main, group, placed).await? {
                        Ok(())
                    } else {
                        Err(cause)
                    };
                }
            } else if placed.voting_nodes().first() == Some(&own.node) {
                let first = Member { number: MemberId(1), ..own };
                let cluster = main.membership().cluster;
                directory
                    .found((cluster, group), MemberId(1), &[first], &store)
                    .map_err(|cause| cause.to_string())?;
            } else {
                return Err("waiting for the first assigned node to create the replica group".to_owned());
            }
        }
        debug_assert!(directory.membership().is_some(), "group {group} was neither founded nor joined");
        self.copies.joining.write().remove(&group);
        self.open(group, directory, (store, clock), false).await.inspect_err(note_unreadable)?;
        self.copies.unreadable.write().remove(&group);
        Ok(())
    }

    pub(crate) async fn join(
        &self,
        directory: &mut GroupDirectory,
        store: &Store,
        group: GroupId,
        placed: &Placed,
        own: Member,
    ) -> Result<(), String> {
        let request = encode(&Request::JoinGroup { group, node: own });
        let mut last = "no node with a replica of the group is reachable".to_owned();
        // A node that is no longer assigned to the group may still have the only replica.
        let others = self.peers.members.all().into_values();
        let (first, rest): (Vec<NodeId>, Vec<NodeId>) =
            others.partition(|node| placed.nodes.contains(&node.0));
        for node in first.into_iter().chain(rest).filter(|node| self.peers.can_reach(*node)) {
            match self.peers.links().call(node, request.clone(), ANSWER_WITHIN).await {
                Ok(reply) => match decode(&reply) {
                    Some(Reply::Joined { cluster, number, members }) => {
                        let membership = Membership { cluster, member: number };
                        return directory
                            .join(membership, &members, store)
                            .map_err(|cause| cause.to_string());
                    }
                    Some(Reply::Later(cause) | Reply::Refused(cause)) => last = cause,
                    _ => {}
                },
                Err(cause) => last = cause.to_string(),
            }
        }
        Err(last)
    }

    /// Records that the group is founded, so that the other nodes can join.
    pub(super) async fn record_founded(
        &self,
        main: &RaftReplica,
        group: GroupId,
        placed: &Placed,
    ) -> Result<(), String> {
        if placed.is_founded {
            return Ok(());
        }
        main.group_was_founded(group).await.map(drop).map_err(|cause| cause.to_string())
    }

    /// Removes excluded members and lost RAM learners, and unassigned members once all assigned ones have caught up.
    pub(super) async fn remove_others(
        &self,
        copy: &GroupCopy,
        now: &Status,
        placed: &Placed,
    ) -> Result<(), String> {
        let is_excluded = |member: &Member| placed.must_replace(member.number, &now.voters);
        let is_settled = |node: &u128| {
            let member = now.members.iter().find(|member| member.node == *node);
            member.is_some_and(|member| !is_excluded(member) && now.is_settled(member.number))
        };
        // Otherwise the removal would leave the group without a quorum.
        let voting = placed.voting_nodes();
        let reachable = voting.iter().filter(|node| self.peers.can_reach(NodeId(**node))).count();
        let are_all_settled = 2 * reachable > voting.len() && voting.iter().all(is_settled);
        let is_in_cluster =
            |node: u128| node == self.peers.own().0 || self.peers.members.number_of(NodeId(node)).is_some();
        let is_removable = |member: &&Member| {
            is_excluded(member)
                || placed.is_in_ram()
                    && !now.voters.contains(&member.number)
                    && self.has_lost_memory(NodeId(member.node))
                || !placed.nodes.contains(&member.node) && (are_all_settled || !is_in_cluster(member.node))
        };
        let Some(other) = now.members.iter().find(is_removable) else { return Ok(()) };
        if other.number == copy.member.membership().member {
            hand_over(copy).await;
            return Ok(());
        }
        let node = NodeId(other.node);
        if self.peers.can_reach(node) {
            // Ask the node to route its clients to other replicas. It is removed even if it does not reply.
            let request = encode(&Request::Retire { group: copy.links.group() });
            drop(self.peers.links().call(node, request, RETIRE_WITHIN + REMOVE_WITHIN).await);
        }
        match remove(copy, other.number).await {
            Reply::Gone => Ok(()),
            Reply::Later(cause) | Reply::Refused(cause) => Err(cause),
            _ => Err("unexpected reply from the group's members".to_owned()),
        }
    }

    /// Whether a node has announced its shutdown, or has refused connections for as long as it may be absent.
    fn has_lost_memory(&self, node: NodeId) -> bool {
        let absence = self.peers.absence(node);
        absence
            .is_some_and(|of| of.has_shut_down || of.is_stopped() && of.since.elapsed() >= self.replace_after)
    }

    /// Asks other nodes whether this replica was removed. Raft may never notify a removed member.
    pub(crate) async fn was_removed(&self, copy: &GroupCopy, is_wanted: bool) -> bool {
        let (group, number) = (copy.links.group(), copy.member.membership().member);
        let silence_ms = copy.member.without_leader_ms();
        let is_in_doubt = copy.take_removal_doubt() || copy.member.status().borrow().was_removed(number);
        if is_wanted && !is_in_doubt && silence_ms.is_none_or(|silence_ms| silence_ms < SILENCE_MS) {
            return false;
        }
        let request = encode(&Request::IsMember { group, number });
        // Ask all nodes, because the group may have moved while this node was down.
        for node in self.peers.members.all().into_values().filter(|node| self.peers.can_reach(*node)) {
            let asked = self.peers.links().call(node, request.clone(), ANSWER_WITHIN).await;
            if let Ok(reply) = asked
                && let Some(reply) = decode(&reply)
            {
                if matches!(reply, Reply::Gone) {
                    return true;
                }
                // The replicas that a recovery has left out still list each other.
                if matches!(reply, Reply::Member) && silence_ms.is_none() {
                    return false;
                }
            }
        }
        false
    }

    /// Closes and deletes a replica that was removed from its group.
    pub(crate) async fn end(&self, copy: &GroupCopy) -> Result<(), String> {
        let group = copy.links.group();
        self.close(copy).await?;
        tracing::info!(
            group = group.0,
            "removed this node's replica of a group; its tables are on other nodes"
        );
        self.remove_directory(group).await
    }

    /// Closes a replica, and keeps its files.
    pub(crate) async fn close(&self, copy: &GroupCopy) -> Result<(), String> {
        let member = copy.member.clone();
        self.copies.remove(copy.links.group());
        let replica: Arc<dyn Group> = member.clone();
        self.catalog.write_directory().remove_group(&replica);
        let closed = mnemon_platform::spawn_blocking(move || member.close()).await;
        // The replica may have opened further tables until it closed.
        self.catalog.write_directory().remove_group(&replica);
        closed.map_err(|stopped| stopped.to_string())
    }
}
