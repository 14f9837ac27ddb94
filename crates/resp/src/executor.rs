//! Runs commands for a user on a database. It needs no client, so it also serves routers, scripts and operators.
//!
//! Invariants: a single-operation command allocates nothing but its row. Nothing here blocks; work that must wait is
//! returned as a future.

pub(crate) mod admission;
mod local_writes;
mod plans;
mod routing;
mod scripts;
pub(crate) mod transaction;

use std::pin::Pin;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::Either;
use mnemon_store::TableId;
use mnemon_table::{DATABASES, Table};

use crate::answer::Answer;
use crate::command::{Command, Context, Family, Run};
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::{Args, Version};
use crate::routing::{Caller, Order};
use crate::script::run::Work;
use crate::users::User;
pub(crate) use admission::authorization::tables_of;
use local_writes::LocalWrites;
use plans::cached_clock::CachedClock;
pub use plans::freshness::CatchUpFuture;
use plans::freshness::Freshness;
pub(crate) use plans::lookups::Lookups;
pub(crate) use plans::receipts::TrackedCall;
pub(crate) use routing::arrival::{awaited_by, is_first_attempt, with_timeout};
pub(crate) use routing::{OnPartition, Route};
pub(crate) use scripts::ScriptContext;

pub(crate) const NEEDS_CONNECTION: Answer =
    Answer::error("ERR this command needs a dedicated connection; use `mnemon shell`");

/// A pending reply. It does not borrow the client or executor.
pub type PendingReply = Pin<Box<dyn Future<Output = Answer> + Send>>;

/// The reply of a command that has started, which may be ready.
pub(crate) type Started = Either<std::future::Ready<Answer>, PendingReply>;

/// The result of executing a command.
pub enum Execution {
    /// The command has completed.
    Done(Answer),
    /// The reply is pending. Later commands must wait too, so that replies stay in order. Must be awaited inside a tokio
    /// runtime.
    Later(PendingReply),
    /// The reply to a blocking command such as `BLPOP` is pending, and may never arrive. Later commands must
    /// wait too. Await it inside a tokio runtime, and drop it if the client disconnects.
    Waiting(PendingReply),
    /// The command has not run, because this node may be missing rows. Await the future, pass its result to
    /// [`Client::caught_up`](crate::Client::caught_up), and run the command again.
    Behind(CatchUpFuture),
}

impl Execution {
    /// Applies `finish` to the reply, now or when it arrives.
    pub(crate) fn map(self, finish: impl FnOnce(Answer) -> Answer + Send + 'static) -> Self {
        match self {
            Self::Done(answer) => Self::Done(finish(answer)),
            Self::Later(answering) => Self::Later(Box::pin(answering.map(finish))),
            Self::Waiting(answering) => Self::Waiting(Box::pin(answering.map(finish))),
            behind @ Self::Behind(_) => behind,
        }
    }
}

impl std::fmt::Debug for Execution {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Done(answer) => f.debug_tuple("Done").field(answer).finish(),
            Self::Later(_) => f.write_str("Later"),
            Self::Waiting(_) => f.write_str("Waiting"),
            Self::Behind(_) => f.write_str("Behind"),
        }
    }
}

/// The commands of a pipeline whose replies are pending. Only commands of the same kind may join them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InFlight {
    /// Commits on this node's replica of one group, which its log orders.
    Commits {
        first: TableId,
        spans_tables: bool,
    },
    /// Scripts, or commands on a remote table, that will travel together.
    Stretch,
    OnPartitions(Order),
}

/// The kind of Redis server as which a port answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Standalone,
    Cluster,
    Sentinel,
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Standalone => "standalone",
            Self::Cluster => "cluster",
            Self::Sentinel => "sentinel",
        }
    }
}

/// The source of an executor's commands.
#[derive(Debug)]
pub(crate) enum Origin {
    /// The client with this ID.
    Client(u64),
    /// A router. The commands run on this node, and may address table partitions.
    Router {
        /// The user whose permissions apply to scripts. The router has checked all other commands.
        script_user: Arc<User>,
        /// Set if the call's commit must leave a receipt.
        tracked: Option<TrackedCall>,
    },
    /// A script, a background task or an operator.
    Server {
        /// Whether the user may run commands that affect the server or its clients, regardless of table permissions.
        administers: bool,
    },
}

