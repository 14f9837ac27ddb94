//! `mnemon ctl changes`: lists the jobs and table changes in progress, or follows them until they end.

use std::collections::BTreeSet;
use std::time::Duration;

use mnemon_http::api::{Change, Changes};

use super::{Options, show};
use crate::error::CliError;
use crate::output::{human_seconds, table};
use crate::progress::{bar, print_status, set_progress};

const PATH: &str = "/api/v1/changes";
const BAR: &str = "{prefix} {bar:32} {human_pos} of {human_len} {msg}";
const COUNTER: &str = "{prefix} {spinner} {human_pos} {msg}";
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn list(only_failed: bool, Options { output, target }: &Options) -> Result<(), CliError> {
    let Changes { changes, failed } = target.read(PATH)?;
    show(*output, &if only_failed { failed } else { changes }, |changes| describe(changes));
    Ok(())
}

/// Shows the progress of the oldest change until none is left. The JSON output lists the jobs that have failed.
///
/// # Errors
/// `Refused` if a job that was in progress has failed or was cancelled. Rebalancing does not count, because the cluster
/// repeats it.
pub(super) fn follow(Options { output, target }: &Options) -> Result<(), CliError> {
    let (bar, mut shown) = (bar(None, BAR), String::new());
    let (mut followed, mut failures) = (BTreeSet::new(), Vec::new());
    loop {
        let Changes { changes, failed } = target.read(PATH)?;
        failures.extend(failed.into_iter().filter(|change| followed.remove(&change.job)));
        followed.extend(changes.iter().filter(|change| !change.rebalancing).map(|change| change.job));
        let Some(change) = changes.first() else { break };
        let status = status(change);
        if status != shown {
            print_status(&bar, &status);
            shown = status;
        }
        bar.set_prefix(change.table.clone());
        bar.set_message(change.unit());
        set_progress(&bar, (change.done, Some(change.total).filter(|total| *total > 0)), [BAR, COUNTER]);
        #[expect(clippy::disallowed_methods, reason = "the route can only be polled")]
        std::thread::sleep(POLL_INTERVAL);
    }
    bar.finish_and_clear();
    show(*output, &failures, |_| String::new());
    let causes = Vec::from_iter(failures.iter().map(status));
    if causes.is_empty() { Ok(()) } else { Err(CliError::Refused(causes.join("; "))) }
}

fn status(Change { table, what, phase, last_error, .. }: &Change) -> String {
    let cause = last_error.as_ref().map(|cause| format!(" (last error: {cause})")).unwrap_or_default();
    format!("{table}: {what}: {phase}{cause}")
}

fn describe(changes: &[Change]) -> String {
    let header = ["table", "what", "phase", "done", "of", "since", "cancelled", "job", "node", "last error"];
    let rows = changes.iter().map(|change| {
        vec![
            change.table.clone(),
            change.what.clone(),
            change.phase.clone(),
            change.done.to_string(),
            if change.total > 0 { format!("{} {}", change.total, change.unit()) } else { String::new() },
            human_seconds(change.age_s),
            if change.cancelled { "yes" } else { "no" }.to_owned(),
            change.job.map(|job| job.to_string()).unwrap_or_default(),
            change.node.clone().unwrap_or_default(),
            change.last_error.clone().unwrap_or_default(),
        ]
    });
    table(&header, rows)
}
