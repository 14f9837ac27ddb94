//! `mnemon ctl restore`: shows the plan, asks before it overwrites rows, backs them up, and restores a backup or an
//! earlier moment.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use clap::Args;
use mnemon::{Clock as _, SystemClock};
use mnemon_backup::{
    BackupReport, Mode, Moment, NewBackup, Obstacle, PastBackup, PastTable, PlannedTable, Renaming,
    RestorePlan, Restored, moment_text, table_of_label,
};
use mnemon_http::api::{Imported, Restore};
use mnemon_table::database_number;
use mnemon_table::history::time_text;

use super::backup::{done, path_of, print_success};
use super::{Options, backup_files, show};
use crate::error::CliError;
use crate::output::{note, table};

/// The options of `ctl restore`.
#[derive(Debug, Args)]
pub(super) struct RestoreArgs {
    /// The name of a backup that `ctl backup list` shows.
    #[arg(required_unless_present_any = ["cancel", "file", "at"])]
    name: Option<String>,
    /// Uploads and restores a local file instead.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["name", "at_next_start", "cancel"])]
    file: Option<PathBuf>,
    /// Restores tables as they were at a time with its zone, such as 2027-01-09T14:05:00Z, or at a stamp. They need history
    /// or the archive.
    #[arg(long, value_name = "TIME|STAMP", conflicts_with_all = ["name", "file", "at_next_start", "cancel"])]
    at: Option<String>,
    /// Only shows the plan.
    #[arg(long, conflicts_with_all = ["at_next_start", "cancel"])]
    dry_run: bool,
    /// Overwrites rows without asking. Required for that if standard input is not a terminal.
    #[arg(long)]
    yes: bool,
    /// Does not take a backup before it overwrites rows.
    #[arg(long)]
    no_backup: bool,
    /// Only these tables; NODE/TABLE selects the local table of one node.
    #[arg(long, value_name = "TABLE,...", value_delimiter = ',')]
    tables: Option<Vec<String>>,
    /// How to treat existing tables: clear, keep, recreate or skip.
    #[arg(long, value_name = "MODE", default_value = "clear", value_parser = mode)]
    mode: Mode,
    /// Overrides the mode for one table; may be repeated.
    #[arg(long, value_name = "TABLE=MODE", value_parser = parse_table_mode)]
    table: Vec<(String, Mode)>,
    /// Restores the one table of --tables under this name, beside the live one.
    #[arg(long = "as", value_name = "NAME", requires = "tables",
          conflicts_with_all = ["dry_run", "mode", "table", "at_next_start", "cancel"])]
    new_name: Option<String>,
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

/// Runs `ctl restore` and prints the result.
///
/// # Errors
/// `Unreachable`, `Refused`.
pub(super) fn run(wanted: &RestoreArgs) -> Result<(), CliError> {
    let Options { output, target } = &wanted.options;
    if let Some(at) = &wanted.at {
        let moment = Moment { at: at.clone(), tables: wanted.tables.clone() };
        let past: PastBackup = done(target, "/api/v1/past-backups", &moment)?;
        note(&format_past(&past, wanted.new_name.is_none()));
        return wanted.restore_and_delete(&past.name);
    }
    match (&wanted.name, &wanted.file) {
        (Some(name), _) => wanted.restore(name).inspect_err(|_| {
            if Path::new(name).is_file() {
                note(&format!("{name} was taken as the name of a backup on the node; to restore the local file, use --file"));
            }
        }),
        (None, Some(file)) => {
            let name = format!("upload-{:016x}", RandomState::new().hash_one(file));
            backup_files::upload(target, file, &name)?;
            wanted.restore_and_delete(&name)
        }
        (None, None) => {
            let _: Imported = target.decode_response(&target.post("/api/v1/cancel-restore", b"")?)?;
            print_success(*output, "no restore is scheduled for the next start")
        }
    }
}

/// Describes the moment of a restore.
fn format_past(past: &PastBackup, is_in_place: bool) -> String {
    let row = |of: &PastTable| {
        let changed = of.changed_keys.map_or("unknown".to_owned(), |keys| keys.to_string());
        let source =
            of.archive.as_ref().map_or("its history".to_owned(), |series| format!("the archive of {series}"));
        vec![of.name.clone(), source, changed, of.periods_text()]
    };
    let mut text = format!("the tables as of {}:\n", time_text(past.time_ms));
    text += &table(&["table", "from", "keys changed since", "available"], past.tables.iter().map(row));
    for of in &past.left_out {
        text += &format!("warning: {} is left as it is; its periods are {}\n", of.name, of.periods_text());
    }
    for of in past.tables.iter().filter(|of| is_in_place && !of.consumers.is_empty()) {
        text += &format!(
            "warning: these consumers of {} will need a snapshot: {}\n",
            of.name,
            of.consumers.join(", ")
        );
    }
    if is_in_place {
        text += "a restore in place erases the history of its tables, but not their archive\n";
    }
    text
}

