//! `EXEC` for a transaction with scripts. All its commands run in sequence, as if they were one script.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use mnemon_table::{Committing, Rejection, Retried, TableError, Turn, retry};

use super::exec::{Block, Step};
use super::watching::Watches;
use super::{Owner, Queue};
use crate::answer::Answer;
use crate::command::{Command, Family, Run};
use crate::error_reply;
use crate::executor::{Execution, ScriptContext};
use crate::host::Host;
use crate::protocol::{ArgsBuf, Reply};
use crate::routing::RoutedTransaction;
use crate::script::pending_commit::PendingCommit;
use crate::script::run::{MAX_RUN_TIME, on_script_thread};
use crate::script::workspace::{Messages, Workspace};

impl Block {
    pub(super) fn run_with_scripts(self, owner: &mut dyn Owner) -> Execution {
        let Self { queue, watches } = self;
        if queue.commands.iter().any(|(command, _)| command.family == Family::Table) {
            let text = "ERR a transaction cannot contain both scripts and T. commands (SORT, PFADD and PFMERGE \
                        count as scripts); nothing was applied";
            return Execution::Done(Answer::error(text));
        }
        let (host, base) = (owner.executor().host.clone(), owner.executor().base().into_owned());
        let is_refused = queue.save_rollback_state(owner);
        if watches.have_changed_here(&host) {
            return Execution::Done(Reply::NullArray.into());
        }
        // Run the owner's commands now, because the future that runs the transaction cannot borrow the owner.
        let is_script = |(command, _): &(&Command, ArgsBuf)| matches!(command.run, Run::Script(_));
        let scripts_end = queue.commands.iter().rposition(is_script).unwrap_or(0);
        let mut own = |(place, (command, args)): (usize, &(&Command, ArgsBuf))| match command.run {
            run if run.needs_owner() => Step::Answered(owner.answer_now(command, args.as_args())),
            Run::Host(_) if command.family == Family::PubSub => Step::InCommit,
            // Run `SCRIPT LOAD` and similar commands now, because a later script in the transaction may
            // depend on them.
            Run::Host(run) if place < scripts_end => Step::Answered(run(&host, args.as_args())),
            Run::Host(run) => Step::AfterCommit(run),
            _ => Step::InCommit,
        };
        let steps = queue.commands.iter().enumerate().map(&mut own).collect();
        let transaction = ScriptTransaction { host, base, queue, steps, watches };
        Execution::Later(Box::pin(async move {
            let answer = Arc::new(transaction).run().await;
            answer.unwrap_or_else(|refusal| {
                is_refused.store(true, Ordering::SeqCst);
                refusal
            })
        }))
    }
}

/// A transaction with scripts.
struct ScriptTransaction {
    host: Arc<Host>,
    base: ScriptContext<'static>,
    queue: Box<Queue>,
    /// The phase of each queued command, in queue order.
    steps: Vec<Step>,
    watches: Watches,
}

impl ScriptTransaction {
    /// Runs the transaction, retrying on conflicts. `Err` holds the reply for a transaction that was not
    /// applied.
    async fn run(self: Arc<Self>) -> Result<Answer, Answer> {
        let database = &self.base.database;
        if !database.answers_at_once() {
            database.caught_up_version().await.map_err(|error| error_reply::from_table_error(&error))?;
        }
        let retried = retry(&self.host.catalog, Turn::default(), Repeating(&self)).await;
        retried.map_err(|cause| Answer::refused(&cause))?
    }

    /// The reply after the commit on this node's replica has failed. The commands may need other nodes.
    async fn continue_elsewhere(
        &self,
        mut answers: Vec<Answer>,
        cause: TableError,
    ) -> Result<Answer, Answer> {
        match cause {
            TableError::CrossGroup(_) if self.base.may_coordinate(&self.host) => {
                self.run_again(&mut answers, RoutedTransaction::run_across_groups).await?;
            }
            TableError::Transforming(_) if self.base.needs_router(&self.host) => {
                self.run_again(&mut answers, |transaction| Box::pin(transaction.run())).await?;
            }
            cause => return Err(Answer::refused(&cause)),
        }
        Ok(self.after_commit(answers))
    }

    /// Runs all commands once.
    fn execute(&self, turn: Turn) -> Result<(Committing, Vec<Answer>, Messages), Answer> {
        let commit = PendingCommit::on_replica(turn, &self.base.database, self.base.database.now_ms());
        let mut workspace = Workspace::new(&self.host, &self.base, commit);
        let mut answers = Vec::with_capacity(self.queue.commands.len());
        for ((command, args), step) in self.queue.commands.iter().zip(&self.steps) {
            let args = args.as_args();
            answers.push(match step {
                Step::AfterCommit(_) => Answer::NULL,
                Step::Answered(own) => {
                    if command.name == "select" {
                        workspace.run(args);
                    }
                    own.clone()
                }
                Step::InCommit if matches!(command.run, Run::Script(_)) => {
                    workspace.run_script(args, MAX_RUN_TIME)?
                }
                Step::InCommit => workspace.run(args),
            });
        }
        let submitted = workspace.submit(self.watches.checks().collect(), || Answer::All(answers.clone()));
        Ok((submitted, answers, workspace.take_messages()))
    }

    /// Runs the workspace's commands again through the router, and replaces their replies.
    async fn run_again(
        &self,
        answers: &mut [Answer],
        run: fn(RoutedTransaction) -> BoxFuture<'static, Result<Vec<Answer>, Answer>>,
    ) -> Result<(), Answer> {
        let tokens = self.watches.tokens()?;
        let (mut transaction, mut places) =
            (RoutedTransaction::new(self.base.caller(&self.host), tokens), Vec::new());
        for (place, (command, args, database)) in self.queue.with_databases(self.base.number).enumerate() {
            if matches!(self.steps[place], Step::InCommit) {
                transaction.push(command, args, database);
                places.push(place);
            }
        }
        for (place, answer) in places.into_iter().zip(run(transaction).await?) {
            answers[place] = answer;
        }
        Ok(())
    }

    fn after_commit(&self, mut answers: Vec<Answer>) -> Answer {
        for ((answer, step), (_, args)) in answers.iter_mut().zip(&self.steps).zip(&self.queue.commands) {
            if let Step::AfterCommit(run) = step {
                *answer = run(&self.host, args.as_args());
            }
        }
        Answer::All(answers)
    }
}

struct Repeating<'t>(&'t Arc<ScriptTransaction>);

impl Retried for Repeating<'_> {
    type Output = Result<Answer, Answer>;

    async fn attempt(&mut self, turn: Turn) -> Result<Self::Output, Rejection> {
        let (this, own) = (self.0, self.0.clone());
        let (submitted, answers, messages) =
            match on_script_thread(&this.host, turn, move |turn| own.execute(turn)).await? {
                Ok(executed) => executed,
                Err(refusal) => return Ok(Err(refusal)),
            };
        Ok(match submitted.await {
            Ok(_) => {
                messages.publish(&this.host);
                Ok(this.after_commit(answers))
            }
            Err(rejection) if rejection.is_conflict() && !this.watches.hold(&this.host).await => {
                Err(Reply::NullArray.into())
            }
            Err(rejection) => this.continue_elsewhere(answers, rejection.unless_conflict()?).await,
        })
    }
}
