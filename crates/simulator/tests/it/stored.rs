//! Scenarios that once revealed a fault, stored in `scenarios/fixed` under a name that says what must hold.

use std::path::Path;

use mnemon_simulator::Scenario;

use crate::runner;

#[test]
fn the_scenarios_of_fixed_faults_pass() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios/fixed");
    let load = |entry: std::io::Result<std::fs::DirEntry>| {
        let file = entry.unwrap().path();
        (serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap(), file)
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
