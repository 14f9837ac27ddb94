//! The process behind a [`Supervisor`](super::Supervisor), which keeps its children in start order.
//!
//! A restart stops the affected children in reverse order, then starts them in order. If a child fails to
//! start, it is marked as restarting and the supervisor sends itself a retry message, which queues behind the
//! messages already in its mailbox. Each attempt counts as a restart, unless the child has a backoff.

use std::ops::Range;
use std::sync::Arc;

use tokio::time::Instant;

use super::SupervisorSpec;
use super::child::{ChildInfo, ChildSpec, ChildState, Restart, record_child_info};
use super::intensity::Restarts;
use super::rules::{RestartDecision, Strategy};
use super::stopping::stop;
use crate::context::{Context, Me};
use crate::crash;
use crate::error::{Error, Result};
use crate::gen_server::{CallOutcome, GenServer, Info, Init, Next, ReplyTo};
use crate::message::Message;
use crate::pid::Pid;
use crate::reason::ExitReason;

/// A request to a supervisor.
pub(crate) enum SupervisorRequest {
    Start(ChildSpec),
    Terminate(Arc<str>),
    Restart(Arc<str>),
    Delete(Arc<str>),
    Which,
}

/// A supervisor's reply.
pub(crate) enum SupervisorReply {
    Done,
    Pid(Option<Pid>),
    Children(Vec<ChildInfo>),
}

impl SupervisorReply {
    pub(crate) fn pid(self) -> Option<Pid> {
        match self {
            Self::Pid(pid) => pid,
            _ => None,
        }
    }

    pub(crate) fn children(self) -> Vec<ChildInfo> {
        match self {
            Self::Children(children) => children,
            _ => Vec::new(),
        }
    }
}

struct Child {
    spec: ChildSpec,
    pid: Option<Pid>,
    restarting: bool,
    restarts: u64,
    last_exit: Option<ExitReason>,
}

impl Child {
    fn new(spec: ChildSpec) -> Self {
        Self { spec, pid: None, restarting: false, restarts: 0, last_exit: None }
    }

    fn info(&self) -> ChildInfo {
        let state = match (self.pid, self.restarting) {
            (Some(_), _) => ChildState::Running,
            (None, true) => ChildState::Restarting,
            (None, false) => ChildState::Stopped,
        };
        ChildInfo {
            id: self.spec.id.to_string(),
            pid: self.pid,
            state,
            kind: self.spec.kind,
            restart: self.spec.restart,
            restarts: self.restarts,
            last_exit: self.last_exit.clone(),
        }
    }

    /// Starts the child, and records its ID and the previous exit reason on its process.
    async fn start(&mut self, ctx: &Me) -> Result<Option<Pid>> {
        self.restarting = false;
        self.pid = self.spec.launch(ctx.clone()).await?;
        if let Some(pid) = self.pid {
            record_child_info(ctx, pid, &self.spec, self.last_exit.clone());
        }
        Ok(self.pid)
    }

    fn restart_later(&mut self, supervisor: &Me) {
        self.restarting = true;
        self.spec.schedule_restart(supervisor, RetryRestart(self.spec.id.clone()));
    }

    /// Whether this is a temporary child that declined to start, whose specification must be removed.
    fn is_ignored_temporary(&self) -> bool {
        self.pid.is_none() && self.spec.restart == Restart::Temporary
    }

    async fn stop(&mut self, ctx: &mut Context) {
        self.restarting = false;
        if let Some(pid) = self.pid.take() {
            self.last_exit = Some(stop(ctx, pid, self.spec.shutdown).await);
        }
    }
}

/// The message that a supervisor sends itself to retry a failed restart.
#[derive(Clone)]
struct RetryRestart(Arc<str>);

pub(crate) struct StaticSupervisor {
    strategy: Strategy,
    restarts: Restarts,
    children: Vec<Child>,
}

