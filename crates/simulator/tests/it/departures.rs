//! Changes of a table during and after a leave. The invariants allow any operation to fail, so these tests also
//! check the results.

use mnemon_simulator::scenario::{Copies, Placement, PlannedOperation, Storage, TableSpec};
use mnemon_simulator::{Mode, NodeOperation, Operation, Report, Scenario, TableOperation, Workload};

use crate::runner;
use crate::scripts::assert_passes;

const LEAVE_AT_MS: u64 = 200;

/// Changes a table that is placed on `holders`, in a cluster whose third node asks to leave.
fn run(holders: &[usize], at_ms: u64, change: TableOperation) -> Report {
    let copies = Copies::Named(holders.to_vec());
    let placement = Placement { copies, storage: Storage::Disc, partitions: None, is_eventual: false };
    let mut scenario = Scenario {
        tables: vec![TableSpec { name: "t1".to_owned(), placement }],
        workloads: vec![Workload::Rows],
        operations: vec![
            PlannedOperation {
                at_ms: LEAVE_AT_MS,
                via: 2,
                operation: Operation::Nodes(NodeOperation::Leave),
            },
            PlannedOperation { at_ms, via: 0, operation: Operation::Table("t1".to_owned(), change) },
        ],
        ..Scenario::for_conformance()
    };
    scenario.settings.think_ms = 1_000;
    (scenario.settings.initial_rows, scenario.settings.row_bytes) = (10, 10);
    let report = runner().run(&scenario);
    assert!(report.violation.is_none(), "{:?}", report.violation);
    report
}

#[test]
fn a_node_does_not_leave_while_a_table_is_placed_on_it_by_name() {
    let report = run(&[1, 2], 3_000, TableOperation::ChangeStorage(Storage::Ram));
    assert_eq!(report.successes["leave"], (0, 1));
    assert!(report.timeline.iter().any(|line| line.contains("NAMEDCOPY")));
    assert_eq!(report.successes["storage"], (1, 1), "{}", report.timeline.join("\n"));
}

#[test]
fn a_job_plans_again_if_a_node_of_its_new_partitions_leaves() {
    let report = run(&[0, 1], LEAVE_AT_MS, TableOperation::Partition { partitions: 40, copies: 2 });
    let timeline = report.timeline.join("\n");
    assert_eq!(report.successes["leave"], (1, 1));
    assert!(timeline.contains("table change failed"), "the leave has missed the first attempt:\n{timeline}");
    assert_eq!(report.successes["partition"], (1, 1), "{timeline}");
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_node_gets_its_partitions_back_after_an_abandoned_leave_at_either_format_level() {
    for start_on_old_version in [false, true] {
        let mut scenario = Scenario { nodes: 3, ..Scenario::for_conformance() };
        scenario.settings.start_on_old_version = start_on_old_version;
        assert_passes(&scenario, Mode::AbandonedLeaves);
    }
}
