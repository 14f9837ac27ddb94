//! Handles disk groups whose surviving replicas can never elect a leader, usually because nodes were removed from
//! the cluster.
//!
//! The most advanced survivor starts a new generation as its only member, and the other nodes copy its rows. If
//! there is no survivor, the group's placement is cleared, so that its tables are reported as lost and new tables
//! get a new group.
//!
//! Invariants:
//! - Both decisions need a reply from every member of the cluster, so neither gives up a write that some node holds.
//! - The main group lets one survivor at a time start a generation, and excludes the others from continuing alone.
//! - A founded group without a replica never gets one again, so clearing its placement is correct even if it is
//!   applied late.

use mnemon_links::NodeId;
use mnemon_replica::{
    GroupStorage, LogSummary, LossCause, Member, Placed, RaftReplica, RegistryChange, Status, Survivors,
};
use mnemon_store::{GroupId, Replica as _};
use mnemon_table::TableError;

use crate::network::group_links::GroupCopy;
use crate::network::wire::Holding;
use crate::replicas::groups::{CHECK_INTERVAL, GroupController};
use crate::replicas::losses::has_every_write;

/// How long a replica must be leaderless before it asks the other nodes for their replicas.
const SILENCE_MS: u64 = 2_000;

/// The logs from which the group could continue. A RAM learner counts only if no disk replica has all its rows.
fn logs_of(holdings: &[Holding]) -> Vec<LogSummary> {
    let is_on_disc = |log: &LogSummary| {
        holdings.iter().any(|other| matches!(other, Holding::Replica(other) if other.covers(log)))
    };
    let is_candidate = |holding: &&Holding| !matches!(holding, Holding::RamLearner(log) if is_on_disc(log));
    holdings.iter().filter(is_candidate).filter_map(Holding::log).cloned().collect()
}

impl GroupController {
    /// Starts a new generation if the group cannot elect a leader and `copy` is its most advanced replica.
    pub(crate) async fn recover_if_most_advanced(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        placed: &Placed,
    ) -> Result<(), String> {
        let (group, own) = (copy.links.group(), copy.member.membership().member);
        let Some(holdings) = self.survey_if_most_advanced(main, copy, placed).await? else {
            return Ok(());
        };
        let voter = self.as_member(own, self.peers.own().0).ok_or("this node is not in the cluster")?;
        let logs = logs_of(&holdings);
        let remains = |voter| logs.iter().any(|log| log.member == voter);
        let is_complete = |log: &LogSummary| {
            log.member == own
                && !placed.excluded.contains(&own)
                && placed.failover.is_current(own, log.last_entry())
                && has_every_write(&log.voters, log.is_one_of_two, remains)
        };
        let has_every_write = logs.iter().any(is_complete);
        if !has_every_write {
            self.record_group_loss(main, group, LossCause::Rollback).await?;
        }
        let others = logs.iter().map(|log| log.member).filter(|other| *other != own).collect();
        let started = main.start_disc_generation(group, placed.registry.generation, &voter, others).await;
        if started.map_err(|cause| cause.to_string())? {
            let prepared = self.catalog.admin().prepare_recovery(group, &*copy.member).await;
            if prepared.is_ok() {
                let last_member = holdings.iter().map(Holding::last_member).max().unwrap_or(own);
                copy.member.recover(Survivors { voter, learners: [].into(), last_member, has_every_write });
            }
            // After a pause of the process, the replica may refuse for another election timeout. Each attempt changes
            // the placement, which would start the next one at once and flood the main group's log.
            tokio::time::sleep(CHECK_INTERVAL).await;
            prepared.map_err(|cause| cause.to_string())?;
        }
        Ok(())
    }

    /// The holdings of all nodes, if the group cannot elect a leader and `copy` is its most advanced replica.
    pub(crate) async fn survey_if_most_advanced(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        placed: &Placed,
    ) -> Result<Option<Vec<Holding>>, String> {
        let is_silent = copy.member.without_leader_ms().is_some_and(|silence_ms| silence_ms >= SILENCE_MS);
        if !is_silent || !placed.registry.replicas.is_empty() {
            return Ok(None);
        }
        let (group, own) = (copy.links.group(), copy.member.membership().member);
        let is_own_turn = |holdings: &[Holding]| {
            let logs = logs_of(holdings);
            // Only an operator may give up the writes that one replica has acknowledged alone.
            let current = placed.failover.grant.filter(|grant| placed.nodes.contains(&grant.node));
            let current = current.filter(|_| !self.copies.failed.is_given_up(group));
            if current.is_some_and(|grant| logs.iter().all(|log| log.member != grant.member)) {
                return false;
            }
            let outdated =
                logs.iter().filter(|log| !placed.failover.is_current(log.member, log.last_entry()));
            let excluded = outdated.map(|log| log.member).chain(placed.excluded.iter().copied()).collect();
            logs.iter().all(|log| !log.has_leader && !log.is_electable(&logs))
                && LogSummary::most_advanced(&logs, &excluded).is_some_and(|log| log.member == own)
        };
        self.stable_survey(main, group, placed, is_own_turn).await
    }