/// Runs commands for a user on a database.
#[derive(Debug)]
pub(crate) struct Executor {
    pub(crate) host: Arc<Host>,
    pub(crate) origin: Origin,
    pub(crate) user: Arc<User>,
    /// The protocol version of the replies that scripts and other nodes encode.
    pub(crate) version: Version,
    pub(crate) mode: Mode,
    /// The number of the selected database. Only [`Self::select`] changes it.
    pub(crate) number: usize,
    /// The selected database, or the partition of it that a command addresses.
    pub(crate) database: Arc<Table>,
    /// Whether the selected database commits asynchronously although this node is in no cluster, as happens in tests.
    pub(crate) commits_asynchronously: bool,
    pub(crate) freshness: Freshness,
    pub(crate) cached_clock: CachedClock,
    pub(crate) lookups: Lookups,
    pub(crate) local_writes: LocalWrites,
    /// Whether a table was accessed whose commits must be durable before replies are sent. The sender resets it.
    pub(crate) touched: bool,
    /// Set if a client's command is in flight, and some later ones may start before its reply arrives.
    pub(crate) in_flight: Option<InFlight>,
}

impl Executor {
    /// An executor for the server's own commands, which run as the `default` user.
    pub(crate) fn new(host: &Arc<Host>, number: usize, version: Version) -> Self {
        let number = number.min(DATABASES - 1);
        let database = host.catalog.database(number).clone();
        Self {
            host: host.clone(),
            origin: Origin::Server { administers: false },
            user: host.users.default_user(),
            version,
            mode: Mode::Standalone,
            number,
            commits_asynchronously: !database.answers_at_once(),
            database,
            freshness: Freshness::default(),
            cached_clock: CachedClock::default(),
            lookups: Lookups::default(),
            local_writes: LocalWrites::default(),
            touched: false,
            in_flight: None,
        }
    }

    /// Prepares for a routed call of `caller`. `partition` replaces the selected database.
    pub(crate) fn begin_call(
        &mut self,
        caller: &Caller,
        partition: Option<Arc<Table>>,
        tracked: Option<TrackedCall>,
    ) {
        self.origin = Origin::Router { script_user: caller.user.clone(), tracked };
        (self.version, self.mode) = (caller.version, caller.mode());
        self.number = caller.database.min(DATABASES - 1);
        self.database = partition.unwrap_or_else(|| self.host.catalog.database(self.number).clone());
        self.commits_asynchronously = !self.database.answers_at_once() || tracked.is_some();
    }

    /// Selects a database; `number` is less than the number of databases.
    pub(crate) fn select(&mut self, number: usize) {
        self.number = number;
        self.database = self.host.catalog.database(number).clone();
        self.commits_asynchronously = !self.database.answers_at_once();
    }

