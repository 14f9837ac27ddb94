//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`. See `client/exec.rs` for how a queue becomes one commit.

use mnemon_table::TableError;

use crate::answer::Answer;
use crate::client::{Client, Execution};
use crate::error_reply;
use crate::protocol::Args;

/// Maximum number of keys that one client may watch.
const MAX_WATCHED: usize = 1 << 20;

/// `MULTI`
pub(super) fn multi(client: &mut Client, _: Args<'_>) -> Execution {
    Execution::Done(if client.begin() {
        Answer::OK
    } else {
        Answer::error("ERR MULTI calls can not be nested")
    })
}

/// `EXEC`
pub(super) fn exec(client: &mut Client, _: Args<'_>) -> Execution {
    client.exec()
}

/// `DISCARD`
pub(super) fn discard(client: &mut Client, _: Args<'_>) -> Execution {
    if client.queued().is_none() {
        // As in Redis, a `DISCARD` outside a transaction leaves the watched keys in place.
        return Execution::Done(Answer::error("ERR DISCARD without MULTI"));
    }
    client.discard();
    Execution::Done(Answer::OK)
}

/// `WATCH key [key ...]`
pub(super) fn watch(client: &mut Client, args: Args<'_>) -> Execution {
    if client.queued().is_some() {
        return Execution::Done(Answer::error("ERR WATCH inside MULTI is not allowed"));
    }
    if let Some(refusal) = refuse_watch(client, args) {
        return Execution::Done(refusal);
    }
    if let Some(routed) = client.watch_routed(args) {
        return routed;
    }
    // Otherwise a write from before this command could fail the transaction.
    if let Some(behind) =
        client.await_rows(&client.database().clone(), || args.skip(1).iter().map(Some).collect())
    {
        return behind;
    }
    args.skip(1).iter().for_each(|key| client.watch(key));
    Execution::Done(Answer::OK)
}

/// The error for a `WATCH` that exceeds the limit or targets an eventually consistent database.
fn refuse_watch(client: &Client, args: Args<'_>) -> Option<Answer> {
    if client.database().schema().is_eventual() {
        return Some(error_reply::from_table_error(&TableError::eventual(&client.database().name())));
    }
    let refusal =
        Answer::error("TOOLARGE the limit of 1048576 watched keys per client is reached; watch fewer keys");
    (client.watched().saturating_add(args.len()) > MAX_WATCHED).then_some(refusal)
}

/// `UNWATCH`
pub(super) fn unwatch(client: &mut Client, _: Args<'_>) -> Answer {
    client.unwatch();
    Answer::OK
}
