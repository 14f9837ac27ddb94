//! The placement of replica groups on nodes, replicated by the main group.
//!
//! Invariant: a group is founded once, by its first node. The other nodes join after the main group has
//! recorded that. A node that returns without its disk has a new ID and joins like any other node.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;

use mnemon_control::AttemptId;
use mnemon_store::StoreError;
use mnemon_store::group::EVENTUAL_GROUP;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::entry::{Body, JobStep};
use crate::members::Member;
use crate::proposals::Answer;
use crate::raft_replica::{RaftReplica, ended};
use crate::registry::{RegistryChange, ReplicaPhase, ReplicaRegistry};

/// The placement of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placed {
    /// The IDs of its nodes, founder first.
    pub nodes: Vec<u128>,
    /// The requested replica count, or `None` if the nodes were named explicitly.
    pub copies: Option<u16>,
    /// Whether the founding has been recorded.
    pub is_founded: bool,
    /// The IDs of members excluded from voting; see [`RaftReplica::exclude_member`].
    pub excluded: BTreeSet<u64>,
    /// Whether the group's tables are in RAM only. Snapshots append this field at the end of their metadata.
    #[serde(skip)]
    pub in_ram: bool,
    /// The replicas of a RAM group. A disk group lists only a replica that is starting a new generation.
    /// Snapshots store this after `in_ram`.
    #[serde(skip)]
    pub registry: ReplicaRegistry,
}

impl Placed {
    /// Whether the group has fewer nodes than requested and `node` could be added. A group without nodes is
    /// lost: there is no source for its rows.
    #[must_use]
    pub fn needs(&self, node: u128) -> bool {
        self.copies.is_some_and(|copies| (1..usize::from(copies)).contains(&self.nodes.len()))
            && !self.nodes.contains(&node)
    }
}

/// A change to the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GroupChange {
    /// Creates a group on these nodes, or reuses an existing one.
    Make { nodes: Vec<u128>, copies: Option<u16> },
    /// Records that the group's first node has founded it.
    Founded(u32),
    /// Removes this node from all groups. Occurs only in logs of earlier versions.
    Vacate(u128),
    /// Excludes one of two voters, so that the other can continue alone.
    Exclude { group: u32, member: u64, by: u64 },
    /// Moves the group to other nodes.
    Place { group: u32, nodes: Vec<u128>, copies: Option<u16> },
    /// Creates a RAM group on these nodes, or reuses an existing one.
    MakeInRam { nodes: Vec<u128>, copies: Option<u16> },
    /// Occurs only in logs of earlier versions, and has no effect.
    FoundAnew(u32),
    /// A change of the replicas of a RAM group.
    Registry { group: u32, change: RegistryChange },
    /// Adds this node to the groups that have too few replicas, if it is a member.
    Reinstate(u128),
    /// Removes this node from all groups, except those that would have no node left.
    Drain(u128),
    /// Lets `member` on `node` start the generation of a disk group that follows `generation`, and excludes the
    /// `others`.
    Generation { group: u32, generation: u64, member: u64, node: u128, others: Vec<u64> },
}

/// All groups except the main group, by number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Groups {
    pub(crate) placed: BTreeMap<u32, Placed>,
    made: u32,
}

impl Groups {
    /// Applies a change and returns the group's number.
    ///
    /// # Errors
    /// `Exists` if the group numbers are exhausted or the nodes already have another group; `NoGroup`.
    pub(crate) fn change(
        &mut self,
        change: GroupChange,
        members: &BTreeMap<u64, Member>,
    ) -> Result<u32, StoreError> {
        match change {
            GroupChange::Vacate(node) => {
                self.vacate(node, members);
                Ok(0)
            }
            GroupChange::Drain(node) => {
                let before = self.placed.clone();
                self.vacate(node, members);
                for (placed, before) in self.placed.values_mut().zip(before.into_values()) {
                    if placed.nodes.is_empty() {
                        placed.nodes = before.nodes;
                    }
                }
                Ok(0)
            }
            GroupChange::Reinstate(node) => {
                let mut candidates = members.clone();
                candidates.retain(|_, member| member.node == node);
                self.fill(&candidates);
                Ok(0)
            }
            GroupChange::Make { nodes, copies } => self.make(nodes, copies, false),
            GroupChange::MakeInRam { nodes, copies } => self.make(nodes, copies, true),
            GroupChange::FoundAnew(group) => Ok(group),
            GroupChange::Registry { group, change } => {
                let placed = self.placed.get_mut(&group).ok_or(StoreError::NoGroup(group))?;
                let generation = placed.registry.generation;
                if !placed.registry.apply(change, &placed.nodes) {
                    return Err(StoreError::Cancelled);
                }
                if placed.registry.generation != generation {
                    // The other voter has continued without the excluded members, so recovery must not choose
                    // them.
                    let generation = placed.registry.generation;
                    for member in std::mem::take(&mut placed.excluded) {
                        placed.registry.apply(RegistryChange::Release { generation, member }, &placed.nodes);
                    }
                }
                Ok(group)
            }
            GroupChange::Generation { group, generation, member, node, others } => {
                let placed = self.placed.get_mut(&group).ok_or(StoreError::NoGroup(group))?;
                let is_member = members.values().any(|member| member.node == node);
                if !is_member || !placed.registry.start_disc_generation(generation, member, node) {
                    return Err(StoreError::Cancelled);
                }
                placed.excluded.extend(others);
                placed.excluded.remove(&member);
                if placed.nodes.is_empty() {
                    placed.nodes.push(node);
                }
                self.fill(members);
                Ok(group)
            }
            GroupChange::Founded(group) => {
                self.placed.get_mut(&group).ok_or(StoreError::NoGroup(group))?.is_founded = true;
                Ok(group)
            }
            GroupChange::Exclude { group, member, by } => {
                let placed = self.placed.get_mut(&group).ok_or(StoreError::NoGroup(group))?;
                let is_retired = placed.in_ram && placed.registry.phase(by) != Some(ReplicaPhase::Active);
                if is_retired || placed.excluded.contains(&by) {
                    return Err(StoreError::Closed);
                }
                placed.excluded.insert(member);
                Ok(group)
            }
            GroupChange::Place { group, nodes, copies } => {
                let in_ram = self.placed.get(&group).ok_or(StoreError::NoGroup(group))?.in_ram;
                // Several lost groups can all have an empty node list, so that list need not be unique.
                if !nodes.is_empty()
                    && self.group_of(&nodes, copies, in_ram).is_some_and(|other| other != group)
                {
                    return Err(StoreError::Exists("a replica group on these nodes".to_owned()));
                }
                let placed = self.placed.get_mut(&group).ok_or(StoreError::NoGroup(group))?;
                (placed.nodes, placed.copies) = (nodes, copies);
                Ok(group)
            }
        }
    }

