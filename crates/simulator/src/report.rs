//! The result of one run.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::invariants::Invariant;
use crate::timeline;

/// The outcome and statistics of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The violation that ended the run, if any.
    pub violation: Option<Violation>,
    /// The simulated duration.
    pub simulated_ms: u64,
    /// A hash of the timeline and of all client calls with their times and results.
    pub digest: u64,
    /// Operations, faults and the nodes' log lines.
    pub timeline: Vec<String>,
    /// The kinds of operation and fault that were in progress at the same time.
    pub overlaps: BTreeSet<(String, String)>,
    /// The kind of each fault that was injected.
    pub faults: Vec<String>,
    /// How many operations and client calls succeeded, and how many were attempted, by kind.
    pub successes: BTreeMap<String, (u64, u64)>,
    /// How many acknowledged rows were checked, and how many were excused by a possible loss, by kind of placement.
    pub rows: BTreeMap<String, (usize, usize)>,
    /// The rare states that the run has reached.
    pub milestones: BTreeSet<Milestone>,
    /// The situations that the run has reached, in the terms of a stored scenario's `must_reach`.
    pub situations: BTreeSet<String>,
}

/// A rare state. Searches count these, because an invariant proves nothing about a state that no run reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Milestone {
    /// A node has saved a table as a patch.
    Patch,
    /// A node has started with a damaged file.
    DamagedStart,
    /// A table was out of service, and an alarm named its damaged file.
    ReportedDamage,
    /// A replica stayed behind, and an alarm named the disk that lacked space.
    ReportedLackOfSpace,
    /// A replica has installed another node's snapshot, after a fault began.
    InstalledSnapshot,
    /// A replica has waited for disk space to install a snapshot.
    BlockedInstallation,
    /// A replica has failed to write a snapshot.
    UnwrittenSnapshot,
    /// One of two voters has continued without the other.
    LoneVoter,
    /// A group without a quorum was recovered from one replica.
    ForcedRecovery,
    /// The same has happened to a group of RAM tables, without an operator.
    RamRecovery,
    /// A group of RAM tables has lost all replicas, and was founded again.
    LostRamGroup,
    /// A group of disk tables has lost all replicas.
    LostTables,
    /// A node has moved its cluster data aside.
    OutdatedDirectory,
}

impl Milestone {
    /// The milestone that a node's log event marks by its `name:`.
    pub(crate) fn of_event(name: &str) -> Option<Self> {
        Some(match name {
            // Without a fault, every new replica does this.
            "installed_snapshot" if timeline::with_report(|report| !report.faults.is_empty()) => {
                Self::InstalledSnapshot
            }
            "blocked_installation" => Self::BlockedInstallation,
            "unwritten_snapshot" => Self::UnwrittenSnapshot,
            "lone_voter" => Self::LoneVoter,
            "forced_recovery" => Self::ForcedRecovery,
            "ram_recovery" => Self::RamRecovery,
            "lost_ram_group" => Self::LostRamGroup,
            "lost_tables" => Self::LostTables,
            "outdated_directory" => Self::OutdatedDirectory,
            _ => return None,
        })
    }

    pub(crate) fn reach(self) {
        if timeline::with_report(|report| report.milestones.insert(self)) {
            timeline::reach(format!("{self:?}"));
            timeline::note("run", format_args!("reached {self:?}"));
        }
    }
}

impl Report {
    pub(crate) fn count_rows(&mut self, class: &str, checked: usize, excused: usize) {
        let total = self.rows.entry(class.to_owned()).or_default();
        *total = (total.0 + checked, total.1 + excused);
    }

    pub(crate) fn count(&mut self, kind: &str, has_succeeded: bool) {
        let (succeeded, attempted) = self.successes.entry(kind.to_owned()).or_default();
        *succeeded += u64::from(has_succeeded);
        *attempted += 1;
        if has_succeeded && *succeeded == 1 {
            self.situations.insert(format!("{kind} succeeds"));
        }
    }
}

/// A violated invariant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// The affected table, if there is one.
    pub table: Option<String>,
    /// The evidence.
    pub message: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let table = self.table.as_ref().map(|table| format!(" of {table}")).unwrap_or_default();
        write!(f, "{:?}{table}: {}", self.invariant, self.message)
    }
}
