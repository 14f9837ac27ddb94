//! `mnemon ctl backup` and `mnemon ctl restore`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use mnemon_backup::{BackupReport, Job, JobState, Mode, RestorePlan, Restored, Summary, open_file};
use mnemon_http::api::{Backup, BackupList, Imported, NewBackup, Restore as RestoreRequest};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Options, format_fields, percent_encode, show};
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{OutputFormat, human_bytes, print, table};

#[derive(Debug, Subcommand)]
pub(super) enum BackupCommand {
    /// Takes an online backup and waits for it to finish.
    Create {
        /// The name of the backup [default: the node name and the time].
        name: Option<String>,
        /// Only these tables.
        #[arg(long, value_name = "TABLE,...", value_delimiter = ',')]
        tables: Option<Vec<String>>,
        #[command(flatten)]
        options: Options,
    },
    /// Reads a whole backup and verifies its checksums.
    Verify {
        /// The name of a backup in the node's backup directory.
        #[arg(required_unless_present = "file")]
        name: Option<String>,
        /// Verifies a local file instead, without contacting a node.
        #[arg(long, value_name = "FILE", conflicts_with = "name")]
        file: Option<PathBuf>,
        #[command(flatten)]
        options: Options,
    },
    /// Lists the backups in the node's backup directory.
    List(Options),
}

/// The options of `ctl restore`.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The name of a backup in the node's backup directory.
    #[arg(required_unless_present = "cancel")]
    name: Option<String>,
    /// Only these tables.
    #[arg(long, value_name = "TABLE,...", value_delimiter = ',')]
    tables: Option<Vec<String>>,
    /// How to treat existing tables: clear, keep, recreate or skip.
    #[arg(long, value_name = "MODE", default_value = "clear", value_parser = mode)]
    mode: Mode,
    /// Overrides the mode for one table; may be repeated.
    #[arg(long, value_name = "TABLE=MODE", value_parser = parse_table_mode)]
    table: Vec<(String, Mode)>,
    /// Restores when the node next starts, before it serves clients.
    #[arg(long)]
    at_next_start: bool,
    /// Cancels a restore scheduled with --at-next-start.
    #[arg(long, conflicts_with_all = ["name", "tables", "mode", "table", "at_next_start"])]
    cancel: bool,
    #[command(flatten)]
    options: Options,
}

fn mode(text: &str) -> Result<Mode, String> {
    text.parse().map_err(|error: mnemon_backup::BackupError| error.to_string())
}

fn parse_table_mode(text: &str) -> Result<(String, Mode), String> {
    let (table, way) = text.split_once('=').ok_or("expected TABLE=MODE")?;
    Ok((table.to_owned(), mode(way)?))
}

/// Runs a `ctl backup` subcommand and prints the result.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn run(question: &BackupCommand) -> Result<(), CliError> {
    match question {
        BackupCommand::Create { name, tables, options } => {
            let wanted = NewBackup { name: name.clone(), tables: tables.clone() };
            let report: BackupReport = done(&options.target, "/api/v1/backups", &wanted)?;
            show(options.output, &report, format_backup_report);
        }
        BackupCommand::Verify { name: Some(name), options, .. } => {
            let path = format!("/api/v1/backups/{}/verify", percent_encode(name));
            let summary: Summary = done(&options.target, &path, &Value::Null)?;
            show(options.output, &summary, format_backup_summary);
        }
        BackupCommand::Verify { name: None, file, options } => {
            let refused = |cause: mnemon_backup::BackupError| CliError::Refused(cause.to_string());
            let file = file.clone().unwrap_or_default();
            let summary = open_file(&file).and_then(|reader| reader.verify(|_| ())).map_err(refused)?;
            show(options.output, &summary, format_backup_summary);
        }
        BackupCommand::List(Options { output, target }) => {
            let found: BackupList = target.read("/api/v1/backups")?;
            show(*output, &found, |found| list(&found.backups));
        }
    }
    Ok(())
}

