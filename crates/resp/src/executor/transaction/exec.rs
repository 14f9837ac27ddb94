//! `EXEC`: runs the queued commands as one commit.
//!
//! `EXEC` plans all queued commands, submits their operations together with the versions of the watched keys,
//! and builds the replies from the outcomes. As in Redis, a failing command does not stop the others.
//! Commands that read before they write, such as `LMOVE`, add the rows they read to the commit's conditions;
//! if only those rows have changed, the transaction is planned again. Queries run after the commit, each
//! against the state at its position in the queue.

use std::sync::atomic::Ordering;

use mnemon_store::group::MAX_COMMIT_BYTES;
use mnemon_store::{Applied, CommitResult, OpError, Outcome};
use mnemon_table::{Again, Rejection, Retried, Stop, TableError, Turn, retry};

use super::planner::{PlannedReply, Planner, Submitted};
use super::watching::Watches;
use super::{Owner, Queue, is_irrevocable};
use crate::answer::Answer;
use crate::command::{Command, pop_size};
use crate::error_reply;
use crate::executor::admission::commit_size;
use crate::executor::{Execution, Executor};
use crate::host::Host;
use crate::long_work::aside;
use crate::protocol::{Args, ArgsBuf, Reply};

/// Transactions with at least this many commands take milliseconds, so they run on a blocking thread.
const LONG: usize = 4096;

/// A complete `MULTI` block.
pub(crate) struct Block {
    pub(super) queue: Box<Queue>,
    pub(super) watches: Watches,
}

/// The phase in which a command runs, in a block that is routed or has scripts.
pub(super) enum Step {
    /// The command has already run, and its reply is reused for all attempts.
    Answered(Answer),
    /// The command is part of the commit.
    InCommit,
    AfterCommit(fn(&Host, Args<'_>) -> Answer),
}

impl Block {
    pub(crate) fn run(self, owner: &mut dyn Owner) -> Execution {
        let (Self { queue, watches }, executor) = (&self, owner.executor());
        let commands = || queue.with_databases(executor.number);
        if queue.bytes > MAX_COMMIT_BYTES
            && let Some(refusal) = commit_size::refusal(&executor.context(), commands())
        {
            return Execution::Done(refusal);
        }
        let popped =
            commands().map(|(command, args, of)| pop_size::popped_bytes(&executor.host, command, args, of));
        if let Some(refusal) = pop_size::refusal(&executor.host, popped.sum()) {
            return Execution::Done(refusal);
        }
        if self.is_routed(executor) {
            return self.run_routed(owner);
        }
        if watches.absent_key_was_created(&executor.host) {
            return Execution::Done(Reply::NullArray.into());
        }
        executor.touched = true;
        if queue.any(|command, _| command.run.has_steps()) {
            return self.run_with_scripts(owner);
        }
        // The owner's commands must run on its thread.
        if queue.commands.len() >= LONG && !queue.any(|command, _| command.run.needs_owner()) {
            if self.needs_two_phase_commit(executor) {
                return self.run_routed(owner);
            }
            return self.run_on_blocking_thread(executor);
        }
        let planner =
            Planner { host: &executor.host, database: &executor.database, tracked: executor.tracked() };
        let Submitted { pieces, is_guarded, committing } = planner.submit(queue, watches, Turn::default());
        let is_routed = executor.serves_node();
        match committing {
            CommitResult::Ready(Ok(applied)) => {
                let pieces = self.run_owner_commands(owner, pieces);
                if pieces.iter().any(PlannedReply::is_slow_query) {
                    return Execution::Later(Box::pin(aside(move || {
                        answer_all(&self.queue, pieces, applied)
                    })));
                }
                Execution::Done(answer_all(queue, pieces, applied))
            }
            CommitResult::Ready(Err(rejection))
                if matches!(rejection.stop(), Stop::Failed(TableError::CrossGroup(_)))
                    && self.needs_two_phase_commit(executor) =>
            {
                self.run_routed(owner)
            }
            CommitResult::Ready(Err(rejection))
                if !(is_transient(&rejection, is_guarded, is_routed) && self.may_retry(&executor.host)) =>
            {
                Execution::Done(refused(&rejection.into_error()))
            }
            committing => {
                let (host, database) = (executor.host.clone(), executor.database.clone());
                let tracked = executor.tracked();
                // Run the owner's commands, such as `SELECT`, now, so that the future need not borrow the owner.
                // Later commands wait for `EXEC` anyway.
                let is_refused = queue.save_rollback_state(owner);
                let first =
                    Submitted { pieces: self.run_owner_commands(owner, pieces), is_guarded, committing };
                Execution::Later(Box::pin(async move {
                    let planner = Planner { host: &host, database: &database, tracked };
                    self.finish(planner, first, is_routed).await.unwrap_or_else(|refusal| {
                        is_refused.store(true, Ordering::SeqCst);
                        refusal
                    })
                }))
            }
        }
    }

    /// Whether `EXEC` may run again after a conflict. The owner's commands run before that, so they must be
    /// reversible in case a watched key changes.
    fn may_retry(&self, host: &Host) -> bool {
        let is_undoable = || !self.queue.any(|command, _| is_irrevocable(command));
        self.watches.is_empty() || is_undoable() && !self.watches.have_changed_here(host)
    }

    /// Runs a large transaction on a blocking thread, so that it does not delay other clients.
    fn run_on_blocking_thread(self, executor: &Executor) -> Execution {
        let (host, database) = (executor.host.clone(), executor.database.clone());
        let (tracked, is_routed) = (executor.tracked(), executor.serves_node());
        Execution::Later(Box::pin(async move {
            let runtime = tokio::runtime::Handle::current();
            let exec = move || {
                let planner = Planner { host: &host, database: &database, tracked };
                let first = planner.submit(&self.queue, &self.watches, Turn::default());
                let answer = self.finish(planner, first, is_routed);
                mnemon_platform::block_on(&runtime, answer).unwrap_or_else(|refusal| refusal)
            };
            aside(exec).await
        }))
    }

    /// Runs the owner's commands after the transaction has committed.
    fn run_owner_commands(&self, owner: &mut dyn Owner, pieces: Vec<PlannedReply>) -> Vec<PlannedReply> {
        let own = |(piece, (command, args)): (PlannedReply, &(&Command, ArgsBuf))| match piece {
            PlannedReply::Owner => PlannedReply::Answered(owner.answer_now(command, args.as_args())),
            other => other,
        };
        pieces.into_iter().zip(&self.queue.commands).map(own).collect()
    }

    /// Completes an `EXEC` whose first commit is in flight or has conflicted. The owner's commands have already run. `Err`
    /// holds the reply for a transaction that was not applied.
    async fn finish(self, planner: Planner<'_>, first: Submitted, is_routed: bool) -> Result<Answer, Answer> {
        let Self { queue, watches } = self;
        let exec = Exec {
            planner,
            queue: &queue,
            watches: &watches,
            first: Some(first),
            pieces: Vec::new(),
            is_routed,
        };
        match retry(&planner.host.catalog, Turn::default(), exec).await.map_err(|cause| refused(&cause))? {
            (pieces, applied) if pieces.iter().any(PlannedReply::is_slow_query) => {
                Ok(aside(move || answer_all(&queue, pieces, applied)).await)
            }
            (pieces, applied) => Ok(answer_all(&queue, pieces, applied)),
        }
    }
}

struct Exec<'e> {
    planner: Planner<'e>,
    queue: &'e Queue,
    watches: &'e Watches,
    first: Option<Submitted>,
    /// The replies that the last attempt has planned.
    pieces: Vec<PlannedReply>,
    is_routed: bool,
}

/// Whether another attempt can overcome a rejection. The fence of a move or a restore may have been set after `EXEC` chose
/// not to use the router, which otherwise waits for its end.
fn is_transient(rejection: &Rejection, is_guarded: bool, is_routed: bool) -> bool {
    is_guarded && rejection.is_conflict()
        || matches!(rejection.stop(), Stop::Again(Again::Locked))
        || !is_routed && matches!(rejection.stop(), Stop::Again(Again::Relocated(_)))
}

impl Retried for Exec<'_> {
    type Output = (Vec<PlannedReply>, Applied);

