//! The scripted runs.

use mnemon_simulator::scenario::{
    Copies, Placement, PlannedFault, PlannedOperation, Storage, TableSpec, Target, Trigger,
};
use mnemon_simulator::{Fault, Mode, Operation, Report, Scenario, TableOperation};

use crate::runner;

pub(crate) fn assert_passes(scenario: &Scenario, mode: Mode) -> Report {
    let report = runner().run_in(scenario, mode);
    if let Some(violation) = &report.violation {
        panic!("{}\n\n{violation}", report.timeline.join("\n"));
    }
    report
}

#[test]
fn an_isolated_node_does_not_serve_a_partition_that_was_recreated_elsewhere() {
    let mut scenario = Scenario { nodes: 3, ..Scenario::for_conformance() };
    scenario.settings.replace_after_s = 6;
    assert_passes(&scenario, Mode::ReplacedPartitions);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn forwarded_commands_run_once_and_have_their_replies_if_their_node_fails() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::LostReplies);
}

#[test]
fn eventual_copies_converge_after_a_node_is_forgotten_during_a_split() {
    assert_passes(&Scenario { nodes: 5, ..Scenario::for_conformance() }, Mode::ForgetDuringSplit);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn transformations_and_creations_take_effect_once_if_their_node_is_killed_at_any_step() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::ResumedTableJobs);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn no_restart_keeps_the_rows_of_a_dropped_or_moved_table() {
    for start_on_old_version in [false, true] {
        let mut scenario = Scenario { nodes: 5, ..Scenario::for_conformance() };
        scenario.settings.checkpoint_bytes = 4 << 10;
        scenario.settings.start_on_old_version = start_on_old_version;
        assert_passes(&scenario, Mode::Deletions);
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_cancellation_reports_the_final_outcome_of_an_interrupted_job() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::CancelledJobs);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_detached_leave_can_be_cancelled_and_resumes_after_a_crash() {
    assert_passes(&Scenario { nodes: 4, ..Scenario::for_conformance() }, Mode::ResumedLeaves);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_table_returns_to_its_old_node_if_its_new_one_is_removed_during_the_move() {
    assert_passes(&Scenario { nodes: 5, ..Scenario::for_conformance() }, Mode::LostTableTarget);
}

#[test]
fn a_ram_partition_keeps_its_rows_if_its_new_node_stops_during_the_move() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::LostPartitionTarget);
}

#[test]
fn tables_that_a_recovered_group_lacks_are_reported_as_lost_and_can_be_dropped() {
    assert_passes(&Scenario { nodes: 5, ..Scenario::for_conformance() }, Mode::MissedTables);
}

#[test]
fn eventual_partitions_return_to_a_node_that_started_in_isolation_with_its_clock_ahead() {
    let mut scenario = Scenario { nodes: 3, ..Scenario::for_conformance() };
    scenario.settings.replace_after_s = 5;
    assert_passes(&scenario, Mode::OutdatedPartitions);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn two_nodes_that_regain_an_eventual_partition_accept_each_others_hand_over() {
    let mut scenario = Scenario { nodes: 5, ..Scenario::for_conformance() };
    scenario.settings.replace_after_s = 5;
    assert_passes(&scenario, Mode::MutualHandOver);
}

#[test]
fn a_table_whose_leader_has_a_stalled_disk_has_an_alarm_that_names_it() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::StalledDisk);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_node_with_a_hung_disk_is_unready_failed_over_and_can_be_stopped() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::HungDisks);
}

