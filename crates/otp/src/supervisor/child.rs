//! Child specifications: how a supervisor starts, restarts and stops a child.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::backoff::Backoff;
use super::{DynamicSpec, SupervisorSpec};
use crate::context::{Context, Me};
use crate::crash::{SupervisorAction, record_action, record_start};
use crate::error::{Error, Result};
use crate::gen_server::{CatchPanic, GenServer, Start};
use crate::message::{Envelope, Message, Payload};
use crate::pid::Pid;
use crate::reason::{ExitReason, IntoExit};
use crate::running::Exiting;
use crate::spawning::SpawnOptions;
use crate::supervisor::rules::RestartDecision;

type Body = dyn Fn(Context) -> Pin<Box<dyn Future<Output = ExitReason> + Send>> + Send + Sync;

/// When a child is restarted after it exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Restart {
    /// Always.
    Permanent,
    /// Only after an abnormal exit: any reason other than `normal`, `shutdown` and `{shutdown, _}`.
    Transient,
    /// Never. The specification is removed when the child exits.
    Temporary,
}

/// How a child is stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    /// Kill the child immediately.
    Brutal,
    /// Send a shutdown signal, and kill the child if it is still alive after this time.
    Timeout(Duration),
    /// Send a shutdown signal and wait indefinitely. Intended for supervisors.
    Infinity,
}

/// Whether a child is a worker or a supervisor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ChildKind {
    /// A process that supervises no others.
    Worker,
    /// A supervisor.
    Supervisor,
}

/// How long to wait for a child of a killed supervisor to exit. Most children stop well within this time.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(30);

/// Whether `pid` or its parent has exited.
fn is_orphan(me: &Me, pid: Pid) -> bool {
    let Ok(process) = me.system().find(pid) else { return true };
    !process.is_alive() || process.parent.is_some_and(|parent| !me.system().is_alive(parent))
}

type StartFuture = Pin<Box<dyn Future<Output = Result<Pid>> + Send>>;

/// A child's start function.
pub(crate) type StartChild = Arc<dyn Fn(Me) -> StartFuture + Send + Sync>;

/// Records the child ID and the previous instance's exit reason on the child's process.
pub(crate) fn record_child_info(me: &Me, pid: Pid, spec: &ChildSpec, last_exit: Option<ExitReason>) {
    // The new process may already have exited.
    record_start(me, &spec.id);
    let Ok(process) = me.system().find(pid) else { return };
    let mut state = process.lock();
    state.child = Some(spec.id.clone());
    if last_exit.is_some() {
        state.rare().last_exit = last_exit;
    }
}

/// The specification of a child. Clones share the start function.
#[derive(Clone)]
pub struct ChildSpec {
    pub(crate) id: Arc<str>,
    pub(crate) restart: Restart,
    pub(crate) shutdown: Shutdown,
    pub(crate) kind: ChildKind,
    /// Boxed, because a supervisor may have one child per client.
    pub(super) backoff: Option<Box<Backoff>>,
    start: StartChild,
}

impl fmt::Debug for ChildSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildSpec")
            .field("id", &self.id)
            .field("restart", &self.restart)
            .finish_non_exhaustive()
    }
}

impl ChildSpec {
    /// Adds the supervisor's reaction to the crash report of a child with this specification.
    pub(super) fn report_exit(&self, supervisor: &Me, child: Pid, reason: &ExitReason) {
        if !reason.is_orderly() {
            let restarts = self.restart.decision(reason) == RestartDecision::Restart;
            let action = if restarts { SupervisorAction::Restart } else { SupervisorAction::NoRestart };
            record_action(supervisor, (child, &self.id), action);
        }
    }

    /// Creates a permanent worker with a shutdown timeout of five seconds. `start` is called for every start
    /// and restart, with the supervisor as [`Me`]. It should link the new process to the supervisor and
    /// return its pid once it is ready.
    pub fn new<F, Fut>(id: impl Into<Arc<str>>, start: F) -> Self
    where
        F: Fn(Me) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Pid>> + Send + 'static,
    {
        Self {
            id: id.into(),
            restart: Restart::Permanent,
            shutdown: Shutdown::Timeout(Duration::from_secs(5)),
            kind: ChildKind::Worker,
            backoff: None,
            start: Arc::new(move |me| Box::pin(start(me))),
        }
    }

