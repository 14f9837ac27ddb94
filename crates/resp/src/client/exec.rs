//! `MULTI` and `EXEC`: queues commands and runs them as one commit.
//!
//! `EXEC` plans all queued commands, submits their operations together with the versions of the watched keys,
//! and builds the replies from the outcomes. As in Redis, a failing command does not stop the others.
//! Commands that read before they write, such as `LMOVE`, add the rows they read to the commit's conditions;
//! if only those rows have changed, the transaction is planned again. Queries run after the commit, each
//! against the state at its position in the queue.

mod batch;
mod planner;
mod replay;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mnemon_store::group::MAX_COMMIT_BYTES;
use mnemon_store::{Applied, CommitResult, OpError, Outcome};
use mnemon_table::{Rejection, Retried, Stop, TableError, Turn, retry};

use crate::answer::Answer;
use crate::client::watching::Watches;
use crate::client::{Client, Execution};
use crate::command::{Command, Run, connection, flag, pop_size};
use crate::error_reply;
use crate::long_work::aside;
use crate::protocol::{Args, ArgsBuf, Reply};
use crate::routing::Site;
pub(crate) use batch::{BATCH, Batch};
use planner::{PlannedReply, Planner, Submitted};
pub(crate) use replay::rebuild_reply;

/// Maximum number of commands in a transaction.
const MAX_COMMANDS: usize = 1 << 20;
/// Transactions with at least this many commands take milliseconds, so they run on a blocking thread.
const LONG: usize = 4096;
/// Maximum total argument size of a transaction in bytes.
const MAX_BYTES: usize = 1 << 30;

const QUEUED: Answer = Answer::Static(b"+QUEUED\r\n");

/// A transaction that is being built.
#[derive(Default)]
pub(super) struct Queue {
    pub(super) commands: Vec<(&'static Command, ArgsBuf)>,
    bytes: usize,
    /// The database in which the next command will run, if the queue selects one.
    pub(super) database: Option<usize>,
    /// The first partition or table that the commands use.
    pub(super) site: Site,
    /// Whether a command was rejected, which makes `EXEC` fail.
    has_failed: bool,
}

impl std::fmt::Debug for Queue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queue")
            .field("commands", &self.commands.len())
            .field("spoiled", &self.has_failed)
            .finish()
    }
}

impl Queue {
    /// Whether any queued command acts on the client rather than on data.
    fn has_own_commands(&self) -> bool {
        self.commands.iter().any(|(command, _)| matches!(command.run, Run::Client(_)))
    }
}

impl Client {
    /// `MULTI`. Returns `false` if a transaction is already open.
    pub(crate) fn begin(&mut self) -> bool {
        if self.queue.is_some() {
            return false;
        }
        let site = self.watched_site();
        self.queue = Some(Box::new(Queue { site, ..Queue::default() }));
        self.refresh_state();
        true
    }

    /// Discards the transaction and the watched keys.
    pub(crate) fn discard(&mut self) {
        self.unwatch();
        self.queue = None;
        self.refresh_state();
    }

    /// The database in which the next command will run, including any `SELECT` queued inside `MULTI`.
    pub(crate) fn planned_database(&self) -> usize {
        self.queue.as_ref().and_then(|queue| queue.database).unwrap_or(self.number)
    }

