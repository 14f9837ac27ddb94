//! The placement of replica groups on nodes, replicated by the main group.
//!
//! Invariant: a group is founded once, by its first node. The other nodes join after the main group has
//! recorded that. A node that returns without its disk has a new ID and joins like any other node.

mod proposing;
mod retirement;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use mnemon_store::{GroupId, StoreError};

use serde::{Deserialize, Serialize};

use self::retirement::SLOTS;
use crate::failover::{Failover, Grant};
use crate::group_storage::{GroupStorage, ReplicaStorage};
use crate::log_position::LogPosition;
use crate::members::{Member, MemberId, Status};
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
    /// The IDs of members that a recovery, or a failover of an earlier release, has excluded from voting.
    pub excluded: BTreeSet<MemberId>,
    /// How the replicas are stored. Snapshots append this field at the end of their metadata.
    #[serde(skip)]
    pub storage: GroupStorage,
    /// The replicas of a RAM group. A disk group lists only a replica that is starting a new generation.
    /// Snapshots append this field too.
    #[serde(skip)]
    pub registry: ReplicaRegistry,
    /// The named nodes that have given up their replicas in order to leave, but are still members of the cluster.
    /// Snapshots append this field too.
    #[serde(skip)]
    pub withdrawn: BTreeSet<u128>,
    /// The members that are no longer assigned, but may still have a replica. The group returns to them if its last
    /// assigned voter is removed from the cluster. Snapshots append this field too.
    #[serde(skip)]
    pub sources: BTreeSet<u128>,
    /// Which of two voters is current. Snapshots append this field too.
    #[serde(skip)]
    pub failover: Failover,
}

impl Placed {
    /// Whether all replicas are in RAM only.
    #[must_use]
    pub fn is_in_ram(&self) -> bool {
        self.storage == GroupStorage::RAM
    }

    /// The assigned nodes, except for the RAM replicas of a mixed group.
    #[must_use]
    pub fn voting_nodes(&self) -> Vec<u128> {
        self.nodes.iter().copied().filter(|node| self.storage.may_vote(*node)).collect()
    }

    /// Whether `node` is assigned, and no other node has a replica that votes.
    #[must_use]
    pub fn relies_on(&self, node: u128) -> bool {
        self.nodes.contains(&node) && self.voting_nodes().iter().all(|voter| *voter == node)
    }

    /// Whether a member was excluded, and another of the `voters` can replace it. An excluded member is the only
    /// voter if it has reconnected and the other voter was removed first. It then has every write.
    #[must_use]
    pub fn must_replace(&self, member: MemberId, voters: &[MemberId]) -> bool {
        self.excluded.contains(&member) && voters != [member]
    }

    /// Whether a member could not continue without the other `voters`, because of an earlier failover.
    #[must_use]
    pub fn is_left_behind(&self, member: MemberId, voters: &[MemberId]) -> bool {
        self.must_replace(member, voters) || voters.contains(&member) && self.failover.is_held_against(member)
    }

    fn may_continue_alone(&self, member: MemberId) -> bool {
        let is_retired = self.is_in_ram() && self.registry.phase(member) != Some(ReplicaPhase::Active);
        !is_retired && !self.excluded.contains(&member)
    }

    /// Whether a node is a member of the group and has its final role.
    #[must_use]
    pub fn is_settled(&self, node: u128, now: &Status) -> bool {
        let member = now.members.iter().find(|member| member.node == node);
        member.is_some_and(|member| !self.storage.may_vote(node) || now.is_settled(member.number))
    }

    /// Whether the group has fewer nodes than requested and `node` could be added. A group without nodes is
    /// lost: there is no source for its rows.
    #[must_use]
    pub fn needs(&self, node: u128) -> bool {
        let is_short = self.copies.is_some_and(|copies| self.nodes.len() < usize::from(copies));
        (is_short || self.withdrawn.contains(&node)) && !self.nodes.is_empty() && !self.nodes.contains(&node)
    }
}