impl RestoreArgs {
    /// Restores a backup that exists only for this purpose.
    fn restore_and_delete(&self, name: &str) -> Result<(), CliError> {
        let restored = self.restore(name);
        if let Err(cause) = backup_files::delete(&self.options.target, name) {
            note(&format!("the file remains on the node as the backup {name}: {cause}"));
        }
        restored
    }

    fn restore(&self, name: &str) -> Result<(), CliError> {
        if let Some(new_name) = &self.new_name {
            return self.restore_as(name, new_name);
        }
        let Options { output, target } = &self.options;
        let plan = self
            .tables
            .as_ref()
            .map_or(RestorePlan::all(self.mode), |tables| RestorePlan::only(tables, self.mode));
        let plan = self.table.iter().fold(plan, |plan, (table, mode)| plan.with(table, *mode));
        let request = Restore { plan, at_next_start: self.at_next_start };
        let planned: Vec<PlannedTable> = done(target, &path_of(name, "plan"), &request)?;
        if self.dry_run {
            show(*output, &planned, |planned| format_plan(planned));
            return check_possible(&planned);
        }
        note(&format!("the plan:\n{}", format_plan(&planned)));
        check_possible(&planned)?;
        // An empty table may have rows by the next start.
        if self.at_next_start || planned.iter().any(overwrites_rows) {
            self.confirm()?;
            self.back_up_first()?;
        }
        if self.at_next_start {
            let _: bool = done(target, &path_of(name, "restore"), &request)?;
            return print_success(*output, "the backup is valid; the node will restore it at its next start");
        }
        let restored: Restored = done(target, &path_of(name, "restore"), &request)?;
        show(*output, &restored, |restored| list_restored(restored, self.tables.as_deref(), &planned));
        check_complete(&planned, &restored)
    }

    fn confirm(&self) -> Result<(), CliError> {
        if self.yes || is_confirmed("type yes to overwrite the rows of these tables")? {
            return Ok(());
        }
        let cause = "the restore overwrites rows and was not confirmed, so nothing was changed; pass --yes to confirm it";
        Err(CliError::Refused(cause.to_owned()))
    }

    /// Takes a backup with which the restore can be undone.
    fn back_up_first(&self) -> Result<(), CliError> {
        if self.no_backup {
            return Ok(());
        }
        let now_ms = SystemClock.now_ms();
        let time = moment_text(now_ms).replace(['-', ':'], "").replace(' ', "-");
        let name = format!("before-restore-{time}-{:03}", now_ms % 1_000);
        let wanted = NewBackup { name: Some(name), ..NewBackup::default() };
        match done::<BackupReport>(&self.options.target, "/api/v1/backups", &wanted) {
            Ok(report) => note(&format!("the current rows are in the backup {}", report.name)),
            Err(cause) => {
                note(&format!("the backup before the restore failed: {cause}"));
                if self.yes || !is_confirmed("type yes to restore without that backup")? {
                    let cause =
                        "nothing was restored; pass --no-backup to restore without taking a backup first";
                    return Err(CliError::Refused(cause.to_owned()));
                }
            }
        }
        Ok(())
    }

    fn restore_as(&self, backup: &str, new_name: &str) -> Result<(), CliError> {
        let Some([table]) = self.tables.as_deref() else {
            return Err(CliError::Refused("--as needs exactly one table in --tables".to_owned()));
        };
        let renaming = Renaming { table: table.clone(), name: new_name.to_owned() };
        let restored: Restored = done(&self.options.target, &path_of(backup, "restore-as"), &renaming)?;
        let rows: u64 = restored.tables.iter().map(|table| table.rows).sum();
        show(self.options.output, &restored, |_| format!("restored {table} as {new_name}; rows: {rows}\n"));
        Ok(())
    }
}

