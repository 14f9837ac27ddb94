//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`. See `session/exec.rs` for how a queue becomes one commit.

use mnemon_table::TableError;

use crate::answer::Answer;
use crate::error_reply;
use crate::protocol::Args;
use crate::session::{Execution, Session};

/// Maximum number of keys that one client may watch.
const MAX_WATCHED: usize = 1 << 20;

/// `MULTI`
pub(super) fn multi(session: &mut Session, _: Args<'_>) -> Execution {
    Execution::Done(if session.begin() {
        Answer::OK
    } else {
        Answer::error("ERR MULTI calls can not be nested")
    })
}

/// `EXEC`
pub(super) fn exec(session: &mut Session, _: Args<'_>) -> Execution {
    session.exec()
}

/// `DISCARD`
pub(super) fn discard(session: &mut Session, _: Args<'_>) -> Execution {
    if session.queued().is_none() {
        // As in Redis, a `DISCARD` outside a transaction leaves the watched keys in place.
        return Execution::Done(Answer::error("ERR DISCARD without MULTI"));
    }
    session.discard();
    Execution::Done(Answer::OK)
}

/// `WATCH key [key ...]`
pub(super) fn watch(session: &mut Session, args: Args<'_>) -> Execution {
    if session.queued().is_some() {
        return Execution::Done(Answer::error("ERR WATCH inside MULTI is not allowed"));
    }
    if let Some(refusal) = refuse_watch(session, args) {
        return Execution::Done(refusal);
    }
    if let Some(routed) = session.watch_routed(args) {
        return routed;
    }
    // Otherwise a write from before this command could fail the transaction.
    if let Some(behind) =
        session.await_rows(&session.database().clone(), || args.skip(1).iter().map(Some).collect())
    {
        return behind;
    }
    args.skip(1).iter().for_each(|key| session.watch(key));
    Execution::Done(Answer::OK)
}

/// The error for a `WATCH` that exceeds the limit or targets an eventually consistent database.
fn refuse_watch(session: &Session, args: Args<'_>) -> Option<Answer> {
    if session.database().schema().is_eventual() {
        return Some(error_reply::from_table_error(&TableError::eventual(&session.database().name())));
    }
    let refusal =
        Answer::error("TOOLARGE the limit of 1048576 watched keys per client is reached; watch fewer keys");
    (session.watched().saturating_add(args.len()) > MAX_WATCHED).then_some(refusal)
}

/// `UNWATCH`
pub(super) fn unwatch(session: &mut Session, _: Args<'_>) -> Answer {
    session.unwatch();
    Answer::OK
}
