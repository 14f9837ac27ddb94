//! Dynamic supervisors, whose children are added on demand and have no order.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::QUERY_TIMEOUT;
use super::child::{ChildInfo, ChildSpec, ChildState, Counts, Restart, StartChild, record_child_info};
use super::intensity::{Intensity, Restarts};
use super::rules::RestartDecision;
use super::stopping::{stop, stop_all};
use crate::context::{Context, Me};
use crate::crash;
use crate::error::{Error, Result};
use crate::gen_server::{CallOutcome, GenServer, Info, Init, Next, ReplyTo, ServerRef, Start};
use crate::kind::{ProcessKind, Role};
use crate::message::Message;
use crate::name::Name;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::system::System;

/// The specification of a dynamic supervisor.
#[derive(Clone, Debug)]
pub struct DynamicSpec {
    intensity: Intensity,
    max_children: usize,
    name: Option<Arc<str>>,
    runtime: Option<Handle>,
}

/// A dynamic supervisor's kind and module in process listings.
const ROLE: Role = Role::new(ProcessKind::DynamicSupervisor, "otp::DynamicSupervisor");

impl Default for DynamicSpec {
    fn default() -> Self {
        Self { intensity: Intensity::default(), max_children: usize::MAX, name: None, runtime: None }
    }
}

impl DynamicSpec {
    /// Creates a specification with no child limit and a restart limit of 3 in 5 seconds across all children.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Allows at most `restarts` restarts in any period of length `within`. One more stops the supervisor.
    #[must_use]
    pub fn intensity(mut self, restarts: u32, within: Duration) -> Self {
        self.intensity = Intensity { restarts, within };
        self
    }

    /// Sets the maximum number of children.
    #[must_use]
    pub fn max_children(mut self, children: usize) -> Self {
        self.max_children = children;
        self
    }

    /// Registers the supervisor under a name in the system.
    #[must_use]
    pub fn name(mut self, name: impl Into<Arc<str>>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Sets the tokio runtime that the supervisor runs on; see [`SpawnOptions::on`](crate::SpawnOptions::on).
    /// Each child runs on the runtime that its start function chooses.
    #[must_use]
    pub fn on(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Starts the supervisor without linking it to any process.
    ///
    /// # Errors
    /// [`Error::AlreadyStarted`] if the name is taken; [`Error::TooManyProcesses`].
    pub async fn start(self, system: &System) -> Result<DynamicSupervisor> {
        self.into_start().start(system).await.map(DynamicSupervisor)
    }

    /// Starts the supervisor linked to `me`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_link(self, me: &Me) -> Result<DynamicSupervisor> {
        self.into_start().start_link(me).await.map(DynamicSupervisor)
    }

    fn into_start(self) -> Start<Dynamic> {
        let name = self.name.clone().map_or(Name::None, Name::Local);
        let runtime = self.runtime.clone();
        let start = Start::new(self).named(name).role(ROLE);
        match runtime {
            Some(runtime) => start.on(runtime),
            None => start,
        }
    }
}

/// A handle to a running dynamic supervisor. Clones refer to the same supervisor.
///
/// ```
/// use mnemon_otp::{ChildSpec, Context, DynamicSpec, Restart, System};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let buckets = DynamicSpec::new().start(&system).await?;
/// let bucket = ChildSpec::new("bucket", async |me| {
///     me.spawn_link(async |mut me: Context| drop(me.receive().await))
/// });
/// let pid = buckets.start_child(bucket.restart(Restart::Temporary)).await?.expect("it runs");
/// assert_eq!(buckets.count_children().await?.active, 1);
/// buckets.terminate_child(pid).await?;
/// assert_eq!(buckets.count_children().await?.active, 0);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct DynamicSupervisor(ServerRef<Dynamic>);

impl DynamicSupervisor {
    /// Returns a handle to the supervisor `pid`. Does not check that the process is a dynamic supervisor.
    ///
    /// # Errors
    /// [`Error::NoProcess`].
    pub fn of(system: &System, pid: Pid) -> Result<Self> {
        ServerRef::of(system, pid).map(Self)
    }

    /// Looks up the supervisor registered as `name`.
    ///
    /// # Errors
    /// [`Error::NoProcess`].
    pub fn named(system: &System, name: &str) -> Result<Self> {
        Self::of(system, system.whereis(name).ok_or(Error::NoProcess)?)
    }

