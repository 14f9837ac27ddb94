//! The state of one client: authentication, its transaction, subscriptions and pipeline. Independent of sockets, so
//! tests need none. Commands that do not use this state run on the client's [`Executor`].
//!
//! Nothing here blocks; work that must wait is returned as a future.

mod admission;
mod aside;
pub(crate) mod auditing;
mod backpressure;
mod pipeline;
mod reply_mode;
mod subscriptions;
mod tracking;
mod waiting;

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};

use mnemon_table::TableError;

use crate::answer::Answer;
use crate::client_handle::ClientHandle;
use crate::command::{self, Command, Found, Run, flag};
use crate::executor::transaction::{Owner, Transaction};
use crate::executor::{Execution, Executor, Mode, Origin};
use crate::host::Host;
use crate::protocol::{Args, Version};
pub(crate) use aside::Request;
use aside::{LARGE_WRITE_BYTES, RequestSender};
use backpressure::Backpressure;
use pipeline::Pipeline;
pub(crate) use reply_mode::ReplyMode;
pub(crate) use subscriptions::Subscriptions;
pub(crate) use subscriptions::tables::{NewSubscription, table_of_channel};
use tracking::Tracking;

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
    /// Has the user, the selected database and the protocol version.
    pub(crate) executor: Executor,
    /// The state that is shared with other threads.
    pub(crate) handle: Arc<ClientHandle>,
    pub(crate) transaction: Transaction,
    /// The database and client name from before the last transaction. They are restored if the flag is set,
    /// which means that the transaction was rejected.
    return_to: Option<(usize, Arc<[u8]>, Arc<AtomicBool>)>,
    pub(crate) subscriptions: Subscriptions,
    /// Set while `CLIENT TRACKING` is on.
    pub(crate) tracking: Option<Box<Tracking>>,
    pub(crate) reply_mode: ReplyMode,
    pub(crate) pipeline: Pipeline,
    backpressure: Backpressure,
    /// Passes the raw bytes of the last command to the task that runs it, if it is a large write.
    pub(crate) request_sender: Option<RequestSender>,
    /// The indexes of the last command and its subcommand in the command table. Out of range for an unknown command.
    pub(crate) last: (usize, Option<usize>),
    /// Whether the last command was rejected before it ran.
    pub(crate) refused: bool,
    authenticated: bool,
    /// Set whenever commands need extra checks before they run, and possibly for longer. See [`Self::intercept`].
    needs_extra_checks: bool,
    pub(crate) closing: bool,
    /// The waker currently registered for this client.
    waker: Option<Waker>,
}

impl Client {
    /// A client that has just connected; `peer` is how `CLIENT INFO` shows its address.
    #[must_use]
    pub fn new(host: Arc<Host>, peer: impl Into<String>) -> Self {
        Self::between(&host, host.next_client(), None, [peer.into(), host.addr.to_string()])
    }

    /// Creates a client with a given ID and I/O thread. `ends` holds the client's address and the server address
    /// that it connected to.
    pub(crate) fn between(host: &Arc<Host>, id: u64, thread: Option<usize>, ends: [String; 2]) -> Self {
        let authenticated = !host.users.need_password();
        let handle = Arc::new(ClientHandle::new(id, thread, ends, host.monotonic_ms()));
        host.client_registry.enter(handle.clone());
        let mut executor = Executor::new(host, 0, Version::default());
        executor.origin = Origin::Client(id);
        Self {
            executor,
            transaction: Transaction::default(),
            return_to: None,
            subscriptions: Subscriptions::new(host.clone(), handle.clone()),
            handle,
            tracking: None,
            reply_mode: ReplyMode::default(),
            pipeline: Pipeline::default(),
            backpressure: Backpressure::default(),
            request_sender: None,
            last: (usize::MAX, None),
            refused: false,
            authenticated,
            needs_extra_checks: !authenticated,
            closing: false,
            waker: None,
        }
    }

