//! Partition rebalancing. The main group's leader executes the steps of `balancing/planner.rs` one at a time.
//!
//! Invariants: when a node joins or leaves, only that node's share of the partitions moves. An absent node
//! keeps its partitions for a grace period, because it may return. A RAM partition is abandoned earlier only if its
//! nodes have announced their shutdown, or if it has one copy and its node refuses connections. None is abandoned while
//! any member hears one of its nodes, and a strong one with several copies not while one is merely unreachable.

mod planner;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;
use mnemon_replica::{Member, RaftReplica};
use mnemon_store::{GroupId, Replica as _};
use mnemon_table::schema::{Consistency, Placement};
use tokio::time::{Instant, sleep};

use super::removed_nodes::vacate_removed_node;
use crate::network::node_state::Duty;
use crate::network::wire::{Request, encode};
use crate::replicas::groups::GroupController;
use crate::replicas::losses::{loss_of_memory, record_loss};
use planner::{Assignment, NodeState, Plan, Step};

/// Pause between steps, to limit the impact on clients.
const STEP_EVERY: Duration = Duration::from_millis(200);
/// How often the leader checks for rebalancing work.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node must refuse connections before it counts as stopped.
const ENDED_AFTER: Duration = Duration::from_secs(3);
/// How long the nodes of a lost partition have to answer before it is recreated.
const PROBE_WITHIN: Duration = Duration::from_millis(200);
/// Default time that a node may be absent before its replicas are placed on other nodes.
pub(crate) const REPLACE_AFTER: Duration = Duration::from_secs(600);
/// The shortest lease of partitions. A silent node counts as absent only after a longer time.
const LEASE_MIN: Duration = Duration::from_secs(2);

/// How many of the next steps are shown to operators.
const SHOWN_STEPS: usize = 128;

/// Moves partitions and replicas between the nodes.
pub(crate) struct Balancer {
    pub(crate) controller: GroupController,
}

impl Balancer {
    /// Rebalances partitions whenever this node leads the main group. Runs until the node stops.
    pub(crate) async fn balance(self, main: Arc<RaftReplica>) {
        let own = main.membership().member;
        let mut last_warning = String::new();
        let mut term = (0, Instant::now());
        loop {
            mnemon_platform::next_round(CHECK_INTERVAL).await;
            if term.0 != main.last_entry().term {
                term = (main.last_entry().term, Instant::now());
            }
            if let Err(cause) = vacate_removed_node(&main).await {
                tracing::debug!(%cause, "cannot reassign the replicas of a removed node; retrying");
            }
            if let Err(cause) = self.substitute_absent_nodes(&main).await {
                tracing::debug!(%cause, "cannot reassign the replicas of an absent node; retrying");
            }
            // A partition that cannot move must not hold up the others.
            let mut failed = BTreeSet::new();
            while main.leader() == Some(own)
                && let Some((partition, step)) = self
                    .next_steps(&main, |table, name| failed.contains(name) || self.is_busy(table, name), 1)
                    .and_then(|mut steps| steps.pop())
            {
                if let Err(cause) = self.take_step(&main, &partition, &step, term).await {
                    if cause != last_warning {
                        tracing::warn!(partition, cause, "cannot move a partition yet; retrying");
                        last_warning = cause;
                    }
                    failed.insert(partition);
                    continue;
                }
                tracing::info!(partition, "partition moved");
                // Hurry if a stopping node is waiting for these steps.
                let is_stopping = |member: &Member| self.controller.peers.is_stopping(NodeId(member.node));
                let is_awaited = self.controller.copies.members().iter().any(is_stopping);
                sleep(if is_awaited { STEP_EVERY / 10 } else { STEP_EVERY }).await;
            }
        }
    }

    /// The next planned moves in this node's view: each partition with the names of its target nodes.
    pub(crate) fn next_moves(&self, main: &RaftReplica) -> BTreeMap<String, Vec<String>> {
        let steps = self.next_steps(main, |_, _| false, SHOWN_STEPS).unwrap_or_default().into_iter();
        steps.map(|(partition, step)| (partition, self.controller.copies.names_of(&step.nodes))).collect()
    }

