//! Sends a command of a transaction over several groups to the node that has its large collection. Popping from a
//! long queue then costs a request, instead of a copy of the queue.
//!
//! The receiver repeats the transaction's earlier writes to the command's keys, runs the command, and returns its
//! writes without committing them.

use mnemon_table::cross_group::{Extent, WantedRow};
use mnemon_table::router::Destination;
use mnemon_table::{Attempt, Effects, TableError, Turn};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::Caller;
use super::call::CommandCall;
use crate::answer::Answer;
use crate::command::{Command, Context, START_IDS, Splitting, find};
use crate::operator::decoded;
use crate::protocol::{Args, ArgsBuf, Reply};
use crate::script::fetching::{Interruption, WHOLE_TABLE};
use crate::script::pending_commit::PendingCommit;
use crate::script::workspace::Workspace;

/// The internal command `DELEGATED effects command [argument ...]`. It replies with an encoded [`Delegated`], or
/// with null after a conflict.
pub(super) const DELEGATED: &[u8] = b"transaction|delegated";

#[derive(Serialize, Deserialize)]
struct Delegated {
    reply: ByteBuf,
    effects: Effects,
}

/// How a command must continue.
pub(crate) enum Delegation {
    /// All its rows are here.
    NotNeeded,
    /// It must run once for each key, because they may be on different nodes.
    ByKey,
    Done(Answer),
}

impl PendingCommit {
    /// Fetches a command's rows, or runs it on the node of the largest.
    pub(crate) fn delegate_if_large(
        &mut self,
        caller: &Caller,
        context: &Context<'_>,
        command: &Command,
        args: Args<'_>,
    ) -> Delegation {
        let rows = self.rows_of(context, command, args).map_err(|cause| self.interrupt(cause));
        let rows = match rows
            .and_then(|rows| rows.ok_or(WHOLE_TABLE))
            .and_then(|rows| self.fetch(&rows).map(|()| rows))
        {
            Ok(rows) => rows,
            Err(refusal) => return Delegation::Done(refusal),
        };
        let read = rows.iter().filter(|(.., extent)| *extent == Extent::Small);
        let Some((_, to)) = read.filter_map(|(table, key, _)| self.attempt.large(*table, key)).max() else {
            return Delegation::NotNeeded;
        };
        if command.splitting == Splitting::SumByKey && args.len() > 2 {
            return Delegation::ByKey;
        }
        let to = to.clone();
        let answer = self.wait(async |attempt| delegate(attempt, caller, to, &rows, args).await);
        Delegation::Done(answer.unwrap_or_else(|refusal| refusal))
    }
}

async fn delegate(
    attempt: &mut Attempt<'static>,
    caller: &Caller,
    to: Destination,
    rows: &[WantedRow],
    args: Args<'_>,
) -> Result<Answer, Interruption> {
    let effects = postcard::to_vec(&attempt.effects(rows, 0)?).map_err(malformed)?;
    let words = [DELEGATED, &effects].into_iter().chain(args.iter()).collect();
    let (_, answer) =
        caller.host.catalog.router().call(CommandCall::new(caller.clone(), to, vec![words], true)).await?;
    match decoded(&answer) {
        Reply::Bulk(bytes) => {
            let Delegated { reply, effects } = postcard::from_bytes(&bytes).map_err(malformed)?;
            attempt.merge(&effects)?;
            Ok(Answer::Encoded(reply.into_vec()))
        }
        _ if answer.is_null() => Err(TableError::Conflict.into()),
        _ => Err(Interruption::Refused(answer)),
    }
}

/// Runs a [`DELEGATED`] command.
pub(super) async fn serve(caller: Caller, request: ArgsBuf) -> Answer {
    match run(&caller, request.as_args()).await {
        Ok(reply) => Reply::Bulk(reply).into(),
        Err(TableError::Conflict) => Answer::NULL,
        Err(cause) => Answer::refused(&cause),
    }
}

async fn run(caller: &Caller, request: Args<'_>) -> Result<Vec<u8>, TableError> {
    let (host, base, args) = (&caller.host, caller.cross_group_context(), request.skip(2));
    let command = if args.name() == START_IDS.name.as_bytes() { Some(&START_IDS) } else { find(args.name()) };
    let command = command.ok_or_else(|| malformed("unknown command"))?;
    let mut commit = PendingCommit::new(Attempt::across_groups(host.catalog.clone(), Turn::default())?);
    let wanted = commit.rows_of(
        &Context { is_cross_group: true, ..Context::new(host, &base.database) },
        command,
        args,
    )?;
    let wanted =
        Vec::from_iter(wanted.into_iter().flatten().map(|(table, key, _)| (table, key, Extent::Whole)));
    commit.attempt.fetch(wanted.clone()).await?;
    commit.attempt.merge(&postcard::from_bytes(request.get(1).unwrap_or_default()).map_err(malformed)?)?;
    let (earlier, mut workspace) = (commit.attempt.ops().len(), Workspace::new(host, &base, commit));
    let reply = workspace.run_allowed(command, args).to_bytes(caller.version).into();
    let commit = workspace.into_commit();
    if commit.interruption.is_some() {
        return Err(TableError::Conflict);
    }
    postcard::to_vec(&Delegated { reply, effects: commit.attempt.effects(&wanted, earlier)? })
        .map_err(malformed)
}

fn malformed(cause: impl std::fmt::Display) -> TableError {
    TableError::Aborted(format!("cannot pass one of its commands to another node: {cause}"))
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Delegated>("delegated");
    }
}
