//! Runs a sequence of commands as one commit, for a script or a transaction that contains scripts.
//!
//! Each command runs immediately on an overlay. The commit succeeds if the rows that were read are unchanged;
//! otherwise the whole sequence runs again (optimistic concurrency control).

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use mnemon_channels::Kind;
use mnemon_script::{ScriptError, Stop};
use mnemon_store::memory::Reservation;
use mnemon_store::{Check, CommitResult, KeyEvent, Op, Row};
use mnemon_table::diagnostics::PendingAudit;
use mnemon_table::{Committing, Rejection, Table, TableError};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::runtime::Handle;

use super::call::{BYTES_MAX, Observation, Trial};
use super::pending_commit::{PendingCommit, PlanRunner};
use super::run::{MAX_RUN_TIME, refused, run_in};
use super::used_keys::UsedKeys;
use super::{reach, reply, sequence};
use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::connection::pong;
use crate::command::entry::fits;
use crate::command::script::{ScriptCall, parse_script_call};
use crate::command::stream::read::timeout_index;
use crate::command::timeout::blocking_timeout;
use crate::command::{Command, Context, Family, Plan, Run, find, flag};
use crate::error_reply;
use crate::executor::{Executor, ScriptContext};
use crate::failure::unavailability;
use crate::host::Host;
use crate::protocol::{Args, ArgsBuf, Version};
use crate::routing::{Caller, Delegation};

pub(super) const NOT_ALLOWED: Answer = Answer::error("ERR This Redis command is not allowed from script");
const NO_WRITES: Answer = Answer::error("ERR Write commands are not allowed from read-only scripts.");
const TOO_LARGE: Answer =
    Answer::error("TOOLARGE the script or transaction writes more than 1 GiB; split it into smaller ones");

/// Maximum total bytes that the commands may write. The writes are buffered until the commit.
const MAX_WRITE_BYTES: usize = 1 << 30;
/// The maximum size of a script's reply in the log.
pub(crate) const STORED_REPLY_BYTES: usize = 64 << 10;
/// Likewise for a command such as a pop, whose reply may be the only copy of an element.
const STORED_ELEMENT_BYTES: usize = 64 << 20;

/// Runs commands on behalf of a client and collects their effects.
pub(crate) struct Workspace<'h> {
    host: &'h Arc<Host>,
    base: &'h ScriptContext<'h>,
    database: Cow<'h, Arc<Table>>,
    /// Created for commands that need an executor, and to check the permissions of restricted users.
    executor: Option<Box<Executor>>,
    commit: PendingCommit,
    /// The number of writes that `commit` had from other workspaces.
    earlier_writes: usize,
    /// Messages to publish once the commit succeeds.
    messages: Messages,
    /// The keys of the running script, if its caller has asked for them.
    pub(super) used_keys: Option<Box<UsedKeys>>,
    /// The protocol version of the current command's reply.
    version: Version,
    /// Total size of the write commands.
    bytes: usize,
    /// The maximum size of the reply in a receipt.
    stored_reply_bytes: usize,

    /// A local database that a tracked call has selected.
    local_database: Option<String>,
    /// Whether the commands come from a script, in which some are not allowed.
    pub(crate) is_script: bool,
    pub(crate) may_write: bool,
    /// Whether slow work would delay other clients, as on an I/O thread or a leader.
    pub(crate) must_be_quick: bool,
    /// Whether a command or script must run again, on its own thread and without others.
    pub(crate) is_too_slow: bool,
    /// Whether the commands are a [call](super::call).
    pub(super) is_on_leader: bool,
    /// Whether a command concerns the node or a whole database, which rules out a call.
    has_keyless_command: bool,
}

impl<'h> Workspace<'h> {
    /// Creates a workspace that sees the effects in `commit`, and adds its own.
    #[inline]
    pub(crate) fn new(host: &'h Arc<Host>, base: &'h ScriptContext<'h>, commit: PendingCommit) -> Self {
        Self {
            earlier_writes: commit.attempt.ops().len(),
            commit,
            host,
            base,
            database: Cow::Borrowed(&base.database),
            executor: None,
            messages: Messages::default(),
            used_keys: None,
            version: base.version,
            bytes: 0,
            stored_reply_bytes: STORED_REPLY_BYTES,
            local_database: None,
            is_script: false,
            may_write: true,
            must_be_quick: false,
            is_too_slow: false,
            is_on_leader: false,
            has_keyless_command: false,
        }
    }