/// Runs `ctl restore` and prints the result.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn restore(wanted: &RestoreArgs) -> Result<(), CliError> {
    let Options { output, target } = &wanted.options;
    let Some(name) = wanted.name.as_ref().filter(|_| !wanted.cancel) else {
        let _: Imported = target.decode_response(&target.post("/api/v1/cancel-restore", b"")?)?;
        return print_success(*output, "no restore is scheduled for the next start");
    };
    let plan = match &wanted.tables {
        Some(tables) => RestorePlan::only(tables, wanted.mode),
        None => RestorePlan::all(wanted.mode),
    };
    let ways = wanted.table.iter().cloned();
    let plan = ways.fold(plan, |plan, (table, mode)| plan.with(table, mode));
    let path = format!("/api/v1/backups/{}/restore", percent_encode(name));
    let request = RestoreRequest { plan, at_next_start: wanted.at_next_start };
    if wanted.at_next_start {
        let _: bool = done(target, &path, &request)?;
        return print_success(*output, "the backup is valid; the node will restore it at its next start");
    }
    let restored: Restored = done(target, &path, &request)?;
    show(*output, &restored, |restored| list_restored(restored, wanted.tables.as_deref()));
    Ok(())
}

fn print_success(form: OutputFormat, text: &str) -> Result<(), CliError> {
    match form {
        OutputFormat::Table => print(&format!("{text}\n")),
        OutputFormat::Json => print("true\n"),
    }
    Ok(())
}

/// Starts a job and waits for it to finish.
fn done<T: DeserializeOwned>(target: &Target, path: &str, request: &impl Serialize) -> Result<T, CliError> {
    let body = serde_json::to_vec(request).map_err(|cause| CliError::Refused(cause.to_string()))?;
    let mut job: Job = target.decode_response(&target.post(path, &body)?)?;
    while job.state == JobState::Running {
        job = target.read(&format!("/api/v1/jobs/{}?wait", job.id))?;
    }
    match job {
        Job { state: JobState::Done, result: Some(result), .. } => {
            serde_json::from_value(result).map_err(|cause| CliError::Refused(cause.to_string()))
        }
        Job { error, message, .. } => Err(CliError::Refused(format!(
            "{} {}",
            error.unwrap_or_else(|| "ERR".to_owned()),
            message.unwrap_or_default()
        ))),
    }
}

fn format_backup_report(report: &BackupReport) -> String {
    let mut pairs = vec![
        ("backup", report.name.clone()),
        ("tables", report.tables.to_string()),
        ("rows", report.rows.to_string()),
        ("bytes", human_bytes(report.bytes)),
        ("before compression", human_bytes(report.raw_bytes)),
        ("commit clock", report.clock.to_string()),
        ("took", format!("{} ms", report.duration_ms)),
    ];
    if !report.left_out.is_empty() {
        pairs.push(("left out", format!("{}: unreachable", report.left_out.join(", "))));
    }
    format_fields(pairs)
}

fn format_backup_summary(summary: &Summary) -> String {
    let mut pairs = vec![
        ("damage", "none".to_owned()),
        ("rows", summary.rows.to_string()),
        ("bytes", human_bytes(summary.bytes)),
    ];
    let table = |(name, rows): &(String, u64)| ("table", format!("{name}, {rows} rows"));
    pairs.extend(summary.tables.iter().map(table));
    format_fields(pairs)
}

fn list(backups: &[Backup]) -> String {
    let header = ["name", "bytes", "taken (UTC)", "node", "tables", "header"];
    let rows = backups.iter().map(|backup| {
        vec![
            backup.name.clone(),
            human_bytes(backup.bytes),
            mnemon_backup::moment_text(backup.created_ms),
            backup.node.clone(),
            backup.tables.len().to_string(),
            backup.failure.clone().unwrap_or_else(|| "good".to_owned()),
        ]
    });
    table(&header, rows)
}

/// Formats the result of a restore. `chosen` is the value of `--tables`; other tables are not listed as
/// skipped.
fn list_restored(restored: &Restored, chosen: Option<&[String]>) -> String {
    let done = restored.tables.iter().map(|done| {
        let what = if done.made { "made".to_owned() } else { done.mode.to_string() };
        vec![done.name.clone(), what, done.rows.to_string()]
    });
    let skipped = restored.skipped.iter().filter(|name| chosen.is_none_or(|chosen| chosen.contains(name)));
    let skipped = skipped.map(|name| vec![name.clone(), "skip".to_owned(), "-".to_owned()]);
    table(&["table", "done", "rows"], done.chain(skipped))
}