    fn make(&mut self, nodes: Vec<u128>, copies: Option<u16>, in_ram: bool) -> Result<u32, StoreError> {
        if let Some(group) = self.group_of(&nodes, copies, in_ram) {
            return Ok(group);
        }
        if self.made + 1 >= EVENTUAL_GROUP {
            let cause = format!("cannot create a replica group: the maximum number ({})", self.made);
            return Err(StoreError::Exists(cause));
        }
        self.made += 1;
        self.placed.insert(self.made, Placed { nodes, copies, in_ram, ..Placed::default() });
        Ok(self.made)
    }

    fn group_of(&self, nodes: &[u128], copies: Option<u16>, in_ram: bool) -> Option<u32> {
        let is_same = |placed: &Placed| {
            (placed.copies, placed.in_ram) == (copies, in_ram)
                && placed.nodes.len() == nodes.len()
                && nodes.iter().all(|node| placed.nodes.contains(node))
        };
        self.placed.iter().find(|(_, placed)| is_same(placed)).map(|(group, _)| *group)
    }

    /// Removes a node from all groups, and replaces it in those that are placed by count.
    fn vacate(&mut self, node: u128, members: &BTreeMap<u64, Member>) {
        let mut others = members.clone();
        others.retain(|_, member| member.node != node);
        self.hand_on(node, &others);
        self.replace(node, None, &others);
    }

    /// Adds a second node to each group that is placed by replica count and exists only on `node`, so that
    /// the second node can copy the rows.
    fn hand_on(&mut self, node: u128, others: &BTreeMap<u64, Member>) {
        let is_last = |placed: &Placed| placed.copies.is_some() && placed.nodes == [node];
        let last: Vec<u32> =
            self.placed.iter().filter(|(_, placed)| is_last(placed)).map(|(group, _)| *group).collect();
        for group in last {
            let next = self.next_for(group, others);
            if let Some(placed) = self.placed.get_mut(&group) {
                placed.nodes.extend(next);
            }
        }
    }

    /// Reassigns a removed node's replicas to its replacement `by`, or otherwise to other nodes.
    pub(crate) fn replace(&mut self, gone: u128, by: Option<u128>, members: &BTreeMap<u64, Member>) {
        for placed in self.placed.values_mut() {
            let Some(place) = placed.nodes.iter().position(|node| *node == gone) else { continue };
            match by {
                // No other node has the rows, so the group is lost.
                Some(_) if placed.nodes.len() == 1 && placed.is_founded => placed.nodes.clear(),
                Some(by) => placed.nodes[place] = by,
                None => drop(placed.nodes.remove(place)),
            }
        }
        self.fill(members);
    }

    /// Releases the RAM replicas of a node that was removed from the cluster.
    pub(crate) fn forget_node(&mut self, node: u128) {
        for placed in self.placed.values_mut() {
            placed.registry.forget_node(node, &placed.nodes);
        }
    }

    /// Adds the least loaded nodes to groups that have too few replicas.
    pub(crate) fn fill(&mut self, members: &BTreeMap<u64, Member>) {
        let lacking: Vec<u32> = self
            .placed
            .iter()
            .filter(|(_, placed)| members.values().any(|member| placed.needs(member.node)))
            .map(|(group, _)| *group)
            .collect();
        for group in lacking {
            while let Some(node) = self.next_for(group, members)
                && let Some(placed) = self.placed.get_mut(&group)
                && placed.copies.is_some_and(|copies| placed.nodes.len() < usize::from(copies))
            {
                placed.nodes.push(node);
            }
        }
    }

