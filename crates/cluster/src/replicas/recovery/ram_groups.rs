//! Drives this node's replica of a RAM group to the state that the main group's [`ReplicaRegistry`] records. The invariants are listed there.
//!
//! This node's copy of the registry may be outdated at any step. That is safe because every change is checked when the main group applies it, a
//! member ID is opened only by the step that registered it, and only the group's task fences, reports and restarts the local replica.

use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::random_uuid;
use mnemon_links::NodeId;
use mnemon_replica::{
    GroupDirectory, LossCause, Member, MemberId, Membership, Placed, RaftReplica, RegistryChange,
    ReplicaPhase, ReplicaRegistry, Status,
};
use mnemon_store::{Group, GroupId, Replica as _};

use crate::membership::changes::remove;
use crate::membership::joining::blocking;
use crate::network::group_links::GroupCopy;
use crate::network::wire::{ReplicaState, Reply};
use crate::replicas::groups::GroupController;
use crate::replicas::losses::{has_every_write, loss_of_memory};

/// How long the leader waits for a new member to be added before it proposes that again.
const ADD_WITHIN: Duration = Duration::from_millis(200);
/// The pause between attempts to recreate the tables of a lost group.
const RETRY_EVERY: Duration = Duration::from_millis(200);

/// Proposes a change. An outdated one is not an error: the caller's next step sees the current registry.
async fn propose(main: &RaftReplica, group: GroupId, change: RegistryChange) -> Result<bool, String> {
    main.change_registry(group, change).await.map_err(|cause| cause.to_string())
}

/// Waits until the replica is in the given state.
async fn until_fenced(replica: &RaftReplica, is_fenced: bool) -> Result<(), String> {
    let mut status = replica.status();
    tokio::select! {
        _ = status.wait_for(|now| now.is_fenced == is_fenced) => Ok(()),
        _ = replica.ended() => Err("the replica has closed".to_owned()),
    }
}

/// Waits until the only voter of a group has applied its log up to `index`.
async fn until_applied(replica: &RaftReplica, index: u64) -> Result<(), String> {
    while replica.applied() < index && replica.read().await.is_err() {
        if replica.closed().is_some() {
            return Err("the replica has closed".to_owned());
        }
        tokio::time::sleep(RETRY_EVERY).await;
    }
    Ok(())
}

/// Whether the main group has lost the registration of a member, which only its forced recovery can cause.
async fn is_unknown(main: &RaftReplica, group: GroupId, member: MemberId) -> Result<bool, String> {
    let is_ahead =
        || main.groups().borrow().get(&group).is_some_and(|placed| member > placed.registry.last_member);
    if is_ahead() {
        main.read().await.map_err(|cause| cause.to_string())?;
    }
    Ok(is_ahead())
}

/// Whether the registry and the group list the same members.
pub(crate) fn has_registered_members(registry: &ReplicaRegistry, now: &Status) -> bool {
    registry.replicas.len() == now.members.len()
        && registry.active().map(|(member, _)| member).eq(now.members.iter().map(|member| member.number))
}

impl GroupController {
    /// Takes the next step for a RAM group.
    pub(crate) async fn reconcile_ram_group(
        &self,
        main: &RaftReplica,
        group: GroupId,
        placed: &Placed,
    ) -> Result<(), String> {
        let Some(copy) = self.copies.get(group) else {
            return self.open_ram_replica(main, group, placed).await;
        };
        let (registry, member) = (&placed.registry, copy.member.membership().member);
        let has_failed = matches!(copy.member.closed(), Some(Some(_)));
        let Some(phase) = registry.phase(member).filter(|_| !has_failed) else {
            return self.end(&copy).await;
        };
        if placed.nodes.contains(&self.peers.own().0) {
            self.offer_to_clients(&copy);
        }
        if phase == ReplicaPhase::Fencing {
            copy.member.fence();
            until_fenced(&copy.member, true).await?;
            let (generation, last_entry) = (registry.generation, copy.member.last_entry());
            if last_entry.index == 0 {
                // The replica's log is empty, so delete the replica instead of reporting its position.
                return self.end(&copy).await;
            }
            return propose(main, group, RegistryChange::Report { generation, member, last_entry })
                .await
                .map(drop);
        }
        let is_fenced = copy.member.status().borrow().is_fenced;
        if phase == ReplicaPhase::Active && is_fenced {
            let own = self.as_member(member, self.peers.own().0).ok_or("this node is not in the cluster")?;
            let voters = copy.member.status().borrow().voters.clone();
            let is_one_of_two = copy.member.voter_state().await.is_some_and(|state| state.is_one_of_two);
            let is_whole =
                has_every_write(&voters, is_one_of_two, |voter| registry.replicas.contains_key(&voter));
            if !is_whole {
                self.record_group_loss(main, group, LossCause::Rollback).await?;
            }
            self.catalog
                .admin()
                .prepare_recovery(group, &*copy.member)
                .await
                .map_err(|cause| cause.to_string())?;
            tracing::warn!(
                name: "ram_recovery",
                group = group.0,
                "replicated RAM tables lost their quorum; recovering them from this node's replica"
            );
            let last_index = copy.member.last_entry().index;
            copy.member.start_generation(own, registry.fenced_up_to, is_whole);
            until_fenced(&copy.member, false).await?;
            // A replica that was lagging lacks the tables that were created in the meantime.
            until_applied(&copy.member, last_index).await?;
            self.recreate_tables(group, copy.member.clone()).await?;
        }
        // These steps may wait for a quorum that is lost, and must not delay its recovery.
        let mut groups = main.groups();
        tokio::select! {
            done = self.reconcile_members(main, &copy, placed) => done,
            _ = groups.wait_for(|now| now.get(&group) != Some(placed)) => Ok(()),
        }
    }

