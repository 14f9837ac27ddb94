//! Refuses writes that are too large for a Raft group, before they are copied several times on the way to it.

use std::collections::BTreeMap;

use mnemon_store::group::MAX_COMMIT_BYTES;
use mnemon_store::{GroupId, StoreError};
use mnemon_table::router::Destination;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Context, Family, Plan, Run, flag};
use crate::protocol::Args;

/// Whether the commit of a command contains all its arguments.
fn stores_arguments(context: &Context<'_>, command: &Command, args: Args<'_>) -> bool {
    command.has(flag::DENYOOM)
        && matches!(
            command.family,
            Family::String | Family::Hash | Family::List | Family::Set | Family::Stream
        )
        && matches!(command.run, Run::Data(plan) if matches!(plan(context, args), Plan::One(..) | Plan::Many(..)))
}

/// The error for commands, each with its database, whose commit would exceed the limit in some group.
#[cold]
pub(crate) fn refusal<'a>(
    context: &Context<'_>,
    commands: impl IntoIterator<Item = (&'static Command, Args<'a>, usize)>,
) -> Option<Answer> {
    let (catalog, mut by_group) = (context.catalog, BTreeMap::<GroupId, usize>::new());
    for (command, args, database) in
        commands.into_iter().filter(|(command, args, _)| stores_arguments(context, command, *args))
    {
        let (partitions, whole) =
            (catalog.partitioned(database), Destination::whole(format!("db{database}")));
        let starts = Vec::from_iter(command.key_indexes(args).chain([args.len()]));
        // The arguments between two keys belong to the first.
        for &[key, end] in starts.array_windows() {
            let slot = mnemon_table::slot(arg(args, key));
            let partition = partitions.as_ref().map(|of| of.destination(of.of_slot(slot)));
            if let Some(group) = catalog.directory().raft_group(partition.as_ref().unwrap_or(&whole)) {
                *by_group.entry(group).or_default() +=
                    (key..end).map(|at| arg(args, at).len()).sum::<usize>();
            }
        }
    }
    let bytes = by_group.into_values().max().filter(|bytes| *bytes > MAX_COMMIT_BYTES)?;
    Some(Answer::refused(&StoreError::TooLarge { bytes, limit: MAX_COMMIT_BYTES }.into()))
}
