//! The state of one client and the execution of its commands. Independent of sockets, so tests need none.
//!
//! Invariants: a single-operation command outside `MULTI` allocates nothing but its row. Inside `MULTI` nothing runs before
//! `EXEC`, which is one commit. Nothing here blocks; work that must wait is returned as a future.

mod arrival;
mod aside;
pub(crate) mod auditing;
mod authorization;
mod backpressure;
mod batching;
mod cached_clock;
mod commit_size;
mod exec;
mod following;
mod freshness;
mod guard;
mod listening;
mod local_writes;
mod lookahead;
mod lookups;
mod no_loop;
mod one_group;
mod partition_pipeline;
mod plans;
mod receipts;
mod rejected_commands;
mod replicated_tables;
mod reply_mode;
mod routed_exec;
mod routing;
mod scripts;
mod settling;
mod state;
mod tracking;
mod unavailable_tables;
mod unknown_tables;
mod waiting;
mod watching;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::Waker;

use futures_util::FutureExt as _;
use futures_util::future::Either;
use mnemon_store::group::MAX_COMMIT_BYTES;
use mnemon_table::router::Rejected;
use mnemon_table::{SubscriptionStart, Table};

use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::command::sentinel::SENTINEL_COMMANDS;
use crate::command::{self, Command, Context, Family, Found, Run, flag, pop_size};
use crate::error_reply;
use crate::failure::Failure;
use crate::host::Host;
use crate::protocol::{Args, Version};
use crate::script::run::Work;
use crate::script::sequence::is_sequence;
use crate::users::User;
pub(crate) use arrival::is_first_attempt;
pub(crate) use aside::Request;
use aside::{LARGE_WRITE_BYTES, RequestSender};
pub(crate) use authorization::{may_change_data, tables_of};
use cached_clock::CachedClock;
use exec::Queue;
pub(crate) use exec::{BATCH, Batch, rebuild_reply};
use following::TableSubscription;
pub(crate) use following::{NewSubscription, table_of_channel};
pub use freshness::CatchUpFuture;
use freshness::Freshness;
use listening::Listening;
use local_writes::LocalWrites;
pub(crate) use lookups::Lookups;
use partition_pipeline::InFlight;
pub(crate) use receipts::TrackedCall;
use rejected_commands::check_subcommand;
pub(crate) use reply_mode::ReplyMode;
pub(crate) use scripts::ScriptContext;
use settling::{settle_many, settle_one};
pub(crate) use state::Mode;
pub(crate) use waiting::blocking_timeout;
use watching::Watches;

/// A pending reply. It does not borrow the client.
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
    /// [`Client::caught_up`], and run the command again.
    Behind(CatchUpFuture),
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