    /// Creates a worker that runs `body` in a new process on every start. `module` is its name in the process
    /// tree.
    pub fn process<F, Fut>(id: impl Into<Arc<str>>, module: &'static str, body: F) -> Self
    where
        F: Fn(Context) -> Fut + Send + Sync + 'static,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        Self::boxed_process(
            id.into(),
            module,
            size_of::<Fut>(),
            Arc::new(move |me| Box::pin(Exiting::new(body(me)))),
        )
    }

    /// Not generic, so that the code for spawning is compiled once for all bodies.
    fn boxed_process(id: Arc<str>, module: &'static str, boxed_bytes: usize, body: Arc<Body>) -> Self {
        Self::new(id, move |me| {
            let options = SpawnOptions { boxed_bytes, ..SpawnOptions::new().link().module(module) };
            std::future::ready(me.spawn_with(options, &*body).map(|spawned| spawned.pid))
        })
    }

    /// A server, started with a clone of `args` each time.
    pub fn server<S>(id: impl Into<Arc<str>>, args: S::Args) -> Self
    where
        S: GenServer,
        S::Args: Clone + Sync,
    {
        Self::server_with(id, move || Start::<S>::new(args.clone()))
    }

    /// A server started with the builder that `start` returns, which can set a name, a registry key or a
    /// mailbox capacity. `start` is called for every start and restart.
    pub fn server_with<S: GenServer>(
        id: impl Into<Arc<str>>,
        start: impl Fn() -> Start<S> + Send + Sync + 'static,
    ) -> Self {
        Self::new(id, move |me| {
            let start = start();
            async move { Ok(start.start_link(&me).await?.pid()) }
        })
    }

    /// A child supervisor, with no shutdown timeout.
    pub fn supervisor(id: impl Into<Arc<str>>, spec: SupervisorSpec) -> Self {
        Self::of_supervisor(id.into(), spec)
    }

    /// Not generic, so that the supervisor is compiled only in this crate.
    fn of_supervisor(id: Arc<str>, spec: SupervisorSpec) -> Self {
        let child = Self::new(id, move |me| {
            let spec = spec.clone();
            async move { Ok(spec.start_link(&me).await?.pid()) }
        });
        Self { kind: ChildKind::Supervisor, shutdown: Shutdown::Infinity, ..child }
    }

    /// A child dynamic supervisor, with no shutdown timeout.
    pub fn dynamic(id: impl Into<Arc<str>>, spec: DynamicSpec) -> Self {
        Self::of_dynamic(id.into(), spec)
    }

    /// Not generic, so that the supervisor is compiled only in this crate.
    fn of_dynamic(id: Arc<str>, spec: DynamicSpec) -> Self {
        let child = Self::new(id, move |me| {
            let spec = spec.clone();
            async move { Ok(spec.start_link(&me).await?.pid()) }
        });
        Self { kind: ChildKind::Supervisor, shutdown: Shutdown::Infinity, ..child }
    }

    /// A placeholder start function for a child that is never restarted.
    pub(crate) fn never() -> StartChild {
        Arc::new(|_| Box::pin(std::future::ready(Err(Error::Ignored))))
    }

    /// Replaces the start function with the placeholder `never`, which frees everything that the function
    /// captured. For a child that will not be restarted.
    pub(crate) fn release_start_fn(&mut self, never: &StartChild) {
        self.start = never.clone();
    }

    /// Sets when the child is restarted.
    #[must_use]
    pub fn restart(mut self, restart: Restart) -> Self {
        self.restart = restart;
        self
    }

    /// Waits before each restart, for a child that fails while something it needs is down. The delay begins at `first` and
    /// doubles up to `longest`. It is reset once the child has run for `longest`.
    ///
    /// These restarts do not count towards the supervisor's restart limit, so the child is retried for as long as it takes.
    /// Siblings that the strategy restarts with it stay stopped during the delay.
    #[must_use]
    pub fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        self.backoff = Some(Box::new(Backoff::new(first, longest)));
        self
    }

    /// Sends the supervisor a timer message after the child's backoff, or at once. A full mailbox cannot reject it.
    pub(super) fn schedule_restart(&mut self, supervisor: &Me, message: impl Clone + Send + 'static) {
        let timer =
            self.backoff.as_mut().map(|backoff| supervisor.send_after(backoff.next_delay(), message.clone()));
        if !matches!(timer, Some(Ok(_))) {
            // Without a timer, the restart limit must apply.
            self.backoff = None;
            let (reference, payload) = (supervisor.system().kernel().new_reference(), Payload::new(message));
            drop(supervisor.process().signal(Envelope::Message(Message::Timer { reference, payload })));
        }
    }

    /// Sets how the child is stopped.
    #[must_use]
    pub fn shutdown(mut self, shutdown: Shutdown) -> Self {
        self.shutdown = shutdown;
        self
    }

    /// Overrides the kind that the constructor set.
    #[must_use]
    pub fn kind(mut self, kind: ChildKind) -> Self {
        self.kind = kind;
        self
    }

    /// Starts the child under the supervisor `me`. A panic counts as a failed start. Returns `None` if the
    /// child declined to start.
    ///
    /// If the child's name is held by an orphan (a child of a killed supervisor), waits for the orphan to
    /// exit and retries. The orphan is already exiting, and the replacement supervisor should not fail by
    /// racing with it.
    pub(crate) async fn launch(&self, me: Me) -> Result<Option<Pid>> {
        match self.attempt(&me).await {
            Err(Error::AlreadyStarted(holder)) if is_orphan(&me, holder) => {
                drop(tokio::time::timeout(ORPHAN_TIMEOUT, me.system().watch(holder)).await);
                self.attempt(&me).await
            }
            done => done,
        }
    }

    async fn attempt(&self, me: &Me) -> Result<Option<Pid>> {
        let started = async { (self.start)(me.clone()).await };
        match CatchPanic::new(started).await {
            Ok(Ok(pid)) => {
                // Link the child in case its start function did not. Linking twice has no effect.
                me.link(pid);
                Ok(Some(pid))
            }
            Ok(Err(Error::Ignored)) => Ok(None),
            Ok(Err(error)) => Err(error),
            Err(panic) => Err(Error::Start(panic)),
        }
    }
}

