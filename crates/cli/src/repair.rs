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

    /// Salvages the damaged replica of this group, because no other node has an intact one. The other replicas are
    /// discarded. For the main group, 0, the other nodes are removed from the cluster.
    #[arg(long, value_name = "GROUP")]
    last_replica: Vec<u32>,
}

/// Checks the directory, repairs it unless this is a dry run, and prints a report. The exit status is 0 if
/// the directory is intact or was repaired, and 1 if it is still damaged.
///
/// # Errors
/// `Node` if a node is using the directory or the disk fails.
pub(crate) fn run(repair: &Repair) -> Result<ExitCode, CliError> {
    let groups = Vec::from_iter(repair.last_replica.iter().copied().map(mnemon_node::GroupId));
    let report = mnemon_node::repair_last_replicas(&repair.directory, repair.dry_run, &groups)?;
    print(&report.to_string());
    Ok(ExitCode::from(u8::from(report.is_still_damaged())))
}
