//! The stored scenarios of fixed bugs and known failures.

use std::collections::BTreeSet;
use std::path::Path;

use mnemon_simulator::{Scenario, known};
use serde::Deserialize;

use crate::runner;

/// The part of a stored scenario that does not affect its run.
#[derive(Deserialize)]
struct Purpose {
    /// The situations without which the run would not test its bug.
    #[serde(default)]
    must_reach: BTreeSet<String>,
}

#[test]
#[ignore = "slow: `just slow` and CI run it"]
fn the_scenarios_of_fixed_bugs_reach_their_situations_and_pass() {
    assert_all_pass("scenarios/fixed");
}

#[test]
#[ignore = "takes minutes of CPU time: `just all` runs it"]
fn the_slow_scenarios_of_fixed_bugs_reach_their_situations_and_pass() {
    assert_all_pass("scenarios/fixed_slow");
}

#[test]
#[ignore = "takes seconds of CPU time for each: `just all` runs it"]
fn each_known_failure_still_occurs() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/known");
    for failure in known::ALL {
        let scenario = Scenario::load(&directory.join(format!("{}.json", failure.name))).unwrap();
        assert_eq!(known::explain(&scenario, &runner().run(&scenario)), Some(failure.name));
    }
}

#[cfg(test)]
fn assert_all_pass(directory: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
    let load = |entry: std::io::Result<std::fs::DirEntry>| {
        let file = entry.unwrap().path();
        let Purpose { must_reach } = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
        assert!(!must_reach.is_empty(), "{} needs `must_reach`; see CONTRIBUTING.md", file.display());
        (Scenario::load(&file).unwrap(), must_reach, file)
    };
    let stored: Vec<_> = std::fs::read_dir(directory).unwrap().map(load).collect();
    assert!(!stored.is_empty());
    let mut failures = String::new();
    runner().run_all(stored.iter().map(|(scenario, ..)| scenario.clone()), |scenario, report| {
        for (_, must_reach, file) in stored.iter().filter(|(stored, ..)| *stored == scenario) {
            let missed = must_reach - &report.situations;
            match &report.violation {
                Some(violation) => failures += &format!("{}: {violation}\n", file.display()),
                None if missed.is_empty() => {}
                None => failures += &format!("{}: no longer reaches {missed:?}\n", file.display()),
            }
        }
    });
    assert!(failures.is_empty(), "replay with `just sim-replay FILE`:\n{failures}");
}
