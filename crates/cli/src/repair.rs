//! `mnemon repair`: checks the data directory of a stopped node and salvages the intact data.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use crate::error::CliError;
use crate::output::print;

/// The options of `repair`.
#[derive(Debug, Args)]
pub(crate) struct Repair {
    /// The data directory; its node must be stopped.
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Reports what is intact and what would be lost, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

/// Checks the directory, repairs it unless this is a dry run, and prints a report. The exit status is 0 if
/// the directory is intact or was repaired, and 1 if it is still damaged.
///
/// # Errors
/// `Node` if a node is using the directory or the disk fails.
pub(crate) fn run(repair: &Repair) -> Result<ExitCode, CliError> {
    let report = mnemon_node::repair(&repair.directory, repair.dry_run)?;
    print(&report.to_string());
    Ok(ExitCode::from(u8::from(!report.is_intact() && report.aside.is_none())))
}
