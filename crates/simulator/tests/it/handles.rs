//! The workloads that run inside a node's process.

use mnemon_simulator::scenario::{Copies, Placement, PlannedFault, Storage, TableSpec, Target, Trigger};
use mnemon_simulator::{Fault, Scenario, Workload};

use crate::runner;

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn calls_on_remote_handles_are_consistent_and_repeatable_across_a_kill() {
    let table = |name: &str, partitions| TableSpec {
        name: name.to_owned(),
        placement: Placement {
            copies: Copies::Count(2),
            storage: Storage::Disc,
            partitions,
            is_eventual: false,
        },
    };
    let mut scenario = Scenario::for_conformance();
    scenario.settings.think_ms = 50;
    scenario.tables = vec![table("t1", None), table("t2", Some(3))];
    scenario.workloads = vec![Workload::HandleRegisters, Workload::ClosureTransactions, Workload::Fetches];
    let (trigger, target) = (Trigger::At(2_000), Target::Nodes(vec![2]));
    scenario.faults = vec![PlannedFault { trigger, target, fault: Fault::Kill, for_ms: 400 }];
    let (first, second) = (runner().run(&scenario), runner().run(&scenario));
    assert!(first.violation.is_none(), "{:?}", first.violation);
    assert_eq!(first.digest, second.digest);
    for workload in &scenario.workloads {
        let (succeeded, attempted) = first.successes[&format!("{workload:?}")];
        assert!(succeeded * 2 > attempted, "{workload:?}: {succeeded} of {attempted} calls succeeded");
    }
}
