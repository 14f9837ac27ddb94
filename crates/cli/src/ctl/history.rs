//! `mnemon ctl feed` and `mnemon ctl versions`: print the changes of a table or of one key.

use std::collections::BTreeMap;

use clap::Args;
use mnemon_http::api::{Command, CommandAnswer};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use super::Options;
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{OutputFormat, note, print, printable, table};

/// How long one request waits for changes. It is below the time limit of the HTTP API.
const BLOCK_MS: &str = "1000";

/// The options of `ctl feed`.
#[derive(Debug, Args)]
pub(super) struct FeedArgs {
    /// The table or database.
    table: String,
    /// A cursor that an earlier run has printed, `now`, or `snapshot` to begin with all records.
    #[arg(long, value_name = "CURSOR", default_value = "snapshot")]
    after: String,
    /// Waits for further changes until Ctrl-C.
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    options: Options,
}

/// The options of `ctl versions`.
#[derive(Debug, Args)]
pub(super) struct VersionsArgs {
    /// The table or database.
    table: String,
    /// The key, as in T.READ.
    #[arg(allow_hyphen_values = true)]
    key: String,
    /// The maximum number of changes.
    #[arg(long, value_name = "N", default_value = "100")]
    limit: u32,
    #[command(flatten)]
    options: Options,
}

/// A change as the node formats it. The records stay text, so that large numbers keep their digits.
#[derive(Deserialize)]
struct Change<'c> {
    stamp: &'c str,
    time: &'c str,
    cause: &'c str,
    #[serde(borrow)]
    key: &'c RawValue,
    #[serde(borrow)]
    new: &'c RawValue,
    #[serde(borrow)]
    old: &'c RawValue,
}

fn undecodable(cause: &serde_json::Error) -> CliError {
    CliError::Refused(format!("cannot decode the node's reply: {cause}"))
}

fn run<T: DeserializeOwned>(target: &Target, words: &[&str]) -> Result<T, CliError> {
    let command = Command { database: 0, words: words.iter().map(|word| (*word).to_owned()).collect() };
    let body = serde_json::to_vec(&command).map_err(|cause| undecodable(&cause))?;
    let CommandAnswer { answer } = target.decode_response(&target.post("/api/v1/command", &body)?)?;
    serde_json::from_value(answer).map_err(|cause| undecodable(&cause))
}

fn parse(change: &str) -> Result<Change<'_>, CliError> {
    serde_json::from_str(change).map_err(|cause| undecodable(&cause))
}

/// Prints one line per change, and after each batch its cursor. In JSON, that is a line of its own.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn feed(wanted: &FeedArgs) -> Result<(), CliError> {
    let (Options { output, target }, mut cursor) = (&wanted.options, wanted.after.clone());
    loop {
        let words = ["T.FEED", &wanted.table, &cursor, "BLOCK", BLOCK_MS];
        let facts: Vec<(String, Value)> = run(target, &words[..if wanted.follow { 5 } else { 3 }])?;
        let facts = BTreeMap::from_iter(facts);
        let fact = |name: &str| facts.get(name).unwrap_or(&Value::Null);
        let (next, is_reset) = (fact("cursor").as_str().unwrap_or_default(), fact("reset") == 1);
        let changes =
            Vec::from_iter(fact("changes").as_array().into_iter().flatten().filter_map(Value::as_str));
        let is_idle = changes.is_empty() && !is_reset && fact("ends_snapshot") == 0;
        if is_idle && next == cursor && wanted.follow {
            continue;
        }
        match output {
            OutputFormat::Json => {
                let reset = is_reset.then_some("{\"reset\":true}").into_iter();
                let lines = String::from_iter(reset.chain(changes).flat_map(|line| [line, "\n"]));
                print(&format!("{lines}{{\"cursor\":\"{next}\"}}\n"));
            }
            OutputFormat::Table => {
                is_reset.then(|| note("a snapshot of all records begins"));
                for change in changes {
                    let Change { time, cause, key, new, .. } = parse(change)?;
                    print(&(printable(&format!("{time} {cause} {key} {new}")) + "\n"));
                }
                (is_idle || wanted.follow).then(|| note(&format!("continue with --after {next}")));
            }
        }
        if is_idle && !wanted.follow {
            return Ok(());
        }
        cursor = next.to_owned();
    }
}

/// Prints the changes of a key, newest first.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn versions(wanted: &VersionsArgs) -> Result<(), CliError> {
    let Options { output, target } = &wanted.options;
    let changes: Vec<String> =
        run(target, &["T.VERSIONS", &wanted.table, &wanted.key, "COUNT", &wanted.limit.to_string()])?;
    let row = |change: &String| {
        let Change { stamp, time, cause, old, new, .. } = parse(change)?;
        Ok([time, stamp, cause, old.get(), new.get()].map(str::to_owned).to_vec())
    };
    print(&match output {
        OutputFormat::Json => format!("[{}]\n", changes.join(",\n")),
        OutputFormat::Table => {
            let rows = changes.iter().map(row).collect::<Result<Vec<_>, CliError>>()?;
            table(&["time", "stamp", "cause", "before", "after"], rows.into_iter())
        }
    });
    Ok(())
}
