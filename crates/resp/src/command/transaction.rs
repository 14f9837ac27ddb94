//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`. See `executor/transaction.rs` for how a queue becomes one commit.

use crate::answer::Answer;
use crate::client::Client;
use crate::executor::Execution;
use crate::protocol::Args;

/// `MULTI`
pub(super) fn multi(client: &mut Client, _: Args<'_>) -> Execution {
    Execution::Done(client.transaction.begin(&client.executor))
}

/// `EXEC`
pub(super) fn exec(client: &mut Client, _: Args<'_>) -> Execution {
    client.transaction.close().map_or_else(Execution::Done, |block| block.run(client))
}

/// `DISCARD`
pub(super) fn discard(client: &mut Client, _: Args<'_>) -> Execution {
    if client.transaction.queued().is_none() {
        // As in Redis, a `DISCARD` outside a transaction leaves the watched keys in place.
        return Execution::Done(Answer::error("ERR DISCARD without MULTI"));
    }
    client.transaction.discard();
    Execution::Done(Answer::OK)
}

/// `WATCH key [key ...]`
pub(super) fn watch(client: &mut Client, args: Args<'_>) -> Execution {
    if client.transaction.queued().is_some() {
        return Execution::Done(Answer::error("ERR WATCH inside MULTI is not allowed"));
    }
    client.transaction.watches.watch(&mut client.executor, args)
}

/// `UNWATCH`
pub(super) fn unwatch(client: &mut Client, _: Args<'_>) -> Answer {
    client.transaction.watches.clear();
    Answer::OK
}