/// The state of a child.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ChildState {
    /// The child is running.
    Running,
    /// A restart failed and will be retried.
    Restarting,
    /// The child is not running.
    Stopped,
}

/// A child, as [`which_children`](super::Supervisor::which_children) lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ChildInfo {
    /// The ID from the child's specification. Children of a dynamic supervisor can share an ID.
    pub id: String,
    /// The pid, while the child is running.
    pub pid: Option<Pid>,
    /// The current state.
    pub state: ChildState,
    /// Whether the child is a worker or a supervisor.
    pub kind: ChildKind,
    /// The restart policy.
    pub restart: Restart,
    /// The number of restarts.
    pub restarts: u64,
    /// The most recent exit reason, if any.
    pub last_exit: Option<ExitReason>,
}

/// How many children a supervisor has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// The number of children, whether or not they are running.
    pub specs: usize,
    /// The number of running children.
    pub active: usize,
    /// The number of children that are supervisors.
    pub supervisors: usize,
    /// The number of children that are workers.
    pub workers: usize,
}

impl Counts {
    pub(crate) fn of(children: &[ChildInfo]) -> Self {
        let supervisors = children.iter().filter(|child| child.kind == ChildKind::Supervisor).count();
        let active = children.iter().filter(|child| child.state == ChildState::Running).count();
        Self { specs: children.len(), active, supervisors, workers: children.len() - supervisors }
    }
}
