//! A rolling upgrade, during which nodes of two format levels share the cluster.

use mnemon_simulator::scenario::{Copies, Placement, PlannedOperation, Storage, TableSpec};
use mnemon_simulator::{Mode, NodeOperation, Operation, Scenario, TableOperation, Workload};

use crate::runner;

#[test]
fn an_operation_of_the_next_level_is_refused_until_all_nodes_are_upgraded() {
    let table = |name: &str, storage, is_eventual| TableSpec {
        name: name.to_owned(),
        placement: Placement { copies: Copies::All, storage, partitions: None, is_eventual },
    };
    let mut scenario = Scenario::for_conformance();
    scenario.tables = vec![table("t1", Storage::Ram, true), table("db2", Storage::Disc, false)];
    scenario.workloads = vec![Workload::Rows];
    (scenario.settings.think_ms, scenario.settings.start_on_old_version) = (500, true);
    let transform = Operation::Table("t1".to_owned(), TableOperation::Transform);
    let restore = Operation::Table("db2".to_owned(), TableOperation::Restore { recreate: false });
    let upgrade = Operation::Nodes(NodeOperation::RollingRestart);
    let operations = [
        (0, transform.clone()),
        (0, restore.clone()),
        (2_000, upgrade),
        (20_000, transform),
        (20_000, restore),
    ];
    scenario.operations =
        operations.map(|(at_ms, operation)| PlannedOperation { at_ms, via: 0, operation }).into();
    let report = runner().run(&scenario);
    assert!(report.violation.is_none(), "{:?}", report.violation);
    assert_eq!((report.successes["transform"], report.successes["restore"]), ((1, 2), (1, 2)));
    assert!(report.timeline.iter().any(|line| line.contains("have not announced: n1, n2, n3")));
}

#[test]
fn a_lost_reply_is_not_recovered_before_the_upgrade() {
    let mut scenario = Scenario { nodes: 3, ..Scenario::for_conformance() };
    scenario.settings.start_on_old_version = true;
    let report = runner().run_in(&scenario, Mode::LostReplies);
    assert!(report.violation.is_none(), "{:?}", report.violation);
}