    /// The next `count` steps with their partition names, or `None` if a partition's placement is not yet
    /// known. `is_skipped` receives the names of a table and of one of its partitions.
    fn next_steps(
        &self,
        main: &RaftReplica,
        is_skipped: impl Fn(&str, &str) -> bool,
        count: usize,
    ) -> Option<Vec<(String, Step)>> {
        let (all, mut plan) = (self.controller.catalog.directory().everything_partitioned(), Plan::default());
        for (table, (whole, of)) in all.iter().enumerate() {
            let places = of.names().iter().enumerate().filter(|(_, name)| is_skipped(whole, name));
            plan.skipped.extend(places.map(|(partition, _)| (table, partition)));
            let partitions = of.names().iter().map(|name| self.holders(name)).collect::<Option<_>>()?;
            let (copies, in_ram) = (usize::from(of.partition_layout.copies), of.partition_layout.in_ram);
            let is_eventual = of.partition_layout.consistency == Consistency::Eventual;
            plan.tables.push(Assignment { partitions, copies, in_ram, is_eventual });
        }
        let status = main.status().borrow().clone();
        for Member { node, number, .. } in &status.members {
            plan.nodes.extend(self.state_of(NodeId(*node)).map(|state| (*node, state)));
            if self.controller.peers.absence(NodeId(*node)).is_some_and(|absence| !absence.has_shut_down) {
                plan.unreachable.insert(*node);
            }
            plan.zones.extend(status.zones.get(number).map(|zone| (*node, zone.clone())));
        }
        plan.relieve(|node| self.controller.peers.state_of(NodeId(node)).is_overloaded);
        Some(plan.take(count).map(|step| (all[step.table].1.names()[step.partition].clone(), step)).collect())
    }

    fn holders(&self, partition: &str) -> Option<Vec<u128>> {
        match self.controller.catalog.directory().group_of(partition) {
            Some(group) => self.controller.nodes_of(group),
            // The partition was dropped in order to be recreated, and the recreation was interrupted.
            None => Some(Vec::new()),
        }
    }

    /// A node's state for the planner, or `None` if the node is considered lost.
    fn state_of(&self, node: NodeId) -> Option<NodeState> {
        Some(match self.controller.peers.absence(node) {
            None if self.controller.is_leaving(node) => NodeState::Leaving,
            None if self.controller.peers.is_stopping(node) => NodeState::Stopping,
            None if self.controller.peers.may(node, Duty::Placement) => NodeState::Up,
            Some(absence) if absence.since.elapsed() >= self.controller.replace_after => return None,
            Some(absence) if absence.is_stopped() && absence.since.elapsed() >= ENDED_AFTER => {
                NodeState::Ended
            }
            _ => NodeState::Away,
        })
    }

    /// Runs a step, unless it was planned with an outdated view, as after a pause of this node. `term` is the main
    /// group's term, with the time at which this node first saw it.
    async fn take_step(
        &self,
        main: &RaftReplica,
        partition: &str,
        step: &Step,
        term: (u64, Instant),
    ) -> Result<(), String> {
        let placement = || (self.controller.catalog.directory().group_of(partition), self.holders(partition));
        let planned = placement();
        let mut sources = Vec::new();
        if step.is_empty {
            sources = self.surviving_sources(main, planned.0, step.nodes.len()).await;
            let members = self.controller.copies.members();
            let holders =
                planned.1.iter().flatten().filter(|node| members.iter().any(|of| of.node == **node));
            if join_all(holders.map(|node| self.is_running(NodeId(*node)))).await.contains(&true) {
                return Err("one of its nodes is running".to_owned());
            }
        }
        main.read().await.map_err(|cause| cause.to_string())?;
        if main.leader() != Some(main.membership().member) || placement() != planned {
            return Err("another node has taken over the move".to_owned());
        }
        if !sources.is_empty() {
            self.hand_on(partition, &sources).await
        } else if step.is_empty {
            // A node that this leader cannot reach may have reached the previous one. The margin is for clock rates.
            let is_new_leader =
                term.0 != main.last_entry().term || term.1.elapsed() < self.partition_lease() / 4 * 5;
            if is_new_leader && self.may_have_lease(main, partition) {
                return Err("its unreachable node may still serve it".to_owned());
            }
            self.renew(main, partition, &step.nodes).await
        } else {
            self.hand_on(partition, &step.nodes).await
        }
    }