    /// The node with the fewest groups among the nodes that have no replica of `group`.
    fn next_for(&self, group: u32, members: &BTreeMap<u64, Member>) -> Option<u128> {
        let has = |placed: &Placed, member: &Member| placed.nodes.contains(&member.node);
        let load = |member: &Member| self.placed.values().filter(|placed| has(placed, member)).count();
        let placed = self.placed.get(&group)?;
        let others = members.values().filter(|member| !has(placed, member));
        others.min_by_key(|member| (load(member), member.number)).map(|member| member.node)
    }
}

/// Whether a conditional change has had an effect.
async fn is_applied(answer: impl Future<Output = Result<u32, StoreError>>) -> Result<bool, StoreError> {
    match answer.await {
        Ok(_) => Ok(true),
        Err(StoreError::Cancelled) => Ok(false),
        Err(cause) => Err(cause),
    }
}

impl RaftReplica {
    /// Watches the placement of the groups, by number. Only the main group has this state.
    #[must_use]
    pub fn groups(&self) -> watch::Receiver<BTreeMap<u32, Placed>> {
        self.shared.groups.subscribe()
    }

    /// Returns the number of the group on these nodes, creating it if necessary. See [`Placed`] for `copies`
    /// and `in_ram`.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`, `Closed`, or `Exists` if there are too many groups.
    pub fn make_group(
        &self,
        nodes: Vec<u128>,
        copies: Option<u16>,
        in_ram: bool,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.propose_group_change(match in_ram {
            true => GroupChange::MakeInRam { nodes, copies },
            false => GroupChange::Make { nodes, copies },
        })
    }

    /// Changes the registry of a RAM group. Returns `false` if the change was outdated and had no effect.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn change_registry(
        &self,
        group: u32,
        change: RegistryChange,
    ) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
        is_applied(self.propose_group_change(GroupChange::Registry { group, change }))
    }

    /// Chooses `survivor` to [recover](Self::recover) a disk group, and excludes the members `others`. Returns
    /// `false` if the group is no longer in `generation`, or another survivor has not been released yet.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn start_disc_generation(
        &self,
        group: u32,
        generation: u64,
        survivor: &Member,
        others: Vec<u64>,
    ) -> impl Future<Output = Result<bool, StoreError>> + Send + use<> {
        let (member, node) = (survivor.number, survivor.node);
        is_applied(self.propose_group_change(GroupChange::Generation {
            group,
            generation,
            member,
            node,
            others,
        }))
    }

    /// Records that a group was founded.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`.
    pub fn group_was_founded(
        &self,
        group: u32,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Founded(group))
    }

    /// Excludes `member` at the request of the group's other voter, `by`, which then continues
    /// alone ([`Self::continue_without`]). If both ask concurrently, one is refused.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`; `Closed` if `by` was itself excluded.
    pub fn exclude_member(
        &self,
        group: u32,
        member: u64,
        by: u64,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Exclude { group, member, by })
    }

    /// Reassigns the groups of a leaving node. Groups with explicitly named nodes get no replacement, and keep
    /// the node if it is their last one.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group).
    pub fn vacate_node(&self, node: u128) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Drain(node))
    }

    /// Adds a member to every group that [needs](Placed::needs) it. Has no effect if the node was removed.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group).
    pub fn reinstate_node(&self, node: u128) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Reinstate(node))
    }

    /// Moves a group to other nodes. Its tables stay available during the move.
    ///
    /// # Errors
    /// As [`make_group`](Self::make_group); `NoGroup`; `Exists` if these nodes already have another group.
    pub fn place_group(
        &self,
        group: u32,
        nodes: Vec<u128>,
        copies: Option<u16>,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.propose_group_change(GroupChange::Place { group, nodes, copies })
    }

    /// Moves a group to other nodes, unless a table was added after log index `as_of`, at which the caller
    /// checked the group's tables.
    ///
    /// # Errors
    /// As `place_group`; `Cancelled` if any table has been created or reserved since, or the attempt has ended.
    pub fn place_group_as_of(
        &self,
        attempt: AttemptId,
        group: u32,
        nodes: Vec<u128>,
        copies: Option<u16>,
        as_of: u64,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        let change = GroupChange::Place { group, nodes, copies };
        self.propose_for_group(&Body::JobStep(attempt, JobStep::MoveGroup { change, as_of }))
    }

    fn propose_group_change(
        &self,
        change: GroupChange,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.propose_for_group(&Body::Group(change))
    }

    fn propose_for_group(
        &self,
        body: &Body<'_>,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        let proposed = self.propose(self.applied(), body);
        async move {
            match proposed?.await {
                Ok(Answer::Group(answer)) => answer,
                Ok(Answer::Failed(cause)) => Err(cause),
                _ => Err(ended()),
            }
        }
    }
}

#[cfg(test)]
mod tests;
