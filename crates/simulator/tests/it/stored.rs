//! The stored scenarios of fixed bugs and of known failures.

use std::path::Path;

use mnemon_simulator::{Scenario, known};

use crate::runner;

#[test]
fn the_scenarios_of_fixed_bugs_pass() {
    assert_all_pass("scenarios/fixed");
}

#[test]
#[ignore = "takes minutes of CPU time: `just all` runs it"]
fn the_slow_scenarios_of_fixed_bugs_pass() {
    assert_all_pass("scenarios/fixed_slow");
}

#[cfg(test)]
fn assert_all_pass(directory: &str) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
    let load = |entry: std::io::Result<std::fs::DirEntry>| {
        let file = entry.unwrap().path();
        (Scenario::load(&file).unwrap(), file)
    };
    let stored: Vec<(Scenario, _)> = std::fs::read_dir(directory).unwrap().map(load).collect();
    assert!(!stored.is_empty());
    let mut failures = String::new();
    runner().run_all(stored.iter().map(|(scenario, _)| scenario.clone()), |scenario, report| {
        let (_, file) = stored.iter().find(|(stored, _)| *stored == scenario).unwrap();
        failures.extend(report.violation.map(|violation| format!("{}: {violation}\n", file.display())));
    });
    assert!(failures.is_empty(), "replay with `just sim-replay FILE`:\n{failures}");
}

#[test]
fn the_scenarios_of_known_failures_still_fail() {
    for known in known::ALL {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("scenarios/known/{}.json", known.name));
        let scenario = Scenario::load(&file).unwrap();
        let found = known::explain(&scenario, &runner().run(&scenario));
        assert_eq!(found, Some(known.name), "if it is fixed, move its scenario to `scenarios/fixed`");
    }
}
