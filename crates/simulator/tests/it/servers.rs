//! Durable servers under faults.

use mnemon_simulator::{Invariant, Mode, Scenario, Summary};
use mnemon_testkit::scaled;

use crate::scripts::assert_passes;
use crate::{assert_no_failures, runner};

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn servers_apply_every_message_and_timer_once() {
    let mut summary = Summary::default();
    runner().run_all((1..=scaled(2, 40)).map(Scenario::for_servers), |scenario, report| {
        summary.add(scenario, report)
    });
    assert_no_failures(&summary);
    let (succeeded, attempted) = summary.successes["Servers"];
    assert!(succeeded * 2 > attempted, "{summary}");
}

#[test]
fn the_check_fails_without_deduplication() {
    let mut scenario = Scenario::for_servers(1);
    (scenario.operations, scenario.faults, scenario.settings.billing) = Default::default();
    (scenario.settings.skips_deduplication, scenario.settings.think_ms) = (true, 100);
    let violation = runner().run(&scenario).violation.expect("a repeated call is applied twice");
    assert_eq!(violation.invariant, Invariant::Servers, "{violation}");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn calls_avoid_a_node_whose_disk_hangs() {
    let workloads = Scenario::for_servers(1).workloads;
    assert_passes(&Scenario { nodes: 3, workloads, ..Scenario::for_conformance() }, Mode::HungOwner);
}
