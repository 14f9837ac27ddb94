//! `mnemon ctl backup`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use mnemon_backup::{BackupKey, BackupReport, Job, JobState, Scope, Summary, open_file_with_key};
use mnemon_http::api::{Backup, BackupList, NewBackup};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Options, backup_files, format_fields, percent_encode, show};
use crate::error::CliError;
use crate::operator::Target;
use crate::output::{OutputFormat, human_bytes, note, print, table};
use crate::progress::{bar, set_progress};

const BAR: &str = "{msg} {bar:32} {binary_bytes} of {binary_total_bytes}";
const COUNTER: &str = "{msg} {spinner} {binary_bytes}";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Subcommand)]
pub(super) enum BackupCommand {
    /// Takes an online backup and waits for it to finish.
    Create {
        /// The name of the backup [default: the node or cluster, and the time].
        name: Option<String>,
        /// Backs up the whole cluster at one instant, with the local tables of all nodes. This is the default.
        #[arg(long)]
        cluster: bool,
        /// Backs up only what this node can reach. Needs no quorum, but the tables may show different instants.
        #[arg(long, conflicts_with = "cluster")]
        this_node: bool,
        /// Leaves out unavailable tables instead of failing.
        #[arg(long)]
        allow_partial: bool,
        /// Only these tables.
        #[arg(long, value_name = "TABLE,...", value_delimiter = ',')]
        tables: Option<Vec<String>>,
        #[command(flatten)]
        options: Options,
    },
    /// Reads a whole backup and verifies its checksums.
    Verify {
        /// The name of a backup that `ctl backup list` shows.
        #[arg(required_unless_present = "file")]
        name: Option<String>,
        /// Verifies a local file instead, without contacting a node.
        #[arg(long, value_name = "FILE", conflicts_with = "name")]
        file: Option<PathBuf>,
        /// The key file for an encrypted local file.
        #[arg(long, value_name = "FILE", requires = "file")]
        key_file: Option<PathBuf>,
        #[command(flatten)]
        options: Options,
    },
    /// Lists the node's backups, the cluster backups on other nodes, and the backups in the object store.
    List(Options),
    /// Verifies a backup and copies it to a local file.
    Download {
        /// The name of a backup that `ctl backup list` shows.
        name: String,
        /// The file to write.
        file: PathBuf,
        #[command(flatten)]
        options: Options,
    },
    /// Copies a local file to the node's backup directory, and verifies it.
    Upload {
        /// The backup file.
        file: PathBuf,
        /// The name of the backup [default: the file name].
        name: Option<String>,
        #[command(flatten)]
        options: Options,
    },
    /// Deletes a backup from the node's backup directory.
    Delete {
        /// The name of the backup.
        name: String,
        #[command(flatten)]
        options: Options,
    },
}

/// Runs a `ctl backup` subcommand and prints the result.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn run(question: &BackupCommand) -> Result<(), CliError> {
    match question {
        BackupCommand::Create { name, cluster: _, this_node, allow_partial, tables, options } => {
            let scope = if *this_node { Scope::Node } else { Scope::Cluster };
            let wanted = NewBackup {
                name: name.clone(),
                tables: tables.clone(),
                scope,
                allow_partial: *allow_partial,
            };
            let report: BackupReport = done(&options.target, "/api/v1/backups", &wanted)?;
            show(options.output, &report, format_backup_report);
        }
        BackupCommand::Verify { name: Some(name), options, .. } => {
            let summary: Summary = done(&options.target, &path_of(name, "verify"), &Value::Null)?;
            show(options.output, &summary, format_backup_summary);
        }
        BackupCommand::Verify { name: None, file, key_file, options } => {
            let refused = |cause: mnemon_backup::BackupError| CliError::Refused(cause.to_string());
            let file = file.clone().unwrap_or_default();
            let key = key_file.as_deref().map(BackupKey::read).transpose().map_err(refused)?;
            let summary = open_file_with_key(&file, key.as_ref())
                .and_then(|reader| reader.verify(|_| ()))
                .map_err(refused)?;
            show(options.output, &summary, format_backup_summary);
        }
        BackupCommand::List(Options { output, target }) => {
            let found: BackupList = target.read("/api/v1/backups?everywhere")?;
            found.offsite_failure.iter().for_each(|cause| note(&format!("the list is incomplete: {cause}")));
            show(*output, &found, |found| list(&found.backups));
        }
        BackupCommand::Download { name, file, options } => {
            let summary = backup_files::download(&options.target, name, file)?;
            show(options.output, &summary, |summary| {
                format_transfer(&format!("downloaded {name} to {}", file.display()), summary)
            });
        }
        BackupCommand::Upload { file, name, options } => {
            let name = name
                .clone()
                .unwrap_or_else(|| file.file_stem().unwrap_or_default().to_string_lossy().into_owned());
            let summary = backup_files::upload(&options.target, file, &name)?;
            show(options.output, &summary, |summary| {
                format_transfer(&format!("uploaded {} as {name}", file.display()), summary)
            });
        }
        BackupCommand::Delete { name, options } => {
            backup_files::delete(&options.target, name)?;
            print_success(options.output, &format!("deleted {name}"))?;
        }
    }
    Ok(())
}

