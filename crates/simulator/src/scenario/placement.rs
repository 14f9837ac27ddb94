//! Where and how a table is stored.

use std::collections::BTreeMap;
use std::fmt;

use mnemon_table::schema::Storage;
use serde::{Deserialize, Serialize};

use crate::machine;

/// The options of `T.CREATE` and `T.PLACE`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The nodes.
    pub copies: Copies,
    /// The storage.
    pub storage: Storage,
    /// The number of partitions, if the table is partitioned.
    pub partitions: Option<usize>,
    /// Whether the table is eventually consistent.
    pub is_eventual: bool,
}

/// The `COPIES` option. A scenario names nodes by position, and a running table by machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Copies {
    /// A local table of this node.
    Local(usize),
    /// All nodes.
    All,
    /// Any nodes of this number.
    Count(usize),
    /// These nodes.
    Named(Vec<usize>),
    /// These nodes, each with its own storage.
    Mixed(BTreeMap<usize, Storage>),
}

impl Copies {
    /// The named nodes whose replicas vote.
    pub(crate) fn named_voters(&self) -> Vec<usize> {
        match self {
            Self::Named(nodes) => nodes.clone(),
            Self::Mixed(replicas) => {
                replicas.iter().filter(|(_, of)| of.is_on_disc()).map(|(node, _)| *node).collect()
            }
            Self::Local(_) | Self::All | Self::Count(_) => Vec::new(),
        }
    }
}

impl Placement {
    /// Replaces positions with the machines of `members`, and limits the number of copies to theirs.
    pub(crate) fn resolve(&self, members: &[usize]) -> Self {
        let machine = |position: &usize| members[position % members.len()];
        let copies = match &self.copies {
            Copies::Local(position) => Copies::Local(machine(position)),
            Copies::All => Copies::All,
            Copies::Count(count) => Copies::Count(members.len().min(*count)),
            Copies::Named(positions) => {
                let mut machines: Vec<usize> = positions.iter().map(machine).collect();
                machines.sort_unstable();
                machines.dedup();
                Copies::Named(machines)
            }
            Copies::Mixed(replicas) => {
                return Self::mixed(replicas.iter().map(|(position, of)| (machine(position), *of)).collect());
            }
        };
        Self { copies, ..self.clone() }
    }

    /// The placement with these replicas. It is mixed only if their storage differs.
    pub(crate) fn mixed(replicas: BTreeMap<usize, Storage>) -> Self {
        let common =
            replicas.values().next().copied().filter(|first| replicas.values().all(|of| of == first));
        let copies = if common.is_some() {
            Copies::Named(replicas.into_keys().collect())
        } else {
            Copies::Mixed(replicas)
        };
        Self { copies, storage: common.unwrap_or(Storage::Disc), partitions: None, is_eventual: false }
    }

    pub(crate) fn is_mixed(&self) -> bool {
        matches!(self.copies, Copies::Mixed(_))
    }

    /// This placement with the same storage on all its nodes.
    pub(crate) fn with_storage(&self, storage: Storage) -> Self {
        match &self.copies {
            Copies::Mixed(replicas) => Self::mixed(replicas.keys().map(|node| (*node, storage)).collect()),
            _ => Self { storage, ..self.clone() },
        }
    }

    /// The number of voting replicas in a cluster of `members` nodes.
    pub(crate) fn replicas(&self, members: usize) -> usize {
        members.min(match &self.copies {
            Copies::Local(_) => 1,
            Copies::All => members,
            Copies::Count(count) => *count,
            named => named.named_voters().len(),
        })
    }

    /// Whether a machine may have a voting replica.
    pub(crate) fn may_use(&self, machine: usize) -> bool {
        match &self.copies {
            Copies::Local(home) => *home == machine,
            Copies::All | Copies::Count(_) => true,
            named => named.named_voters().contains(&machine),
        }
    }

    /// The kind of placement, for statistics.
    pub(crate) fn class(&self) -> String {
        let storage = match self.storage {
            _ if self.is_eventual => "eventual",
            Storage::Ram => "RAM",
            _ => "disk",
        };
        let copies = match self.replicas(usize::MAX) {
            _ if matches!(self.copies, Copies::Local(_)) => "local",
            _ if self.copies == Copies::All => "all nodes",
            0 | 1 => "one copy",
            2 => "two copies",
            _ => "three or more copies",
        };
        format!("{storage}, {copies}{}", if self.partitions.is_some() { ", partitioned" } else { "" })
    }

    /// The `PARTITIONS` and `COPIES` options.
    pub(crate) fn layout(&self) -> String {
        let partitions = self.partitions.map(|count| format!("PARTITIONS {count} ")).unwrap_or_default();
        format!("{partitions}COPIES {}", self.copies)
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_mixed() {
            return f.write_str(&self.layout());
        }
        let consistency = if self.is_eventual { " CONSISTENCY eventual" } else { "" };
        write!(f, "{} STORAGE {}{consistency}", self.layout(), self.storage)
    }
}

impl fmt::Display for Copies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(_) => f.write_str("local"),
            Self::All => f.write_str("all"),
            Self::Count(count) => write!(f, "{count}"),
            Self::Mixed(replicas) => {
                let replicas =
                    replicas.iter().map(|(node, storage)| format!("{}:{storage}", machine::name(*node)));
                f.write_str(&Vec::from_iter(replicas).join(","))
            }
            Self::Named(nodes) => {
                f.write_str(&nodes.iter().copied().map(machine::name).collect::<Vec<_>>().join(","))
            }
        }
    }
}
