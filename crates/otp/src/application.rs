//! Applications: parts of a program that are started and stopped as units, in dependency order.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use crate::context::{Context, Me};
use crate::error::{Error, Result};
use crate::gen_server::{CallOutcome, GenServer, Info, Init, Next, ReplyTo, ServerRef, Start};
use crate::kind::{ProcessKind, Role};
use crate::message::Message;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::supervisor::{ChildSpec, SupervisorSpec, stop_child};
use crate::system::System;

/// The controller's kind and module in process listings.
const ROLE: Role = Role::new(ProcessKind::ApplicationController, "otp::Applications");

/// The action taken when an application exits other than through [`stop`](Applications::stop).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StartType {
    /// All applications are stopped.
    Permanent,
    /// All applications are stopped, unless the application exited normally.
    Transient,
    /// The exit is only logged.
    Temporary,
}

/// The specification of an application: its name, its dependencies and its top-level process.
#[derive(Clone)]
pub struct ApplicationSpec {
    name: String,
    needs: Vec<String>,
    top: ChildSpec,
    stopped: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl fmt::Debug for ApplicationSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApplicationSpec")
            .field("name", &self.name)
            .field("needs", &self.needs)
            .finish_non_exhaustive()
    }
}

impl ApplicationSpec {
    /// Creates an application with `top` as its top-level supervisor.
    pub fn new(name: impl Into<String>, top: SupervisorSpec) -> Self {
        Self::starting(ChildSpec::supervisor(name.into(), top))
    }

    /// Creates an application with the child `top` as its top-level process and the child's ID as its name.
    /// The child's [`shutdown`](ChildSpec::shutdown) setting determines how it is stopped.
    #[must_use]
    pub fn starting(top: ChildSpec) -> Self {
        Self { name: top.id.to_string(), needs: Vec::new(), top, stopped: None }
    }

    /// Adds a dependency: the application `name` must be running before this application starts.
    #[must_use]
    pub fn needs(mut self, name: impl Into<String>) -> Self {
        self.needs.push(name.into());
        self
    }

    /// Sets a callback that runs after the application stops, for any reason. The callback must not block.
    #[must_use]
    pub fn when_stopped(mut self, call: impl Fn() + Send + Sync + 'static) -> Self {
        self.stopped = Some(Arc::new(call));
        self
    }
}

/// The applications of a system: OTP's application controller.
///
/// ```
/// use mnemon_otp::{ApplicationSpec, Applications, Strategy, SupervisorSpec, System};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let applications = Applications::start(&system).await?;
/// let top = || SupervisorSpec::new(Strategy::OneForOne);
/// applications.load(ApplicationSpec::new("shop", top()).needs("store")).await?;
/// applications.load(ApplicationSpec::new("store", top())).await?;
/// assert_eq!(applications.ensure_all_started("shop").await?, ["store", "shop"]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Applications(ServerRef<Controller>);

impl Applications {
    /// Starts a controller with no applications loaded.
    ///
    /// # Errors
    /// As [`Start::start`].
    pub async fn start(system: &System) -> Result<Self> {
        Start::<Controller>::new(()).role(ROLE).start(system).await.map(Self)
    }

    /// Returns the controller's pid.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.0.pid()
    }

    async fn order(&self, order: ControllerRequest) -> Result<Vec<String>> {
        // Wait indefinitely, because an application may take any time to start or stop.
        self.0.call_within(order, Duration::MAX).await?
    }

    /// Loads an application, replacing a stopped application of the same name.
    ///
    /// # Errors
    /// [`Error::ApplicationAlreadyStarted`] if an application of this name is running.
    pub async fn load(&self, spec: ApplicationSpec) -> Result<()> {
        self.order(ControllerRequest::Load(spec)).await.map(drop)
    }

    /// Starts an application. Its dependencies must already be running.
    ///
    /// # Errors
    /// [`Error::ApplicationNotLoaded`], [`Error::ApplicationAlreadyStarted`],
    /// [`Error::ApplicationNotStarted`] with the name of the missing dependency, or the error from the start
    /// function.
    pub async fn start_application(&self, name: &str, start: StartType) -> Result<()> {
        self.order(ControllerRequest::Start(name.to_owned(), start)).await.map(drop)
    }

    /// Starts an application after any of its dependencies that are not running, and returns the names of the
    /// started applications in order. If one fails to start, the applications started by this call are
    /// stopped.
    ///
    /// # Errors
    /// [`Error::ApplicationNotLoaded`], [`Error::ApplicationCycle`], or the error from a start function.
    pub async fn ensure_all_started(&self, name: &str) -> Result<Vec<String>> {
        self.order(ControllerRequest::Ensure(name.to_owned())).await
    }

    /// Stops an application. Applications that depend on it keep running.
    ///
    /// # Errors
    /// [`Error::ApplicationNotStarted`].
    pub async fn stop_application(&self, name: &str) -> Result<()> {
        self.order(ControllerRequest::Stop(name.to_owned())).await.map(drop)
    }

    /// Returns the running applications in start order.
    ///
    /// # Errors
    /// Fails if the controller has exited.
    pub async fn which_applications(&self) -> Result<Vec<String>> {
        self.order(ControllerRequest::Which).await
    }

    /// Stops all applications in reverse start order, then the controller.
    ///
    /// # Errors
    /// [`Error::Timeout`] if this takes longer than `limit`. The shutdown continues regardless.
    pub async fn stop(&self, limit: Duration) -> Result<()> {
        self.0.stop(ExitReason::Shutdown, limit).await
    }
}

enum ControllerRequest {
    Load(ApplicationSpec),
    Start(String, StartType),
    Ensure(String),
    Stop(String),
    Which,
}

struct RunningApplication {
    spec: ApplicationSpec,
    pid: Pid,
    start: StartType,
}

