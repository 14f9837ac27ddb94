//! Runs the simulator's binary on fixed seeds, stored scenarios and the conformance suite.

// The binary relies on how Linux resolves the C library's symbols.
#![cfg(target_os = "linux")]

mod audits;
mod catch_up;
mod conformance;
mod departures;
mod handles;
mod lost_nodes;
mod outdated_survivor;
mod replica_storage;
mod scripts;
mod seeds;
mod servers;
mod settings;
mod silent_coordinator;
mod slow_links;
mod stored;
mod upgrades;

use mnemon_simulator::{Runner, Summary};

fn runner() -> Runner {
    let binary = env!("CARGO_BIN_EXE_mnemon-simulator").into();
    Runner { binary, jobs: mnemon_platform::thread::parallelism(), is_verbose: false }
}

/// Fails with the seed, the scenario and the violation of each run that has failed.
fn assert_no_failures(summary: &Summary) {
    let describe = |(scenario, report): &(_, mnemon_simulator::Report)| {
        format!("{scenario}  {}\n", report.violation.as_ref().expect("the run has failed"))
    };
    let failures: String = summary.failures.iter().map(describe).collect();
    assert!(failures.is_empty(), "replay with `just sim-replay SEED`:\n{failures}");
}
