//! The scripted runs.

use mnemon_simulator::{Mode, Report, Scenario};

use crate::runner;

fn assert_passes(scenario: &Scenario, mode: Mode) -> Report {
    let report = runner().run_in(scenario, mode);
    if let Some(violation) = &report.violation {
        panic!("{}\n\n{violation}", report.timeline.join("\n"));
    }
    report
}

#[test]
fn eventual_copies_converge_after_a_node_is_forgotten_during_a_split() {
    assert_passes(&Scenario { nodes: 5, ..Scenario::for_conformance() }, Mode::ForgetDuringSplit);
}