impl GenServer for StaticSupervisor {
    type Args = SupervisorSpec;
    type Call = SupervisorRequest;
    type Reply = Result<SupervisorReply>;
    type Cast = ();
    type Continue = ();

    async fn init(spec: SupervisorSpec, ctx: &mut Context) -> Init<Self> {
        ctx.trap_exit(true);
        let mut this = Self {
            strategy: spec.strategy,
            restarts: Restarts::new(spec.intensity),
            children: spec.children.into_iter().map(Child::new).collect(),
        };
        let all = 0..this.children.len();
        match this.start_range(all, ctx).await {
            Ok(()) => Init::Ready(this),
            Err((at, error)) => {
                let id = this.children.get(at).map(|child| child.spec.id.to_string()).unwrap_or_default();
                let all = 0..this.children.len();
                this.stop_range(all, ctx).await;
                let why = format!("failed to start child `{id}`: {}", ExitReason::from(error));
                Init::Stop(ExitReason::shutdown(why))
            }
        }
    }

    async fn handle_call(
        &mut self,
        order: SupervisorRequest,
        _: &ReplyTo<Result<SupervisorReply>>,
        ctx: &mut Context,
    ) -> CallOutcome<Self> {
        CallOutcome::reply(self.handle_request(order, ctx).await)
    }

    async fn handle_info(&mut self, info: Info, ctx: &mut Context) -> Next<Self> {
        let Info::Message(message) = info else { return Next::Wait };
        let at = match message {
            Message::Exit { from, reason } => {
                let Some(at) = self.children.iter().position(|child| child.pid == Some(from)) else {
                    return Next::Wait;
                };
                self.children[at].spec.report_exit(ctx, from, &reason);
                match self.record_last_exit(at, reason) {
                    RestartDecision::Restart if self.children[at].spec.backoff.is_some() => {
                        let id = self.children[at].spec.id.clone();
                        self.stop_range(self.strategy.restart_range(at, self.children.len()), ctx).await;
                        // Stopping removes temporary children, so the index may have changed.
                        if let Ok(at) = self.find(&id) {
                            self.children[at].restart_later(ctx);
                        }
                        return Next::Wait;
                    }
                    RestartDecision::Restart => at,
                    RestartDecision::Keep => return Next::Wait,
                    RestartDecision::Remove => {
                        self.children.remove(at);
                        return Next::Wait;
                    }
                }
            }
            Message::Timer { payload, .. } => {
                let Ok(RetryRestart(id)) = payload.downcast() else { return Next::Wait };
                match self.find(&id) {
                    Ok(at) if self.children.get(at).is_some_and(|child| child.restarting) => at,
                    _ => return Next::Wait,
                }
            }
            _ => return Next::Wait,
        };
        self.restart(at, ctx).await
    }

    async fn terminate(&mut self, _: &ExitReason, ctx: &mut Context) {
        let all = 0..self.children.len();
        self.stop_range(all, ctx).await;
    }

    fn state_text(&self) -> String {
        let children: Vec<ChildInfo> = self.children.iter().map(Child::info).collect();
        format!("{:?} {children:?}", self.strategy)
    }
}

impl StaticSupervisor {
    fn find(&self, id: &str) -> Result<usize> {
        let at = self.children.iter().position(|child| &*child.spec.id == id);
        at.ok_or_else(|| Error::ChildNotFound(id.to_owned()))
    }

    fn record_last_exit(&mut self, at: usize, reason: ExitReason) -> RestartDecision {
        let Some(child) = self.children.get_mut(at) else { return RestartDecision::Keep };
        let decision = child.spec.restart.decision(&reason);
        child.pid = None;
        child.last_exit = Some(reason);
        decision
    }

