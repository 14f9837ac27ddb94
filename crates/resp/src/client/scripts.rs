//! Runs a client's scripts, alone and in transactions.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use mnemon_table::{Committing, Rejection, Retried, Table, TableError, Turn, retry};

use super::batching::Batchable;
use super::exec::Queue;
use super::watching::Watches;
use super::{Client, Execution, TrackedCall};
use crate::answer::Answer;
use crate::command::{self, Command, Family};
use crate::error_reply;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Reply, Version};
use crate::routing::{Caller, RoutedTransaction};
use crate::script::pending_commit::PendingCommit;
use crate::script::run::{MAX_RUN_TIME, Run, Work, on_script_thread};
use crate::script::workspace::{Messages, Workspace};
use crate::users::User;

/// The user and database for commands that a script or transaction runs on a client's behalf.
pub(crate) struct ScriptContext<'s> {
    pub(crate) user: Cow<'s, Arc<User>>,
    pub(crate) number: usize,
    pub(crate) database: Cow<'s, Arc<Table>>,
    /// The partition to which keys are restricted.
    pub(crate) reach: Option<String>,
    pub(crate) version: Version,
    pub(crate) speaks_cluster: bool,
    pub(crate) tracked: Option<TrackedCall>,
}

impl ScriptContext<'_> {
    pub(crate) fn caller(&self, host: &Arc<Host>) -> Caller {
        let Self { number: database, version, speaks_cluster, .. } = *self;
        Caller { host: host.clone(), user: Arc::clone(&self.user), database, version, speaks_cluster }
    }

    /// Whether the rows have left the group in which the sender would look for the call's receipt.
    pub(crate) fn has_left_receipts(&self) -> bool {
        let id = self.database.id();
        // A database has the same number in every group.
        let is_destination = |call: TrackedCall| self.reach.is_some() || call.table.number() == id.number();
        self.tracked.is_some_and(|call| is_destination(call) && call.table.slot() != id.slot())
    }

    /// Whether commands that turn out to need other groups may run again as a transaction over all of them.
    pub(crate) fn may_cross_groups(&self, host: &Host) -> bool {
        !self.speaks_cluster && host.catalog.is_in_cluster()
    }

    /// Whether this node runs that transaction. The sender of a tracked call does so itself, to know its outcome.
    pub(crate) fn may_coordinate(&self, host: &Host) -> bool {
        self.tracked.is_none() && self.may_cross_groups(host)
    }

    /// Whether the database's replica has left this node, and no caller will route the commands elsewhere.
    pub(crate) fn has_lost_replica(&self, host: &Host) -> bool {
        self.tracked.is_none()
            && self.reach.is_none()
            && host.catalog.directory().remote_group(&self.database.name()).is_some()
    }

    pub(crate) fn into_owned(self) -> ScriptContext<'static> {
        let Self { user, number, database, reach, version, speaks_cluster, tracked } = self;
        let (user, database) = (Cow::Owned(user.into_owned()), Cow::Owned(database.into_owned()));
        ScriptContext { user, number, database, reach, version, speaks_cluster, tracked }
    }
}