    /// A node of the cluster as a member of a group.
    pub(crate) fn as_member(&self, number: MemberId, node: u128) -> Option<Member> {
        let known = self.copies.members().into_iter().find(|member| member.node == node)?;
        Some(Member { number, ..known })
    }

    /// Releases this node's earlier replica. Then registers and opens a new one, if the node is to have one.
    async fn open_ram_replica(
        &self,
        main: &RaftReplica,
        group: GroupId,
        placed: &Placed,
    ) -> Result<(), String> {
        let (own, registry) = (self.peers.own().0, &placed.registry);
        if let Some(member) = registry.member_on(own) {
            let release = RegistryChange::Release { generation: registry.generation, member };
            return propose(main, group, release).await.map(drop);
        }
        if self.copies.has_directory(group) {
            self.remove_directory(group).await?;
        }
        if !placed.nodes.contains(&own) {
            return Ok(());
        }
        if registry.is_recovering() {
            return Err(
                "recovery of the RAM tables is waiting for nodes that may still have their rows".to_owned()
            );
        }
        // The founder becomes the leader. Any choice is safe; this one spreads the leaders as the placement does.
        let founder =
            placed.nodes.iter().find(|node| !placed.is_founded || self.peers.can_reach(NodeId(**node)));
        if registry.replicas.is_empty() && founder != Some(&own) {
            return Err("waiting for the first assigned node to create the replica group".to_owned());
        }
        let path = self.copies.directory(group);
        let mut directory = blocking(move || GroupDirectory::open(&path, random_uuid)).await?;
        if !propose(main, group, RegistryChange::Register(own)).await? {
            return Ok(());
        }
        let Some(Placed { registry, is_founded, .. }) = main.groups().borrow().get(&group).cloned() else {
            return Ok(());
        };
        let Some(member) = registry.member_on(own) else { return Ok(()) };
        let members: Vec<Member> =
            registry.active().filter_map(|(number, node)| self.as_member(number, node)).collect();
        let (cluster, (store, clock)) = (main.membership().cluster, self.new_store(group, placed));
        let is_founder = registry.first == Some(member);
        let is_refounded = is_founder && (is_founded || registry.generation > 1);
        if is_refounded {
            self.record_group_loss(main, group, loss_of_memory(placed.nodes.len())).await?;
        }
        let prepared = if is_founder {
            let first = self.as_member(member, own).ok_or("this node is not in the cluster")?;
            directory.found((cluster, group), member, &[first], &store)
        } else {
            // The leader adds every registered replica, and sends it a snapshot.
            directory.join(Membership { cluster, member }, &members, &store)
        };
        prepared.map_err(|cause| cause.to_string())?;
        let replica = self.open(group, directory, (store, clock), true).await?;
        if is_refounded {
            tracing::warn!(name: "lost_ram_group", group = group.0, "all replicas of a group of RAM tables were lost, so the tables are empty");
            return self.recreate_tables(group, replica).await;
        }
        Ok(())
    }