/// A change to the groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GroupChange {
    /// Creates a group on these nodes, or reuses an existing one.
    Make { nodes: Vec<u128>, copies: Option<u16> },
    /// Records that the group's first node has founded it.
    Founded(GroupId),
    /// Removes this node from all groups, including groups that have no other node.
    Vacate(u128),
    /// Excludes one of two voters, so that the other can continue alone.
    Exclude { group: GroupId, member: MemberId, by: MemberId },
    /// Moves the group to other nodes.
    Place { group: GroupId, nodes: Vec<u128>, copies: Option<u16> },
    /// Creates a RAM group on these nodes, or reuses an existing one.
    MakeInRam { nodes: Vec<u128>, copies: Option<u16> },
    /// Occurs only in logs of earlier versions, and has no effect.
    FoundAnew(GroupId),
    /// A change of the replicas of a RAM group.
    Registry { group: GroupId, change: RegistryChange },
    /// Adds this node to the groups that have too few replicas, if it is a member.
    Reinstate(u128),
    /// Removes this node from all groups, except those that would have no voter left.
    Drain(u128),
    /// Lets `member` on `node` start the generation of a disk group that follows `generation`, and excludes the
    /// `others`.
    Generation { group: GroupId, generation: u64, member: MemberId, node: u128, others: Vec<MemberId> },
    /// Creates a group with any storage on these nodes, or reuses an existing one.
    MakeWithStorage { nodes: Vec<u128>, copies: Option<u16>, storage: GroupStorage },
    /// Records that a RAM replica of a mixed group has become a disk replica.
    SavedToDisc { group: GroupId, node: u128 },
    /// Like `Drain`, but the groups that are placed by name record the node, so that `Reinstate` returns it.
    Withdraw(u128),
    /// Records that one of the group's sources has no replica.
    ReleaseSource { group: GroupId, node: u128 },
    /// Lets one of two voters continue alone.
    Grant { group: GroupId, grant: Grant },
    /// Records that the group no longer depends on the holder of `grant`.
    ReleaseGrant { group: GroupId, grant: Grant, floor: LogPosition },
    /// Assigns a replica to another member, if the group is placed by count and still has the node `from`.
    Substitute { group: GroupId, from: u128, to: u128 },
    /// Deletes a group that has no tables and no unfinished transactions.
    Retire(GroupId),
    /// Like `MakeWithStorage`, but returns to the first free slot after this many. Only tests use it.
    MakeWithin { nodes: Vec<u128>, copies: Option<u16>, storage: GroupStorage, slots: u32 },
}

/// All groups except the main group, by number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Groups {
    pub(crate) placed: BTreeMap<GroupId, Placed>,
    /// The number of the latest group.
    made: GroupId,
}

impl Groups {
    /// Applies a change and returns the group's number.
    ///
    /// # Errors
    /// `Exists` if all slots are in use or the nodes already have another group; `NoGroup`.
    pub(crate) fn change(
        &mut self,
        change: GroupChange,
        members: &BTreeMap<MemberId, Member>,
    ) -> Result<GroupId, StoreError> {
        match change {
            GroupChange::Vacate(node) => {
                self.vacate(node, members);
                Ok(GroupId::default())
            }
            GroupChange::Drain(node) => {
                self.drain(node, members);
                Ok(GroupId::default())
            }
            GroupChange::Withdraw(node) => {
                self.withdraw(node, members);
                Ok(GroupId::default())
            }
            GroupChange::Reinstate(node) => {
                self.reinstate(node, members);
                Ok(GroupId::default())
            }
            GroupChange::Make { nodes, copies } => self.make(nodes, copies, GroupStorage::DISC, SLOTS),
            GroupChange::MakeInRam { nodes, copies } => self.make(nodes, copies, GroupStorage::RAM, SLOTS),
            GroupChange::MakeWithStorage { nodes, copies, storage } => {
                self.make(nodes, copies, storage, SLOTS)
            }
            GroupChange::MakeWithin { nodes, copies, storage, slots } => {
                self.make(nodes, copies, storage, slots)
            }
            GroupChange::Retire(group) => {
                self.placed.remove(&group).map(|_| group).ok_or(StoreError::NoGroup(group))
            }
            GroupChange::SavedToDisc { group, node } => {
                let placed = self.get_mut(group)?;
                placed.storage.set(node, ReplicaStorage::Disc);
                Ok(group)
            }
            GroupChange::ReleaseSource { group, node } => {
                self.get_mut(group)?.sources.remove(&node);
                Ok(group)
            }
            GroupChange::FoundAnew(group) => Ok(group),
            GroupChange::Registry { group, change } => self.change_registry(group, change),
            GroupChange::Generation { group, generation, member, node, others } => {
                let placed = self.get_mut(group)?;
                let is_member = members.values().any(|member| member.node == node);
                if !is_member || !placed.registry.start_disc_generation(generation, member, node) {
                    return Err(StoreError::Cancelled);
                }
                placed.failover = Failover::default();
                placed.excluded.extend(others);
                placed.excluded.remove(&member);
                if placed.nodes.is_empty() {
                    placed.nodes.push(node);
                    placed.withdrawn.remove(&node);
                }
                self.fill(members);
                Ok(group)
            }
            GroupChange::Founded(group) => {
                self.get_mut(group)?.is_founded = true;
                Ok(group)
            }
            GroupChange::Exclude { group, member, by } => {
                let placed = self.get_mut(group)?;
                // A member that still asks for an exclusion may have missed a failover by grant.
                if !placed.may_continue_alone(by) || placed.failover != Failover::default() {
                    return Err(StoreError::Closed);
                }
                placed.excluded.insert(member);
                Ok(group)
            }
            GroupChange::Place { group, nodes, copies } => self.place(group, nodes, copies),
            GroupChange::Grant { group, grant } => {
                let placed = self.get_mut(group)?;
                let is_granted = placed.may_continue_alone(grant.member) && placed.failover.request(grant);
                is_granted.then_some(group).ok_or(StoreError::Cancelled)
            }
            GroupChange::ReleaseGrant { group, grant, floor } => {
                self.get_mut(group)?.failover.release(grant, floor);
                Ok(group)
            }
            GroupChange::Substitute { group, from, to } => self.substitute(group, from, to, members),
        }
    }