#[test]
fn requests_on_a_hung_disk_time_out_and_refused_ones_are_never_applied() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::StalledRequests);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_stopping_node_leaves_no_rows_of_other_tables_locked() {
    // The stop must fall between a preparation and its decision.
    for seed in 1..=3 {
        let mut scenario = Scenario { seed, nodes: 3, ..Scenario::for_conformance() };
        scenario.settings.max_latency_ms = 10;
        assert_passes(&scenario, Mode::StoppingPrimary);
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_last_copy_of_a_ram_table_stops_only_after_another_has_its_rows() {
    assert_passes(&Scenario { nodes: 5, ..Scenario::for_conformance() }, Mode::StoppingLastCopy);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn each_placement_meets_each_failure_as_the_manual_says() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::Guarantees);
}

#[test]
fn a_node_that_returns_after_the_reuse_of_a_slot_serves_only_the_new_group() {
    let mut scenario = Scenario { nodes: 4, ..Scenario::for_conformance() };
    scenario.settings.group_slots = Some(1);
    assert_passes(&scenario, Mode::ReusedSlot);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_cluster_keeps_its_size_while_its_nodes_are_replaced_in_turn() {
    let table = |name: &str, copies, storage| TableSpec {
        name: name.to_owned(),
        placement: Placement {
            copies: Copies::Count(copies),
            storage,
            partitions: Some(4),
            is_eventual: false,
        },
    };
    let tables = vec![table("t1", 3, Storage::Disc), table("db2", 2, Storage::Ram)];
    let mut scenario = Scenario { nodes: 3, tables, ..Scenario::for_conformance() };
    scenario.settings.group_slots = Some(20);
    scenario.settings.checkpoint_bytes = 4 << 10;
    let report = assert_passes(&scenario, Mode::Turnover);
    report.timeline.iter().filter(|line| line.contains("sizes")).for_each(|line| println!("{line}"));
}

#[test]
fn a_frozen_backup_coordinator_delays_no_write_by_more_than_100_ms() {
    let table = |name: &str, nodes: &[usize], storage| TableSpec {
        name: name.to_owned(),
        placement: Placement {
            copies: Copies::Named(nodes.to_vec()),
            storage,
            partitions: None,
            is_eventual: false,
        },
    };
    let tables = vec![table("t1", &[1, 2], Storage::Disc), table("db2", &[2], Storage::Ram)];
    assert_passes(&Scenario { nodes: 3, tables, ..Scenario::for_conformance() }, Mode::BackupPause);
}

/// Changes a table through the first of three nodes, and stalls the third node's disk once the table is fenced. Returns the
/// number of log lines with `message`.
fn stall_switch(copies: Copies, change: TableOperation, message: &str) -> usize {
    let placement = Placement { copies, storage: Storage::Disc, partitions: None, is_eventual: false };
    let operation = Operation::Table("t1".to_owned(), change);
    let kind = operation.kind();
    let stall = PlannedFault {
        trigger: Trigger::Fenced { operation: 0, step: 0 },
        target: Target::Nodes(vec![2]),
        // The stall and an election together are shorter than the quorum wait, so no request fails.
        fault: Fault::SlowDisk { latency_ms: 3_200 },
        for_ms: 2_000,
    };
    let scenario = Scenario {
        tables: vec![TableSpec { name: "t1".to_owned(), placement }],
        operations: vec![PlannedOperation { at_ms: 100, via: 0, operation }],
        faults: vec![stall],
        ..Scenario::for_conformance()
    };
    let report = assert_passes(&scenario, Mode::StalledSwitch);
    assert_eq!(report.successes[kind], (1, 1), "{}", report.timeline.join("\n"));
    report.timeline.iter().filter(|line| line.contains(message)).count()
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_stalled_target_delays_writes_only_until_the_fence_is_lifted() {
    for source in [Copies::Named(vec![0]), Copies::All, Copies::Local(0)] {
        let change = TableOperation::Partition { partitions: 3, copies: 2 };
        assert_eq!(stall_switch(source, change, "was postponed"), 1);
    }
}

#[test]
fn a_stalled_runner_delays_writes_only_until_its_attempt_is_ended() {
    // Only a node of the target group can run this job.
    let change = TableOperation::Place(Copies::Named(vec![2]));
    assert!(stall_switch(Copies::All, change, "table change started") > 1);
}

#[test]
#[ignore = "takes minutes: `just all` runs it"]
fn a_hundred_nodes_survive_joins_leaves_and_kills_at_constant_idle_traffic() {
    let table = |name: &str, copies| TableSpec {
        name: name.to_owned(),
        placement: Placement { copies, storage: Storage::Disc, partitions: None, is_eventual: false },
    };
    let tables = vec![table("t1", Copies::All), table("t2", Copies::Count(3))];
    let report = assert_passes(&Scenario { nodes: 12, tables, ..Scenario::for_conformance() }, Mode::Scale);
    for line in report.timeline.iter().filter(|line| line.contains("idle traffic")) {
        println!("{line}");
    }
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_full_cache_evicts_only_its_pages_and_revives_no_key_after_a_fault() {
    let first = mnemon_testkit::Seed::of("eviction").random(0).below(1 << 32) * 4;
    for seed in first..first + mnemon_testkit::scaled(2, 40) {
        assert_passes(&Scenario { seed, nodes: 3, ..Scenario::for_conformance() }, Mode::Eviction);
    }
}

#[test]
fn joins_read_many_pages_from_other_nodes() {
    assert_passes(&Scenario { nodes: 3, ..Scenario::for_conformance() }, Mode::LargeSearches);
}
