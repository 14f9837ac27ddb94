//! The recovery of a group from a replica that has missed the move of one table and the drop of another.

use mnemon_simulator::scenario::{
    Copies, Placement, PlannedFault, PlannedOperation, Storage, TableSpec, Target, Trigger,
};
use mnemon_simulator::{Fault, NodeOperation, Operation, Scenario, TableOperation, Workload};

use crate::runner;

fn on_disk(nodes: [usize; 2]) -> Placement {
    let copies = Copies::Named(nodes.to_vec());
    Placement { copies, storage: Storage::Disc, partitions: None, is_eventual: false }
}

/// While n2 is down, both tables leave the group of n2 and n3, and n3 leaves the cluster. When n2 starts, its clients
/// reach the old rows before it has caught up with the main group.
fn scenario(seed: u64) -> Scenario {
    let table = |name: &str| TableSpec { name: name.to_owned(), placement: on_disk([1, 2]) };
    let operations = [
        (6_500, 0, Operation::Table("t1".to_owned(), TableOperation::Place(on_disk([0, 3]).copies))),
        (7_500, 0, Operation::Table("t2".to_owned(), TableOperation::Recreate(on_disk([0, 3])))),
        (8_500, 2, Operation::Nodes(NodeOperation::Leave)),
    ];
    let (trigger, target) = (Trigger::At(4_000), Target::Nodes(vec![1]));
    let mut scenario = Scenario {
        seed,
        nodes: 4,
        tables: vec![table("t1"), table("t2")],
        workloads: vec![Workload::Counters],
        operations: operations
            .map(|(at_ms, via, operation)| PlannedOperation { at_ms, via, operation })
            .into(),
        faults: vec![PlannedFault { trigger, target, fault: Fault::Kill, for_ms: 6_000 }],
        ..Scenario::for_conformance()
    };
    (scenario.settings.think_ms, scenario.settings.burst_ms) = (1_500, 400);
    (scenario.settings.initial_rows, scenario.settings.row_bytes) = (10, 10);
    scenario
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_recovered_group_accepts_no_write_to_a_table_that_has_left_it() {
    let mut recoveries = 0;
    runner().run_all((1..=4).map(scenario), |scenario, report| {
        assert!(report.violation.is_none(), "seed {}: {:?}", scenario.seed, report.violation);
        recoveries += usize::from(report.timeline.iter().any(|line| line.contains("forced recovery")));
    });
    assert!(recoveries > 0, "no run has reached the recovery");
}
