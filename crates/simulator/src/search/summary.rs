//! Statistics over many runs, which show what they have and have not covered.

use std::collections::BTreeMap;
use std::fmt;

use crate::faults::Fault;
use crate::known;
use crate::operations::Operation;
use crate::report::{Milestone, Report};
use crate::scenario::Scenario;

/// The totals of a search.
#[derive(Debug, Default)]
pub struct Summary {
    /// The number of runs.
    pub runs: u64,
    /// Their simulated time.
    pub simulated_ms: u64,
    /// The runs whose failures are not known ones.
    pub failures: Vec<(Scenario, Report)>,
    /// The seeds of the runs that ended in each known failure.
    pub known: BTreeMap<&'static str, Vec<u64>>,
    /// How many operations and client calls succeeded, and how many were attempted, by kind.
    pub successes: BTreeMap<String, (u64, u64)>,
    rows: BTreeMap<String, (usize, usize)>,
    overlaps: BTreeMap<(String, String), u64>,
    milestones: BTreeMap<Milestone, u64>,
}

impl Summary {
    /// Adds a run.
    pub fn add(&mut self, scenario: Scenario, report: Report) {
        self.runs += 1;
        self.simulated_ms += report.simulated_ms;
        report.overlaps.iter().for_each(|overlap| *self.overlaps.entry(overlap.clone()).or_default() += 1);
        report.milestones.iter().for_each(|milestone| *self.milestones.entry(*milestone).or_default() += 1);
        for (kind, (succeeded, attempted)) in &report.successes {
            let total = self.successes.entry(kind.clone()).or_default();
            *total = (total.0 + succeeded, total.1 + attempted);
        }
        for (class, (checked, excused)) in &report.rows {
            let total = self.rows.entry(class.clone()).or_default();
            *total = (total.0 + checked, total.1 + excused);
        }
        match known::explain(&scenario, &report) {
            Some(name) => self.known.entry(name).or_default().push(scenario.seed),
            None if report.violation.is_some() => self.failures.push((scenario, report)),
            None => {}
        }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "Runs in which an operation met a fault, and how many operations succeeded:")?;
        write!(f, "{:16}", "")?;
        Fault::KINDS.iter().try_for_each(|fault| write!(f, " {fault}"))?;
        for operation in Operation::KINDS {
            write!(f, "\n{operation:16}")?;
            for fault in Fault::KINDS {
                let count = self.overlaps.get(&((*operation).to_owned(), (*fault).to_owned()));
                write!(f, " {:>1$}", count.map_or_else(|| "-".to_owned(), u64::to_string), fault.len())?;
            }
            let (succeeded, attempted) = self.successes.get(*operation).copied().unwrap_or_default();
            write!(f, "   {succeeded} of {attempted}")?;
        }
        writeln!(f, "\nSuccessful client calls:")?;
        for (workload, (succeeded, attempted)) in &self.successes {
            if !Operation::KINDS.contains(&workload.as_str()) {
                writeln!(f, "  {workload}: {succeeded} of {attempted}")?;
            }
        }
        writeln!(f, "Acknowledged rows:")?;
        for (class, (checked, excused)) in &self.rows {
            writeln!(f, "  {class}: {checked} checked, {excused} excused")?;
        }
        writeln!(f, "Runs that reached rare states: {:?}", self.milestones)?;
        for (name, seeds) in &self.known {
            writeln!(f, "Known failure {name}: {} runs, such as seed {}", seeds.len(), seeds[0])?;
        }
        write!(
            f,
            "{} runs, {} simulated seconds, {} new failures",
            self.runs,
            self.simulated_ms / 1000,
            self.failures.len()
        )
    }
}
