//! The main group's record of the replicas of one RAM group, and the recovery of that group after it has lost
//! its quorum.
//!
//! A RAM replica loses its log and its vote when its node restarts, and the surviving replicas may have an
//! outdated list of members. Member IDs and recovery are therefore decided here, in the log of the main
//! group.
//!
//! Invariants:
//! 1. A replica is registered before it is opened, under an ID that is never used again. Each ID is opened at
//!    most once.
//! 2. A replica is released only when it no longer runs, holds no rows, or was removed by its own group. Every
//!    replica that can vote or hold an acknowledged write is therefore registered, learners included. The
//!    exception is a node that the operator removes from the cluster.
//! 3. A recovery fences every registered replica. A fenced replica takes no part in Raft and has no lease, so
//!    the log position that it reports is final. No replica is registered during a recovery.
//! 4. The survivor is chosen only when every replica has reported or was released. It is the replica with the
//!    most advanced log, and the only member of the new generation. The other replicas keep their rows until
//!    the survivor has removed them from the group.
//! 5. A group starts empty only when no replica is registered.
//!
//! A recovery is thus safe whenever it starts. Each step is one log entry, which is ignored if it names an
//! earlier generation.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::log_position::LogPosition;
use crate::members::MemberId;

/// A registered replica's phase in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaPhase {
    /// It belongs to the current generation.
    Active,
    /// It must stop and report its log position.
    Fencing,
    /// It has stopped, with the term and index of its last entry.
    Fenced(LogPosition),
}

/// The registration of one replica, which may or may not be running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    /// The ID of its node.
    pub node: u128,
    /// Its phase.
    pub phase: ReplicaPhase,
}

/// The replicas of one RAM group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaRegistry {
    /// The replicas by member ID, at most one per node.
    pub replicas: BTreeMap<MemberId, Registration>,
    /// Increases with each recovery and each empty start.
    pub generation: u64,
    /// The member that starts the current generation; `None` until a recovery has chosen it.
    pub first: Option<MemberId>,
    /// The highest member ID of earlier generations.
    pub fenced_up_to: MemberId,
    /// The highest member ID that was allocated.
    pub last_member: MemberId,
}

/// A change of a [`ReplicaRegistry`]. It is part of the log format: append new variants at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegistryChange {
    /// Allocates a member ID for a new replica on this node.
    Register(u128),
    /// Deletes a registration.
    Release {
        /// The generation that the proposer has seen.
        generation: u64,
        /// The replica's member ID.
        member: MemberId,
    },
    /// Like `Fence`, but also releases the excluded members. Occurs only in logs of earlier versions.
    FenceAndRelease {
        /// As for `Fence`.
        generation: u64,
        /// As for `Fence`.
        last_member: MemberId,
    },
    /// Records the log position of a replica that has stopped.
    Report {
        /// The generation that the proposer has seen.
        generation: u64,
        /// The replica's member ID.
        member: MemberId,
        /// Term and index of its last entry.
        last_entry: LogPosition,
    },
    /// Starts a recovery. Excluded members take part in it: an exclusion may be committed after the voters have
    /// reconnected, so it does not prove that another replica has the member's writes.
    Fence {
        /// The generation that the proposer has seen.
        generation: u64,
        /// The highest member ID known to the proposer's replica. It exceeds the registry's `last_member`
        /// only if a forced recovery of the main group lost entries.
        last_member: MemberId,
    },
}

impl ReplicaRegistry {
    /// The member ID of the replica on a node.
    #[must_use]
    pub fn member_on(&self, node: u128) -> Option<MemberId> {
        self.replicas.iter().find(|(_, replica)| replica.node == node).map(|(member, _)| *member)
    }

    /// The phase of a replica; `None` if it is not registered.
    #[must_use]
    pub fn phase(&self, member: MemberId) -> Option<ReplicaPhase> {
        self.replicas.get(&member).map(|replica| replica.phase)
    }

    /// The member IDs and nodes of the current generation, in the order of their IDs.
    pub fn active(&self) -> impl Iterator<Item = (MemberId, u128)> {
        let active = self.replicas.iter().filter(|(_, replica)| replica.phase == ReplicaPhase::Active);
        active.map(|(member, replica)| (*member, replica.node))
    }