    /// Returns the supervisor's pid.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.0.pid()
    }

    /// Starts a child. Returns `None` if the child declined to start.
    ///
    /// # Errors
    /// [`Error::TooManyChildren`], or the error from the child's start function.
    pub async fn start_child(&self, child: ChildSpec) -> Result<Option<Pid>> {
        match self.0.call_within(SupervisorRequest::Start(child), Duration::MAX).await?? {
            SupervisorReply::Pid(pid) => Ok(pid),
            _ => Ok(None),
        }
    }

    /// Stops and removes a child.
    ///
    /// # Errors
    /// [`Error::ChildNotFound`].
    pub async fn terminate_child(&self, pid: Pid) -> Result<()> {
        self.0.call_within(SupervisorRequest::Terminate(pid), Duration::MAX).await?.map(drop)
    }

    /// Returns the children, oldest first. O(children).
    ///
    /// # Errors
    /// Fails if the supervisor has exited or does not reply within five seconds.
    pub async fn which_children(&self) -> Result<Vec<ChildInfo>> {
        match self.0.call_within(SupervisorRequest::Which, QUERY_TIMEOUT).await?? {
            SupervisorReply::Children(children) => Ok(children),
            _ => Ok(Vec::new()),
        }
    }

    /// Counts the children. O(children).
    ///
    /// # Errors
    /// As [`which_children`](Self::which_children).
    pub async fn count_children(&self) -> Result<Counts> {
        Ok(Counts::of(&self.which_children().await?))
    }

    /// Stops all children concurrently, then the supervisor.
    ///
    /// # Errors
    /// [`Error::Timeout`] if this takes longer than `limit`. The shutdown continues regardless.
    pub async fn stop(&self, limit: Duration) -> Result<()> {
        self.0.stop(ExitReason::Shutdown, limit).await
    }
}

enum SupervisorRequest {
    Start(ChildSpec),
    Terminate(Pid),
    Which,
}

enum SupervisorReply {
    Done,
    Pid(Option<Pid>),
    Children(Vec<ChildInfo>),
}

/// A child of a dynamic supervisor. This struct is kept small because there may be one child per client.
struct Child {
    spec: ChildSpec,
    /// The start sequence number, used to list children oldest first.
    number: u64,
    /// The restart history, if the child was ever restarted.
    history: Option<Box<History>>,
}

struct History {
    restarts: u64,
    last_exit: ExitReason,
}

/// The message that the supervisor sends itself to retry a failed restart.
#[derive(Clone)]
struct RetryRestart(u64);

struct Dynamic {
    restarts: Restarts,
    max_children: usize,
    /// Running children.
    children: HashMap<Pid, Child>,
    /// Children waiting for a restart to be retried, by sequence number.
    failed: HashMap<u64, Child>,
    next: u64,
    /// The shared placeholder start function for children that are never restarted.
    never: StartChild,
}

impl GenServer for Dynamic {
    type Args = DynamicSpec;
    type Call = SupervisorRequest;
    type Reply = Result<SupervisorReply>;
    type Cast = ();
    type Continue = ();

    async fn init(spec: DynamicSpec, ctx: &mut Context) -> Init<Self> {
        ctx.trap_exit(true);
        Init::Ready(Self {
            restarts: Restarts::new(spec.intensity),
            max_children: spec.max_children,
            children: HashMap::new(),
            failed: HashMap::new(),
            next: 0,
            never: ChildSpec::never(),
        })
    }

    async fn handle_call(
        &mut self,
        order: SupervisorRequest,
        _: &ReplyTo<Result<SupervisorReply>>,
        ctx: &mut Context,
    ) -> CallOutcome<Self> {
        CallOutcome::reply(match order {
            SupervisorRequest::Which => Ok(SupervisorReply::Children(self.infos())),
            SupervisorRequest::Start(spec) => self.start(spec, ctx).await,
            SupervisorRequest::Terminate(pid) => match self.children.remove(&pid) {
                None => Err(Error::ChildNotFound(pid.to_string())),
                Some(child) => {
                    stop(ctx, pid, child.spec.shutdown).await;
                    Ok(SupervisorReply::Done)
                }
            },
        })
    }

