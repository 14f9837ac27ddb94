//! How the replicas of a data group store its tables.
//!
//! Invariant: if any replica of a group is on disk, all its voters are. An acknowledged write therefore survives a
//! restart of all nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How one replica stores its rows and its log. It is part of the log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaStorage {
    /// In memory only.
    Ram,
    /// In memory and on disk.
    Disc,
    /// On disk only.
    DiscOnly,
}

/// The storage of a group's replicas. It is part of the log format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupStorage {
    /// The same on every node.
    Uniform(ReplicaStorage),
    /// The storage by node ID. Former nodes stay listed, because they may still have a replica. Such a group never
    /// moves, although a node may be replaced.
    Mixed(BTreeMap<u128, ReplicaStorage>),
}

impl Default for GroupStorage {
    fn default() -> Self {
        Self::DISC
    }
}

impl GroupStorage {
    /// All replicas are in memory only.
    pub const RAM: Self = Self::Uniform(ReplicaStorage::Ram);
    /// All replicas are in memory and on disk.
    pub const DISC: Self = Self::Uniform(ReplicaStorage::Disc);

    /// The storage of a node's replica, or `None` if a mixed group does not list the node.
    #[must_use]
    pub fn on(&self, node: u128) -> Option<ReplicaStorage> {
        match self {
            Self::Uniform(storage) => Some(*storage),
            Self::Mixed(by_node) => by_node.get(&node).copied(),
        }
    }

    /// Whether a node's replica may become a voter.
    #[must_use]
    pub fn may_vote(&self, node: u128) -> bool {
        !self.is_mixed() || self.on(node).is_some_and(|storage| storage != ReplicaStorage::Ram)
    }

    /// Whether any replica is or was disk-only. It never changes for a group.
    #[must_use]
    pub fn has_disc_only_replica(&self) -> bool {
        match self {
            Self::Uniform(storage) => *storage == ReplicaStorage::DiscOnly,
            Self::Mixed(by_node) => by_node.values().any(|storage| *storage == ReplicaStorage::DiscOnly),
        }
    }

    /// Whether the storage is given for each node.
    #[must_use]
    pub fn is_mixed(&self) -> bool {
        matches!(self, Self::Mixed(_))
    }

    /// Whether both are of the same kind, and give each of `nodes` the same storage.
    #[must_use]
    pub fn matches(&self, other: &Self, nodes: &[u128]) -> bool {
        self.is_mixed() == other.is_mixed()
            && self.has_disc_only_replica() == other.has_disc_only_replica()
            && nodes.iter().all(|node| self.on(*node) == other.on(*node))
    }

    /// Sets the storage of one node of a mixed group.
    pub(crate) fn set(&mut self, node: u128, storage: ReplicaStorage) {
        if let Self::Mixed(by_node) = self {
            by_node.insert(node, storage);
        }
    }
}
