//! Nodes that stop, crash, lose their directories or only seem to be gone.

use mnemon_simulator::scenario::{Copies, Placement, Storage, TableSpec};
use mnemon_simulator::{Mode, Scenario};

use crate::scripts::assert_passes;

fn cluster(nodes: usize) -> Scenario {
    Scenario { nodes, ..Scenario::for_conformance() }
}

#[test]
fn a_returning_copy_keeps_its_rows_and_catches_up_from_the_log() {
    assert_passes(&cluster(3), Mode::ReturningCopy);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn an_outdated_copy_takes_over_only_after_forget() {
    assert_passes(&cluster(3), Mode::OutdatedCopy);
}

#[test]
fn a_second_crash_while_rejoining_does_not_block_two_copies() {
    assert_passes(&cluster(3), Mode::SecondCrash);
}

#[test]
fn a_loading_node_does_not_block_two_copies() {
    assert_passes(&cluster(3), Mode::SlowStart);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn refused_connections_empty_no_partition() {
    assert_passes(&cluster(5), Mode::RefusedConnections);
}

#[test]
fn an_empty_directory_does_not_replace_the_last_copy() {
    assert_passes(&cluster(3), Mode::UnmountedVolume);
}

#[test]
fn an_older_directory_waits_until_a_member_replies() {
    assert_passes(&cluster(3), Mode::OlderDirectory);
}

#[test]
fn a_node_that_starts_alone_continues_with_another_or_after_recover() {
    assert_passes(&cluster(3), Mode::LoneStart);
}

#[test]
fn a_founder_that_learns_of_its_earlier_cluster_stops_and_stays_stopped() {
    assert_passes(&cluster(3), Mode::SecondCluster);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn an_empty_node_with_expect_founds_no_second_cluster() {
    let mut scenario = cluster(3);
    scenario.settings.start_together = true;
    assert_passes(&scenario, Mode::ExpectedNodes);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_group_has_moved_only_when_a_quorum_of_its_new_nodes_has_the_rows() {
    assert_passes(&cluster(5), Mode::MoveToPair);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_node_is_not_ready_without_rows_that_another_member_can_reach() {
    assert_passes(&cluster(3), Mode::HiddenSource);
}

#[test]
fn a_table_gets_running_nodes_for_those_that_leave_or_are_lost() {
    let mut scenario = cluster(5);
    scenario.settings.replace_after_s = 10;
    assert_passes(&scenario, Mode::Substitutes);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn a_restarted_node_leads_its_partitions_again_and_no_write_fails() {
    let table = |(name, storage): (&str, _)| TableSpec {
        name: name.to_owned(),
        placement: Placement { copies: Copies::Count(2), storage, partitions: Some(6), is_eventual: false },
    };
    let tables = [("t1", Storage::Disc), ("t2", Storage::Ram)].map(table).into();
    assert_passes(&Scenario { tables, ..cluster(3) }, Mode::ReturningLeaders);
}

#[test]
fn pipelines_and_commands_in_one_group_take_one_message_and_one_commit() {
    assert_passes(&Scenario { tables: Vec::new(), ..cluster(3) }, Mode::Costs);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn requests_take_no_more_round_trips_and_syncs_than_they_need() {
    let mut scenario = Scenario { tables: Vec::new(), ..cluster(3) };
    (scenario.settings.tick_ms, scenario.settings.max_latency_ms) = (1, 10);
    assert_passes(&scenario, Mode::RoundTrips);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn one_client_needs_no_more_script_runs_messages_writes_and_syncs_than_a_quorum() {
    let mut scenario = Scenario { tables: Vec::new(), ..cluster(3) };
    (scenario.settings.tick_ms, scenario.settings.max_latency_ms) = (1, 0);
    assert_passes(&scenario, Mode::CommitCosts);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn twelve_clients_make_seven_commits_per_round_trip_on_slow_networks() {
    for latency_ms in [1, 25] {
        let mut scenario = Scenario { tables: Vec::new(), ..cluster(3) };
        (scenario.settings.tick_ms, scenario.settings.max_latency_ms) = (1, latency_ms);
        assert_passes(&scenario, Mode::EntriesInFlight);
    }
}

#[test]
fn locked_rows_raise_an_alarm_and_delay_no_others() {
    assert_passes(&cluster(3), Mode::LockedRows);
}

#[test]
fn graceful_restarts_of_two_copies_fail_no_write_and_hardly_delay_one() {
    let table = |(name, storage): (&str, _)| TableSpec {
        name: name.to_owned(),
        placement: Placement {
            copies: Copies::Named(vec![1, 2]),
            storage,
            partitions: None,
            is_eventual: false,
        },
    };
    let tables = [("t1", Storage::Disc), ("t2", Storage::Ram)].map(table).into();
    assert_passes(&Scenario { tables, ..cluster(3) }, Mode::GracefulRestarts);
}