    /// Whether a member was released or fenced. Returns `false` for an ID that this copy of the registry has
    /// not seen yet.
    #[must_use]
    pub fn is_retired(&self, member: MemberId) -> bool {
        member <= self.last_member && self.phase(member) != Some(ReplicaPhase::Active)
    }

    /// Whether a recovery is waiting for replicas to report their log positions.
    #[must_use]
    pub fn is_recovering(&self) -> bool {
        self.replicas.values().any(|replica| replica.phase == ReplicaPhase::Fencing)
    }

    /// Applies a change, or returns `false` if it is outdated. `wanted` lists the nodes assigned to the
    /// group.
    pub(crate) fn apply(&mut self, change: RegistryChange, wanted: &[u128]) -> bool {
        match change {
            RegistryChange::Register(node)
                if wanted.contains(&node) && self.member_on(node).is_none() && !self.is_recovering() =>
            {
                if self.replicas.is_empty() {
                    self.begin_generation();
                    self.first = Some(self.last_member.next());
                }
                self.last_member = self.last_member.next();
                debug_assert!(!self.replicas.contains_key(&self.last_member), "a member ID is used once");
                self.replicas.insert(self.last_member, Registration { node, phase: ReplicaPhase::Active });
            }
            RegistryChange::Release { generation, member } if generation == self.generation => {
                self.replicas.remove(&member);
            }
            RegistryChange::Fence { generation, last_member }
            | RegistryChange::FenceAndRelease { generation, last_member }
                if generation == self.generation && !self.is_recovering() =>
            {
                self.last_member = self.last_member.max(last_member);
                self.begin_generation();
                for replica in self.replicas.values_mut().filter(|of| of.phase == ReplicaPhase::Active) {
                    replica.phase = ReplicaPhase::Fencing;
                }
            }
            RegistryChange::Report { generation, member, last_entry } if generation == self.generation => {
                match self.replicas.get_mut(&member) {
                    Some(replica) if replica.phase == ReplicaPhase::Fencing => {
                        replica.phase = ReplicaPhase::Fenced(last_entry);
                    }
                    _ => return false,
                }
            }
            _ => return false,
        }
        debug_assert!(
            self.replicas.iter().all(|(member, of)| self.member_on(of.node) == Some(*member)),
            "a node has at most one replica of a group"
        );
        debug_assert!(
            !self.is_recovering() || self.first.is_none() && self.active().next().is_none(),
            "a recovery fences every replica before it chooses the survivor"
        );
        self.choose_survivor(wanted);
        true
    }

    /// Starts the next generation of a disk group, or returns `false` if the request is outdated. The survivor
    /// stays registered until it has acted, which keeps other survivors from starting a generation.
    pub(crate) fn start_disc_generation(&mut self, generation: u64, member: MemberId, node: u128) -> bool {
        if generation != self.generation || !self.replicas.is_empty() {
            return false;
        }
        self.begin_generation();
        self.first = Some(member);
        self.replicas.insert(member, Registration { node, phase: ReplicaPhase::Active });
        true
    }

    /// Releases the replica of a node that was removed from the cluster.
    pub(crate) fn forget_node(&mut self, node: u128, wanted: &[u128]) {
        self.replicas.retain(|_, replica| replica.node != node);
        self.choose_survivor(wanted);
    }

    fn begin_generation(&mut self) {
        debug_assert!(!self.is_recovering(), "a generation begins only when the last recovery has ended");
        self.generation += 1;
        (self.first, self.fenced_up_to) = (None, self.last_member);
    }

