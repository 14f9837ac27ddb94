//! Where and how a table is stored.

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
        };
        Self { copies, ..self.clone() }
    }

    /// The number of replicas in a cluster of `members` nodes.
    pub(crate) fn replicas(&self, members: usize) -> usize {
        members.min(match &self.copies {
            Copies::Local(_) => 1,
            Copies::All => members,
            Copies::Count(count) => *count,
            Copies::Named(machines) => machines.len(),
        })
    }

    /// Whether a machine may have a replica.
    pub(crate) fn may_use(&self, machine: usize) -> bool {
        match &self.copies {
            Copies::Local(home) => *home == machine,
            Copies::All | Copies::Count(_) => true,
            Copies::Named(machines) => machines.contains(&machine),
        }
    }

    /// The `PARTITIONS` and `COPIES` options.
    pub(crate) fn layout(&self) -> String {
        let partitions = self.partitions.map(|count| format!("PARTITIONS {count} ")).unwrap_or_default();
        format!("{partitions}COPIES {}", self.copies)
    }
}

impl fmt::Display for Placement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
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
            Self::Named(nodes) => {
                f.write_str(&nodes.iter().copied().map(machine::name).collect::<Vec<_>>().join(","))
            }
        }
    }
}