struct Controller {
    loaded: Vec<ApplicationSpec>,
    running: Vec<RunningApplication>,
}

impl GenServer for Controller {
    type Args = ();
    type Call = ControllerRequest;
    type Reply = Result<Vec<String>>;
    type Cast = ();
    type Continue = ();

    async fn init((): (), ctx: &mut Context) -> Init<Self> {
        ctx.trap_exit(true);
        Init::Ready(Self { loaded: Vec::new(), running: Vec::new() })
    }

    async fn handle_call(
        &mut self,
        order: ControllerRequest,
        _: &ReplyTo<Self::Reply>,
        ctx: &mut Context,
    ) -> CallOutcome<Self> {
        CallOutcome::reply(match order {
            ControllerRequest::Which => {
                Ok(self.running.iter().map(|running| running.spec.name.clone()).collect())
            }
            ControllerRequest::Load(spec) => self.load(spec),
            ControllerRequest::Start(name, start) => self.start(&name, start, ctx).await.map(|()| Vec::new()),
            ControllerRequest::Ensure(name) => self.ensure(name, ctx).await,
            ControllerRequest::Stop(name) => match self.place(&name) {
                Some(at) => {
                    let running = self.running.remove(at);
                    stop(running, ctx).await;
                    Ok(Vec::new())
                }
                None => Err(Error::ApplicationNotStarted(name)),
            },
        })
    }

    async fn handle_info(&mut self, info: Info, _: &mut Context) -> Next<Self> {
        let Info::Message(Message::Exit { from, reason }) = info else { return Next::Wait };
        let Some(at) = self.running.iter().position(|running| running.pid == from) else { return Next::Wait };
        let ended = self.running.remove(at);
        tracing::error!(application = ended.spec.name, %reason, "an application exited");
        ended.spec.run_stopped_callback();
        match ended.start {
            StartType::Temporary => Next::Wait,
            StartType::Transient if reason == ExitReason::Normal => Next::Wait,
            StartType::Permanent | StartType::Transient => Next::Stop(reason),
        }
    }

    async fn terminate(&mut self, _: &ExitReason, ctx: &mut Context) {
        while let Some(running) = self.running.pop() {
            stop(running, ctx).await;
        }
    }

    fn state_text(&self) -> String {
        let names: Vec<&str> = self.running.iter().map(|running| running.spec.name.as_str()).collect();
        format!("running {names:?}")
    }
}

impl ApplicationSpec {
    fn run_stopped_callback(&self) {
        if let Some(stopped) = &self.stopped
            && crate::panics::catch(|| stopped()).is_err()
        {
            tracing::error!(
                application = self.name,
                "the `when_stopped` callback of an application panicked"
            );
        }
    }
}

async fn stop(running: RunningApplication, ctx: &mut Context) {
    stop_child(ctx, running.pid, running.spec.top.shutdown).await;
    running.spec.run_stopped_callback();
}

impl Controller {
    fn place(&self, name: &str) -> Option<usize> {
        self.running.iter().position(|running| running.spec.name == name)
    }

    fn spec(&self, name: &str) -> Result<&ApplicationSpec> {
        let spec = self.loaded.iter().find(|spec| spec.name == name);
        spec.ok_or_else(|| Error::ApplicationNotLoaded(name.to_owned()))
    }

    fn load(&mut self, spec: ApplicationSpec) -> Result<Vec<String>> {
        if self.place(&spec.name).is_some() {
            return Err(Error::ApplicationAlreadyStarted(spec.name));
        }
        self.loaded.retain(|known| known.name != spec.name);
        self.loaded.push(spec);
        Ok(Vec::new())
    }

    async fn start(&mut self, name: &str, start: StartType, me: &Me) -> Result<()> {
        if self.place(name).is_some() {
            return Err(Error::ApplicationAlreadyStarted(name.to_owned()));
        }
        let spec = self.spec(name)?.clone();
        if let Some(missing) = spec.needs.iter().find(|needed| self.place(needed).is_none()) {
            return Err(Error::ApplicationNotStarted(missing.clone()));
        }
        let pid = spec.top.launch(me.clone()).await?.ok_or(Error::Ignored)?;
        self.running.push(RunningApplication { spec, pid, start });
        Ok(())
    }

    /// Returns `name` and its transitive dependencies in topological order, omitting applications that are
    /// already running. The depth-first search is iterative, so a long dependency chain in the configuration
    /// cannot overflow the stack.
    fn missing(&self, name: String) -> Result<Vec<String>> {
        let mut order: Vec<String> = Vec::new();
        // The current search path, with the unvisited dependencies of each application on it.
        let mut way: Vec<(String, Vec<String>)> = Vec::new();
        let mut enter = Some(name);
        loop {
            if let Some(name) = enter.take()
                && self.place(&name).is_none()
                && !order.contains(&name)
            {
                if way.iter().any(|(above, _)| *above == name) {
                    return Err(Error::ApplicationCycle(name));
                }
                let mut needs = self.spec(&name)?.needs.clone();
                needs.reverse();
                way.push((name, needs));
            }
            let Some((_, needs)) = way.last_mut() else { return Ok(order) };
            enter = needs.pop();
            if enter.is_none()
                && let Some((done, _)) = way.pop()
            {
                order.push(done);
            }
        }
    }

    async fn ensure(&mut self, name: String, ctx: &mut Context) -> Result<Vec<String>> {
        let missing = self.missing(name)?;
        let before = self.running.len();
        for name in &missing {
            if let Err(error) = self.start(name, StartType::Temporary, ctx).await {
                while self.running.len() > before {
                    if let Some(running) = self.running.pop() {
                        stop(running, ctx).await;
                    }
                }
                return Err(error);
            }
        }
        Ok(missing)
    }
}
