//! Supervisors: processes that start child processes and restart them when they exit.
//!
//! [`Supervisor`] has a fixed, ordered list of children. [`DynamicSupervisor`] has any number of unordered
//! children. When the restart limit is exceeded, a supervisor stops all its children and exits, which
//! escalates the failure to its own supervisor. The restart decisions are pure functions in [`rules`].

mod backoff;
mod child;
mod dynamic;
mod fixed;
mod intensity;
mod rules;
mod stopping;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use crate::context::Me;
use crate::error::{Error, Result};
use crate::gen_server::{CALL_LIMIT, ServerRef, Start};
use crate::kind::{ProcessKind, Role};
use crate::name::Name;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::system::System;

pub use child::{ChildInfo, ChildKind, ChildSpec, ChildState, Counts, Restart, Shutdown};
pub use dynamic::{DynamicSpec, DynamicSupervisor};
use fixed::{StaticSupervisor, SupervisorReply, SupervisorRequest};
pub use intensity::Intensity;
pub use rules::Strategy;
pub(crate) use stopping::stop as stop_child;

/// The specification of a supervisor: its strategy, its restart limit and its children in start order.
///
/// ```
/// use mnemon_otp::{ChildSpec, Context, ExitReason, Strategy, SupervisorSpec, System};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let worker = ChildSpec::new("worker", async |me| {
///     me.spawn_link(async |mut me: Context| drop(me.receive().await))
/// });
/// let top = SupervisorSpec::new(Strategy::OneForOne).child(worker).start(&system).await?;
///
/// let before = top.which_children().await?[0].pid.expect("it runs");
/// system.exit(before, ExitReason::Kill);
/// system.watch(before).await;
/// let after = top.which_children().await?[0].pid.expect("it runs again");
/// assert_ne!(before, after);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct SupervisorSpec {
    pub(crate) strategy: Strategy,
    pub(crate) intensity: Intensity,
    pub(crate) children: Vec<ChildSpec>,
    name: Option<Arc<str>>,
}

/// Unlike an `async fn`, this does not compile the supervisor again in each crate that starts one.
fn start_boxed(
    start: Start<StaticSupervisor>,
    system: &System,
) -> Pin<Box<dyn Future<Output = Result<ServerRef<StaticSupervisor>>> + Send + '_>> {
    Box::pin(start.start(system))
}

impl SupervisorSpec {
    /// Creates a specification with no children and Elixir's default restart limit of 3 in 5 seconds.
    #[must_use]
    pub fn new(strategy: Strategy) -> Self {
        Self { strategy, intensity: Intensity::default(), children: Vec::new(), name: None }
    }

    /// Adds a child after the existing children.
    #[must_use]
    pub fn child(mut self, child: ChildSpec) -> Self {
        self.children.push(child);
        self
    }

    /// Allows at most `restarts` restarts in any period of length `within`. One more stops the supervisor.
    #[must_use]
    pub fn intensity(mut self, restarts: u32, within: Duration) -> Self {
        self.intensity = Intensity { restarts, within };
        self
    }

    /// Registers the supervisor under a name in the system.
    #[must_use]
    pub fn name(mut self, name: impl Into<Arc<str>>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Starts the supervisor, without linking it to any process, and its children in order.
    ///
    /// # Errors
    /// [`Error::Start`] if a child fails to start, after the earlier children have been stopped;
    /// [`Error::ChildPresent`] if two children have the same ID; [`Error::AlreadyStarted`] if the name is
    /// taken.
    pub async fn start(self, system: &System) -> Result<Supervisor> {
        start_boxed(self.checked()?, system).await.map(Supervisor)
    }

    /// Like [`start`](Self::start), but links the supervisor to `me`.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_link(self, me: &Me) -> Result<Supervisor> {
        self.checked()?.start_link(me).await.map(Supervisor)
    }

    fn checked(self) -> Result<Start<StaticSupervisor>> {
        for (at, child) in self.children.iter().enumerate() {
            if self.children.iter().take(at).any(|earlier| earlier.id == child.id) {
                return Err(Error::ChildPresent(child.id.to_string()));
            }
        }
        let name = self.name.clone();
        let start = Start::<StaticSupervisor>::new(self).role(ROLE);
        Ok(match name {
            Some(name) => start.named(Name::Local(name)),
            None => start,
        })
    }
}

/// A handle to a running supervisor. Clones refer to the same supervisor.
///
/// As in OTP, a supervisor handles one request at a time, and requests wait for as long as children take to
/// start and stop.
#[derive(Clone, Debug)]
pub struct Supervisor(ServerRef<StaticSupervisor>);

impl Supervisor {
    /// Returns a handle to the supervisor `pid`. Does not check that the process is a supervisor.
    ///
    /// # Errors
    /// [`Error::NoProcess`].
    pub fn of(system: &System, pid: Pid) -> Result<Self> {
        ServerRef::of(system, pid).map(Self)
    }

    /// Returns the supervisor's pid.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.0.pid()
    }

    async fn order(&self, order: SupervisorRequest) -> Result<SupervisorReply> {
        self.0.call_within(order, Duration::MAX).await?
    }

    /// Starts a child and adds it after the existing children. The specification is discarded if the start
    /// fails.
    ///
    /// # Errors
    /// [`Error::ChildRunning`] or [`Error::ChildPresent`] if the ID is in use, or the error from the child's
    /// start function.
    pub async fn start_child(&self, child: ChildSpec) -> Result<Option<Pid>> {
        self.order(SupervisorRequest::Start(child)).await.map(SupervisorReply::pid)
    }

    /// Stops a child. Its specification is kept unless the child is temporary.
    ///
    /// # Errors
    /// [`Error::ChildNotFound`].
    pub async fn terminate_child(&self, id: &str) -> Result<()> {
        self.order(SupervisorRequest::Terminate(id.into())).await.map(drop)
    }

    /// Restarts a child that was stopped, or that exited and was not restarted automatically.
    ///
    /// # Errors
    /// [`Error::ChildNotFound`], [`Error::ChildRunning`], or the error from the child's start function.
    pub async fn restart_child(&self, id: &str) -> Result<Option<Pid>> {
        self.order(SupervisorRequest::Restart(id.into())).await.map(SupervisorReply::pid)
    }

    /// Removes the specification of a stopped child.
    ///
    /// # Errors
    /// [`Error::ChildNotFound`], [`Error::ChildRunning`].
    pub async fn delete_child(&self, id: &str) -> Result<()> {
        self.order(SupervisorRequest::Delete(id.into())).await.map(drop)
    }

    /// Returns the children in start order.
    ///
    /// # Errors
    /// Fails if the supervisor has exited.
    pub async fn which_children(&self) -> Result<Vec<ChildInfo>> {
        self.order(SupervisorRequest::Which).await.map(SupervisorReply::children)
    }

    /// Counts the children.
    ///
    /// # Errors
    /// Fails if the supervisor has exited.
    pub async fn count_children(&self) -> Result<Counts> {
        Ok(Counts::of(&self.which_children().await?))
    }

    /// Stops the children in reverse order, then the supervisor.
    ///
    /// # Errors
    /// [`Error::Timeout`] if this takes longer than `limit`. The shutdown continues regardless.
    pub async fn stop(&self, limit: Duration) -> Result<()> {
        self.0.stop(ExitReason::Shutdown, limit).await
    }
}

/// A supervisor's kind and module in process listings.
const ROLE: Role = Role::new(ProcessKind::Supervisor, "otp::Supervisor");

/// The timeout for read-only requests to a dynamic supervisor.
const QUERY_TIMEOUT: Duration = CALL_LIMIT;
