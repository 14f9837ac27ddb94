//! Plans partition moves as a pure function of the current placement and the node states.
//!
//! The goals, in priority order: every partition has its number of replicas; they are in different zones;
//! each table is spread evenly; all tables together are spread evenly. No step sacrifices a higher-priority
//! goal, so the plan terminates and a joining node receives exactly its share of each table. Among equal moves, one to
//! a set of nodes that already has a partition is preferred, because each set needs a group.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A partitioned table or database.
#[derive(Clone, Debug)]
pub(super) struct Assignment {
    /// The nodes of each partition.
    pub(super) partitions: Vec<Vec<u128>>,
    pub(super) copies: usize,
    pub(super) in_ram: bool,
    pub(super) is_eventual: bool,
}

/// A change to the set of nodes that hold one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) table: usize,
    pub(super) partition: usize,
    pub(super) nodes: Vec<u128>,
    /// The rows are lost, so the partition is recreated empty.
    pub(super) is_empty: bool,
}

/// A node's state, as far as it affects placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeState {
    /// Can receive partitions.
    Up,
    /// Unreachable, but keeps its partitions.
    Away,
    /// Like `Away`, but it has probably stopped.
    Ended,
    /// Gives up the partitions that would be lost when it stops.
    Stopping,
    /// Gives up all of its partitions.
    Leaving,
}

/// The planner's input.
#[derive(Clone, Debug, Default)]
pub(super) struct Plan {
    pub(super) tables: Vec<Assignment>,
    /// A node that is not listed is lost, and its replicas are reassigned.
    pub(super) nodes: BTreeMap<u128, NodeState>,
    /// The absent members that have not announced a shutdown. They may have their rows even if they count as lost.
    pub(super) unreachable: BTreeSet<u128>,
    pub(super) zones: BTreeMap<u128, String>,
    /// Partitions that must not move, as (table, partition).
    pub(super) skipped: BTreeSet<(usize, usize)>,
}

/// Number of replicas per node.
type Counts = BTreeMap<u128, usize>;

fn count<'a>(tables: impl IntoIterator<Item = &'a Assignment>) -> Counts {
    let mut counts = Counts::new();
    for node in tables.into_iter().flat_map(|table| &table.partitions).flatten() {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}

impl Plan {
    /// Whether a step adds only nodes that are up, and abandons only RAM replicas whose nodes have ended or are lost.
    fn is_safe(&self, step: &Step) -> bool {
        let Assignment { partitions, in_ram, copies, is_eventual } = &self.tables[step.table];
        let holders = &partitions[step.partition];
        let may_hold = |node| holders.contains(node) || self.nodes.get(node) == Some(&NodeState::Up);
        let is_gone = |node| {
            let is_awaited = *copies > 1 && !is_eventual && self.unreachable.contains(node);
            self.nodes.get(node).is_none_or(|state| *state == NodeState::Ended) && !is_awaited
        };
        let is_lost = *in_ram && holders.iter().all(is_gone);
        !step.nodes.is_empty() && step.nodes.iter().all(may_hold) && (is_lost || !step.is_empty)
    }

    /// Treats overloaded nodes as leaving, provided that the remaining nodes can hold all copies.
    pub(super) fn relieve(&mut self, is_overloaded: impl Fn(u128) -> bool) {
        let up = self.nodes.iter_mut().filter(|(_, state)| **state == NodeState::Up);
        let (overloaded, remaining): (Vec<_>, Vec<_>) = up.partition(|(node, _)| is_overloaded(**node));
        if self.tables.iter().all(|table| table.copies <= remaining.len()) {
            overloaded.into_iter().for_each(|(_, state)| *state = NodeState::Leaving);
        }
    }
}

/// Yields each step assuming that the previous steps have completed.
impl Iterator for Plan {
    type Item = Step;

    fn next(&mut self) -> Option<Step> {
        let total = count(&self.tables);
        let tables: Vec<_> =
            (0..self.tables.len()).map(|table| TablePlan::new(self, table, &total)).collect();
        let repair = tables.iter().find_map(TablePlan::repair);
        let moves = tables.iter().filter_map(|table| Some((table, table.best_move()?)));
        let step = repair
            .or_else(|| moves.min_by_key(|(_, of)| of.reason).map(|(table, best)| table.step_for(best)))?;
        debug_assert!(self.is_safe(&step), "{step:?} in {self:?}");
        self.tables[step.table].partitions[step.partition].clone_from(&step.nodes);
        Some(step)
    }
}

/// The reason for a move, the most important first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Zones,
    Table,
    AllTables,
}