    /// Restarts child `at` and the siblings that the strategy includes, if the restart limit allows.
    async fn restart(&mut self, at: usize, ctx: &mut Context) -> Next<Self> {
        let Some(child) = self.children.get_mut(at) else { return Next::Wait };
        if child.spec.backoff.is_none() && !self.restarts.allow(Instant::now()) {
            crash::record_escalation(ctx, &child.spec.id, child.last_exit.clone());
            // Do not retry the failing child during shutdown.
            child.restarting = false;
            return Next::Stop(ExitReason::Shutdown);
        }
        child.restarts += 1;
        let restart_range = self.strategy.restart_range(at, self.children.len());
        let range = self.stop_range(restart_range, ctx).await;
        if let Err((failed, error)) = self.start_range(range, ctx).await
            && let Some(child) = self.children.get_mut(failed)
        {
            child.last_exit = Some(error.into());
            child.restart_later(ctx);
        }
        Next::Wait
    }

    /// Stops the children in `range` in reverse order. Temporary children are removed, so the returned range
    /// may be shorter.
    async fn stop_range(&mut self, range: Range<usize>, ctx: &mut Context) -> Range<usize> {
        let mut end = range.end;
        for at in range.clone().rev() {
            let Some(child) = self.children.get_mut(at) else { continue };
            child.stop(ctx).await;
            if child.spec.restart == Restart::Temporary {
                self.children.remove(at);
                end -= 1;
            }
        }
        range.start..end
    }

    /// Starts the stopped children in `range` in order. On failure, returns the index of the failed child.
    async fn start_range(&mut self, range: Range<usize>, ctx: &Me) -> Result<(), (usize, Error)> {
        let Range { start: mut at, mut end } = range;
        while at < end {
            let Some(child) = self.children.get_mut(at) else { break };
            if child.pid.is_none() {
                child.start(ctx).await.map_err(|error| (at, error))?;
            }
            if child.is_ignored_temporary() {
                self.children.remove(at);
                end -= 1;
            } else {
                at += 1;
            }
        }
        Ok(())
    }

    async fn handle_request(
        &mut self,
        order: SupervisorRequest,
        ctx: &mut Context,
    ) -> Result<SupervisorReply> {
        match order {
            SupervisorRequest::Which => {
                Ok(SupervisorReply::Children(self.children.iter().map(Child::info).collect()))
            }
            SupervisorRequest::Start(spec) => self.add(spec, ctx).await,
            SupervisorRequest::Terminate(id) => {
                let at = self.find(&id)?;
                if let Some(child) = self.children.get_mut(at) {
                    child.stop(ctx).await;
                    if child.spec.restart == Restart::Temporary {
                        self.children.remove(at);
                    }
                }
                Ok(SupervisorReply::Done)
            }
            SupervisorRequest::Restart(id) => {
                let at = self.stopped(&id)?;
                match self.children.get_mut(at) {
                    Some(child) => child.start(ctx).await.map(SupervisorReply::Pid),
                    None => Err(Error::ChildNotFound(id.to_string())),
                }
            }
            SupervisorRequest::Delete(id) => {
                let at = self.stopped(&id)?;
                self.children.remove(at);
                Ok(SupervisorReply::Done)
            }
        }
    }

    /// Returns the index of a child that is neither running nor restarting.
    fn stopped(&self, id: &str) -> Result<usize> {
        let at = self.find(id)?;
        match self.children.get(at) {
            Some(child) if child.pid.is_some() || child.restarting => Err(Error::ChildRunning(id.to_owned())),
            _ => Ok(at),
        }
    }

    async fn add(&mut self, spec: ChildSpec, ctx: &Me) -> Result<SupervisorReply> {
        if let Ok(at) = self.find(&spec.id) {
            let id = spec.id.to_string();
            let runs = self.children.get(at).is_some_and(|child| child.pid.is_some());
            return Err(if runs { Error::ChildRunning(id) } else { Error::ChildPresent(id) });
        }
        let mut child = Child::new(spec);
        let pid = child.start(ctx).await?;
        if !child.is_ignored_temporary() {
            self.children.push(child);
        }
        Ok(SupervisorReply::Pid(pid))
    }
}