    /// Completes a recovery once all replicas have reported. If logs are equal, the node that comes first in
    /// `wanted` wins.
    fn choose_survivor(&mut self, wanted: &[u128]) {
        if self.first.is_some() || self.is_recovering() {
            return;
        }
        let rank = |node: u128| wanted.iter().position(|other| *other == node).unwrap_or(usize::MAX);
        let best = self.replicas.iter_mut().max_by_key(|(_, replica)| match replica.phase {
            ReplicaPhase::Fenced(last_entry) => Some((last_entry, Reverse(rank(replica.node)))),
            ReplicaPhase::Active | ReplicaPhase::Fencing => None,
        });
        if let Some((member, replica)) = best {
            (self.first, replica.phase) = (Some(*member), ReplicaPhase::Active);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RegistryChange::{Fence, Register, Release, Report};
    use super::*;

    const NODES: [u128; 3] = [10, 20, 30];

    /// Members 1, 2 and 3 in generation 1.
    fn three_replicas() -> ReplicaRegistry {
        let mut registry = ReplicaRegistry::default();
        for node in NODES {
            assert!(registry.apply(Register(node), &NODES));
        }
        registry
    }

    #[test]
    fn a_restarted_node_never_gets_its_old_member_id() {
        let mut registry = three_replicas();
        assert!(!registry.apply(Register(30), &NODES), "its earlier replica is still registered");
        assert!(registry.apply(Release { generation: 1, member: MemberId(3) }, &NODES));
        assert!(registry.apply(Register(30), &NODES));
        assert_eq!(registry.member_on(30), Some(MemberId(4)));
        assert!(
            registry.is_retired(MemberId(3))
                && !registry.is_retired(MemberId(4))
                && !registry.is_retired(MemberId(5))
        );
    }

    #[test]
    fn a_recovery_waits_for_every_replica_and_chooses_the_most_advanced() {
        let mut registry = three_replicas();
        // Node 30 is no longer wanted, but its group has not removed it.
        let wanted = [10, 20];
        assert!(registry.apply(Fence { generation: 1, last_member: MemberId(3) }, &wanted));
        assert!(registry.apply(
            Report { generation: 2, member: MemberId(1), last_entry: LogPosition { term: 6, index: 90 } },
            &wanted
        ));
        assert!(registry.apply(Release { generation: 2, member: MemberId(2) }, &wanted));
        assert!(
            !registry.apply(Register(20), &wanted)
                && !registry.apply(Fence { generation: 2, last_member: MemberId(3) }, &wanted)
        );
        assert_eq!(registry.first, None);
        assert!(registry.apply(
            Report { generation: 2, member: MemberId(3), last_entry: LogPosition { term: 7, index: 80 } },
            &wanted
        ));
        assert_eq!(
            (registry.first, registry.active().collect::<Vec<_>>()),
            (Some(MemberId(3)), vec![(MemberId(3), 30)])
        );

        let chosen = registry.clone();
        let late_report =
            Report { generation: 2, member: MemberId(1), last_entry: LogPosition { term: 9, index: 99 } };
        for late in [
            Fence { generation: 1, last_member: MemberId(3) },
            Release { generation: 1, member: MemberId(3) },
            late_report,
        ] {
            assert!(!registry.apply(late, &wanted), "{late:?}");
        }
        assert_eq!(registry, chosen);

        // The survivor stops before it has removed member 1.
        assert!(registry.apply(Release { generation: 2, member: MemberId(3) }, &wanted));
        assert!(registry.apply(Fence { generation: 2, last_member: MemberId(3) }, &wanted));
        assert_eq!(registry.first, Some(MemberId(1)));
    }

    #[test]
    fn a_group_starts_empty_only_when_no_replica_is_registered() {
        let mut registry = three_replicas();
        for member in [1, 2] {
            registry.apply(Release { generation: 1, member: MemberId(member) }, &NODES);
        }
        registry.apply(Register(10), &NODES);
        assert_eq!(registry.first, Some(MemberId(1)), "member 3 may still have the rows");
        registry.apply(Fence { generation: 1, last_member: MemberId(3) }, &NODES);
        registry.apply(Release { generation: 2, member: MemberId(4) }, &NODES);
        registry.forget_node(30, &NODES);
        registry.apply(Register(20), &NODES);
        assert_eq!(
            (registry.first, registry.member_on(20), registry.generation),
            (Some(MemberId(5)), Some(MemberId(5)), 3)
        );
    }
}