/// The state of one client.
///
/// ```
/// use std::sync::Arc;
///
/// use mnemon_resp::protocol::{ArgsBuf, Version};
/// use mnemon_resp::{Execution, Host, Client, Settings};
/// use mnemon_store::SystemClock;
/// use mnemon_table::Catalog;
///
/// let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
/// let mut client = Client::new(Arc::new(Host::new(catalog, Settings::default())), "a test");
/// let mut reply = |command: &[&str]| {
///     let args: ArgsBuf = command.iter().collect();
///     match client.execute(args.as_args()) {
///         Execution::Done(answer) => answer.to_bytes(Version::Resp2),
///         _ => unreachable!("a local table answers at once"),
///     }
/// };
/// assert_eq!(reply(&["SET", "k", "v"]), b"+OK\r\n");
/// assert_eq!(reply(&["GET", "k"]), b"$1\r\nv\r\n");
/// ```
#[derive(Debug)]
pub struct Client {
    host: Arc<Host>,
    /// The client state that is shared with other threads.
    client_handle: Arc<ClientHandle>,
    user: Arc<User>,
    /// Whether the user may run commands that affect the server or other clients, regardless of table permissions.
    administers: bool,
    number: usize,
    database: Arc<Table>,
    pub(crate) in_flight: InFlight,
    /// Whether the commands come from a router. They then run on this node, and may address table partitions.
    serves_node: bool,
    /// The user whose permissions apply to scripts, if it is not `user`. A router has checked all other commands.
    script_user: Option<Arc<User>>,
    /// Set while a forwarded call runs whose commit must leave a receipt.
    tracked: Option<TrackedCall>,
    /// Whether the client is using the Redis Cluster protocol.
    speaks_cluster: bool,
    /// Whether the client uses the Sentinel port.
    is_sentinel: bool,
    version: Version,
    authenticated: bool,
    /// Whether commands need extra checks before they run. See [`Self::intercept`].
    needs_extra_checks: bool,
    queue: Option<Box<Queue>>,
    /// The database and client name from before the last transaction. They are restored if the flag is set,
    /// which means that the transaction was rejected.
    return_to: Option<(usize, Arc<[u8]>, Arc<AtomicBool>)>,
    watches: Watches,
    follows: Vec<TableSubscription>,
    /// The subscriptions that must start before `SUBSCRIBE` replies. `None` unless that command is running.
    starting: Option<Vec<SubscriptionStart>>,
    listening: Listening,
    reply_mode: ReplyMode,
    /// The index of the last command in the command table, and the index of its subcommand.
    last: (usize, Option<usize>),
    /// Whether the last command was rejected before it ran.
    refused: bool,
    /// The waker currently registered for this client.
    waker: Option<Waker>,
    closing: bool,
    cached_clock: CachedClock,
    lookups: Lookups,
    local_writes: LocalWrites,
    /// Whether a table was accessed whose commits must be durable before replies are sent.
    touched: bool,
    /// Whether the last command's commit is in flight and ordered before later ones.
    proposed: bool,
    /// Whether more input has arrived after the current command.
    pub(crate) is_followed: bool,
    freshness: Freshness,
    /// Whether the client accepts possibly stale local reads.
    allows_stale_reads: bool,
    /// Whether commands such as `BLPOP` may block. False for a client without a client connection.
    may_wait: bool,
    /// Whether the current command has already waited for log space or for a long commit.
    has_waited: bool,
    /// When the current command began to wait for memory.
    congested_since_ms: Option<u64>,
    /// Passes the raw bytes of the last command to the task that runs it, if it is a large write.
    request_sender: Option<RequestSender>,
    /// Whether the selected database commits asynchronously although this node is in no cluster, as happens in tests.
    commits_asynchronously: bool,
}

impl Client {
    /// A client that has just connected; `peer` is how `CLIENT INFO` shows its address.
    #[must_use]
    pub fn new(host: Arc<Host>, peer: impl Into<String>) -> Self {
        let local = host.addr.to_string();
        let id = host.next_client();
        Self::between(host, id, None, [peer.into(), local])
    }

    /// Creates a client with a given ID and I/O thread. `ends` holds the client's
    /// address and the server address that it connected to.
    pub(crate) fn between(host: Arc<Host>, id: u64, thread: Option<usize>, ends: [String; 2]) -> Self {
        let authenticated = !host.users.need_password();
        let client_handle = Arc::new(ClientHandle::new(id, thread, ends, host.monotonic_ms()));
        host.client_registry.enter(client_handle.clone());
        let database = host.catalog.database(0).clone();
        let commits_asynchronously = !database.answers_at_once();
        Self {
            client_handle,
            user: host.users.default_user(),
            administers: false,
            number: 0,
            version: Version::default(),
            authenticated,
            needs_extra_checks: !authenticated,
            database,
            in_flight: InFlight::default(),
            serves_node: false,
            script_user: None,
            tracked: None,
            speaks_cluster: false,
            is_sentinel: false,
            queue: None,
            return_to: None,
            watches: Watches::default(),
            follows: Vec::new(),
            starting: None,
            listening: Listening::default(),
            reply_mode: ReplyMode::default(),
            last: (usize::MAX, None),
            refused: false,
            waker: None,
            closing: false,
            cached_clock: CachedClock::default(),
            lookups: Lookups::default(),
            local_writes: LocalWrites::default(),
            touched: false,
            proposed: false,
            is_followed: false,
            freshness: Freshness::default(),
            allows_stale_reads: false,
            may_wait: true,
            has_waited: false,
            congested_since_ms: None,
            request_sender: None,
            commits_asynchronously,
            host,
        }
    }

    /// Starts a batch of commands that arrived together. They may share clock readings until the next batch.
    pub(crate) fn begin_batch(&mut self) {
        self.cached_clock.begin_batch();
    }

