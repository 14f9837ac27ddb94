//! The metrics history: downsampling, restarts and queries.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use mnemon_http::api::{Failure, MetricsHistory, MetricsSeries};
use mnemon_http::{HISTORY_BYTES_MAX, History, HttpConfig};
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_term::{Record, Term};

use crate::stand_in::{Answer, MockNode, TestServer};

const MINUTE_MS: u64 = 60_000;
/// A time that is aligned to a 15-minute boundary.
const START_MS: u64 = 1_767_225_600_000;

/// A node that starts at `at_ms` with its previously saved history.
fn node(at_ms: u64, directory: Option<&PathBuf>) -> MockNode {
    let mut node = MockNode::new();
    node.clock.advance(at_ms - 1_000_000);
    node.history = Some(Arc::new(History::open(directory.map(PathBuf::as_path))));
    note(&node);
    node
}

fn note(node: &MockNode) {
    node.history.as_ref().expect("a history").record(node);
}

/// Advances one minute, during which clients send `commands` commands.
fn pass_minute(node: &MockNode, commands: u64) {
    node.commands.fetch_add(commands, Relaxed);
    node.clock.advance(MINUTE_MS);
    note(node);
}

fn ask(node: &MockNode, question: &str) -> Result<String, Failure> {
    node.history.as_ref().expect("a history").answer(node, question)
}

/// The values of a series, by minute since [`START_MS`].
fn points_of(node: &MockNode, series: &str, minutes: u64) -> Vec<(u64, Option<f32>)> {
    let question = format!("history?series={series}&from=-{}", minutes * MINUTE_MS);
    let answer = ask(node, &question).expect("an answer");
    let answer: MetricsHistory = serde_json::from_str(&answer).expect("JSON");
    let minutes = answer.times_ms.into_iter().map(|time_ms| (time_ms - START_MS) / MINUTE_MS);
    minutes.zip(answer.series.into_iter().next().expect("a series").values).collect()
}

fn directory(name: &str) -> PathBuf {
    let path = std::env::temp_dir().join(format!("mnemon-history-{name}-{}", std::process::id()));
    drop(std::fs::remove_dir_all(&path));
    std::fs::create_dir_all(&path).expect("a directory");
    path
}

#[test]
fn counters_become_rates_and_a_reset_becomes_a_gap() {
    let node = node(START_MS, None);
    pass_minute(&node, 600);
    pass_minute(&node, 60);
    // Reset the counter, as `CONFIG RESETSTAT` does.
    node.commands.store(0, Relaxed);
    pass_minute(&node, 5);
    pass_minute(&node, 120);
    let rates = [(1, Some(10.0)), (2, Some(1.0)), (3, None), (4, Some(2.0))];
    assert_eq!(points_of(&node, "commands", 30), rates);
    assert_eq!(points_of(&node, "clients", 30), [1, 2, 3, 4].map(|minute| (minute, Some(3.0))));
}

#[test]
fn a_restart_preserves_the_history_and_leaves_a_gap() {
    let directory = directory("restart");
    let first = node(START_MS, Some(&directory));
    for _ in 0..7 {
        pass_minute(&first, 600);
    }
    // A partial minute is recorded too.
    first.commands.fetch_add(60, Relaxed);
    first.clock.advance(30_000);
    first.history.as_ref().expect("a history").close(&first);

    let second = node(START_MS + 9 * MINUTE_MS, Some(&directory));
    pass_minute(&second, 60);
    let mut rates: Vec<(u64, Option<f32>)> = (1..=7).map(|minute| (minute, Some(10.0))).collect();
    rates.extend([(7, Some(2.0)), (9, None), (10, Some(1.0))]);
    assert_eq!(points_of(&second, "commands", 30), rates);

    // Simulate a kill during a write. The last complete file is intact, and the partial temporary file is
    // ignored.
    std::fs::write(directory.join("metrics-history.draft"), "half of").expect("a file");
    let third = node(START_MS + 12 * MINUTE_MS, Some(&directory));
    assert_eq!(points_of(&third, "commands", 30).iter().filter(|(_, rate)| rate.is_some()).count(), 9);

    std::fs::write(directory.join("metrics-history"), "no history").expect("a file");
    let fourth = node(START_MS + 13 * MINUTE_MS, Some(&directory));
    pass_minute(&fourth, 60);
    assert_eq!(points_of(&fourth, "commands", 30), [(14, Some(1.0))]);
    std::fs::remove_dir_all(directory).expect("it can go");
}