    /// A temporary client for an operator's command that needs one, such as `CLIENT LIST`.
    pub(crate) fn of_operator(executor: Executor) -> Self {
        let mut client = Self::new(executor.host.clone(), "another node");
        client.handle.set_user(executor.user.clone());
        client.set_version(executor.version);
        (client.executor, client.authenticated, client.needs_extra_checks) = (executor, true, true);
        client
    }

    /// Runs one command. An empty command produces no reply.
    pub fn execute(&mut self, args: Args<'_>) -> Execution {
        self.execute_found(command::find_with_index(args.name()), args)
    }

    /// Records the result of waiting for [`Execution::Behind`]. The caller must then run the command again.
    pub fn caught_up(&mut self, answer: Result<(), TableError>) {
        self.executor.freshness.caught_up(answer);
    }

    /// Like [`Client::execute`], for a command that has already been looked up.
    #[inline]
    pub(crate) fn execute_found(&mut self, found: Found, args: Args<'_>) -> Execution {
        if found.is_some_and(|(_, command)| command.has(flag::AUDITED)) {
            return self.execute_audited(found, args);
        }
        self.dispatch(found, args)
    }

    /// Runs a command in the way that the client's reply and tracking modes require.
    #[inline]
    fn dispatch(&mut self, found: Found, args: Args<'_>) -> Execution {
        if self.reply_mode.is_muted() {
            self.execute_muted(found, args)
        } else if self.tracking.as_ref().is_some_and(|tracking| tracking.options.no_loop) {
            self.execute_without_loop(found, args)
        } else {
            self.perform(found, args)
        }
    }

    #[inline]
    fn perform(&mut self, found: Found, args: Args<'_>) -> Execution {
        let Some((place, command)) = found else { return Execution::Done(self.refuse_unknown(args)) };
        if self.tracking.is_some() {
            return self.perform_tracked(place, command, args);
        }
        self.perform_known(place, command, args)
    }

    fn perform_known(&mut self, place: usize, command: &'static Command, args: Args<'_>) -> Execution {
        self.last = (place, None);
        (self.refused, self.executor.in_flight) = (false, None);
        if let Some(answer) = self.admit(command, args) {
            return Execution::Done(answer);
        }
        if let Some(behind) = self.backpressure.await_turn(&self.executor, command, args) {
            return behind;
        }
        if let Some(refusal) = self.executor.pop_size_error(command, args) {
            return Execution::Done(refusal);
        }
        if args.extent() >= LARGE_WRITE_BYTES
            && let Some(execution) = self.run_on_blocking_thread(command)
        {
            return execution;
        }
        if command.waits != 0 {
            return self.run_waiting(command, args);
        }
        if let Some(execution) = self.executor.check_table_names(command, args, self.transaction.queue()) {
            if command.name == "exec" && matches!(execution, Execution::Done(_)) {
                // `EXEC` ends the transaction even if it fails.
                self.transaction.discard();
                self.refresh_state();
            }
            return execution;
        }
        match command.run {
            Run::Client(_) if command.name == "subscribe" && self.executor.may_route() => {
                self.subscriptions.collect_starts();
                let answer = self.answer_now(command, args);
                self.subscriptions.reply_once_started(answer)
            }
            Run::Client(_) => Execution::Done(self.answer_now(command, args)),
            Run::Control(run) => {
                let execution = run(self, args);
                self.refresh_state();
                execution
            }
            _ => {
                let execution = self.pipeline.run(&mut self.executor, command, args);
                self.executor.confirm_missing_table(command, &execution).unwrap_or(execution)
            }
        }
    }

    pub(crate) fn set_mode(&mut self, mode: Mode) {
        self.executor.mode = mode;
        self.refresh_state();
    }

    pub(crate) fn host(&self) -> &Arc<Host> {
        &self.executor.host
    }

