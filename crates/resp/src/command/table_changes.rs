//! `T.CHANGES` and `T.CANCEL`: list and cancel long-running table changes.

use mnemon_table::TableChange;

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::plan::Context;
use crate::command::table_schema::SchemaFuture;
use crate::error_reply;
use crate::executor::Executor;
use crate::protocol::{Args, Reply};

/// `T.CHANGES`: the running and queued changes, oldest first.
pub(super) fn changes(executor: &mut Executor, _: Args<'_>) -> Answer {
    let catalog = &executor.host.catalog;
    let mut changes = catalog.admin().changes();
    changes.retain(|change| {
        executor.user.may_list(catalog.directory().whole_of(&change.table).unwrap_or(&change.table))
    });
    Reply::Array(changes.iter().map(|change| Reply::Map(describe(change))).collect()).into()
}

fn describe(change: &TableChange) -> Vec<(Reply, Reply)> {
    let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let facts = [
        ("table", Reply::bulk(change.table.clone())),
        ("what", Reply::bulk(change.what.clone())),
        ("phase", Reply::StaticBulk(change.phase)),
        ("done", number(change.done)),
        ("total", number(change.total)),
        ("since_ms", number(change.since_ms)),
        ("cancelled", Reply::Int(i64::from(change.is_cancelled))),
        ("job", change.job.map_or(Reply::Null, number)),
        ("node", change.node.clone().map_or(Reply::Null, Reply::bulk)),
        ("last_error", change.last_error.clone().map_or(Reply::Null, Reply::bulk)),
    ];
    facts.into_iter().map(|(name, fact)| (Reply::StaticBulk(name), fact)).collect()
}

/// `T.CANCEL table`: returns 1 if the change was rolled back, or 0 if it was too late.
pub(super) fn cancel(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let name = String::from_utf8_lossy(arg(args, 1)).into_owned();
    let catalog = context.catalog.clone();
    Ok(Box::pin(async move {
        let cancelled = catalog.admin().cancel_change(&name).await;
        cancelled.map_or_else(
            |error| error_reply::from_table_error(&error),
            |is_so| Reply::Int(i64::from(is_so)).into(),
        )
    }))
}