    /// How long a node serves its single-copy RAM partitions after it has last reached the main group.
    pub(crate) fn partition_lease(&self) -> Duration {
        (self.controller.replace_after / 2).max(LEASE_MIN)
    }

    /// Whether a partition is served under a lease, by a member that is not known to have stopped.
    fn may_have_lease(&self, main: &RaftReplica, partition: &str) -> bool {
        let of = self
            .controller
            .catalog
            .directory()
            .whole_of(partition)
            .and_then(|table| self.controller.catalog.directory().partitions_of(table));
        let (mut holders, members) =
            (self.holders(partition).unwrap_or_default(), self.controller.copies.members());
        let placed = self
            .controller
            .catalog
            .directory()
            .group_of(partition)
            .and_then(|group| main.groups().borrow().get(&group).cloned());
        holders.extend(placed.unwrap_or_default().sources);
        let may_run =
            |node| self.controller.peers.absence(NodeId(node)).is_none_or(|absence| !absence.is_stopped());
        of.is_some_and(|of| of.needs_lease())
            && members.iter().any(|member| holders.contains(&member.node) && may_run(member.node))
    }

    async fn is_running(&self, node: NodeId) -> bool {
        self.controller.peers.links().call(node, encode(&Request::Meet), PROBE_WITHIN).await.is_ok()
            || self.controller.is_any_hidden([node].into()).await
    }

    /// The nodes that a RAM group is moving away from, and that may still have its rows. An absent one is judged by
    /// the same rules as an assigned node.
    async fn surviving_sources(
        &self,
        main: &RaftReplica,
        group: Option<GroupId>,
        copies: usize,
    ) -> Vec<u128> {
        let Some(group) = group else { return Vec::new() };
        let placed = main.groups().borrow().get(&group).cloned().unwrap_or_default();
        let mut surviving = Vec::new();
        for source in placed.sources {
            let node = NodeId(source);
            let is_awaited = || match self.state_of(node) {
                None | Some(NodeState::Ended) => {
                    copies > 1
                        && self.controller.peers.absence(node).is_none_or(|absence| !absence.has_shut_down)
                }
                Some(_) => true,
            };
            let may_have_rows = match self.controller.replica_state(node, group).await {
                Some(replica) => !replica.voters.is_empty(),
                None => is_awaited() || self.is_running(node).await,
            };
            if may_have_rows && placed.registry.member_on(source).is_some() {
                surviving.push(source);
            }
        }
        surviving
    }

    /// Recreates a partition, empty, after all of its nodes have stopped.
    async fn renew(&self, main: &RaftReplica, partition: &str, nodes: &[u128]) -> Result<(), String> {
        let of = self
            .controller
            .catalog
            .directory()
            .whole_of(partition)
            .and_then(|table| self.controller.catalog.directory().partitions_of(table));
        let cause = loss_of_memory(of.map_or(1, |of| of.partition_layout.copies.into()));
        record_loss(main, &self.controller.catalog, cause, [partition.to_owned()]).await?;
        tracing::warn!(partition, "all nodes holding a RAM partition have stopped; recreating it empty");
        let placement = Placement::Nodes(self.controller.copies.names_of(nodes));
        self.controller
            .catalog
            .admin()
            .renew_partition(partition, placement)
            .await
            .map_err(|cause| cause.to_string())
    }

    /// Moves a partition to `nodes`.
    async fn hand_on(&self, partition: &str, nodes: &[u128]) -> Result<(), String> {
        let names = self.controller.copies.names_of(nodes);
        if let Some(group) = self.controller.catalog.directory().group_of(partition)
            && self.controller.catalog.directory().eventual_partition(group).is_some()
        {
            let is_lost = |node| {
                let absence = self.controller.peers.absence(node).filter(|_| !nodes.contains(&node.0));
                absence.is_some_and(|absence| {
                    absence.is_stopped() || absence.since.elapsed() >= self.controller.replace_after
                })
            };
            return self.controller.move_eventual(group, &names, is_lost).await;
        }
        self.controller
            .catalog
            .admin()
            .place_any(partition, Placement::Nodes(names))
            .await
            .map_err(|cause| cause.to_string())
    }

    /// Whether a partition is already moving, or its whole table is being copied.
    fn is_busy(&self, table: &str, partition: &str) -> bool {
        self.controller.catalog.admin().job_of(partition).is_some()
            || self.controller.catalog.is_moving(table)
    }
}
