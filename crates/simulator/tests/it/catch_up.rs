//! Small disks and damaged files, with the states that they must reach.

use mnemon_simulator::scenario::{Copies, Placement, PlannedFault, Storage, TableSpec, Target, Trigger};
use mnemon_simulator::{Fault, Milestone, Scenario, Workload};

use crate::runner;

/// Runs a table of 200 kB, with a tiny log and rows in two pieces, through these faults of the third node.
#[cfg(test)]
fn assert_reaches(copies: Copies, faults: &[(Fault, u64)], milestone: Milestone) {
    let placement = Placement { copies, storage: Storage::Disc, partitions: None, is_eventual: false };
    let plan = |(fault, for_ms)| PlannedFault {
        trigger: Trigger::At(0),
        target: Target::Nodes(vec![2]),
        fault,
        for_ms,
    };
    let mut scenario = Scenario {
        nodes: 3,
        tables: vec![TableSpec { name: "t1".to_owned(), placement }],
        workloads: vec![Workload::Rows],
        faults: faults.iter().cloned().map(plan).collect(),
        ..Scenario::for_conformance()
    };
    let settings = &mut scenario.settings;
    (settings.initial_rows, settings.row_bytes, settings.think_ms) = (50, 4_000, 100);
    (settings.checkpoint_bytes, settings.max_message_bytes) = (4 << 10, Some(320 << 10));
    settings.insert_bytes = 4_000;
    let report = runner().run(&scenario);
    assert!(report.violation.is_none(), "{:?}", report.violation);
    assert!(report.milestones.contains(&milestone), "{:?}", report.milestones);
}

#[test]
fn a_replica_on_a_small_disk_saves_patches_and_stays_current() {
    assert_reaches(Copies::All, &[(Fault::SmallDisk { free_bytes: 400 << 10 }, 4_000)], Milestone::Patch);
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn an_alarm_names_the_disk_on_which_a_snapshot_does_not_fit() {
    let faults = [(Fault::SmallDisk { free_bytes: 16 << 10 }, 12_000), (Fault::Cut, 10_000)];
    assert_reaches(Copies::All, &faults, Milestone::ReportedLackOfSpace);
}