#[test]
fn live_samples_are_taken_while_a_client_is_watching() {
    let node = node(START_MS, None);
    pass_minute(&node, 60);
    for _ in 0..3 {
        node.commands.fetch_add(50, Relaxed);
        node.clock.advance(5_000);
        assert!(points_of(&node, "commands", 5).last().is_some_and(|(_, rate)| *rate == Some(10.0)));
    }
    assert_eq!(points_of(&node, "commands", 5).len(), 4, "a minute, and 3 values 5 seconds apart");
    pass_minute(&node, 450);
    let latest = points_of(&node, "commands", 60).into_iter().last();
    assert_eq!(
        latest,
        Some((2, Some(8.0))),
        "600 commands in the 75 seconds since the last minute was noted"
    );
}

#[test]
fn the_largest_tables_are_reported_by_name() {
    let node = node(START_MS, None);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    for (name, rows) in [("a:b", 3), ("small", 1)] {
        let schema = Schema::builder(name).attribute("id", AttributeType::Int).build().expect("a schema");
        let table = runtime.block_on(node.catalog.admin().create(schema)).expect("a new table");
        for id in 0..rows {
            let record = Record::new([&Term::from(id)]).expect("a record");
            runtime.block_on(table.write(record.as_ref())).expect("a write");
        }
    }
    pass_minute(&node, 0);
    assert_eq!(points_of(&node, "table_rows%3Aa%3Ab", 30), [(1, Some(3.0))]);
    assert_eq!(points_of(&node, "table_rows:(other)", 30), [(1, Some(0.0))]);
    let refused = ask(&node, "history?series=table_rows:none").expect_err("there is none");
    assert!(refused.error == "NOSERIES" && refused.message.contains("metrics/series"), "{refused:?}");
}

#[test]
fn a_full_week_fits_in_bounded_memory() {
    let node = node(START_MS, None);
    for _ in 0..8 * 24 * 60 / 15 {
        // One sample every 15 minutes is enough to fill the coarsest resolution.
        node.clock.advance(15 * MINUTE_MS);
        note(&node);
    }
    const { assert!(HISTORY_BYTES_MAX < 768 << 10) };
    let values = points_of(&node, "clients", 7 * 24 * 60);
    assert!(values.len() >= 672 && values.iter().all(|(_, value)| value.is_some()), "{}", values.len());
}

fn read<T: serde::de::DeserializeOwned>(answer: &Answer) -> T {
    serde_json::from_str(&answer.body).unwrap_or_else(|cause| panic!("{cause}: {answer:?}"))
}

#[test]
fn the_paths_list_the_series_and_report_errors() {
    let (site, node) = TestServer::start(HttpConfig::default(), node(START_MS, None));
    pass_minute(&node, 600);
    let list: MetricsSeries = read(&site.get("/api/v1/metrics/series"));
    assert!(list.series.iter().all(|of| !of.unit.is_empty() && of.help.ends_with('.')), "{list:?}");
    for of in &list.series {
        assert_eq!(site.get(&format!("/api/v1/metrics/history?series={}", of.name)).status, 200, "{of:?}");
    }
    let answer = site.get("/api/v1/metrics/history?series=commands&series=latency_p99.9&node=shop1");
    let history: MetricsHistory = read(&answer);
    assert_eq!((history.node.as_str(), history.step_ms, history.series.len()), ("shop1", MINUTE_MS, 2));
    assert_eq!(history.times_ms.len(), history.series.first().expect("a series").values.len());
    for (query, status, word) in [
        ("history?series=nothing", 404, "metrics/series"),
        ("history", 400, "series="),
        ("history?series=commands&from=yesterday", 400, "milliseconds"),
        ("history?series=commands&node=other", 409, "not in a cluster"),
        ("series?limit=5", 400, "node="),
    ] {
        let answer = site.get(&format!("/api/v1/metrics/{query}"));
        let failure: Failure = read(&answer);
        assert!(answer.status == status && failure.message.contains(word), "{query}: {answer:?}");
    }
    let (bare, _) = TestServer::start(HttpConfig::default(), MockNode::new());
    assert_eq!(bare.get("/api/v1/metrics/series").status, 404);
}
