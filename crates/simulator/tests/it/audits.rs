//! Requests that look like one step are one, and take effect in order.

use mnemon_simulator::scenario::{Copies, Placement, PlannedOperation, Storage, TableSpec};
use mnemon_simulator::{Mode, NodeOperation, Operation, Scenario, Workload};

use crate::scripts::assert_passes;

/// A busy workload on partitioned tables, with an operation after two seconds.
fn assert_reaches(situation: &str, workload: Workload, tables: &[&str], operation: NodeOperation) {
    let placement = Placement {
        copies: Copies::Count(2),
        storage: Storage::Disc,
        partitions: Some(3),
        is_eventual: false,
    };
    let table = |name: &&str| TableSpec { name: (*name).to_owned(), placement: placement.clone() };
    assert_run_reaches(situation, &busy(workload, tables.iter().map(table).collect(), operation));
}

fn busy(workload: Workload, tables: Vec<TableSpec>, operation: NodeOperation) -> Scenario {
    let mut scenario = Scenario { nodes: 3, tables, ..Scenario::for_conformance() };
    scenario.settings.think_ms = 10;
    scenario.workloads = vec![workload];
    scenario.operations =
        vec![PlannedOperation { at_ms: 2_000, via: 0, operation: Operation::Nodes(operation) }];
    scenario
}

fn assert_run_reaches(situation: &str, scenario: &Scenario) {
    let report = assert_passes(scenario, Mode::Workloads);
    assert!(report.situations.contains(situation), "only {:?} were reached", report.situations);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_script_that_lists_keys_sees_whole_transfers() {
    assert_reaches("audit by Script", Workload::Bank, &["db1", "db2"], NodeOperation::Backup);
}

/// Without partitions, the script lists the keys of this node's replicas, and takes no lock.
#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_script_that_lists_keys_of_two_replicas_sees_whole_transfers() {
    let table = |(name, storage): (&str, _)| TableSpec {
        name: name.to_owned(),
        placement: Placement { copies: Copies::All, storage, partitions: None, is_eventual: false },
    };
    let tables = [("db1", Storage::Disc), ("db2", Storage::Ram)].map(table).into();
    let mut scenario = busy(Workload::Bank, tables, NodeOperation::Backup);
    scenario.settings.think_ms = 1;
    // About one run in three lists the keys while an account is being opened.
    (1..=6).for_each(|seed| assert_run_reaches("audit by Script", &Scenario { seed, ..scenario.clone() }));
}

/// On three nodes, one group is remote. On five, several are.
#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn mget_across_groups_sees_whole_transfers() {
    let placement = Placement {
        copies: Copies::Count(2),
        storage: Storage::Ram,
        partitions: Some(10),
        is_eventual: false,
    };
    let mut scenario =
        busy(Workload::Bank, vec![TableSpec { name: "db1".to_owned(), placement }], NodeOperation::Backup);
    scenario.settings.think_ms = 1;
    [3, 5]
        .into_iter()
        .for_each(|nodes| assert_run_reaches("audit by MGET", &Scenario { nodes, ..scenario.clone() }));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_join_sees_whole_transfers() {
    assert_reaches("audit by Join", Workload::Bank, &["t1", "t2"], NodeOperation::Backup);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn explicit_locks_exclude_the_transfers_of_all_interfaces() {
    assert_reaches("transfer under locks", Workload::Locks, &["t1", "t2"], NodeOperation::Backup);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn an_export_has_whole_transfers() {
    assert_reaches("audit by Export", Workload::Bank, &["db1", "t2"], NodeOperation::Backup);
    // With more partitions than a scan opens at once, only a cut gives one state.
    let placement = Placement {
        copies: Copies::Count(1),
        storage: Storage::Ram,
        partitions: Some(20),
        is_eventual: false,
    };
    let mut scenario =
        busy(Workload::Bank, vec![TableSpec { name: "t1".to_owned(), placement }], NodeOperation::Backup);
    scenario.settings.think_ms = 1;
    (1..=3).for_each(|seed| assert_run_reaches("audit by Export", &Scenario { seed, ..scenario.clone() }));
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_restore_under_writers_keeps_whole_transfers() {
    assert_reaches("audit after a restore", Workload::Bank, &["db1", "t2"], NodeOperation::RestoreAll);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_writes_of_a_pipeline_take_effect_in_order() {
    assert_reaches("Pipelines succeeds", Workload::Pipelines, &["db1", "t2"], NodeOperation::Backup);
}

#[test]
fn blocked_clients_are_served_in_order_on_every_placement() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::BlockedClients);
}