    /// The planning context for the selected database.
    #[inline]
    pub(crate) fn context(&self) -> Context<'_> {
        Context::new(&self.host, &self.database)
    }

    fn serves_node(&self) -> bool {
        matches!(self.origin, Origin::Router { .. })
    }

    fn tracked(&self) -> Option<TrackedCall> {
        if let Origin::Router { tracked, .. } = self.origin { tracked } else { None }
    }

    pub(crate) fn speaks_cluster(&self) -> bool {
        self.mode == Mode::Cluster
    }

    /// Runs one command. A blocking command is tried only once.
    pub(crate) fn execute(&mut self, args: Args<'_>) -> Execution {
        self.admit(args, None).map_or_else(Execution::Done, |command| self.run_admitted(command, args))
    }

    /// Runs one command, and waits for its answer.
    pub(crate) async fn answer(&mut self, args: Args<'_>) -> Answer {
        let answer = self.start_with(|executor| executor.execute(args)).await.await;
        self.freshness.clear();
        answer
    }

    /// Calls `execute`, again after each catch-up that it needs, and returns the command's reply.
    pub(crate) async fn start_with(&mut self, mut execute: impl FnMut(&mut Self) -> Execution) -> Started {
        loop {
            match execute(self) {
                Execution::Done(answer) => return Either::Left(std::future::ready(answer)),
                Execution::Later(answering) | Execution::Waiting(answering) => {
                    return Either::Right(answering);
                }
                Execution::Behind(caught_up) => {
                    let caught_up = caught_up.await;
                    self.freshness.caught_up(caught_up);
                }
            }
        }
    }

    fn run_admitted(&mut self, command: &'static Command, args: Args<'_>) -> Execution {
        if let Some(refusal) =
            self.commit_size_error(command, args).or_else(|| self.pop_size_error(command, args))
        {
            return Execution::Done(refusal);
        }
        if command.waits != 0 && self.defers_forwarded(command, args) {
            return Execution::Done(Answer::NULL);
        }
        self.check_table_names(command, args, None).unwrap_or_else(|| {
            let execution = self.run_anywhere(command, args);
            self.confirm_missing_table(command, &execution).unwrap_or(execution)
        })
    }

    /// Runs a command on this node's data.
    #[inline]
    fn run_here(&mut self, command: &Command, args: Args<'_>) -> Execution {
        match command.run {
            Run::Data(plan) => {
                let context = self.context();
                let (plan, epoch) = (plan(&context, args), context.schema_epoch.get());
                let touched = self.touched;
                let execution = self.run(plan, args, epoch);
                if let Execution::Done(Answer::Failed(
                    Failure::DiscFull | Failure::OutOfMemory | Failure::Rejected(_),
                    _,
                )) = execution
                {
                    // A refusal reveals no data, so send it without waiting for a sync. The disk may have stalled, or
                    // the sync of earlier commits may need disk space that the client frees only after it has
                    // seen this error.
                    self.touched = touched;
                }
                execution
            }
            Run::Executor(run) => Execution::Done(run(self, args)),
            Run::Client(_) | Run::Control(_) => Execution::Done(NEEDS_CONNECTION),
            Run::Host(run) => {
                let answer = run(&self.host, args);
                match (command.family == Family::Scripting).then(|| self.host.scripts.sharing.pending()) {
                    Some(Some(sent)) => Execution::Later(Box::pin(sent.map(|()| answer))),
                    _ => Execution::Done(answer),
                }
            }
            Run::Script(run) => run(self, args),
            Run::Stepwise(run) => self.run_steps(Work::Steps(run), args),
            Run::Schema(change) => {
                let has_local_writes = self.local_writes.has_any(&self.database);
                match change(&Context { has_local_writes, ..self.context() }, args) {
                    Ok(changing) => Execution::Later(changing),
                    Err(refusal) => Execution::Done(refusal),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;
    use mnemon_table::Catalog;

    use super::transaction::Transaction;
    use super::*;
    use crate::host::Settings;
    use crate::protocol::ArgsBuf;

    #[tokio::test]
    async fn a_write_that_meets_the_fence_of_a_local_database_goes_to_the_router() {
        let host = Arc::new(Host::new(Arc::new(Catalog::local(Box::new(SystemClock))), Settings::default()));
        let mut executor = Executor::new(&host, 0, Version::Resp2);
        let end_fence = mnemon_testkit::fence_database(&host.catalog, 0);
        let args = ArgsBuf::from_iter("SET k 1".split(' '));
        let set = crate::command::find(b"SET").unwrap();
        let Execution::Later(reply) = executor.run_unrouted(set, args.as_args()) else {
            panic!("the write was refused at once");
        };
        end_fence();
        assert_eq!(reply.await.to_bytes(Version::Resp2), b"+OK\r\n");
    }

    #[tokio::test]
    async fn a_script_or_transaction_that_meets_the_fence_of_a_local_database_waits() {
        const SCRIPT: &str = "EVAL return(redis.call('INCR','n')) 0";
        for (lines, expected) in [
            (&[SCRIPT][..], ":1\r\n"),
            (&["PFADD sketch x"], ":1\r\n"),
            (&["MULTI", "INCR n", "EXEC"], "*1\r\n:1\r\n"),
        ] {
            let host =
                Arc::new(Host::new(Arc::new(Catalog::local(Box::new(SystemClock))), Settings::default()));
            let (mut executor, mut transaction) =
                (Executor::new(&host, 0, Version::Resp2), Transaction::default());
            let (end_fence, mut last) = (mnemon_testkit::fence_database(&host.catalog, 0), None);
            for line in lines {
                let args = ArgsBuf::from_iter(line.split(' '));
                last =
                    Some(executor.start_with(|executor| transaction.serve(executor, args.as_args())).await);
            }
            end_fence();
            assert_eq!(last.unwrap().await.to_bytes(Version::Resp2), expected.as_bytes(), "{lines:?}");
        }
    }

    #[tokio::test]
    async fn commands_and_transactions_run_without_a_client() {
        let host = Arc::new(Host::new(Arc::new(Catalog::local(Box::new(SystemClock))), Settings::default()));
        let (mut executor, mut transaction) =
            (Executor::new(&host, 3, Version::Resp2), Transaction::default());
        let mut reply = Vec::new();
        for line in ["SET k 1", "MULTI", "INCR k", "SELECT 0", "BLPOP k 0", "EXEC"] {
            let args = ArgsBuf::from_iter(line.split(' '));
            let started = executor.start_with(|executor| transaction.serve(executor, args.as_args())).await;
            reply = started.await.to_bytes(Version::Resp2);
        }
        assert_eq!(reply, b"*3\r\n:2\r\n+OK\r\n*-1\r\n");
        assert_eq!((executor.number, host.client_registry.len()), (0, 0));

        let info = format!("{:?}", host.run_for_operator(3, &["CLIENT", "ID"]).await);
        assert_eq!(info, "Int(1)", "an operator gets the first client ID");
    }
}
