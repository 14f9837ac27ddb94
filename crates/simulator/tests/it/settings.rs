//! Changes of the settings of partitioned and eventual tables.

use mnemon_simulator::scenario::{
    Copies, Placement, PlannedFault, PlannedOperation, Storage, TableSpec, Target, Trigger,
};
use mnemon_simulator::{Fault, NodeOperation, Operation, Scenario, Setting, TableOperation, Workload};

use crate::runner;

fn table(name: &str, storage: Storage, partitions: Option<usize>, is_eventual: bool) -> TableSpec {
    let copies = if partitions.is_some() { Copies::Count(2) } else { Copies::All };
    TableSpec { name: name.to_owned(), placement: Placement { copies, storage, partitions, is_eventual } }
}

/// Applies each setting to each table, through changing nodes.
fn scenario(tables: Vec<TableSpec>, settings: &[Setting]) -> Scenario {
    let mut scenario = Scenario::for_conformance();
    (scenario.settings.think_ms, scenario.settings.initial_rows) = (200, 10);
    scenario.workloads = vec![Workload::Rows, Workload::HandleRegisters];
    for (via, setting) in settings.iter().enumerate() {
        for table in &tables {
            let operation = Operation::Table(table.name.clone(), TableOperation::ChangeSetting(*setting));
            scenario.operations.push(PlannedOperation { at_ms: 500 * (via as u64 + 1), via, operation });
        }
    }
    Scenario { tables, ..scenario }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn all_replicas_follow_changed_settings_including_those_of_a_new_node() {
    let tables = vec![
        table("t1", Storage::Disc, Some(6), false),
        table("t2", Storage::Ram, None, true),
        table("t3", Storage::Ram, Some(6), true),
    ];
    let settings = [Setting::DropIndex, Setting::AddIndex, Setting::TimeToLive, Setting::Bounds];
    let mut scenario = scenario(tables, &settings);
    let operation = Operation::Nodes(NodeOperation::Join);
    scenario.operations.push(PlannedOperation { at_ms: 5_000, via: 0, operation });
    let report = runner().run(&scenario);
    assert!(report.violation.is_none(), "{:?}", report.violation);
    assert_eq!(report.successes["settings"], (12, 12));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn partitions_reach_the_settings_of_their_table_after_the_coordinator_is_killed() {
    for step in [2, 5, 8] {
        let mut scenario = scenario(vec![table("t1", Storage::Disc, Some(6), false)], &[Setting::AddIndex]);
        let (trigger, target) = (Trigger::Step { operation: 0, step }, Target::Coordinator);
        scenario.faults = vec![PlannedFault { trigger, target, fault: Fault::Kill, for_ms: 400 }];
        let report = runner().run(&scenario);
        assert!(report.violation.is_none(), "step {step}: {:?}", report.violation);
    }
}
