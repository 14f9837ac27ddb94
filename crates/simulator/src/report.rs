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
}

impl Milestone {
    pub(crate) fn reach(self) {
        if timeline::with_report(|report| report.milestones.insert(self)) {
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