    fn substitute(
        &mut self,
        group: GroupId,
        from: u128,
        to: u128,
        members: &BTreeMap<MemberId, Member>,
    ) -> Result<GroupId, StoreError> {
        let Placed { nodes, copies, .. } = self.get_mut(group)?;
        let is_free = copies.is_some() && !nodes.contains(&to) && members.values().any(|of| of.node == to);
        *nodes.iter_mut().find(|node| is_free && **node == from).ok_or(StoreError::Cancelled)? = to;
        Ok(group)
    }

    fn change_registry(&mut self, group: GroupId, change: RegistryChange) -> Result<GroupId, StoreError> {
        let placed = self.get_mut(group)?;
        let generation = placed.registry.generation;
        if !placed.registry.apply(change, &placed.nodes) {
            return Err(StoreError::Cancelled);
        }
        if placed.registry.generation != generation {
            // A new generation has one voter, so earlier exclusions no longer apply.
            placed.failover = Failover::default();
            let (generation, excluded) = (placed.registry.generation, take(&mut placed.excluded));
            let releases = matches!(change, RegistryChange::FenceAndRelease { .. });
            for member in excluded.into_iter().filter(|_| releases) {
                placed.registry.apply(RegistryChange::Release { generation, member }, &placed.nodes);
            }
        }
        Ok(group)
    }

    fn get_mut(&mut self, group: GroupId) -> Result<&mut Placed, StoreError> {
        self.placed.get_mut(&group).ok_or(StoreError::NoGroup(group))
    }

    fn place(
        &mut self,
        group: GroupId,
        nodes: Vec<u128>,
        copies: Option<u16>,
    ) -> Result<GroupId, StoreError> {
        let storage = &self.placed.get(&group).ok_or(StoreError::NoGroup(group))?.storage;
        // Several lost groups can all have an empty node list, so that list need not be unique.
        if !nodes.is_empty() && self.group_of(&nodes, copies, storage).is_some_and(|other| other != group) {
            return Err(StoreError::Exists("a replica group on these nodes".to_owned()));
        }
        let placed = self.get_mut(group)?;
        (placed.nodes, placed.copies) = (nodes, copies);
        placed.withdrawn.clear();
        Ok(group)
    }

    fn make(
        &mut self,
        nodes: Vec<u128>,
        copies: Option<u16>,
        storage: GroupStorage,
        slots: u32,
    ) -> Result<GroupId, StoreError> {
        if let Some(group) = self.group_of(&nodes, copies, &storage) {
            return Ok(group);
        }
        self.made = self.next_number(slots).ok_or_else(|| {
            StoreError::Exists(format!("cannot create a replica group: the maximum number ({SLOTS})"))
        })?;
        debug_assert!(self.placed.keys().all(|group| *group < self.made), "the numbers of groups only grow");
        self.placed.insert(self.made, Placed { nodes, copies, storage, ..Placed::default() });
        Ok(self.made)
    }

    fn group_of(&self, nodes: &[u128], copies: Option<u16>, storage: &GroupStorage) -> Option<GroupId> {
        let is_same = |placed: &Placed| {
            // A new table must not inherit a node that may return to the group.
            placed.withdrawn.is_empty()
                && placed.copies == copies
                && placed.storage.matches(storage, nodes)
                && placed.nodes.len() == nodes.len()
                && nodes.iter().all(|node| placed.nodes.contains(node))
        };
        self.placed.iter().find(|(_, placed)| is_same(placed)).map(|(group, _)| *group)
    }

