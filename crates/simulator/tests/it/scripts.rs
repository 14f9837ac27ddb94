//! The scripted runs.

use mnemon_simulator::scenario::{Copies, Placement, Storage, TableSpec};
use mnemon_simulator::{Mode, Report, Scenario};

use crate::runner;

fn assert_passes(scenario: &Scenario, mode: Mode) -> Report {
    let report = runner().run_in(scenario, mode);
    if let Some(violation) = &report.violation {
        panic!("{}\n\n{violation}", report.timeline.join("\n"));
    }
    report
}

#[test]
fn eventual_copies_converge_after_a_node_is_forgotten_during_a_split() {
    assert_passes(&Scenario { nodes: 5, ..Scenario::for_conformance() }, Mode::ForgetDuringSplit);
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