/// The move of one copy of a partition.
#[derive(Clone, Copy)]
struct Move {
    reason: Reason,
    partition: usize,
    from: u128,
    to: u128,
}

/// The plan for one table.
struct TablePlan<'p> {
    plan: &'p Plan,
    table: usize,
    own: Counts,
    total: &'p Counts,

    /// The nodes that can get partitions, the least loaded first.
    up: Vec<u128>,
}

impl<'p> TablePlan<'p> {
    fn new(plan: &'p Plan, table: usize, total: &'p Counts) -> Self {
        let this = Self { plan, table, own: count([&plan.tables[table]]), total, up: Vec::new() };
        let mut up: Vec<u128> =
            plan.nodes.keys().copied().filter(|node| this.is(*node, NodeState::Up)).collect();
        up.sort_by_cached_key(|node| this.load(*node));
        Self { up, ..this }
    }

    fn is(&self, node: u128, state: NodeState) -> bool {
        self.plan.nodes.get(&node) == Some(&state)
    }

    /// The partitions that are not skipped, with their nodes.
    fn partitions(&self) -> impl Iterator<Item = (usize, &Vec<u128>)> {
        let all = self.plan.tables[self.table].partitions.iter().enumerate();
        all.filter(|(partition, _)| !self.plan.skipped.contains(&(self.table, *partition)))
    }

    /// A node's replica count for this table and for all tables.
    fn load(&self, node: u128) -> (usize, usize) {
        let of = |counts: &Counts| counts.get(&node).copied().unwrap_or(0);
        (of(&self.own), of(self.total))
    }

    /// How many of `nodes`, other than `node` itself, are in its zone.
    fn in_zone_of(&self, node: u128, nodes: &[u128]) -> usize {
        let Some(zone) = self.plan.zones.get(&node) else { return 0 };
        nodes.iter().filter(|other| **other != node && self.plan.zones.get(other) == Some(zone)).count()
    }

    /// The best node for a new replica alongside `staying`. `holders` lists all current holders.
    fn best_node(&self, holders: &[u128], staying: &[u128]) -> Option<u128> {
        let free = || self.up.iter().copied().filter(|node| !holders.contains(node));
        let alone = free().find(|node| self.in_zone_of(*node, staying) == 0);
        alone.or_else(|| free().min_by_key(|node| self.in_zone_of(*node, staying)))
    }