    async fn handle_info(&mut self, info: Info, ctx: &mut Context) -> Next<Self> {
        match info {
            Info::Message(Message::Exit { from, reason }) => {
                let Some(mut child) = self.children.remove(&from) else { return Next::Wait };
                child.spec.report_exit(ctx, from, &reason);
                // Remove a child that is not restarted: without a pid, no caller could refer to it.
                if child.spec.restart.decision(&reason) != RestartDecision::Restart {
                    return Next::Wait;
                }
                child.record_last_exit(reason);
                if child.spec.backoff.is_some() {
                    self.restart_later(child, ctx);
                    return Next::Wait;
                }
                self.restart(child, ctx).await
            }
            Info::Message(Message::Timer { payload, .. }) => match payload.downcast() {
                Ok(RetryRestart(number)) => match self.failed.remove(&number) {
                    Some(child) => self.restart(child, ctx).await,
                    None => Next::Wait,
                },
                Err(_) => Next::Wait,
            },
            _ => Next::Wait,
        }
    }

    async fn terminate(&mut self, _: &ExitReason, ctx: &mut Context) {
        let running = std::mem::take(&mut self.children).into_iter();
        stop_all(ctx, running.map(|(pid, child)| (pid, child.spec.shutdown)).collect()).await;
    }

    fn state_text(&self) -> String {
        format!("{} of at most {} children", self.count(), self.max_children)
    }
}

impl Child {
    fn info(&self, pid: Option<Pid>) -> ChildInfo {
        ChildInfo {
            id: self.spec.id.to_string(),
            pid,
            state: if pid.is_some() { ChildState::Running } else { ChildState::Restarting },
            kind: self.spec.kind,
            restart: self.spec.restart,
            restarts: self.history.as_ref().map_or(0, |history| history.restarts),
            last_exit: self.last_exit(),
        }
    }

    fn last_exit(&self) -> Option<ExitReason> {
        self.history.as_ref().map(|history| history.last_exit.clone())
    }

    fn record_last_exit(&mut self, reason: ExitReason) {
        match &mut self.history {
            Some(history) => history.last_exit = reason,
            None => self.history = Some(Box::new(History { restarts: 0, last_exit: reason })),
        }
    }
}

impl Dynamic {
    async fn start(&mut self, mut spec: ChildSpec, ctx: &Me) -> Result<SupervisorReply> {
        if self.count() >= self.max_children {
            return Err(Error::TooManyChildren(self.max_children));
        }
        let Some(pid) = spec.launch(ctx.clone()).await? else { return Ok(SupervisorReply::Pid(None)) };
        record_child_info(ctx, pid, &spec, None);
        if spec.restart == Restart::Temporary {
            // Release whatever the start function captured, such as the handle used to pass in a socket.
            spec.release_start_fn(&self.never);
        }
        let number = self.next;
        self.next += 1;
        self.children.insert(pid, Child { spec, number, history: None });
        Ok(SupervisorReply::Pid(Some(pid)))
    }

    fn count(&self) -> usize {
        self.children.len() + self.failed.len()
    }

    /// All children, oldest first.
    fn infos(&self) -> Vec<ChildInfo> {
        let running = self.children.iter().map(|(pid, child)| (child.number, child.info(Some(*pid))));
        let failed = self.failed.values().map(|child| (child.number, child.info(None)));
        let mut all: Vec<(u64, ChildInfo)> = running.chain(failed).collect();
        all.sort_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, info)| info).collect()
    }

    fn restart_later(&mut self, mut child: Child, ctx: &Me) {
        child.spec.schedule_restart(ctx, RetryRestart(child.number));
        self.failed.insert(child.number, child);
    }

    /// Restarts a child that has exited.
    async fn restart(&mut self, mut child: Child, ctx: &Me) -> Next<Self> {
        if child.spec.backoff.is_none() && !self.restarts.allow(Instant::now()) {
            crash::record_escalation(ctx, &child.spec.id, child.last_exit());
            return Next::Stop(ExitReason::Shutdown);
        }
        if let Some(history) = &mut child.history {
            history.restarts += 1;
        }
        match child.spec.launch(ctx.clone()).await {
            Ok(Some(pid)) => {
                record_child_info(ctx, pid, &child.spec, child.last_exit());
                self.children.insert(pid, child);
            }
            // The child declined to start.
            Ok(None) => {}
            Err(error) => {
                child.record_last_exit(error.into());
                self.restart_later(child, ctx);
            }
        }
        Next::Wait
    }
}