    /// Runs one command. An empty command produces no reply.
    pub fn execute(&mut self, args: Args<'_>) -> Execution {
        self.execute_found(command::find_with_index(args.name()), args)
    }

    /// Runs one command, and waits for its answer.
    pub(crate) async fn answer(&mut self, args: Args<'_>) -> Answer {
        let answer = self.start(args).await.await;
        self.require_fresh_rows();
        answer
    }

    /// Starts one command. The client can start another while the reply is pending.
    pub(crate) async fn start(&mut self, args: Args<'_>) -> Started {
        self.start_with(|client| client.execute(args)).await
    }

    /// Calls `execute`, again after each catch-up that it needs, and returns the command's reply.
    async fn start_with(&mut self, mut execute: impl FnMut(&mut Self) -> Execution) -> Started {
        loop {
            match execute(self) {
                Execution::Done(answer) => return Either::Left(std::future::ready(answer)),
                Execution::Later(answering) | Execution::Waiting(answering) => {
                    return Either::Right(answering);
                }
                Execution::Behind(caught_up) => {
                    let caught_up = caught_up.await;
                    self.caught_up(caught_up);
                }
            }
        }
    }

    /// Like [`Client::execute`], for a command that has already been looked up.
    #[inline]
    pub(crate) fn execute_found(&mut self, found: Found, args: Args<'_>) -> Execution {
        // A command without a connection has been audited by the node or HTTP route that received it.
        if found.is_some_and(|(_, command)| command.has(flag::AUDITED)) && self.may_wait {
            return auditing::execute(self, found, args);
        }
        dispatch(self, found, args)
    }

    fn perform(&mut self, found: Found, args: Args<'_>) -> Execution {
        let Some((place, command)) = found else { return self.refuse_unknown(args) };
        self.last = (place, None);
        (self.refused, self.proposed) = (false, false);
        if !command.takes(args.len()) {
            return self.refuse(command, error_reply::arity(command.name));
        }
        // Only a node may send a sequence.
        if matches!(command.run, Run::Script(_)) && self.may_wait && is_sequence(args) {
            return self.refuse(command, command::script::unknown_script());
        }
        if !command.subcommands.is_empty() {
            match check_subcommand(command, args) {
                Ok(place) => self.last.1 = place,
                Err(refusal) => return self.refuse(command, refusal),
            }
        }
        if let Some(refusal) = self.changes_partition(command, args) {
            return self.refuse(command, refusal);
        }
        if self.may_wait && self.host.catalog.has_groups() {
            self.local_writes.record(&self.host.catalog, &self.database, command, args);
        }
        if (self.needs_extra_checks || self.host.is_over_memory() || self.host.catalog.has_closed_tables())
            && let Some(answer) = self.intercept(command, args)
        {
            return Execution::Done(answer);
        }
        if args.extent() > MAX_COMMIT_BYTES
            && let Some(refusal) =
                commit_size::refusal(&context(&self.host, &self.database), [(command, args, self.number)])
        {
            return Execution::Done(refusal);
        }
        if let Some(behind) = self.await_turn(command, args) {
            return behind;
        }
        if let Some(refusal) =
            pop_size::refusal(&self.host, pop_size::popped_bytes(&self.host, command, args, self.number))
        {
            return Execution::Done(refusal);
        }
        if args.extent() >= LARGE_WRITE_BYTES
            && let Some(execution) = self.run_on_blocking_thread(command, args)
        {
            return execution;
        }
        if command.waits != 0 {
            if self.may_wait {
                return self.run_waiting(command, args);
            }
            if self.defers_forwarded(command, args) {
                return Execution::Done(Answer::NULL);
            }
        }
        self.run_on_known_tables(command, args)
    }

    /// Runs a command on the node that has its rows.
    #[inline]
    fn run_anywhere(&mut self, command: &'static Command, args: Args<'_>) -> Execution {
        if matches!(command.run, Run::Script(_))
            && self.is_followed
            && let Some(execution) = self.begin_stretch(command, args)
        {
            return execution;
        }
        if self.may_route()
            && let Some(execution) = self.route(command, args)
        {
            return execution;
        }
        match self.run_here(command, args) {
            // A move may have begun since the check above.
            Execution::Done(Answer::Failed(Failure::Rejected(Rejected::Locked), _))
                if command.family == Family::Table
                    && matches!(command.run, Run::Data(_))
                    && !self.serves_node =>
            {
                Execution::Later(self.routed(command, args).run())
            }
            execution => execution,
        }
    }