    /// Whether any queued command satisfies a condition. O(queued commands).
    pub(super) fn queues(&self, condition: impl Fn(&Command, Args<'_>) -> bool) -> bool {
        let commands = self.queue.iter().flat_map(|queue| &queue.commands);
        commands.into_iter().any(|(command, args)| condition(command, args.as_args()))
    }

    /// How many commands are queued; `None` outside of `MULTI`.
    pub(crate) fn queued(&self) -> Option<usize> {
        self.queue.as_ref().map(|queue| queue.commands.len())
    }

    /// Marks the transaction as failed because one of its commands was rejected.
    pub(crate) fn fail_transaction(&mut self) {
        if let Some(queue) = &mut self.queue {
            queue.has_failed = true;
        }
    }

    /// Queues a command in the transaction. Returns `None` if it should run now.
    pub(super) fn enqueue(&mut self, command: &'static Command, args: Args<'_>) -> Option<Answer> {
        let queue = self.queue.as_mut()?;
        if (!self.watches.is_empty() || self.watches.routed.is_some())
            && (self.commits_asynchronously || self.host.catalog.has_groups())
            && is_irrevocable(command)
        {
            queue.has_failed = true;
            let name = command.name.to_ascii_uppercase();
            return Some(Answer::failure(format!(
                "ERR {name} is not allowed inside MULTI after WATCH in a cluster; run it before or after the transaction"
            )));
        }
        if command.has(flag::NO_MULTI) {
            queue.has_failed = true;
            let text =
                format!("ERR {} is not allowed inside MULTI; run it before the transaction", command.name);
            return Some(Answer::failure(text.replace(command.name, &command.name.to_ascii_uppercase())));
        }
        if matches!(command.run, Run::Control(_)) {
            return None;
        }
        let bytes: usize = args.iter().map(<[u8]>::len).sum();
        if queue.commands.len() >= MAX_COMMANDS || queue.bytes.saturating_add(bytes) > MAX_BYTES {
            queue.has_failed = true;
            return Some(Answer::error(
                "TOOLARGE the transaction exceeds 1048576 commands or 1 GiB of arguments; split it into \
                 smaller transactions",
            ));
        }
        queue.bytes += bytes;
        if command.name == "select" {
            queue.database = connection::selected(args).ok().or(queue.database);
        }
        queue.commands.push((command, args.to_buf()));
        Some(QUEUED)
    }

    /// `EXEC`
    pub(crate) fn exec(&mut self) -> Execution {
        let Some(queue) = self.queue.take() else {
            return Execution::Done(Answer::error("ERR EXEC without MULTI"));
        };
        let watches = std::mem::take(&mut self.watches);
        self.refresh_state();
        if queue.has_failed {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return Execution::Done(Answer::error(text));
        }
        let commands = || {
            queue.with_databases(self.number).map(|(command, args, database)| (command as _, args, database))
        };
        if queue.bytes > MAX_COMMIT_BYTES
            && let Some(refusal) =
                super::commit_size::refusal(&super::context(&self.host, &self.database), commands())
        {
            return Execution::Done(refusal);
        }
        let popped = queue.with_databases(self.number);
        let popped = popped.map(|(command, args, of)| pop_size::popped_bytes(&self.host, command, args, of));
        if let Some(refusal) = pop_size::refusal(&self.host, popped.sum()) {
            return Execution::Done(refusal);
        }
        if self.is_routed(&queue, &watches) {
            return self.exec_routed(queue, &watches);
        }
        if watches.absent_key_was_created(&self.host) {
            return Execution::Done(Reply::NullArray.into());
        }
        self.touched = true;
        if queue.commands.iter().any(|(command, _)| command.run.has_steps()) {
            return self.exec_with_scripts(queue, watches);
        }
        // Client commands must run on the client's thread.
        if queue.commands.len() >= LONG && !queue.has_own_commands() {
            if self.may_cross_groups() && self.uses_several_groups(&queue, &watches) {
                return self.exec_routed(queue, &watches);
            }
            return self.exec_on_blocking_thread(queue, watches);
        }
        let planner = Planner { host: &self.host, database: &self.database, tracked: self.tracked };
        let Submitted { pieces, is_guarded, committing } = planner.submit(&queue, &watches, Turn::default());
        match committing {
            CommitResult::Ready(Ok(applied)) => {
                let pieces = self.run_own_commands(&queue, pieces);
                if pieces.iter().any(PlannedReply::is_slow_query) {
                    return Execution::Later(Box::pin(aside(move || answer_all(&queue, pieces, applied))));
                }
                Execution::Done(answer_all(&queue, pieces, applied))
            }
            CommitResult::Ready(Err(rejection))
                if matches!(rejection.stop(), Stop::Failed(TableError::CrossGroup(_)))
                    && self.may_cross_groups()
                    && self.uses_several_groups(&queue, &watches) =>
            {
                self.exec_routed(queue, &watches)
            }
            CommitResult::Ready(Err(rejection))
                if !(is_guarded && rejection.is_conflict() && self.may_retry(&queue, &watches)) =>
            {
                Execution::Done(refused(&rejection.into_error()))
            }
            committing => {
                let (host, database, tracked) = (self.host.clone(), self.database.clone(), self.tracked);
                // Run the commands that change the client, such as `SELECT`, now, so that the future need not borrow
                // the client. Later commands wait for `EXEC` anyway.
                let is_refused = self.save_rollback_state(&queue);
                let first =
                    Submitted { pieces: self.run_own_commands(&queue, pieces), is_guarded, committing };
                Execution::Later(Box::pin(async move {
                    let planner = Planner { host: &host, database: &database, tracked };
                    exec_later(planner, queue, watches, first).await.unwrap_or_else(|refusal| {
                        is_refused.store(true, Ordering::SeqCst);
                        refusal
                    })
                }))
            }
        }
    }

    /// Whether `EXEC` may run again after a conflict. The client commands run before that, so it must be possible to undo
    /// them if a watched key changes meanwhile.
    fn may_retry(&self, queue: &Queue, watches: &Watches) -> bool {
        let is_undoable = || queue.commands.iter().all(|(command, _)| !is_irrevocable(command));
        watches.is_empty() || is_undoable() && !watches.have_changed_here(&self.host)
    }

    /// Runs a large transaction on a blocking thread, so that it does not delay other clients.
    fn exec_on_blocking_thread(&self, queue: Box<Queue>, watches: Watches) -> Execution {
        let (host, database, tracked) = (self.host.clone(), self.database.clone(), self.tracked);
        Execution::Later(Box::pin(async move {
            let runtime = tokio::runtime::Handle::current();
            let exec = move || {
                let planner = Planner { host: &host, database: &database, tracked };
                let first = planner.submit(&queue, &watches, Turn::default());
                let answer = exec_later(planner, queue, watches, first);
                mnemon_platform::block_on(&runtime, answer).unwrap_or_else(|refusal| refusal)
            };
            aside(exec).await
        }))
    }

    /// Saves the database and client name to restore if the transaction is rejected. Returns the flag that
    /// signals the rejection.
    pub(super) fn save_rollback_state(&mut self, queue: &Queue) -> Arc<AtomicBool> {
        let is_refused = Arc::new(AtomicBool::new(false));
        if queue.has_own_commands() {
            self.return_to = Some((self.number, self.client_handle.name(), is_refused.clone()));
            self.refresh_state();
        }
        is_refused
    }

    /// Restores the database and client name if the last transaction was rejected. Called before the next
    /// command, when the transaction's outcome is known.
    pub(super) fn restore_if_rejected(&mut self) {
        if let Some((number, name, is_refused)) = self.return_to.take() {
            if is_refused.load(Ordering::SeqCst) {
                if number != self.number {
                    self.select(number);
                }
                self.client_handle.set_name(&name);
            }
            self.refresh_state();
        }
    }

    /// Runs the client commands after the transaction has committed.
    fn run_own_commands(&mut self, queue: &Queue, pieces: Vec<PlannedReply>) -> Vec<PlannedReply> {
        let own = |(piece, (_, args)): (PlannedReply, &(_, ArgsBuf))| match piece {
            PlannedReply::Client(run) => PlannedReply::Answered(run(self, args.as_args())),
            other => other,
        };
        pieces.into_iter().zip(&queue.commands).map(own).collect()
    }
}

/// Whether a command changes the connection in a way that [`Client::restore_if_rejected`] cannot undo.
fn is_irrevocable(command: &Command) -> bool {
    matches!(command.name, "hello" | "auth" | "readonly" | "readwrite") || command.name.ends_with("subscribe")
}

/// Completes an `EXEC` whose first commit is in flight or has conflicted. The client commands have already run. `Err`
/// holds the reply for a transaction that was not applied.
async fn exec_later(
    planner: Planner<'_>,
    queue: Box<Queue>,
    watches: Watches,
    first: Submitted,
) -> Result<Answer, Answer> {
    let exec = Exec { planner, queue: &queue, watches: &watches, first: Some(first), pieces: Vec::new() };
    match retry(&planner.host.catalog, Turn::default(), exec).await.map_err(|cause| refused(&cause))? {
        (pieces, applied) if pieces.iter().any(PlannedReply::is_slow_query) => {
            Ok(aside(move || answer_all(&queue, pieces, applied)).await)
        }
        (pieces, applied) => Ok(answer_all(&queue, pieces, applied)),
    }
}

struct Exec<'e> {
    planner: Planner<'e>,
    queue: &'e Queue,
    watches: &'e Watches,
    first: Option<Submitted>,
    /// The replies that the last attempt has planned.
    pieces: Vec<PlannedReply>,
}