    /// A step for the first partition that has too few or too many replicas.
    fn repair(&self) -> Option<Step> {
        let Assignment { copies, in_ram, is_eventual, .. } = &self.plan.tables[self.table];
        let goes = |node| {
            self.is(node, NodeState::Leaving) || self.is(node, NodeState::Stopping) && *in_ram && *copies == 1
        };
        self.partitions().find_map(|(partition, holders)| {
            let mut nodes: Vec<u128> =
                holders.iter().copied().filter(|node| self.plan.nodes.contains_key(node)).collect();
            let is_empty = *in_ram && nodes.iter().all(|node| self.is(*node, NodeState::Ended));
            // Unreachable replicas of a strong partition have acknowledged writes, and may still accept more.
            // Those of an eventual one are awaited until they count as lost.
            let is_awaited =
                |node| self.plan.unreachable.contains(node) && (!is_eventual || nodes.contains(node));
            if is_empty && *copies > 1 && holders.iter().any(is_awaited) {
                return None;
            }
            let staying: Vec<u128> = nodes.iter().copied().filter(|node| !goes(*node)).collect();
            if is_empty {
                nodes = vec![self.best_node(&[], &[])?];
                (1..*copies).for_each(|_| nodes.extend(self.best_node(&nodes, &nodes)));
            } else if nodes.is_empty() {
                // No node is left to copy the rows from.
                return None;
            } else if staying.len() < *copies
                && let Some(node) = self.best_node(&nodes, &staying)
            {
                nodes.push(node);
            } else {
                // A departing node's replica is also removed when the cluster has too few nodes to replace
                // it.
                let have_all = || self.plan.nodes.keys().all(|node| goes(*node) || staying.contains(node));
                let is_kept = staying.iter().any(|node| self.is(*node, NodeState::Up));
                let is_shrinking = is_kept && staying.len() < nodes.len() && have_all();
                if nodes.len() <= *copies && !is_shrinking {
                    return None;
                }
                // A departing node keeps the rows until a remaining node that is up has them.
                let is_absent = |node| self.is(node, NodeState::Away) || self.is(node, NodeState::Ended);
                let rank = |node| {
                    (
                        goes(node) && is_kept,
                        is_absent(node),
                        goes(node),
                        self.in_zone_of(node, &nodes),
                        self.load(node),
                    )
                };
                let surplus = nodes.iter().copied().max_by_key(|node| rank(*node))?;
                nodes.retain(|node| *node != surplus);
            }
            Some(Step { table: self.table, partition, nodes, is_empty })
        })
    }

    /// Why one copy of a partition should move, and to which node.
    fn better_node(&self, holders: &[u128], from: u128) -> Option<(Reason, u128)> {
        let staying: Vec<u128> = holders.iter().copied().filter(|node| *node != from).collect();
        let to = self.best_node(holders, &staying)?;
        let (shared_now, shared_then) = (self.in_zone_of(from, &staying), self.in_zone_of(to, &staying));
        let (high, low) = (self.load(from), self.load(to));
        if shared_then != shared_now {
            (shared_then < shared_now).then_some((Reason::Zones, to))
        } else if high.0 > low.0 + 1 {
            Some((Reason::Table, to))
        } else {
            (high.0 > low.0 && high.1 > low.1 + 1).then_some((Reason::AllTables, to))
        }
    }

    /// The most beneficial move among the partitions whose nodes are all up.
    fn best_move(&self) -> Option<Move> {
        self.moves(|_| true).min_by_key(|of| (of.reason, Reverse(self.load(of.from)), self.load(of.to)))
    }

    /// The beneficial moves away from the selected nodes.
    fn moves(&self, is_selected: impl Fn(u128) -> bool) -> impl Iterator<Item = Move> {
        let movable =
            self.partitions().filter(|(_, holders)| holders.iter().all(|node| self.is(*node, NodeState::Up)));
        let copies = movable
            .flat_map(|(partition, holders)| holders.iter().map(move |from| (partition, holders, *from)));
        copies.filter(move |(.., from)| is_selected(*from)).filter_map(|(partition, holders, from)| {
            self.better_node(holders, from).map(|(reason, to)| Move { reason, partition, from, to })
        })
    }

    /// The step for `best`, or for an equally good move that needs no new group.
    fn step_for(&self, best: Move) -> Step {
        let partitions = &self.plan.tables[self.table].partitions;
        let sets =
            BTreeSet::from_iter(partitions.iter().map(|nodes| BTreeSet::from_iter(nodes.iter().copied())));
        let known = self.moves(|from| from == best.from).find(|of| {
            let nodes =
                partitions[of.partition].iter().map(|node| if *node == of.from { of.to } else { *node });
            of.reason == best.reason
                && self.load(of.to) == self.load(best.to)
                && sets.contains(&nodes.collect())
        });
        let Move { partition, from, to, .. } = known.unwrap_or(best);
        let mut nodes = partitions[partition].clone();
        // A sole replica is removed in the next step, once the new replica has the rows.
        if nodes.len() > 1 {
            nodes.retain(|node| *node != from);
        }
        nodes.push(to);
        Step { table: self.table, partition, nodes, is_empty: false }
    }
}

#[cfg(test)]
mod tests;