    pub(super) fn host(&self) -> &'h Host {
        self.host
    }

    fn executor(&mut self) -> &mut Executor {
        let (host, base) = (self.host, self.base);
        self.executor.get_or_insert_with(|| Box::new(Executor::from_script_context(host, base)))
    }

    /// The number of the selected database.
    pub(crate) fn selected(&self) -> usize {
        self.executor.as_ref().map_or(self.base.number, |executor| executor.number)
    }

    /// Reselects a previously selected database.
    pub(crate) fn return_to(&mut self, number: usize) {
        if number != self.selected() {
            self.executor().select(number);
            self.follow_selection();
        }
    }

    fn follow_selection(&mut self) {
        self.database = if self.selected() == self.base.number {
            // This may be a partition, which a lookup by number does not find.
            Cow::Owned(Arc::clone(&self.base.database))
        } else if self.commit.is_across_groups() {
            Cow::Owned(self.host.catalog.directory().cross_group_database(self.selected()))
        } else {
            Cow::Owned(self.executor().database.clone())
        };
        if self.may_lag() {
            self.commit.attempt.validate_every_read();
        }
        // The sender may mean its own local database.
        if self.base.tracked.is_some() && !self.database.is_shared() {
            self.local_database = Some(self.database.name());
        }
    }

    /// Whether the selected database has had no read barrier. Only the first one has.
    fn may_lag(&self) -> bool {
        !self.database.answers_at_once() && self.database.id() != self.base.database.id()
    }

    /// The read barrier of a command such as `KEYS`, which may be validated on this replica alone.
    fn catch_up_with_selected(&mut self) -> Result<(), Answer> {
        if (self.may_lag() || self.database.is_locked_by_writer(None)) && self.may_take_long() {
            let barrier = async {
                self.database.caught_up().await?;
                self.database.await_writers(None).await
            };
            mnemon_platform::block_on(&Handle::current(), barrier)
                .map_err(|error| error_reply::from_table_error(&error))?;
        }
        Ok(())
    }

    fn plan_runner(&mut self) -> PlanRunner<'_> {
        let Self { host, base, database, commit, .. } = self;
        PlanRunner { catalog: &host.catalog, database, partition: base.reach.as_deref(), commit }
    }

    /// Runs a command.
    pub(crate) fn run(&mut self, args: Args<'_>) -> Answer {
        let Some(command) = find(args.name()) else {
            return Answer::error("ERR Unknown Redis command called from script");
        };
        if !command.takes(args.len()) {
            return Answer::error("ERR Wrong number of args calling Redis command from script");
        }
        if !command.subcommands.is_empty()
            && let Some(name) = args.get(1)
        {
            match command.subcommand(name) {
                None => return Answer::error("ERR Unknown Redis command called from script"),
                Some(sub) if !fits(sub.arity, args.len()) => {
                    return Answer::error("ERR Wrong number of args calling Redis command from script");
                }
                Some(_) => {}
            }
        }
        if !command.has_keys() && !matches!(command.name, "time" | "ping" | "publish" | "spublish") {
            self.has_keyless_command = true;
            if self.is_on_leader {
                return NOT_ALLOWED;
            }
        }
        self.forbidden(command, args).unwrap_or_else(|| {
            if self.is_script && command.has(flag::AUDITED) {
                // The commit comes later, and may fail.
                let what = crate::client::auditing::describe(command, args, self.selected());
                PendingAudit::begin(&self.host.catalog, self.base.user.name(), "a script", what)
                    .end("started");
            }
            if self.used_keys.is_some() {
                command
                    .key_indexes(args)
                    .for_each(|index| self.record_use(arg(args, index), command.may_write()));
            }
            self.run_allowed(command, args)
        })
    }

    fn record_use(&mut self, key: &[u8], is_written: bool) {
        let database = self.selected();
        if let Some(used) = &mut self.used_keys {
            used.add(database, key, is_written);
        }
    }

    /// Runs a command that its executor has already admitted and found to be a plan on the selected database.
    pub(crate) fn run_planned(&mut self, args: Args<'_>) -> Answer {
        let Some(Run::Data(plan)) = find(args.name()).map(|command| &command.run) else { return NOT_ALLOWED };
        self.bytes += args.extent();
        self.stored_reply_bytes = STORED_ELEMENT_BYTES;
        let plan = plan(&Context::new(self.host, &self.database), args);
        self.plan_runner().run_plan(plan, args)
    }

    /// Runs a command whose arity and permissions have been checked.
    pub(crate) fn run_allowed(&mut self, command: &'static Command, args: Args<'_>) -> Answer {
        let answer = self.dispatch(command, args);
        let context = Context {
            is_cross_group: self.commit.is_across_groups(),
            ..Context::new(self.host, &self.database)
        };
        if let Some(cause) = unavailability(&answer, command, args, &context) {
            if self.commit.is_across_groups() {
                return self.commit.interrupt(cause);
            }
            self.commit.unavailable = Some(Box::new(cause));
        }
        answer
    }

    fn dispatch(&mut self, command: &'static Command, args: Args<'_>) -> Answer {
        if let Err(refusal) = blocking_timeout(command, args) {
            return refusal;
        }
        if self.host.catalog.has_remote_tables()
            && !self.commit.is_across_groups()
            && let Err((refusal, table)) =
                reach::check(&self.host.catalog, self.base, (command, args), self.selected())
        {
            match table.as_deref().map(|table| self.host.catalog.directory().check_transactional(table)) {
                Some(Ok(())) => self.commit.out_of_reach = self.commit.out_of_reach.take().or(table),
                None | Some(Err(TableError::CrossGroup(_))) => {}
                Some(Err(cause)) => {
                    let refusal = Answer::refused(&cause);
                    self.commit.unavailable = Some(Box::new(cause));
                    return refusal;
                }
            }
            return refusal;
        }
        if command.has(flag::WRITE) {
            self.bytes = self.bytes.saturating_add(args.iter().map(<[u8]>::len).sum());
            if self.bytes > MAX_WRITE_BYTES {
                return TOO_LARGE;
            }
        }
        match command.run {
            Run::Data(plan) if self.commit.is_across_groups() => {
                self.run_on_fetched_rows(command, plan, args)
            }
            Run::Data(_)
                if !command.has_keys()
                    && let Err(refusal) = self.catch_up_with_selected() =>
            {
                refusal
            }
            Run::Data(plan) => {
                let plan = plan(&Context::new(self.host, &self.database), args);
                self.plan_runner().run_plan(plan, args)
            }
            Run::Client(_) if command.name == "ping" => pong(args),
            Run::Executor(run)
                if !self.is_script
                    || matches!(command.name, "echo" | "select" | "info" | "command" | "pubsub") =>
            {
                let answer = run(self.executor(), args);
                if command.name == "select" {
                    self.follow_selection();
                }
                answer
            }
            Run::Host(_) if matches!(command.name, "publish" | "spublish") => {
                let (channel, text) = (ByteBuf::from(arg(args, 1)), ByteBuf::from(arg(args, 2)));
                let message = Message { is_shard: command.name == "spublish", channel, text };
                let kind = message.kind();
                self.messages.0.push(message);
                Answer::Int(
                    i64::try_from(self.host.channels().receivers_on_all_nodes(kind, arg(args, 1)))
                        .unwrap_or(i64::MAX),
                )
            }
            Run::Host(run) if !self.is_script || matches!(command.name, "time" | "lolwut") => {
                run(self.host, args)
            }
            // This is `WAIT`, which does not block inside a transaction.
            Run::Schema(change) if !self.is_script => {
                change(&Context::new(self.host, &self.database), args).err().unwrap_or(Answer::ZERO)
            }
            Run::Stepwise(run) => run(self, args),
            _ => NOT_ALLOWED,
        }
    }

    fn caller(&self) -> Caller {
        Caller { database: self.selected(), version: self.version, ..self.base.caller(self.host) }
    }

    fn run_on_fetched_rows<'a>(
        &mut self,
        command: &'static Command,
        plan: fn(&Context<'_>, Args<'a>) -> Plan<'a>,
        args: Args<'a>,
    ) -> Answer {
        let caller = self.caller();
        let context = Context { is_cross_group: true, ..Context::new(self.host, &self.database) };
        let delegated = self.commit.delegate_if_large(&caller, &context, command, args);
        let plan = match (delegated, plan(&context, args)) {
            (Delegation::ByKey, _) => None,
            (Delegation::Done(answer), _) => Some(answer.into()),
            (Delegation::NotNeeded, Plan::Query(request)) => {
                Some(self.commit.query(&caller, *request, command, args).into())
            }
            (Delegation::NotNeeded, plan) => Some(plan),
        };
        match plan {
            Some(plan) => self.plan_runner().run_plan(plan, args),
            None => self.sum_by_key(command, args),
        }
    }

    /// Runs a command such as `DEL` on each of its keys, and adds up the replies.
    fn sum_by_key(&mut self, command: &'static Command, args: Args<'_>) -> Answer {
        let mut sum = 0;
        for key in args.skip(1).iter() {
            let answer = self.run_allowed(command, ArgsBuf::from_iter([args.name(), key]).as_args());
            let mnemon_script::Value::Int(count) = reply::value_of(answer.clone(), self.version) else {
                return answer;
            };
            sum += count;
        }
        Answer::Int(sum)
    }

    /// Runs a script among other commands.
    ///
    /// # Errors
    /// The reply for a script that was stopped. Its writes are incomplete, so the transaction must not commit.
    pub(crate) fn run_script(&mut self, args: Args<'_>, within: Duration) -> Result<Answer, Answer> {
        if sequence::is_sequence(args) {
            return sequence::run(self, args, within);
        }
        parse_script_call(self.host, args).map_or_else(Ok, |call| self.run_call(&call, args, within))
    }

    /// Like `run_script`, for a script that has been looked up.
    pub(super) fn run_call(
        &mut self,
        call: &ScriptCall,
        args: Args<'_>,
        within: Duration,
    ) -> Result<Answer, Answer> {
        let selected = self.selected();
        let answer = run_in(&self.host.scripts, call, args, within, self);
        self.is_too_slow |=
            within < MAX_RUN_TIME && matches!(answer, Err(ScriptError::Stopped(Stop::TimedOut)));
        let is_whole = matches!(answer, Ok(_) | Err(ScriptError::Raised(_)));
        let answer = answer.map_or_else(refused, reply::answer_of);
        (self.is_script, self.may_write, self.version) = (false, true, self.base.version);
        self.return_to(selected);
        if is_whole { Ok(answer) } else { Err(answer) }
    }

    /// Whether a slow command may continue. If not, it is restarted on a blocking thread.
    pub(crate) fn may_take_long(&mut self) -> bool {
        self.is_too_slow |= self.must_be_quick;
        !self.must_be_quick
    }

    /// Whether there is anything to commit.
    pub(crate) fn has_written(&self) -> bool {
        self.commit.attempt.ops().len() > self.earlier_writes
    }

    /// Whether the commands have only used keys that are within reach.
    pub(super) fn is_confined(&self) -> bool {
        !self.has_keyless_command && self.commit.out_of_reach.is_none() && self.commit.unavailable.is_none()
    }

    /// Whether the result depends on a commit, and the leader could produce it instead.
    pub(super) fn observe(&self, trial: Trial) -> Observation {
        let attempt = &self.commit.attempt;
        if !attempt.needs_commit() {
            Observation::NoWrite
        } else if self.is_confined()
            && self.bytes <= BYTES_MAX
            && trial.suits_leader(attempt, &self.base.database)
        {
            Observation::SuitsLeader
        } else {
            Observation::Unfit
        }
    }

    pub(super) fn written_bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn into_commit(self) -> PendingCommit {
        self.commit
    }

    /// The row under a key of the selected database.
    ///
    /// # Errors
    /// Returns the error reply for the client.
    pub(crate) fn read(&mut self, key: &[u8]) -> Result<Option<Row>, Answer> {
        self.record_use(key, false);
        let mut runner = self.plan_runner();
        runner.row(runner.database, key)
    }

    /// Reserves memory for values that a command is about to build.
    ///
    /// # Errors
    /// Returns the error reply for the client.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<Reservation, Answer> {
        crate::memory::reserve(&self.database, bytes)
    }

    /// Changes a row of the selected database, with the given keyspace event.
    ///
    /// # Errors
    /// Returns the error reply for the client.
    pub(crate) fn write(&mut self, event: KeyEvent, op: Op<'_>) -> Result<(), Answer> {
        let op = self.database.with_event(event, op);
        let mut runner = self.plan_runner();
        runner.apply(runner.database, op)?.map(drop).map_err(error_reply::from_string_error)
    }

    fn forbidden(&mut self, command: &Command, args: Args<'_>) -> Option<Answer> {
        let is_table = command.family == Family::Table;
        if self.is_script && (command.has(flag::NOSCRIPT) || is_table) {
            return Some(NOT_ALLOWED);
        }
        if !self.may_write && (command.has(flag::WRITE) || matches!(command.name, "publish" | "spublish")) {
            return Some(NO_WRITES);
        }
        if self.is_script && matches!(command.name, "xread" | "xreadgroup") && timeout_index(args).is_some() {
            let text = " command is not allowed with BLOCK option from scripts";
            return Some(error_reply::with_quoted_input("ERR ", args.name(), text));
        }
        // As in Redis, a script that has begun to write may finish, because its earlier writes would be committed.
        if command.has(flag::DENYOOM)
            && self.bytes == 0
            && let Some(refusal) = self.host.oom_error()
        {
            return Some(refusal);
        }
        let selected = self.selected();
        if self.base.user.may_do_everything() {
            None
        } else {
            self.executor().forbidden(command, args, selected)
        }
    }

    /// Commits if all rows that were read are unchanged and the checks in `further` pass. `reply` returns the
    /// client's reply, for the receipt of a tracked call.
    pub(crate) fn submit(
        &mut self,
        mut further: Vec<Check<'_>>,
        reply: impl FnOnce() -> Answer,
    ) -> Committing {
        match self.conclude(reply) {
            Ok(receipt) => further.extend(receipt),
            Err(cause) => return CommitResult::Ready(Err(Rejection::failed(cause))),
        }
        self.commit.attempt.commit(&self.host.catalog, further).applied()
    }

    /// Checks that the effects may be committed, and returns the check that leaves the receipt of a tracked call.
    pub(super) fn conclude<'c>(
        &mut self,
        reply: impl FnOnce() -> Answer,
    ) -> Result<Option<Check<'c>>, TableError> {
        // The commands may have failed because the partition has left this node. The router can repeat them.
        if self.base.database.is_remote() || self.base.has_left_receipts() {
            return Err(TableError::Transforming(self.base.database.name()));
        }
        if let Some(table) = self.local_database.take() {
            return Err(TableError::CrossGroup(table));
        }
        if let Some(table) = self.commit.out_of_reach.take()
            && self.base.may_cross_groups(self.host)
            && self.host.catalog.directory().is_transactional(&table)
        {
            return Err(TableError::CrossGroup(table));
        }
        match self.commit.unavailable.take() {
            _ if !self.has_written() && self.messages.is_empty() => Ok(None),
            Some(cause) => Err(*cause),
            None => Ok(self
                .base
                .tracked
                .map(|call| call.check_with_reply(&reply(), self.base.version, self.stored_reply_bytes))),
        }
    }

    /// Takes the messages to publish once the commit succeeds.
    pub(crate) fn take_messages(&mut self) -> Messages {
        std::mem::take(&mut self.messages)
    }
}

/// Messages that wait for a commit.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Messages(Vec<Message>);

#[derive(Serialize, Deserialize)]
struct Message {
    is_shard: bool,
    channel: ByteBuf,
    text: ByteBuf,
}

impl Message {
    fn kind(&self) -> Kind {
        if self.is_shard { Kind::Shard } else { Kind::Channel }
    }
}

impl Messages {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn publish(self, host: &Host) {
        for message in self.0 {
            host.channels().publish(message.kind(), &message.channel, &message.text);
        }
    }
}

impl mnemon_script::Calls for Workspace<'_> {
    fn call(&mut self, words: &mnemon_script::Words, version: u8) -> mnemon_script::Value {
        let version = if version == 3 { Version::Resp3 } else { Version::Resp2 };
        self.version = version;
        let (bytes, ends) = words.parts();
        reply::value_of(Args::between(bytes, ends, |args| self.run(args)), version)
    }

    fn log(&mut self, level: u8, text: &str) {
        match level {
            0 => tracing::debug!(target: "mnemon::script", "{text}"),
            1 | 2 => tracing::info!(target: "mnemon::script", "{text}"),
            _ => tracing::warn!(target: "mnemon::script", "{text}"),
        }
    }
}
