//! Runs the queries of a transaction over several groups. Each partition receives the transaction's writes so far,
//! and answers as if they were applied.

use std::collections::HashSet;
use std::sync::Arc;

use mnemon_table::router::Outcome;
use mnemon_table::{Table, TableError};

use super::{Caller, split};
use crate::answer::Answer;
use crate::command::request::ambiguity;
use crate::command::{Command, Context, Plan, Request, Run, find};
use crate::error_reply;
use crate::long_work::aside;
use crate::protocol::{Args, ArgsBuf};
use crate::script::fetching::Interruption;
use crate::script::pending_commit::PendingCommit;

/// The internal command `KEY_QUERY writes command [argument ...]`, for `KEYS`, `SCAN` and `RANDOMKEY`.
pub(super) const KEY_QUERY: &[u8] = b"transaction|key-query";

impl PendingCommit {
    pub(crate) fn query(
        &mut self,
        caller: &Caller,
        request: Request,
        command: &'static Command,
        args: Args<'_>,
    ) -> Answer {
        let request = request.within(&caller.host.bounds());
        let answer = self.wait(async |attempt| {
            let table = attempt.groups_mut().use_whole(request.table()).await?;
            if let Some(search) = request.as_search() {
                let found = attempt.search(table, search.clone()).await;
                if let Some(other) = request.search_after(&found) {
                    match attempt.search(table, other.clone()).await {
                        Err(cause) if cause.is_retryable() => return Err(cause.into()),
                        of_strings if let Some(refusal) = ambiguity(&of_strings) => return Ok(refusal),
                        _ => {}
                    }
                }
                return match found {
                    Err(cause) if cause.is_retryable() => Err(cause.into()),
                    found => Ok(request.records(found)),
                };
            }
            let (mut calls, merge) = match split::split(caller, command, args) {
                Ok(split) => split,
                Err(answering) => return Ok(answering.await),
            };
            for call in &mut calls {
                let writes = attempt.writes_to(table, &call.to)?;
                call.commands[0] =
                    [KEY_QUERY, &writes].into_iter().chain(call.commands[0].as_args().iter()).collect();
            }
            let mut parts = Some((calls, merge));
            let once = || parts.take().ok_or_else(|| TableError::Transforming(request.table().name()));
            let (replies, merge) = caller.host.catalog.router().route(once).await?;
            let answer = merge.apply(replies);
            if answer.outcome() == Outcome::Done { Ok(answer) } else { Err(Interruption::Refused(answer)) }
        });
        answer.unwrap_or_else(|refusal| refusal)
    }
}

/// Runs a [`KEY_QUERY`] on this node's replica of a database or partition.
pub(super) async fn serve(caller: Caller, table: Arc<Table>, request: ArgsBuf) -> Answer {
    let overlay =
        match async { table.local()?.overlay_of(request.as_args().get(1).unwrap_or_default()).await }.await {
            Ok(overlay) => overlay,
            Err(cause) => return Answer::refused(&cause),
        };
    aside(move || {
        let args = request.as_args().skip(2);
        let Some(Run::Data(plan)) = find(args.name()).map(|command| command.run) else {
            return error_reply::SYNTAX;
        };
        match plan(&Context::new(&caller.host, &table), args) {
            Plan::Query(query) => {
                query.answer_keys(&table, &overlay, &mut HashSet::new()).unwrap_or(error_reply::SYNTAX)
            }
            _ => error_reply::SYNTAX,
        }
    })
    .await
}