impl Retried for Exec<'_> {
    type Output = (Vec<PlannedReply>, Applied);

    async fn attempt(&mut self, turn: Turn) -> Result<Self::Output, Rejection> {
        let Submitted { mut pieces, is_guarded, committing } =
            self.first.take().unwrap_or_else(|| self.planner.submit(self.queue, self.watches, turn));
        for (piece, before) in pieces.iter_mut().zip(std::mem::take(&mut self.pieces)) {
            if matches!(piece, PlannedReply::Client(_)) {
                // A client command must run only once.
                *piece = before;
            }
        }
        let rejection = match committing.await {
            Ok(applied) => return Ok((pieces, applied)),
            Err(rejection) => rejection,
        };
        self.pieces = pieces;
        let is_repeated = is_guarded && rejection.is_conflict() && self.watches.hold(self.planner.host).await;
        Err(if is_repeated { rejection } else { Rejection::failed(rejection.into_error()) })
    }
}

/// The answers to all commands.
fn answer_all(queue: &Queue, pieces: Vec<PlannedReply>, applied: Applied) -> Answer {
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
        // The callers handle these two cases, because they need the client or the commit's snapshot.
        PlannedReply::Client(_) | PlannedReply::Query(..) => Answer::NULL,
    }
}

fn refused(error: &TableError) -> Answer {
    match error {
        TableError::Conflict => Reply::NullArray.into(),
        other => error_reply::from_table_error(other),
    }
}