    /// Runs a command on this node's data.
    #[inline]
    pub(crate) fn run_here(&mut self, command: &Command, args: Args<'_>) -> Execution {
        match command.run {
            Run::Data(plan) => {
                let context = context(&self.host, &self.database);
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
            Run::Client(run) => Execution::Done(run(self, args)),
            Run::Host(run) => {
                let answer = run(&self.host, args);
                match (command.family == Family::Scripting).then(|| self.host.scripts.sharing.pending()) {
                    Some(Some(sent)) => Execution::Later(Box::pin(sent.map(|()| answer))),
                    _ => Execution::Done(answer),
                }
            }
            Run::Control(run) | Run::Script(run) => run(self, args),
            Run::Stepwise(run) => self.run_steps(Work::Steps(run), args),
            Run::Schema(change) => {
                let has_local_writes = self.local_writes.has_any(&self.database);
                match change(&Context { has_local_writes, ..context(&self.host, &self.database) }, args) {
                    Ok(changing) => Execution::Later(changing),
                    Err(refusal) => Execution::Done(refusal),
                }
            }
        }
    }

    /// The reply for a command that must not run now, because the client is unauthenticated, in subscriber mode, or queuing
    /// a transaction.
    #[cold]
    fn intercept(&mut self, command: &'static Command, args: Args<'_>) -> Option<Answer> {
        self.restore_if_rejected();
        if self.is_sentinel && !SENTINEL_COMMANDS.contains(&command.name) {
            let text = "ERR this is the Sentinel port; send other commands to the address of the master";
            return Some(self.refuse_answer(command, Answer::error(text)));
        }
        if !self.authenticated && !command.has(flag::NO_AUTH) {
            return Some(self.refuse_answer(command, Answer::error("NOAUTH Authentication required.")));
        }
        if let Some(refusal) = self.forbidden(command, args).or_else(|| self.oom_error(command)) {
            return Some(self.refuse_answer(command, refusal));
        }
        if self.is_subscriber() && !command.has(flag::SUBSCRIBER) {
            let kinds = if self.listens() {
                "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE"
            } else {
                "T.SUBSCRIBE / T.UNSUBSCRIBE"
            };
            let text = format!(
                "ERR Can't execute '{}': only {kinds} / PING / QUIT / RESET are allowed in this context",
                command.name
            );
            return Some(self.refuse_answer(command, Answer::failure(text)));
        }
        if self.queue.is_some()
            && self.host.catalog.has_remote_tables()
            && !command.has(flag::NO_MULTI)
            && let Err(refusal) = self.check_partition(command, args)
        {
            return Some(self.refuse_answer(command, refusal));
        }
        if let Some(refusal) = self.unavailable_error(command) {
            return Some(self.refuse_answer(command, refusal));
        }
        self.track(command, args);
        self.enqueue(command, args)
    }

    /// The key hit and miss counts since they were last taken.
    pub(crate) fn lookups(&mut self) -> &mut Lookups {
        &mut self.lookups
    }

    /// Whether commands since the last call read or wrote data that must be durable before their replies are sent.
    pub(crate) fn take_touched(&mut self) -> bool {
        std::mem::take(&mut self.touched)
    }

    /// Like `take_touched`, but does not reset the flag.
    pub(crate) fn may_need_sync(&self) -> bool {
        self.touched
    }

    /// Records that a reply contains rows that must be durable before it is sent.
    pub(crate) fn touch_rows(&mut self) {
        self.touched = true;
    }
}

/// Runs a command in the way that the client's reply and tracking modes require.
#[inline]
fn dispatch(client: &mut Client, found: Found, args: Args<'_>) -> Execution {
    if client.reply_mode.is_muted() {
        client.execute_muted(found, args)
    } else if client.listening.tracking.as_ref().is_some_and(|tracking| tracking.options.no_loop) {
        no_loop::perform(client, found, args)
    } else {
        client.perform(found, args)
    }
}

/// The planning context for the selected database.
pub(crate) fn context<'s>(host: &'s Host, database: &'s Arc<Table>) -> Context<'s> {
    Context::new(host, database)
}
