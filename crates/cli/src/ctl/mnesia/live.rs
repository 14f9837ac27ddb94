//! Live import from a running Mnesia node: loads a fresh backup, then applies all later changes until the user
//! has moved the writers to Mnemon.

mod backup;
mod changes;
mod following;
mod node;
mod spool;

use std::path::Path;
use std::time::Duration;

use indicatif::ProgressBar;
use mnemon_erlang::NodeName;

use self::backup::RemoteBackup;
use self::following::ChangeFollower;
use self::node::ErlangNode;
use self::spool::Spool;
use super::counts::{self, Count, count_records};
use super::plan::{Plan, TablePlan};
use super::{MnesiaImport, create, existing, loader, make_read_only, reading};
use crate::erlang::cookie_of;
use crate::error::CliError;
use crate::operator::Target;
use crate::progress::print_status;

const RECOUNT_AFTER: Duration = Duration::from_millis(500);

/// Copies the tables of an Erlang node into `target` and applies changes until a signal arrives or, with
/// `once`, until the copy has caught up.
///
/// # Errors
/// `ErlangNode`, `Usage`, `Unreachable`; `Refused` for a table that cannot be copied, for skipped changes, or
/// if the final counts differ.
pub(super) fn copy(
    wanted: &MnesiaImport,
    target: &Target,
    (name, cookie): (&NodeName, &Path),
    (replace, once): (bool, bool),
) -> Result<(), CliError> {
    let cookie = cookie_of(cookie)?;
    let spool = Spool::default();
    let node = ErlangNode::connect(name, cookie, wanted.epmd_port, spool.producer())?;
    let plan = wanted.plan(node.tables()?)?;
    let existing = if wanted.dry_run { Vec::new() } else { existing(target, &plan, replace)? };
    let tables: Vec<&str> = sources(&plan).map(|(name, _)| name).collect();
    if tables.is_empty() {
        return Err(CliError::Refused(format!("Mnesia on {name} has no tables")));
    }
    check_tables_are_local(&node, &tables)?;
    if !wanted.dry_run {
        // Subscribe before the backup begins, so that no change is missed.
        ["schema"].iter().chain(&tables).try_for_each(|table| node.subscribe(table))?;
    }
    let bar = ProgressBar::new_spinner();
    bar.enable_steady_tick(Duration::from_millis(200));
    bar.set_message(format!("{name} is writing a backup of its tables"));
    let backup = RemoteBackup::make(&node, &tables);
    bar.disable_steady_tick();
    let backup = backup?;
    let mut plan = wanted.plan(reading::tables(&backup)?)?;
    wanted.check(&backup, &mut plan)?;
    if wanted.dry_run {
        return Ok(());
    }
    create(target, &plan, &existing)?;
    let done = loader::load(target, &plan, &backup, wanted.undefined_as_null)?;
    // Release the file's disk space on the Erlang node.
    drop(backup);
    let records: u64 = done.iter().map(|done| done.records).sum();
    if !once {
        print_status(&bar, &format!("{records} records copied; now following changes"));
    }
    bar.enable_steady_tick(Duration::from_millis(200));
    let mut following = ChangeFollower::new(&node, &spool, &plan, target, wanted);
    let followed = following.run(once, &bar);
    bar.finish_and_clear();
    followed?;
    let mut counted = Vec::new();
    for (place, planned) in plan.tables.iter().enumerate() {
        counted.push(count((&node, &spool, target), &mut following, (&plan, place, planned))?);
    }
    make_read_only(target, &plan)?;
    let compared = counts::report(&["table", "source records", "imported records"], &counted);
    match following.left_out() {
        left_out if left_out.is_empty() || wanted.skip_unsupported => compared,
        left_out => Err(CliError::Refused(format!("some changes were left out:{}", left_out.lines()))),
    }
}

/// The names of the copied Mnesia tables, each with the index of its destination table.
fn sources(plan: &Plan) -> impl Iterator<Item = (&str, usize)> {
    let definitions = plan.definitions.iter().zip(&plan.destinations);
    definitions.filter_map(|(definition, destination)| Some((definition.name.as_str(), (*destination)?)))
}

/// # Errors
/// `Refused` if the node does not store all of the tables. The message names the nodes that do.
fn check_tables_are_local(node: &ErlangNode, tables: &[&str]) -> Result<(), CliError> {
    let mut elsewhere = Vec::new();
    for table in tables {
        match node.remote_holders(table)? {
            None => {}
            Some(others) if others.is_empty() => {
                elsewhere.push(format!("{table} is not on any running node"))
            }
            Some(others) => elsewhere.push(format!("{table} is on {}", others.join(", "))),
        }
    }
    if elsewhere.is_empty() {
        return Ok(());
    }
    let (name, elsewhere) = (node.name(), elsewhere.join("; "));
    Err(CliError::Refused(format!(
        "{name} does not store all of the tables: {elsewhere}; import each from a node that stores it, and select \
         the tables of {name} with --tables"
    )))
}

/// Counts a table's records in Mnesia and in Mnemon. `place` is its index in the plan. If the counts differ,
/// they are taken once more, because a change may have been in flight.
fn count<'a>(
    (node, spool, target): (&ErlangNode, &Spool, &Target),
    following: &mut ChangeFollower<'_>,
    (plan, place, planned): (&Plan, usize, &'a TablePlan),
) -> Result<Count<'a>, CliError> {
    let changes_before = following.applied(place).changes;
    let mut count_both = || {
        let sources = sources(plan).filter(|(_, destination)| *destination == place);
        let source_count: u64 = sources.map(|(name, _)| node.size(name)).sum::<Result<_, _>>()?;
        // Mnesia's counts include all changes received so far, so apply those before counting in Mnemon.
        following.apply_until(spool.added())?;
        Ok::<_, CliError>((source_count, count_records(target, planned)?))
    };
    let (mut source_count, mut target_count) = count_both()?;
    if source_count != target_count {
        std::thread::park_timeout(RECOUNT_AFTER);
        (source_count, target_count) = count_both()?;
    }
    let applied = following.applied(place);
    let left_out =
        applied.left_out + planned.unsupported_records.values().map(|found| found.count).sum::<u64>();
    let reason = if applied.changes > changes_before {
        Some("the table is still being written to")
    } else {
        (target_count < source_count && source_count - target_count <= left_out)
            .then_some("unsupported records were left out")
    };
    Ok(Count { table: planned.schema.name(), source_count, target_count, reason })
}