    /// Retries until all tables exist or the replica has closed. The replica must be kept after a failure, because the tables that already exist
    /// may have acknowledged writes. Waiting delays no other step, since they all need the main group too.
    async fn recreate_tables(&self, group: GroupId, replica: Arc<RaftReplica>) -> Result<(), String> {
        let (tables_group, mut reported): (Arc<dyn Group>, _) = (replica.clone(), None);
        while let Err(cause) = self.catalog.admin().make_tables_again(group, &tables_group).await {
            if replica.closed().is_some() {
                return Err(cause.to_string());
            }
            if reported.as_ref() != Some(&cause) {
                tracing::warn!(group = group.0, %cause, "cannot recreate the lost RAM tables yet; retrying");
                reported = Some(cause);
            }
            tokio::time::sleep(RETRY_EVERY).await;
        }
        Ok(())
    }

    async fn reconcile_members(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        placed: &Placed,
    ) -> Result<(), String> {
        let (group, registry) = (copy.links.group(), &placed.registry);
        let last_member = copy.member.status().borrow().last_member;
        let needs_recovery = match self.needs_recovery(copy, registry).await {
            Ok(needs_recovery) => needs_recovery,
            Err(blocked) => {
                // In a group of two voters, each has every acknowledged write, so this one can continue
                // without waiting for the other replicas.
                let now = copy.member.status().borrow().clone();
                return self.continue_without_other_voter(main, copy, &now, placed).await.and(Err(blocked));
            }
        };
        if needs_recovery || is_unknown(main, group, last_member).await? {
            // Check for a missed failover now, because the recovery deletes its record.
            let own = copy.member.membership().member;
            let has_lost_holder =
                placed.failover.grant.is_some_and(|grant| registry.is_retired(grant.member));
            if has_lost_holder
                || registry.replicas.len() == 1 && !placed.failover.is_current(own, copy.member.last_entry())
            {
                self.record_group_loss(main, group, LossCause::Rollback).await?;
            }
            let started = main.start_ram_recovery(group, registry.generation, last_member).await;
            return started.map(drop).map_err(|cause| cause.to_string());
        }
        let (own, mut status) = (copy.member.membership().member, copy.member.status());
        while copy.member.closed().is_none() {
            let now = status.borrow().clone();
            if now.is_fenced {
                break;
            }
            if now.leader != Some(own) {
                return self.continue_without_other_voter(main, copy, &now, placed).await;
            }
            if let Some(retired) = now.members.iter().find(|member| registry.is_retired(member.number)) {
                match remove(copy, retired.number).await {
                    Reply::Later(cause) | Reply::Refused(cause) => return Err(cause),
                    _ => continue,
                }
            }
            if let Some(member) = registry.replicas.keys().copied().find(|member| now.was_removed(*member)) {
                // The removed member's vote may be needed until a quorum has stored the removal.
                copy.member.confirm_members().await.map_err(|cause| cause.to_string())?;
                let release = RegistryChange::Release { generation: registry.generation, member };
                return propose(main, group, release).await.map(drop);
            }
            self.record_founded(main, group, placed).await?;
            self.release_grant(main, copy, placed).await?;
            // Add members in ascending order of ID, because the group rejects an ID below its highest.
            let next = registry.active().find(|(member, _)| *member > now.last_member);
            let Some((number, node)) = next else { return self.remove_others(copy, &now, placed).await };
            let Some(member) = self.as_member(number, node) else { break };
            copy.member.add_member(member, None);
            if tokio::time::timeout(ADD_WITHIN, status.wait_for(|now| now.last_member >= number))
                .await
                .is_err()
            {
                break;
            }
        }
        Ok(())
    }

    /// Whether the group can no longer elect a leader and every replica can report its log position. A false
    /// positive causes an unnecessary snapshot transfer, but loses no rows.
    ///
    /// # Errors
    /// A node that may have the rows does not reply.
    async fn needs_recovery(&self, copy: &GroupCopy, registry: &ReplicaRegistry) -> Result<bool, String> {
        let own = ReplicaState::of(&copy.member);
        let is_loading = own.voters.is_empty() && own.has_leader;
        if registry.is_recovering() || is_loading || own.has_quorum(registry) {
            return Ok(false);
        }
        for (member, node) in registry.active().filter(|(member, _)| *member != own.member) {
            let Ok(state) = self.probe(NodeId(node), copy.links.group()).await else {
                let name = self.copies.names_of(&[node]).concat();
                return Err(format!(
                    "cannot recover the RAM tables yet: node {name} may still have their rows, but does \
                     not reply"
                ));
            };
            let can_continue = match state.filter(|state| state.member == member && !state.is_fenced) {
                Some(state) => {
                    state.last_entry >= own.last_entry
                        && state.voters.contains(&member)
                        && state.has_quorum(registry)
                }
                // A fenced or closed replica can continue only if it was chosen to start this generation. It
                // is then about to do so, or its node is about to release it.
                None => registry.first == Some(member),
            };
            if can_continue {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