    fn withdraw(&mut self, node: u128, members: &BTreeMap<MemberId, Member>) {
        let before = self.placed.clone();
        self.drain(node, members);
        for (placed, before) in self.placed.values_mut().zip(before.into_values()) {
            if !before.is_founded && !before.is_in_ram() && before.voting_nodes().first() == Some(&node) {
                // The node may have founded the group already, and its successor would found it a second time.
                *placed = before;
            } else if placed.copies.is_none() && before.nodes.contains(&node) && !placed.nodes.contains(&node)
            {
                placed.withdrawn.insert(node);
            }
        }
    }

    fn reinstate(&mut self, node: u128, members: &BTreeMap<MemberId, Member>) {
        for placed in self.placed.values_mut() {
            if placed.needs(node) && placed.withdrawn.remove(&node) {
                placed.nodes.push(node);
            }
        }
        let mut candidates = members.clone();
        candidates.retain(|_, member| member.node == node);
        self.fill(&candidates);
    }

    /// Like `vacate`, but keeps the node in the groups that would have no voter left.
    fn drain(&mut self, node: u128, members: &BTreeMap<MemberId, Member>) {
        let before = self.placed.clone();
        self.vacate(node, members);
        for (placed, before) in self.placed.values_mut().zip(before.into_values()) {
            if placed.voting_nodes().is_empty() {
                placed.nodes = before.nodes;
            }
        }
    }

    /// Removes a node from all groups, and replaces it in those that are placed by count.
    fn vacate(&mut self, node: u128, members: &BTreeMap<MemberId, Member>) {
        let mut others = members.clone();
        others.retain(|_, member| member.node != node);
        self.hand_on(node, &others);
        self.replace(node, None, &others);
    }

    /// Adds a second node to each group that is placed by replica count and exists only on `node`, so that
    /// the second node can copy the rows.
    fn hand_on(&mut self, node: u128, others: &BTreeMap<MemberId, Member>) {
        let is_last = |placed: &Placed| placed.copies.is_some() && placed.nodes == [node];
        let last: Vec<GroupId> =
            self.placed.iter().filter(|(_, placed)| is_last(placed)).map(|(group, _)| *group).collect();
        for group in last {
            let next = self.next_for(group, others);
            if let Some(placed) = self.placed.get_mut(&group) {
                placed.nodes.extend(next);
            }
        }
    }

    /// Reassigns a removed node's replicas to its replacement `by`, or otherwise to other nodes.
    pub(crate) fn replace(&mut self, gone: u128, by: Option<u128>, members: &BTreeMap<MemberId, Member>) {
        for placed in self.placed.values_mut() {
            if by.is_some() && placed.needs(gone) && placed.withdrawn.remove(&gone) {
                // The replacement also inherits the replicas of an unfinished leave.
                placed.nodes.push(gone);
            }
            let Some(place) = placed.nodes.iter().position(|node| *node == gone) else { continue };
            match by {
                // The replacement has no assigned node from which to copy the rows.
                Some(_) if placed.nodes.len() == 1 && placed.is_founded => placed.nodes.clear(),
                Some(by) => {
                    placed.nodes[place] = by;
                    if let Some(storage) = placed.storage.on(gone) {
                        placed.storage.set(by, storage);
                    }
                }
                None => drop(placed.nodes.remove(place)),
            }
        }
        self.fill(members);
    }

    /// Releases the RAM replicas of a node that was removed from the cluster, and makes its withdrawal final.
    pub(crate) fn forget_node(&mut self, node: u128) {
        for placed in self.placed.values_mut() {
            placed.withdrawn.remove(&node);
            placed.registry.forget_node(node, &placed.nodes);
        }
    }

    /// Adds the least loaded nodes to groups that have too few replicas.
    pub(crate) fn fill(&mut self, members: &BTreeMap<MemberId, Member>) {
        let lacking: Vec<GroupId> = self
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
    fn next_for(&self, group: GroupId, members: &BTreeMap<MemberId, Member>) -> Option<u128> {
        let has = |placed: &Placed, member: &Member| placed.nodes.contains(&member.node);
        let load = |member: &Member| self.placed.values().filter(|placed| has(placed, member)).count();
        let placed = self.placed.get(&group)?;
        let others = members.values().filter(|member| !has(placed, member));
        others.min_by_key(|member| (load(member), member.number)).map(|member| member.node)
    }
}

#[cfg(test)]
mod tests;
