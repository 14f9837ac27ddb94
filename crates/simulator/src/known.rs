//! Failures that are understood but not yet fixed. A search counts them separately, so that they do not hide
//! new ones. Each has a scenario of the same name in `scenarios/known`, and an entry in
//! `docs/internals/simulator.md`.

use crate::faults::Fault;
use crate::invariants::Invariant;
use crate::operations::{NodeOperation, Operation};
use crate::report::{Report, Violation};
use crate::scenario::Scenario;

/// A known failure.
pub struct Known {
    /// The name of its scenario.
    pub name: &'static str,
    /// Whether a violation is this failure. Keep it as narrow as possible.
    matches: fn(&Scenario, &Violation) -> bool,
}

/// All known failures.
pub const ALL: &[Known] = &[
    Known {
        name: "recovery_is_lost_in_a_restart",
        matches: |scenario, violation| {
            let recover = Operation::Nodes(NodeOperation::Recover);
            matches!(violation.invariant, Invariant::Termination | Invariant::Availability)
                && violation.table.is_none()
                && scenario.nodes > 3
                && scenario.operations.iter().any(|planned| planned.operation == recover)
                && has_restart(scenario)
        },
    },
    Known {
        name: "stale_time_after_a_restart",
        matches: |scenario, violation| violation.invariant == Invariant::Expiry && has_restart(scenario),
    },
];

fn has_restart(scenario: &Scenario) -> bool {
    let stops = |fault: &Fault| {
        matches!(fault, Fault::Kill | Fault::PowerLoss { .. } | Fault::Terminate | Fault::WipedDisk)
    };
    scenario.faults.iter().any(|planned| stops(&planned.fault))
}

/// The name of the known failure that has ended a run, if any.
#[must_use]
pub fn explain(scenario: &Scenario, report: &Report) -> Option<&'static str> {
    let violation = report.violation.as_ref()?;
    ALL.iter().find(|known| (known.matches)(scenario, violation)).map(|known| known.name)
}
