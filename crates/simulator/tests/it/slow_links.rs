//! Links whose round trip is long, but shorter than an election timeout.

use mnemon_simulator::scenario::{Copies, Placement, PlannedFault, Storage, TableSpec, Target, Trigger};
use mnemon_simulator::{Fault, Scenario, Workload};

use crate::runner;

#[test]
fn no_request_fails_on_a_node_whose_round_trips_exceed_200_ms() {
    let placement =
        Placement { copies: Copies::All, storage: Storage::Disc, partitions: None, is_eventual: false };
    let fault = Fault::SlowLinks { delay_ms: 110, bytes_per_s: 100_000_000 };
    let mut scenario = Scenario {
        nodes: 3,
        tables: vec![TableSpec { name: "t1".to_owned(), placement }],
        workloads: vec![Workload::Registers],
        faults: vec![PlannedFault {
            trigger: Trigger::At(0),
            target: Target::Nodes(vec![2]),
            fault,
            for_ms: 15_000,
        }],
        ..Scenario::for_conformance()
    };
    scenario.settings.think_ms = 300;
    let report = runner().run(&scenario);
    assert!(report.violation.is_none(), "{:?}", report.violation);
    let (succeeded, attempted) = report.successes["Registers"];
    assert!(succeeded == attempted && attempted > 20, "{succeeded} of {attempted}");
}
