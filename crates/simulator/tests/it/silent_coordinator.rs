//! How long the rows of a transaction stay locked after its coordinator has gone silent.

use mnemon_simulator::scenario::{
    Copies, Placement, PlannedFault, PlannedOperation, Storage, TableSpec, Target, Trigger,
};
use mnemon_simulator::{Fault, Operation, Scenario, TableOperation, Workload};

use crate::runner;

const LOCKED_MAX_MS: u64 = 3_000;
/// Without locks, clearing the table takes one tick.
const BLOCKED_MIN_MS: u64 = 100;

fn table(name: &str, nodes: Vec<usize>) -> TableSpec {
    let copies = Copies::Named(nodes);
    let placement = Placement { copies, storage: Storage::Disc, partitions: None, is_eventual: false };
    TableSpec { name: name.to_owned(), placement }
}

/// Cuts off a coordinator that has prepared `t2`, and then clears that table. Its only replica is on `n4`, so
/// the command waits for locks, but never for an election.
fn cut_after_prepare(seed: u64) -> Scenario {
    let trigger = Trigger::Commit { at_ms: 0, is_decided: false, ticks: 0 };
    let operation = Operation::Table("t2".to_owned(), TableOperation::Clear);
    let mut scenario = Scenario {
        seed,
        nodes: 4,
        tables: vec![table("t1", vec![0, 1, 2]), table("t2", vec![3])],
        workloads: vec![Workload::Bank],
        operations: vec![PlannedOperation { at_ms: 1_000, via: 3, operation }],
        faults: vec![PlannedFault { trigger, target: Target::Coordinator, fault: Fault::Cut, for_ms: 5_000 }],
        ..Scenario::for_conformance()
    };
    scenario.settings.think_ms = 1_000;
    scenario
}

/// The time in milliseconds of the first line that ends with `event`.
fn time_of(timeline: &str, event: &str) -> Option<u64> {
    let line = timeline.lines().find(|line| line.ends_with(event))?;
    line.split_whitespace().next()?.replace('.', "").parse().ok()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_leader_without_a_replica_of_the_primary_releases_locks_within_three_seconds() {
    let mut has_left_locks = false;
    for seed in [22, 26, 27] {
        let report = runner().run(&cut_after_prepare(seed));
        let timeline = report.timeline.join("\n");
        assert!(report.violation.is_none(), "seed {seed}: {:?}\n{timeline}", report.violation);
        // The coordinator must have the replica of the primary that the router tries first.
        let Some(cut_ms) = time_of(&timeline, "Cut of n1 begins") else { continue };
        let asked_ms = time_of(&timeline, "n4> T.CLEAR t2").expect(&timeline);
        let cleared_ms = time_of(&timeline, "n4> T.CLEAR t2: OK").expect(&timeline);
        let locked_ms = cleared_ms - cut_ms;
        assert!(locked_ms <= LOCKED_MAX_MS, "seed {seed}: rows were locked for {locked_ms} ms\n{timeline}");
        has_left_locks |= cleared_ms - asked_ms >= BLOCKED_MIN_MS;
    }
    assert!(has_left_locks, "n1 never left locks behind, so the test needs other seeds");
}
