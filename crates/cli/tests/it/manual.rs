//! The manual lists exactly the settings, metrics and health checks that the program has.

use std::collections::BTreeSet;

use crate::process::{Running, binary, binary_on, finished, wait_until};

const SETTINGS: &str = include_str!("../../../../docs/reference/settings.md");
const METRICS: &str = include_str!("../../../../docs/reference/metrics.md");
const OPERATING: &str = include_str!("../../../../docs/how-to/operating.md");

/// The names in the first column of all tables.
fn names(text: &str) -> BTreeSet<String> {
    text.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).map(str::to_owned).collect()
}

/// The [`names`] below a heading, up to the next heading of its rank.
fn names_below(page: &str, heading: &str) -> BTreeSet<String> {
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).expect("the heading is there");
    names(rest.split("\n## ").next().unwrap_or(rest))
}

#[test]
fn every_setting_is_explained() {
    let output = finished(binary().args(["config", "effective", "-o", "json"]));
    let settings: Vec<serde_json::Value> = serde_json::from_slice(&output.stdout).expect("JSON");
    let known: BTreeSet<String> =
        settings.iter().filter_map(|setting| Some(setting["name"].as_str()?.to_owned())).collect();
    assert!(known.len() > 10, "{known:?}");
    assert_eq!(names(SETTINGS), known);
}

/// The test changes only the sample's ports, because they may be in use on this machine.
#[test]
fn the_sample_configuration_starts_a_node_as_printed() {
    let samples: Vec<&str> =
        SETTINGS.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next()).collect();
    let [sample] = samples[..] else { panic!("one sample is expected: {samples:?}") };
    assert!(sample.contains(":7070\""), "{sample}");
    let here = crate::data::place("manual-sample");
    std::fs::create_dir_all(&here).expect("the tests' directory can be written");
    let file = here.join("mnemon.toml");
    std::fs::write(&file, sample.replace(":7070\"", ":0\"")).expect("the tests' directory can be written");
    let mut command = binary();
    command.env_remove("MNEMON_RAM").env("MNEMON_HTTP", "127.0.0.1:0").env("MNEMON_CONFIG", &file);
    let node = Running::start(command.current_dir(&here));
    assert!(node.banner().contains("node shop1,"), "{}", node.banner());
    let mut client = node.connect();
    client.ask("AUTH ada s3cret", "+OK\r\n");
    client.ask("T.CREATE elsewhere", "-NOPERM");
}

#[test]
fn every_metric_is_explained() {
    let data = crate::data::place("manual-metrics");
    let start =
        || Running::start(binary_on(&data).args(["--http", "127.0.0.1:0", "--checkpoint-bytes", "1"]));
    let node = start();
    let mut client = node.connect();
    client.ask("T.WAIT 30000 db0", "+OK\r\n");
    client.ask("SET a 1", "+OK\r\n");
    // The reply is a map of four pairs, which RESP2 sends as eight elements.
    client.ask("T.BACKUP manual", "*8\r\n");
    // The node checks once per second whether a checkpoint is due.
    wait_until(|| crate::operator::get(&node, "/metrics").contains("mnemon_disc_checkpoint_age_seconds"));
    let text = crate::operator::get(&node, "/metrics");
    let known = metric_names(&text);
    assert!(known.len() > 10, "{text}");
    assert_eq!(names_below(METRICS, "Metrics"), known);
}

#[test]
fn every_cluster_metric_is_explained() {
    let data = crate::data::place("manual-cluster-metrics");
    let node = Running::start(binary_on(&data).args(["--http", "127.0.0.1:0", "--cluster", "127.0.0.1:0"]));
    let known = metric_names(&crate::operator::get(&node, "/metrics"));
    assert_eq!(names_below(METRICS, "Cluster metrics"), &known - &names_below(METRICS, "Metrics"));
}

fn metric_names(text: &str) -> BTreeSet<String> {
    text.lines()
        .filter_map(|line| Some(line.strip_prefix("# HELP ")?.split(' ').next()?.to_owned()))
        .collect()
}

#[test]
fn every_check_is_explained() {
    let data = crate::data::place("manual-checks");
    let node = Running::start(binary_on(&data).args(["--http", "127.0.0.1:0", "--cluster", "127.0.0.1:0"]));
    wait_until(|| crate::cluster::is_ready(&node));
    let text = crate::operator::get(&node, "/readyz?verbose");
    // The name follows a marker: `[+]`, `[-]` or `[!]`.
    let checks = text.lines().filter_map(|line| line.strip_prefix('[')?.split_once(']')?.1.split(' ').next());
    let known: BTreeSet<String> = checks.map(str::to_owned).collect();
    let explained = names_below(OPERATING, "Health");
    let checks: BTreeSet<String> = explained.into_iter().filter(|name| !name.starts_with('/')).collect();
    assert_eq!(checks, known);
}
