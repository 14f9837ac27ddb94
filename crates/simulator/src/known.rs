//! Failures that are understood but not yet fixed. A search counts them separately, so that they do not hide
//! new ones. Each has a scenario of the same name in `scenarios/known`, and an entry in
//! `docs/internals/simulator.md`.

use std::collections::BTreeMap;

use crate::faults::Fault;
use crate::invariants::Invariant;
use crate::operations::{NodeOperation, Operation};
use crate::report::{Report, Violation};
use crate::scenario::Scenario;

/// A known failure.
pub struct Known {
    /// The name of its scenario.
    pub name: &'static str,
    /// Whether a violation, with the timeline of its run, is this failure. Keep it as narrow as possible.
    matches: fn(&Scenario, &Violation, &[String]) -> bool,
}

/// All known failures.
pub const ALL: &[Known] = &[
    Known {
        name: "one_of_two_voters_is_lost_while_a_learner_catches_up",
        matches: |scenario, violation, timeline| {
            violation.invariant == Invariant::Availability
                && violation.table.is_some()
                && violation.message.contains("(2 of 2 voting nodes)")
                && loses_a_disk(scenario)
                && has_unpromoted_learner(timeline)
        },
    },
    Known {
        name: "a_lagging_node_accepts_writes_to_a_dropped_table",
        matches: |_, violation, timeline| {
            table_with_wrong_rows(violation)
                .is_some_and(|table| follows_a_drop_during_a_fault(table, &violation.message, timeline))
        },
    },
];

/// The table of a violation that a lost write or a stale read can cause. To the expiry check, a missing record
/// has expired early.
fn table_with_wrong_rows(violation: &Violation) -> Option<&str> {
    let has_wrong_rows = match violation.invariant {
        Invariant::Linearizability
        | Invariant::Durability
        | Invariant::Counters
        | Invariant::Serializability
        | Invariant::Fetches => true,
        Invariant::Expiry => violation.message.contains("Exists(false)"),
        _ => false,
    };
    violation.table.as_deref().filter(|_| has_wrong_rows)
}

fn loses_a_disk(scenario: &Scenario) -> bool {
    let destroys = |operation: &Operation| {
        matches!(operation, Operation::Nodes(NodeOperation::Forget(_) | NodeOperation::Replace(_)))
            || matches!(operation, Operation::Nodes(NodeOperation::Wipe(_) | NodeOperation::Revert(_)))
    };
    scenario.faults.iter().any(|planned| planned.fault == Fault::WipedDisk)
        || scenario.operations.iter().any(|planned| destroys(&planned.operation))
}

/// Whether the last membership change of some data group added a learner.
fn has_unpromoted_learner(timeline: &[String]) -> bool {
    let changes = timeline.iter().filter(|line| line.contains("(member "));
    let last: BTreeMap<&str, &str> = changes
        .filter_map(|line| line.rsplit_once(" group="))
        .map(|(change, group)| (group, change))
        .collect();
    last.iter().any(|(group, change)| *group != "0" && change.contains(" has joined"))
}

/// Whether `message` names a key of an era that began when the table was dropped during a fault. A table on
/// all nodes does not count, because a quorum of its replicas has the drop.
fn follows_a_drop_during_a_fault(table: &str, message: &str, timeline: &[String]) -> bool {
    let mut active_faults = 0_usize;
    let (mut is_on_all_nodes, mut is_dropped) = (false, false);
    for line in timeline {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            [_, "FAULT", .., "begins"] => active_faults += 1,
            [_, "FAULT", .., "ends"] => active_faults = active_faults.saturating_sub(1),
            [_, "operator", _, "T.CREATE", name, ..] if name == table => {
                is_on_all_nodes = line.contains(" COPIES all");
            }
            // A placement that has not succeeded may leave the table where it was.
            [_, "operator", _, "T.PLACE", name, .., last] if name == table => {
                is_on_all_nodes = line.contains(" COPIES all") && (is_on_all_nodes || last == "OK");
            }
            [_, "operator", _, "T.COPY", _, name, ..] if name == table => is_on_all_nodes = false,
            [_, "operator", _, "T.DROP", name, "OK"] if name.strip_suffix(':') == Some(table) => {
                is_dropped = active_faults > 0 && !is_on_all_nodes;
            }
            [_, "model", name, .., "era", era, "begins"] if name.strip_suffix(':') == Some(table) => {
                if is_dropped && message.contains(&format!(" of e{era}:")) {
                    return true;
                }
                is_dropped = false;
            }
            _ => {}
        }
    }
    false
}

/// The name of the known failure that has ended a run, if any.
#[must_use]
pub fn explain(scenario: &Scenario, report: &Report) -> Option<&'static str> {
    let violation = report.violation.as_ref()?;
    ALL.iter().find(|known| (known.matches)(scenario, violation, &report.timeline)).map(|known| known.name)
}