    async fn attempt(&mut self, turn: Turn) -> Result<Self::Output, Rejection> {
        let Submitted { mut pieces, is_guarded, committing } =
            self.first.take().unwrap_or_else(|| self.planner.submit(self.queue, self.watches, turn));
        for (piece, before) in pieces.iter_mut().zip(std::mem::take(&mut self.pieces)) {
            if matches!(piece, PlannedReply::Owner) {
                // A command of the owner must run only once.
                *piece = before;
            }
        }
        let rejection = match committing.await {
            Ok(applied) => return Ok((pieces, applied)),
            Err(rejection) => rejection,
        };
        self.pieces = pieces;
        let is_repeated = is_transient(&rejection, is_guarded, self.is_routed)
            && self.watches.hold(self.planner.host).await;
        Err(if is_repeated { rejection } else { Rejection::failed(rejection.into_error()) })
    }
}

/// The answers to all commands.
pub(super) fn answer_all(queue: &Queue, pieces: Vec<PlannedReply>, applied: Applied) -> Answer {
    let Applied { mut outcomes, before, .. } = applied;
    let mut outcomes = outcomes.drain(..);
    let mut answers = Vec::with_capacity(pieces.len());
    for ((_, args), piece) in queue.commands.iter().zip(pieces) {
        answers.push(match piece {
            PlannedReply::Query(request, ahead) => request.answer_in_commit(before.as_deref(), ahead),
            other => answer_one(other, args.as_args(), &mut outcomes),
        });
    }
    Answer::All(answers)
}

fn answer_one(
    piece: PlannedReply,
    args: Args<'_>,
    outcomes: &mut impl Iterator<Item = Result<Outcome, OpError>>,
) -> Answer {
    match piece {
        PlannedReply::Answered(answer) => answer,
        PlannedReply::Host(host, run) => run(&host, args),
        PlannedReply::One(table, finish) => match outcomes.next() {
            Some(outcome) => finish(&table, args, outcome),
            None => Answer::NULL,
        },
        PlannedReply::Read(finish) => match outcomes.next() {
            Some(Ok(Outcome::Row(row))) => finish(row),
            _ => Answer::NULL,
        },
        PlannedReply::Many(table, count, finish) => {
            let mut own = outcomes.take(count);
            let answer = finish(&table, args, &mut own);
            own.for_each(drop);
            answer
        }
        // The callers handle these two cases, because they need the owner or the commit's snapshot.
        PlannedReply::Owner | PlannedReply::Query(..) => Answer::NULL,
    }
}

fn refused(error: &TableError) -> Answer {
    match error {
        TableError::Conflict => Reply::NullArray.into(),
        other => error_reply::from_table_error(other),
    }
}
