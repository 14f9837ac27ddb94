//! Faults of tables with mixed storage or disk-only replicas.
//!
//! The invariants do not cover a table that has lost its disk replicas, so these tests also check the timeline.

use mnemon_simulator::scenario::{
    Copies, Placement, PlannedFault, PlannedOperation, Storage, TableSpec, Target, Trigger,
};
use mnemon_simulator::{Fault, NodeOperation, Operation, Scenario, Workload};

use crate::runner;

fn table(name: &str, copies: Copies, storage: Storage) -> TableSpec {
    let placement = Placement { copies, storage, partitions: None, is_eventual: false };
    TableSpec { name: name.to_owned(), placement }
}

fn with_table(nodes: usize, copies: Copies, storage: Storage) -> Scenario {
    let (tables, workloads) = (vec![table("t1", copies, storage)], vec![Workload::Rows]);
    let mut scenario = Scenario { nodes, tables, workloads, ..Scenario::for_conformance() };
    scenario.settings.think_ms = 1_000;
    (scenario.settings.initial_rows, scenario.settings.row_bytes) = (10, 10);
    scenario
}

/// The last node has the only disk replica of a table, and is forgotten.
fn with_lost_disk_replica(nodes: usize, learners: &[usize], at_ms: u64) -> Scenario {
    let replicas = learners.iter().map(|node| (*node, Storage::Ram)).chain([(nodes - 1, Storage::Disc)]);
    let mut scenario = with_table(nodes, Copies::Mixed(replicas.collect()), Storage::Disc);
    let operation = Operation::Nodes(NodeOperation::Forget(nodes - 1));
    scenario.operations = vec![PlannedOperation { at_ms, via: 0, operation }];
    scenario
}

/// Runs a scenario that must violate no invariant, and returns its timeline.
fn run(scenario: &Scenario) -> String {
    let report = runner().run(scenario);
    let timeline = report.timeline.join("\n");
    assert!(report.violation.is_none(), "{timeline}\n{:?}", report.violation);
    timeline
}

#[test]
fn a_transaction_waits_for_a_group_that_has_only_a_learner() {
    // With this timing, the node is lost during a two-phase commit.
    let mut scenario = with_lost_disk_replica(3, &[1], 700);
    scenario.settings.think_ms = 80;
    scenario.tables.push(table("t2", Copies::All, Storage::Disc));
    scenario.workloads = vec![Workload::Bank];
    let timeline = run(&scenario);
    assert!(timeline.contains("forced recovery"), "{timeline}");
    assert!(!timeline.contains("may be applied only in part"), "{timeline}");
}

#[test]
fn learners_that_a_recovery_has_left_out_rejoin() {
    // With this seed, they ask each other about their membership before they ask the new leader.
    let timeline = run(&Scenario { seed: 2, ..with_lost_disk_replica(4, &[0, 1, 2], 100) });
    let (_, afterwards) = timeline.split_once("forced recovery").unwrap();
    assert!(afterwards.matches("installed a snapshot from another node group=1").count() >= 2, "{timeline}");
}

#[test]
fn a_disk_only_replica_starts_once_the_disk_has_space() {
    let mut scenario = with_table(2, Copies::Named(vec![1]), Storage::DiscOnly);
    // The rows must be in a snapshot, whose trees the replica copies when it starts.
    (scenario.settings.checkpoint_bytes, scenario.settings.row_bytes) = (4_096, 1_000);
    for (at_ms, fault, for_ms) in [(1_000, Fault::Kill, 200), (1_100, Fault::FullDisk, 5_000)] {
        let (trigger, target) = (Trigger::At(at_ms), Target::Nodes(vec![1]));
        scenario.faults.push(PlannedFault { trigger, target, fault, for_ms });
    }
    let timeline = run(&scenario);
    assert!(timeline.contains("a replica group is not yet running"), "{timeline}");
}
