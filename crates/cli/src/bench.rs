//! `mnemon bench`: a load generator for any RESP server, which measures client-side latency.
//!
//! Invariants: latency is the time from before a batch is written until its last reply is read. Every reply
//! is read, and an error reply fails the run. Keys and values are derived from a seed, so runs are
//! repeatable. The written keys are deleted afterwards, however the run ends.

mod cleanup;
mod connection;
mod load;
mod workload;

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use hdrhistogram::Histogram;
use serde::Serialize;

use crate::client::Server;
use crate::error::CliError;
use crate::output::{OutputFormat, print, table};
use crate::stop::Stop;
use load::Requests;
use workload::Test;

/// The options of `bench`.
#[derive(Debug, Clone, Args)]
pub(crate) struct Bench {
    #[command(flatten)]
    server: Server,

    /// Number of concurrent clients.
    #[arg(short, long, value_name = "N", default_value = "50", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    clients: u32,

    /// Requests per test, across all clients.
    #[arg(short = 'n', long, value_name = "N", default_value = "100000", value_parser = clap::value_parser!(u64).range(1..=10_000_000_000))]
    requests: u64,

    /// Requests that a client sends before it waits for their replies.
    #[arg(short = 'P', long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pipeline: u32,

    /// Value size in bytes.
    #[arg(short = 'd', long, value_name = "BYTES", default_value = "64", value_parser = clap::value_parser!(u32).range(1..=16_777_216))]
    size: u32,

    /// Number of distinct keys, from which each request picks at random.
    #[arg(short = 'r', long, value_name = "N", default_value = "100000", value_parser = clap::value_parser!(u64).range(1..))]
    keyspace: u64,

    /// Tests to run, in order.
    #[arg(short, long, value_enum, value_delimiter = ',', default_value = "set,get,incr,hset,mget")]
    tests: Vec<Test>,

    /// Threads that generate the load.
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=256))]
    threads: u32,

    /// Random seed for keys and values; the same seed produces the same requests.
    #[arg(long, value_name = "N", default_value = "1")]
    seed: u64,

    /// Keeps the written keys (prefix bench:) for a later run with -t get.
    #[arg(long)]
    keep: bool,

    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

/// The result of one test. Latencies are those of a batch of `pipeline` requests.
#[derive(Debug, Clone, PartialEq, Serialize)]
struct Outcome {
    test: &'static str,
    requests: u64,
    seconds: f64,
    requests_per_second: f64,
    p50_us: f64,
    p95_us: f64,
    p99_us: f64,
    p999_us: f64,
    max_us: f64,
}

/// The measurements of one test: batch latencies in nanoseconds, and the total duration.
struct Measurements {
    latencies: Histogram<u64>,
    took: Duration,
}

/// Runs the tests, prints the results and deletes the keys. After a signal, only completed tests are reported.
///
/// # Errors
/// `Unreachable`, `Lost`; `Refused` for an error reply.
pub(crate) fn run(mut bench: Bench) -> Result<ExitCode, CliError> {
    bench.server.ask_password()?;
    let stop = Stop::on_signals()?;
    let mut begun = Vec::new();
    let measured = measure(&bench, &stop, &mut begun);
    match (&measured, bench.output) {
        (Err(_), _) => {}
        (Ok(outcomes), OutputFormat::Table) if outcomes.is_empty() => {}
        (Ok(outcomes), OutputFormat::Table) => print(&as_table(&bench, outcomes)),
        // Serializing strings and numbers cannot fail.
        (Ok(outcomes), OutputFormat::Json) => {
            print(&format!("{}\n", serde_json::to_string_pretty(outcomes).unwrap_or_default()));
        }
    }
    let removed = if bench.keep { Ok(()) } else { cleanup::run(&bench, &begun) };
    // If both the tests and the cleanup failed, report the error of the tests.
    measured.and(removed)?;
    Ok(stop.status().map_or(ExitCode::SUCCESS, ExitCode::from))
}

/// Runs the tests until a stop is requested. Appends the requests of each started test to `begun`.
fn measure(
    bench: &Bench,
    stop: &Stop,
    begun: &mut Vec<(Test, Arc<Requests>)>,
) -> Result<Vec<Outcome>, CliError> {
    let mut outcomes = Vec::new();
    for test in &bench.tests {
        let requests = Arc::new(Requests::new(bench.requests, bench.clients, stop.clone()));
        begun.push((*test, requests.clone()));
        let measured = load::run(bench, *test, &requests)?;
        if stop.status().is_some() {
            break;
        }
        outcomes.push(outcome(bench, *test, &measured));
    }
    Ok(outcomes)
}

fn outcome(bench: &Bench, test: Test, measured: &Measurements) -> Outcome {
    let at = |quantile: f64| measured.latencies.value_at_quantile(quantile) as f64 / 1e3;
    let seconds = measured.took.as_secs_f64();
    Outcome {
        test: test.name(),
        requests: bench.requests,
        seconds,
        requests_per_second: bench.requests as f64 / seconds.max(1e-9),
        p50_us: at(0.5),
        p95_us: at(0.95),
        p99_us: at(0.99),
        p999_us: at(0.999),
        max_us: measured.latencies.max() as f64 / 1e3,
    }
}

fn as_table(bench: &Bench, outcomes: &[Outcome]) -> String {
    let header = ["test", "requests/s", "p50 µs", "p95 µs", "p99 µs", "p99.9 µs", "max µs"];
    let rows = outcomes.iter().map(|outcome| {
        let latencies = [outcome.p50_us, outcome.p95_us, outcome.p99_us, outcome.p999_us, outcome.max_us];
        let latencies = latencies.iter().map(|us| format!("{us:.1}"));
        let head = [outcome.test.to_owned(), format!("{:.0}", outcome.requests_per_second)];
        head.into_iter().chain(latencies).collect()
    });
    let what = format!(
        "{} requests per test, {} clients, pipeline {}, {}-byte values, {} keys, seed {}\n\n",
        bench.requests, bench.clients, bench.pipeline, bench.size, bench.keyspace, bench.seed
    );
    what + &table(&header, rows)
}