impl Client {
    fn base(&self) -> ScriptContext<'_> {
        ScriptContext {
            user: Cow::Borrowed(self.script_user.as_ref().unwrap_or(&self.user)),
            number: self.number,
            database: Cow::Borrowed(&self.database),
            reach: self
                .host
                .catalog
                .has_remote_tables()
                .then(|| self.database.name())
                .filter(|name| mnemon_table::partition_number(name).is_some()),
            version: self.version,
            speaks_cluster: self.speaks_cluster,
            tracked: self.tracked,
        }
    }

    /// A client with the user and database from `base`.
    pub(crate) fn from_script_context(host: &Arc<Host>, base: &ScriptContext<'_>) -> Self {
        let mut client = Self::forwarded(host, base.number, base.version);
        client.user = Arc::clone(&base.user);
        client.database = Arc::clone(&base.database);
        client
    }

    /// Runs a script as the caller's own client would.
    pub(crate) async fn run_detached(caller: &Caller, command: &'static Command, args: Args<'_>) -> Answer {
        let mut client = Self::forwarded(&caller.host, caller.database, caller.version);
        (client.user, client.speaks_cluster) = (caller.user.clone(), caller.speaks_cluster);
        client.start_with(|client| client.run_anywhere(command, args)).await.await
    }

    pub(crate) fn database(&self) -> &Arc<Table> {
        &self.database
    }

    /// Runs work that reads and writes in steps.
    pub(crate) fn run_steps(&mut self, work: Work, args: Args<'_>) -> Execution {
        // Check availability before the script starts. A failure inside it would be an ordinary script error,
        // which the forwarding node cannot retry on another replica.
        if self.serves_node
            && let Err(refused) = self.database.check_open()
        {
            return Execution::Done(error_reply::from_table_error(&refused));
        }
        self.touched = true;
        let mut batchable = Batchable::of(self, args, |command| work.may_write(command));
        if let Some(batchable) = batchable.take_if(|batchable| batchable.belongs_elsewhere(self)) {
            return Execution::Later(batchable.run_elsewhere(self, work));
        }
        if !self.database.answers_at_once()
            && let Some(behind) = self.catch_up(&self.database.clone())
        {
            return behind;
        }
        if let Some(batchable) = batchable {
            return Execution::Later(batchable.run_here(self, work));
        }
        let now_ms = self.cached_clock.now_ms(&self.database);
        match self.run_of(work).start(args, now_ms) {
            Ok(answer) => Execution::Done(answer),
            Err(answering) => Execution::Later(answering),
        }
    }

    pub(super) fn run_of(&self, work: Work) -> Run<'_> {
        Run { host: Cow::Borrowed(&self.host), base: self.base(), work }
    }

    /// `EXEC` for a transaction with scripts. All its commands run in sequence, as if they were one script.
    pub(super) fn exec_with_scripts(&mut self, queue: Box<Queue>, watches: Watches) -> Execution {
        if queue.commands.iter().any(|(command, _)| command.family == Family::Table) {
            let text = "ERR a transaction cannot contain both scripts and T. commands (SORT, PFADD and PFMERGE \
                        count as scripts); nothing was applied";
            return Execution::Done(Answer::error(text));
        }
        let base = self.base().into_owned();
        let is_refused = self.save_rollback_state(&queue);
        if watches.have_changed_here(&self.host) {
            return Execution::Done(Reply::NullArray.into());
        }
        // Run commands that act on the client now, because the future that runs the transaction cannot
        // borrow the client.
        let is_script = |(command, _): &(&Command, ArgsBuf)| matches!(command.run, command::Run::Script(_));
        let scripts_end = queue.commands.iter().rposition(is_script).unwrap_or(0);
        let mut own = |(place, (command, args)): (usize, &(&Command, ArgsBuf))| match command.run {
            command::Run::Client(run) => Step::Answered(run(self, args.as_args())),
            command::Run::Host(_) if command.family == Family::PubSub => Step::InWorkspace,
            // Run `SCRIPT LOAD` and similar commands now, because a later script in the transaction may
            // depend on them.
            command::Run::Host(run) if place < scripts_end => Step::Answered(run(&self.host, args.as_args())),
            command::Run::Host(run) => Step::AfterCommit(run),
            _ => Step::InWorkspace,
        };
        let steps = queue.commands.iter().enumerate().map(&mut own).collect();
        let transaction = ScriptTransaction { host: self.host.clone(), base, queue, steps, watches };
        Execution::Later(Box::pin(async move {
            let answer = Arc::new(transaction).run().await;
            answer.unwrap_or_else(|refusal| {
                is_refused.store(true, Ordering::SeqCst);
                refusal
            })
        }))
    }
}

/// The phase in which a queued command runs, in a transaction that contains scripts.
enum Step {
    /// The command has already run, and its reply is reused for all attempts.
    Answered(Answer),
    InWorkspace,
    AfterCommit(fn(&Host, Args<'_>) -> Answer),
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
            TableError::Transforming(_) if self.base.has_lost_replica(&self.host) => {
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
                Step::InWorkspace if matches!(command.run, command::Run::Script(_)) => {
                    workspace.run_script(args, MAX_RUN_TIME)?
                }
                Step::InWorkspace => workspace.run(args),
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
            if matches!(self.steps[place], Step::InWorkspace) {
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