    /// Allows further generations once this node has started one. Any later survey shows its effect.
    pub(crate) async fn end_own_turn(
        &self,
        main: &RaftReplica,
        group: GroupId,
        placed: &Placed,
    ) -> Result<(), String> {
        let Some(member) = placed.registry.member_on(self.peers.own().0) else { return Ok(()) };
        let release = RegistryChange::Release { generation: placed.registry.generation, member };
        main.change_registry(group, release).await.map(drop).map_err(|cause| cause.to_string())
    }

    /// Marks the tables as lost that a recovered group lacks, because they entered it while its survivor was lagging.
    pub(crate) async fn mark_missing_tables(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        placed: &Placed,
    ) -> Result<(), TableError> {
        if placed.registry.generation == 0 {
            return Ok(());
        }
        for table in self.catalog.admin().missing_tables(copy.links.group(), &*copy.member).await? {
            let lost_group = main.make_group(Vec::new(), None, GroupStorage::DISC, self.group_slots).await?;
            self.catalog.admin().mark_lost(table, &*copy.member, lost_group).await?;
        }
        Ok(())
    }

    /// Whether no node can send the first snapshot that `copy` is waiting for. If so, the placement is cleared.
    pub(crate) async fn is_lost(
        &self,
        main: &RaftReplica,
        copy: &GroupCopy,
        now: &Status,
        placed: &Placed,
    ) -> Result<bool, String> {
        if placed.nodes.is_empty() {
            return Ok(true);
        }
        let has_left_cluster = |member: &Member| {
            let node = NodeId(member.node);
            node != self.peers.own() && self.peers.members.number_of(node).is_none()
        };
        if !now.members.iter().any(has_left_cluster) {
            return Ok(false);
        }
        self.abandon_if_lost(main, copy.links.group(), placed).await
    }

    /// Clears the placement of a founded group if no node has a replica. Returns whether it did.
    pub(crate) async fn abandon_if_lost(
        &self,
        main: &RaftReplica,
        group: GroupId,
        placed: &Placed,
    ) -> Result<bool, String> {
        if self.stable_survey(main, group, placed, |holdings| logs_of(holdings).is_empty()).await?.is_none() {
            return Ok(false);
        }
        main.place_group(group, Vec::new(), placed.copies).await.map_err(|cause| cause.to_string())?;
        let tables = self.catalog.directory().tables_of_group(group).join(", ");
        tracing::warn!(
            name: "lost_tables",
            group = group.0,
            tables,
            "all replicas of these tables are lost; drop the tables or restore them from a backup"
        );
        Ok(true)
    }

    /// The holdings of all members at a moment when the group had the placement `placed`, if they satisfy
    /// `condition`.
    async fn stable_survey(
        &self,
        main: &RaftReplica,
        group: GroupId,
        placed: &Placed,
        condition: impl Fn(&[Holding]) -> bool,
    ) -> Result<Option<Vec<Holding>>, String> {
        let members = main.status().borrow().members.clone();
        if !members.iter().all(|member| self.peers.can_reach(NodeId(member.node))) {
            return Ok(None);
        }
        // The nodes reply at different times, so one round could miss a replica that is moving between them.
        // If a second round gets the same replies, they were true when the main group was read.
        let mut groups = main.groups();
        let first_round = tokio::select! {
            biased;
            // A node that is loading replies late, and a failover must not wait for it.
            () = async { drop(groups.wait_for(|all| all.get(&group) != Some(placed)).await) } => return Ok(None),
            round = self.survey(group, &members) => round,
        };
        let holdings = first_round.iter().cloned().collect::<Option<Vec<_>>>();
        let Some(holdings) = holdings.filter(|holdings| condition(holdings)) else { return Ok(None) };
        debug_assert_eq!(holdings.len(), members.len(), "a member has not replied");
        main.read().await.map_err(|cause| cause.to_string())?;
        if main.groups().borrow().get(&group) != Some(placed) || main.status().borrow().members != members {
            return Ok(None);
        }
        Ok((self.survey(group, &members).await == first_round).then_some(holdings))
    }
}
