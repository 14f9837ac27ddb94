//! `mnemon ctl trace`: prints the commands and transactions of all nodes as they run.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use clap::Args;
use mnemon_http::api::{MissingNode, Trace, TraceEvent, TraceRequest};

use super::Options;
use crate::error::CliError;
use crate::output::{OutputFormat, note, print, printable};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The options of `ctl trace`.
#[derive(Debug, Args)]
pub(super) struct TraceOptions {
    /// Only the operations that this node receives.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Only the operations on this table or database.
    #[arg(long, value_name = "NAME")]
    table: Option<String>,
    /// Only the operations whose text or client address contains this, ignoring case.
    #[arg(long, value_name = "TEXT")]
    text: Option<String>,
    /// Only the operations that take at least this many milliseconds.
    #[arg(long, value_name = "MS", default_value = "0")]
    slower_than: u32,
    /// Stops after this many operations [default: at Ctrl-C].
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    options: Options,
}

/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn follow(wanted: &TraceOptions) -> Result<(), CliError> {
    let Options { output, target } = &wanted.options;
    let [node, table, text] =
        [&wanted.node, &wanted.table, &wanted.text].map(|of| of.clone().unwrap_or_default());
    let (id, slower_than_us) =
        (RandomState::new().hash_one(()).to_string(), u64::from(wanted.slower_than) * 1_000);
    // Serializing strings and a number cannot fail.
    let request =
        serde_json::to_vec(&TraceRequest { id, node, table, text, slower_than_us }).unwrap_or_default();
    let (mut left, mut missing) = (wanted.limit.unwrap_or(usize::MAX), Vec::new());
    loop {
        let trace: Trace = target.decode_response(&target.post("/api/v1/trace", &request)?)?;
        if trace.is_new {
            note("the trace has started");
        }
        print(&trace.events.iter().take(left).map(|event| line(*output, event)).collect::<String>());
        left = left.saturating_sub(trace.events.len());
        if left == 0 {
            return Ok(());
        }
        if trace.dropped > 0 {
            note(&format!("{} operations are omitted; use --table, --text or --slower-than", trace.dropped));
        }
        for MissingNode { node, cause } in trace.missing.iter().filter(|node| !missing.contains(*node)) {
            note(&printable(&format!("cannot trace {node}: {cause}")));
        }
        missing = trace.missing;
        std::thread::park_timeout(POLL_INTERVAL);
    }
}

fn line(form: OutputFormat, event: &TraceEvent) -> String {
    let TraceEvent { node, time_ms, took_us, client, tables, text, outcome } = event;
    let (time, ms, tables) = (mnemon_backup::moment_text(*time_ms), *took_us as f64 / 1e3, tables.join(","));
    match form {
        OutputFormat::Json => serde_json::to_string(event).unwrap_or_default() + "\n",
        OutputFormat::Table => {
            printable(&format!("{time} {node} {client} {ms:8.3} ms {outcome} [{tables}] {text}")) + "\n"
        }
    }
}
