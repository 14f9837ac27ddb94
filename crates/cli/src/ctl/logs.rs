//! `mnemon ctl logs` and `log-level`: the log lines of all nodes.

use std::time::Duration;

use clap::Args;
use mnemon_http::api::{ChangedNodes, LogLevel, LogLine, Logs, MissingNode};

use super::{Options, percent_encode};
use crate::error::CliError;
use crate::output::{OutputFormat, note, print, printable};

/// The polling interval of `--follow`.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The options of `ctl logs`.
#[derive(Debug, Args)]
pub(super) struct ListOptions {
    /// Minimum level: error, warn, info, debug or trace.
    #[arg(long, value_name = "LEVEL", default_value = "trace", value_parser = ["error", "warn", "info", "debug", "trace"])]
    level: String,
    /// Only the lines of this node.
    #[arg(long, value_name = "NAME", default_value = "")]
    node: String,
    /// Only lines that contain this text, ignoring case.
    #[arg(long, value_name = "TEXT", default_value = "")]
    text: String,
    /// Maximum number of lines.
    #[arg(long, value_name = "N", default_value = "50", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    limit: u16,
    /// Keeps printing new lines until Ctrl-C.
    #[arg(short, long)]
    follow: bool,
    #[command(flatten)]
    options: Options,
}

/// Prints the lines, newest last.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn list(listing: &ListOptions) -> Result<(), CliError> {
    let ListOptions { level, node, text, limit, follow, options: Options { output, target } } = listing;
    let path = format!(
        "/api/v1/logs?level={level}&node={}&text={}&limit={limit}",
        percent_encode(node),
        percent_encode(text)
    );
    let mut found: Logs = target.read(&path)?;
    let mut missing = Vec::new();
    loop {
        found.lines.reverse();
        print(&found.lines.iter().map(|line| shown(*output, line)).collect::<String>());
        if found.missing != missing {
            missing = found.missing;
            missing.iter().for_each(|MissingNode { node, cause }| {
                note(&printable(&format!("cannot get the log of {node}: {cause}")));
            });
        }
        let Some(newer) = found.newer.filter(|_| *follow) else { return Ok(()) };
        std::thread::park_timeout(POLL_INTERVAL);
        // `--limit` applies only to the first request. Later polls use the maximum, so that they keep up with
        // the log.
        found = target.read(&format!("{path}&limit=1000&after={newer}"))?;
    }
}

/// The options of `ctl log-level`.
#[derive(Debug, Args)]
pub(super) struct LevelOptions {
    /// error, warn, info, debug or trace, or a list such as info,mnemon_replica=debug.
    level: String,
    /// Changes only this node.
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    options: Options,
}

/// # Errors
/// `Unreachable`; `Refused` if no node has accepted the level.
pub(super) fn set_level(LevelOptions { level, node, options }: &LevelOptions) -> Result<(), CliError> {
    let wanted = LogLevel { level: level.clone(), node: node.clone().unwrap_or_default() };
    let reply = options.target.post("/api/v1/log-level", &serde_json::to_vec(&wanted).unwrap_or_default())?;
    let changed: ChangedNodes = options.target.decode_response(&reply)?;
    for MissingNode { node, cause } in &changed.missing {
        note(&printable(&format!("cannot change the log level of {node}: {cause}")));
    }
    super::show(options.output, &changed, |changed| {
        format!("the log level of {} is now {level}\n", changed.nodes.join(", "))
    });
    Ok(())
}

fn shown(form: OutputFormat, line: &LogLine) -> String {
    match form {
        // Serializing strings and a number cannot fail.
        OutputFormat::Json => serde_json::to_string(line).unwrap_or_default() + "\n",
        OutputFormat::Table => {
            let LogLine { node, time_ms, level, target, text } = line;
            let (time, level) = (mnemon_backup::moment_text(*time_ms), level.to_uppercase());
            printable(&format!("{time} {level:>5} {node} {target}: {text}")) + "\n"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_log_lines_are_replaced() {
        let line = LogLine {
            node: "n1".to_owned(),
            time_ms: 1_767_225_600_000,
            level: "warn".to_owned(),
            target: "shop".to_owned(),
            text: "a\n\u{1b}[2Jb".to_owned(),
        };
        let text = shown(OutputFormat::Table, &line);
        assert_eq!(text, "2026-01-01 00:00:00  WARN n1 shop: a\u{fffd}\u{fffd}[2Jb\n");
        assert_eq!(shown(OutputFormat::Json, &line).lines().count(), 1);
    }
}