/// Fails if the plan has obstacles, and names the remedy for each.
fn check_possible(planned: &[PlannedTable]) -> Result<(), CliError> {
    let line = |PlannedTable { name, obstacle, .. }: &PlannedTable| {
        let (cause, remedy) = match obstacle.as_ref()? {
            Obstacle::Misfit { cause } => (
                format!("the backup's records do not fit: {cause}"),
                format!("restore it in mode recreate with --table {name}=recreate"),
            ),
            Obstacle::Protected => {
                ("it is protected".to_owned(), "remove the protection with T.PROTECT".to_owned())
            }
        };
        Some(format!("\n  {name}: {cause}; {remedy}, or pass --table {name}=skip"))
    };
    match String::from_iter(planned.iter().filter_map(line)).as_str() {
        "" => Ok(()),
        lines => Err(CliError::Refused(format!("nothing was restored, because of these tables:{lines}"))),
    }
}

/// Fails if a selected table with rows had no place to go.
fn check_complete(planned: &[PlannedTable], restored: &Restored) -> Result<(), CliError> {
    let skipped = planned.iter().filter(|table| table.rows > 0 && restored.skipped.contains(&table.name));
    let line =
        |table: &PlannedTable| format!("\n  {}: {}", table.name, table.note.as_deref().unwrap_or("skipped"));
    match String::from_iter(skipped.map(line)).as_str() {
        "" => Ok(()),
        lines => Err(CliError::Refused(format!("all tables were restored except these:{lines}"))),
    }
}

/// Whether the table has rows, or may have some, that the restore replaces.
fn overwrites_rows(planned: &PlannedTable) -> bool {
    let changes_rows = match planned.mode {
        Mode::Skip => false,
        Mode::Keep => planned.rows > 0,
        Mode::Clear | Mode::Recreate => true,
    };
    // A lost table has an unknown number of rows, but is created again.
    changes_rows && !planned.creates && planned.current_rows != Some(0)
}

/// Asks a question on the terminal. Without one, the answer is no.
fn is_confirmed(question: &str) -> Result<bool, CliError> {
    let mut answer = String::new();
    if io::stdin().is_terminal() {
        note(question);
        io::stdin().read_line(&mut answer)?;
    }
    Ok(answer.trim() == "yes")
}

/// Every node has 16 databases, so listing the unused ones would hide the other tables.
fn is_unused_database(planned: &PlannedTable) -> bool {
    planned.rows == 0
        && (planned.current_rows == Some(0) || matches!(planned.mode, Mode::Keep | Mode::Skip))
        && !planned.creates
        && !planned.is_missing
        && database_number(table_of_label(&planned.name)).is_some()
}

fn format_plan(planned: &[PlannedTable]) -> String {
    let rows = planned.iter().filter(|planned| !is_unused_database(planned)).map(|planned| {
        let PlannedTable { name, rows, current_rows, mode, creates, layout, note, .. } = planned.clone();
        let action = if creates && current_rows == Some(0) { "create".to_owned() } else { mode.to_string() };
        let erased = match mode {
            Mode::Keep | Mode::Skip => "-".to_owned(),
            Mode::Clear | Mode::Recreate => {
                current_rows.map_or("unknown".to_owned(), |rows| rows.to_string())
            }
        };
        vec![name, action, rows.to_string(), layout, erased, note.unwrap_or_default()]
    });
    let warnings = planned.iter().filter_map(|planned| planned.warning.as_ref());
    table(&["table", "action", "rows", "layout", "rows erased", "note"], rows)
        + &String::from_iter(warnings.map(|warning| format!("warning: {warning}\n")))
}

/// Formats the result of a restore. `chosen` is the value of `--tables`; other tables are not listed as
/// skipped.
fn list_restored(restored: &Restored, chosen: Option<&[String]>, planned: &[PlannedTable]) -> String {
    let is_shown = |row: &Vec<String>| {
        !planned.iter().any(|planned| {
            planned.name == row[0] && planned.name.contains('/') && is_unused_database(planned)
        })
    };
    let done = restored.tables.iter().map(|done| {
        let what = if done.made { "made".to_owned() } else { done.mode.to_string() };
        vec![done.name.clone(), what, done.rows.to_string()]
    });
    let skipped = restored.skipped.iter().filter(|name| {
        chosen.is_none_or(|chosen| {
            chosen.iter().any(|chosen| chosen == *name || chosen == table_of_label(name))
        })
    });
    let skipped = skipped.map(|name| vec![name.clone(), "skip".to_owned(), "-".to_owned()]);
    table(&["table", "done", "rows"], done.chain(skipped).filter(is_shown))
}
