//! Counts the events that explain the CPU time of a job, summed over all servers.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use crate::error::Error;
use crate::process;
use crate::server::Server;

/// The name of each count that Mnemon reports itself, and its metric.
const METRICS: [(&str, &str); 5] = [
    ("script_runs", "mnemon_script_runs_total"),
    ("entries", "mnemon_raft_entries_total"),
    ("messages", "mnemon_link_messages_total"),
    ("syncs", "mnemon_disc_sync_duration_seconds_count"),
    ("allocations", "mnemon_allocations_total"),
];

/// A count is `None` if the servers do not report it.
pub(super) type Counts = Vec<(&'static str, Option<f64>)>;

/// Returns the counts per job. `run` returns the number of jobs.
pub(super) fn per_job(
    servers: &[Server],
    http_ports: &[u16],
    run: impl FnOnce() -> Result<usize, Error>,
) -> Result<Counts, Error> {
    let (before, tracing) = (totals(servers, http_ports)?, SystemCalls::start(servers));
    let jobs = run()? as f64;
    let (system_calls, after) = (tracing.and_then(SystemCalls::finish), totals(servers, http_ports)?);
    let counts = before.into_iter().zip(after).map(|((name, before), (_, after))| (name, after.zip(before)));
    let counts = counts.map(|(name, both)| (name, both.map(|(after, before)| after - before)));
    let all = counts.chain([("system_calls", system_calls)]);
    Ok(all.map(|(name, count)| (name, count.map(|count| count / jobs))).collect())
}

fn totals(servers: &[Server], http_ports: &[u16]) -> Result<Counts, Error> {
    let texts: Vec<String> = http_ports.iter().map(|port| metrics(*port)).collect::<Result<_, _>>()?;
    let value = |text: &String, metric: &str| {
        text.lines().find_map(|line| line.strip_prefix(metric)?.strip_prefix(' '))?.parse::<f64>().ok()
    };
    let sums = METRICS.map(|(name, metric)| (name, texts.iter().map(|text| value(text, metric)).sum()));
    let sleeps = servers.iter().map(|server| process::sleeps(server.pid())).sum::<Result<u64, _>>()?;
    Ok(sums.into_iter().chain([("sleeps", Some(sleeps as f64))]).collect())
}

fn metrics(port: u16) -> Result<String, Error> {
    // The client needs a crypto provider even without TLS. One may already be installed.
    let _ = mnemon_tls::crypto_provider().install_default();
    let failed = |cause: &dyn std::fmt::Display| {
        Error::Embedded(format!("cannot read the metrics at port {port}: {cause}"))
    };
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|cause| failed(&cause))?;
    let text = async {
        let client = reqwest::Client::builder().no_proxy().build()?;
        client.get(format!("http://127.0.0.1:{port}/metrics")).send().await?.error_for_status()?.text().await
    };
    runtime.block_on(text).map_err(|cause| failed(&cause))
}

/// A run of `perf stat`, which lasts until its standard input is closed.
struct SystemCalls(Child);

impl SystemCalls {
    /// Returns `None` if `perf` is not installed.
    fn start(servers: &[Server]) -> Option<Self> {
        let pids = Vec::from_iter(servers.iter().map(|server| server.pid().to_string())).join(",");
        let mut perf = Command::new("perf");
        perf.args([
            "stat",
            "-x,",
            "-e",
            "raw_syscalls:sys_enter",
            "-p",
            &pids,
            "--",
            "sh",
            "-c",
            "echo; cat",
        ]);
        let mut child =
            perf.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().ok()?;
        // The line shows that counting has begun.
        drop(BufReader::new(child.stdout.as_mut()?).read_line(&mut String::new()));
        Some(Self(child))
    }

    /// Returns `None` if this user may not trace system calls.
    fn finish(self) -> Option<f64> {
        let output = self.0.wait_with_output().ok()?;
        String::from_utf8_lossy(&output.stderr).lines().last()?.split(',').next()?.parse().ok()
    }
}