    /// The client ID.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.handle.id
    }

    /// Registers the waker for this client. Does nothing if the waker is unchanged.
    #[inline]
    pub(crate) fn register_waker(&mut self, waker: &Waker) {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.handle.set_waker(waker);
            self.waker = Some(waker.clone());
        }
    }

    /// Publishes the client's activity to its shared handle. Costs a few relaxed stores.
    #[inline]
    pub(crate) fn show(&self) {
        let Self { handle, transaction, last: (place, subcommand), .. } = self;
        handle.command.store(command::command_code(*place, *subcommand), Relaxed);
        handle.database.store(u8::try_from(self.executor.number).unwrap_or(u8::MAX), Relaxed);
        handle.active_ms.store(self.host().heartbeat_ms(), Relaxed);
        let queued = transaction.queued().map_or(-1, |queued| i64::try_from(queued).unwrap_or(i64::MAX));
        handle.queued.store(queued, Relaxed);
        handle.watched.store(u32::try_from(transaction.watches.count()).unwrap_or(u32::MAX), Relaxed);
    }

    /// The protocol version that answers are to be written in.
    #[inline]
    #[must_use]
    pub fn version(&self) -> Version {
        self.executor.version
    }

    pub(crate) fn set_version(&mut self, version: Version) {
        self.executor.version = version;
        self.handle.resp3.store(version == Version::Resp3, Relaxed);
    }

    /// Whether the client may run commands.
    #[must_use]
    pub fn is_authenticated(&self) -> bool {
        self.authenticated
    }

    /// Checks the credentials and, if they are valid, switches the client to that user.
    pub(crate) fn authenticate(&mut self, user: &[u8], password: &[u8]) -> bool {
        let Some(user) = self.host().users.authenticate(user, password) else { return false };
        self.handle.set_user(user.clone());
        self.executor.user = user;
        self.authenticated = true;
        true
    }

    /// Whether the connection should close once all replies are written.
    #[inline]
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    /// Whether the client uses RESP2 and has subscriptions, which restricts the commands it may run.
    pub(crate) fn is_subscriber(&self) -> bool {
        self.version() == Version::Resp2 && !self.subscriptions.is_empty()
    }

    /// Waits for the next push message. Cancel safe.
    pub async fn next_push(&mut self) -> Answer {
        poll_fn(|context| self.poll_push(context)).await
    }

    /// Polls for the next push message. Use it instead of [`next_push`](Self::next_push) to wait for other
    /// events at the same time.
    pub fn poll_push(&mut self, context: &mut Context<'_>) -> Poll<Answer> {
        self.register_waker(context.waker());
        match self.handle.take_message() {
            Some(message) => Poll::Ready(Answer::Message(message)),
            None => self.subscriptions.poll_event(context),
        }
    }

    /// Resets the state to that of a new client, keeping its ID and address.
    pub(crate) fn reset(&mut self) {
        self.transaction.discard();
        self.stop_tracking();
        self.subscriptions.clear();
        self.executor.select(0);
        self.handle.set_name(b"");
        self.set_version(Version::Resp2);
        self.reply_mode = ReplyMode::default();
        self.executor.freshness.allows_stale_reads = false;
        self.executor.user = self.host().users.default_user();
        self.handle.set_user(self.executor.user.clone());
        self.authenticated = !self.host().users.need_password();
        self.handle.no_evict.store(false, Relaxed);
        self.handle.no_touch.store(false, Relaxed);
    }
}

impl Owner for Client {
    fn executor(&mut self) -> &mut Executor {
        &mut self.executor
    }

    fn answer_now(&mut self, command: &Command, args: Args<'_>) -> Answer {
        let Run::Client(run) = command.run else { return self.executor.answer_now(command, args) };
        let answer = run(self, args);
        self.refresh_state();
        answer
    }

    fn save_rollback_state(&mut self, is_refused: &Arc<AtomicBool>) {
        self.return_to = Some((self.executor.number, self.handle.name(), is_refused.clone()));
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.stop_tracking();
        self.subscriptions.clear();
        self.host().client_registry.leave(self.handle.id);
    }
}
