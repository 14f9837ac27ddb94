//! Scenarios that are drawn from fixed seeds.

use std::collections::BTreeSet;

use mnemon_simulator::scenario::Sweep;
use mnemon_simulator::{Fault, Operation, Scenario, Summary};
use mnemon_testkit::scaled;

use crate::{assert_no_failures, runner};

#[test]
fn the_fixed_seeds_violate_no_invariant() {
    let mut summary = Summary::default();
    runner().run_all((11..11 + scaled(8, 32)).map(Scenario::from_seed), |scenario, report| {
        summary.add(scenario, report)
    });
    assert_no_failures(&summary);
    // The invariants would also hold if the nodes refused everything. A workload may occur in only one scenario,
    // whose table may be down for most of the time.
    for (kind, (succeeded, attempted)) in &summary.successes {
        assert!(Operation::KINDS.contains(&kind.as_str()) || succeeded * 8 > *attempted, "{summary}");
    }
    let has_succeeded = |kind: &&&str| summary.successes.get(**kind).is_some_and(|(count, _)| *count > 0);
    assert!(Operation::KINDS.iter().filter(has_succeeded).count() > scaled(4, 12), "{summary}");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_seed_replays_the_same_trace() {
    // Elections, scripts, partitions, eventual tables and slow links each have their own randomness.
    let scenarios =
        || [("rolling-restart", "slow-net"), ("partition", "cut"), ("leave", "power")].into_iter();
    let scenarios = || {
        let point = |(seed, (operation, fault))| {
            Sweep::draw(seed, operation, fault).point(2, mnemon_simulator::scenario::Target::Leader)
        };
        (1..).zip(scenarios()).map(point)
    };
    let mut traces = Vec::new();
    runner().run_all(scenarios().chain(scenarios()), |scenario, report| {
        assert!(report.simulated_ms > 0 && !report.faults.is_empty(), "{scenario}{:?}", report.violation);
        traces.push((scenario.seed, report.digest, report.timeline));
    });
    traces.sort();
    for runs in traces.chunks(2) {
        let difference = runs[0].2.iter().zip(&runs[1].2).find(|(first, second)| first != second);
        assert_eq!((runs[0].1, difference), (runs[1].1, None), "seed {}", runs[0].0);
    }
    assert_eq!(traces.iter().map(|(_, digest, _)| digest).collect::<BTreeSet<_>>().len(), 3);
}

#[test]
fn every_kind_of_operation_and_fault_can_be_drawn() {
    let drawn: Vec<Scenario> = (0..1_000).map(Scenario::from_seed).collect();
    let operations =
        drawn.iter().flat_map(|scenario| &scenario.operations).map(|planned| planned.operation.kind());
    assert_eq!(operations.collect::<BTreeSet<_>>(), Operation::KINDS.iter().copied().collect());
    let faults = drawn.iter().flat_map(|scenario| &scenario.faults).map(|planned| planned.fault.kind());
    assert_eq!(faults.collect::<BTreeSet<_>>(), Fault::KINDS.iter().copied().collect());
}
