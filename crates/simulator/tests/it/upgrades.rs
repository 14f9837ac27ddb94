//! A rolling upgrade, during which nodes of two format levels share the cluster.

use mnemon_simulator::scenario::{Copies, Placement, PlannedOperation, Storage, TableSpec};
use mnemon_simulator::{NodeOperation, Operation, Scenario, TableOperation, Workload};

use crate::runner;

#[test]
fn tables_can_be_changed_before_and_after_an_upgrade() {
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
    assert_eq!((report.successes["transform"], report.successes["restore"]), ((2, 2), (2, 2)));
}
