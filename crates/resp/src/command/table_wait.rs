//! `T.WAIT`: waits for tables that are still loading from disk.

use std::time::Duration;

use crate::answer::Answer;
use crate::command::argument::{arg, natural};
use crate::command::plan::Context;
use crate::command::table_schema::SchemaFuture;
use crate::error_reply;
use crate::protocol::Args;

/// `T.WAIT timeout-ms table ...`: returns `OK` once all the tables are available.
pub(super) fn wait(context: &Context<'_>, args: Args<'_>) -> Result<SchemaFuture, Answer> {
    let timeout_ms = natural(arg(args, 1)).ok_or_else(|| {
        error_reply::with_quoted_input(
            "ERR '",
            arg(args, 1),
            "' is not a valid timeout; use milliseconds, or 0 to check without waiting",
        )
    })?;
    let names: Vec<String> =
        args.skip(2).into_iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect();
    let catalog = context.catalog.clone();
    Ok(Box::pin(async move {
        let waited = catalog.wait_for_tables(&names, Duration::from_millis(timeout_ms)).await;
        waited.map_or_else(|error| error_reply::from_table_error(&error), |()| Answer::OK)
    }))
}