pub(super) fn print_success(form: OutputFormat, text: &str) -> Result<(), CliError> {
    match form {
        OutputFormat::Table => print(&format!("{text}\n")),
        OutputFormat::Json => print("true\n"),
    }
    Ok(())
}

/// The URL path of an action on a backup.
pub(super) fn path_of(name: &str, action: &str) -> String {
    format!("/api/v1/backups/{}/{action}", percent_encode(name))
}

/// Starts a job and waits for it to finish. On a terminal, shows the progress of a backup or restore.
pub(super) fn done<T: DeserializeOwned>(
    target: &Target,
    path: &str,
    request: &impl Serialize,
) -> Result<T, CliError> {
    let body = serde_json::to_vec(request).map_err(|cause| CliError::Refused(cause.to_string()))?;
    let mut job: Job = target.decode_response(&target.post(path, &body)?)?;
    let bar = bar(None, COUNTER).with_message(job.what.clone());
    while job.state == JobState::Running {
        let progress = job.progress.filter(|_| !bar.is_hidden());
        if let Some(progress) = progress {
            set_progress(&bar, (progress.bytes, progress.total_bytes), [BAR, COUNTER]);
            #[expect(clippy::disallowed_methods, reason = "the progress can only be polled")]
            std::thread::sleep(POLL_INTERVAL);
        }
        let wait = if progress.is_some() { "" } else { "?wait" };
        job = target.read(&format!("/api/v1/jobs/{}{wait}", job.id))?;
    }
    bar.finish_and_clear();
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
        ("took", format!("{} ms", report.duration_ms)),
    ];
    if !report.left_out.is_empty() {
        pairs.push(("left out", format!("{}: unavailable", report.left_out.join(", "))));
    }
    format_fields(pairs)
}

fn format_transfer(action: &str, summary: &Summary) -> String {
    let contents = completeness(!summary.missing.is_empty(), &summary.missing);
    format!("{action}: {} rows, {}, {contents}\n", summary.rows, human_bytes(summary.bytes))
}

fn completeness(is_partial: bool, missing: &[String]) -> String {
    match (is_partial, missing) {
        (false, _) => "complete".to_owned(),
        (true, []) => "partial".to_owned(),
        (true, missing) => format!("partial: lacks {}", missing.join(", ")),
    }
}

fn format_backup_summary(summary: &Summary) -> String {
    let mut pairs = vec![
        ("damage", "none".to_owned()),
        ("rows", summary.rows.to_string()),
        ("bytes", human_bytes(summary.bytes)),
    ];
    pairs.extend((!summary.missing.is_empty()).then(|| ("contents", completeness(true, &summary.missing))));
    let table = |(name, rows): &(String, u64)| ("table", format!("{name}, {rows} rows"));
    pairs.extend(summary.tables.iter().map(table));
    format_fields(pairs)
}

fn list(backups: &[Backup]) -> String {
    let header = [
        "name",
        "bytes",
        "taken (UTC)",
        "node",
        "tables",
        "header",
        "scope",
        "encrypted",
        "stored on",
        "contents",
    ];
    let rows = backups.iter().map(|backup| {
        let if_read = |text: String| if backup.node.is_empty() { "-".to_owned() } else { text };
        vec![
            backup.name.clone(),
            human_bytes(backup.bytes),
            mnemon_backup::moment_text(backup.created_ms),
            if_read(backup.node.clone()),
            if_read(backup.tables.len().to_string()),
            backup.failure.clone().unwrap_or_else(|| if_read("good".to_owned())),
            if_read(backup.scope.unwrap_or_default().to_string()),
            if backup.encrypted { "yes".to_owned() } else { if_read("no".to_owned()) },
            backup.location.clone().unwrap_or_else(|| "this node".to_owned()),
            if backup.failure.is_some() && !backup.partial {
                "-".to_owned()
            } else {
                completeness(backup.partial, &backup.missing)
            },
        ]
    });
    table(&header, rows)
}
