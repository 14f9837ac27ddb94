//! Agents: processes that hold a state, which callers access with closures.

use std::fmt;
use std::time::Duration;

use crate::context::{Context, Me};
use crate::error::{Error, Result};
use crate::gen_server::{CALL_LIMIT, CallOutcome, GenServer, Init, Next, ReplyTo, ServerRef, Start};
use crate::kind::{ProcessKind, Role};
use crate::message::Payload;
use crate::pid::Pid;
use crate::reason::ExitReason;
use crate::system::System;

/// A handle to state held by a dedicated process. Clones refer to the same agent.
///
/// Closures run in the agent's process, one at a time, in the order they were sent. A panic in a closure
/// terminates the agent, not the caller, which receives an error.
///
/// ```
/// use mnemon_otp::{Agent, System};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let basket = Agent::start(&system, || vec!["eggs"]).await?;
/// basket.update(|items| items.push("milk")).await?;
/// assert_eq!(basket.get(|items| items.len()).await?, 2);
/// assert_eq!(basket.get_and_update(|items| items.pop()).await?, Some("milk"));
/// # Ok(())
/// # }
/// ```
pub struct Agent<T>(ServerRef<AgentServer<T>>);

impl<T> Clone for Agent<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> fmt::Debug for Agent<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Agent").field(&self.0).finish()
    }
}

type InitFn<T> = Box<dyn FnOnce() -> T + Send>;
type AgentCall<T> = Box<dyn FnOnce(&mut T) -> Payload + Send>;
type AgentCast<T> = Box<dyn FnOnce(&mut T) + Send>;

impl<T: Send + 'static> Agent<T> {
    /// Returns a builder for an agent, to set a name, a registry key or a mailbox capacity. `first` runs in
    /// the agent's process and creates the initial state. Pass the started server to [`of`](Self::of).
    pub fn begin(first: impl FnOnce() -> T + Send + 'static) -> Start<AgentServer<T>> {
        let first: InitFn<T> = Box::new(first);
        Start::new(first).role(Role::of::<T>(ProcessKind::Agent))
    }

    /// Starts an agent that is not linked to any process.
    ///
    /// # Errors
    /// As [`Start::start`].
    pub async fn start(system: &System, first: impl FnOnce() -> T + Send + 'static) -> Result<Self> {
        Self::begin(first).start(system).await.map(Self)
    }

    /// Starts an agent linked to `me`.
    ///
    /// # Errors
    /// As [`Start::start`].
    pub async fn start_link(me: &Me, first: impl FnOnce() -> T + Send + 'static) -> Result<Self> {
        Self::begin(first).start_link(me).await.map(Self)
    }

    /// Wraps a running server as an agent.
    #[must_use]
    pub fn of(server: ServerRef<AgentServer<T>>) -> Self {
        Self(server)
    }

    /// Returns the agent's pid.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.0.pid()
    }

    /// Calls `look` with the state and returns its result.
    ///
    /// # Errors
    /// As [`ServerRef::call`].
    pub async fn get<R: Send + 'static>(&self, look: impl FnOnce(&T) -> R + Send + 'static) -> Result<R> {
        self.get_and_update_within(|state| look(state), CALL_LIMIT).await
    }

    /// Updates the state and waits for the update to complete.
    ///
    /// # Errors
    /// As [`ServerRef::call`].
    pub async fn update(&self, change: impl FnOnce(&mut T) + Send + 'static) -> Result<()> {
        self.get_and_update_within(change, CALL_LIMIT).await
    }

    /// Calls `work` with mutable access to the state and returns its result.
    ///
    /// # Errors
    /// As [`ServerRef::call`].
    pub async fn get_and_update<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut T) -> R + Send + 'static,
    ) -> Result<R> {
        self.get_and_update_within(work, CALL_LIMIT).await
    }

    /// Like [`get_and_update`](Self::get_and_update), with an explicit timeout.
    ///
    /// # Errors
    /// As [`ServerRef::call`].
    pub async fn get_and_update_within<R: Send + 'static>(
        &self,
        work: impl FnOnce(&mut T) -> R + Send + 'static,
        limit: Duration,
    ) -> Result<R> {
        let work: AgentCall<T> = Box::new(|state| Payload::new(work(state)));
        let answer = self.0.call_within(work, limit).await?;
        answer.downcast().map_err(|_| Error::NotSupported(self.pid()))
    }

    /// Queues an update of the state without waiting for it.
    ///
    /// # Errors
    /// As [`ServerRef::cast`].
    pub fn cast(&self, change: impl FnOnce(&mut T) + Send + 'static) -> Result<()> {
        self.0.cast(Box::new(change))
    }

    /// Stops the agent after it has handled the requests already sent.
    ///
    /// # Errors
    /// As [`ServerRef::stop`].
    pub async fn stop(&self, limit: Duration) -> Result<()> {
        self.0.stop(ExitReason::Normal, limit).await
    }
}

/// The server that implements an agent. Use it with [`Start`] to set options such as a name.
pub struct AgentServer<T> {
    state: T,
}

impl<T: Send + 'static> GenServer for AgentServer<T> {
    type Args = InitFn<T>;
    type Call = AgentCall<T>;
    type Reply = Payload;
    type Cast = AgentCast<T>;
    type Continue = ();

    async fn init(first: InitFn<T>, _: &mut Context) -> Init<Self> {
        Init::Ready(Self { state: first() })
    }

    async fn handle_call(
        &mut self,
        work: AgentCall<T>,
        _: &ReplyTo<Payload>,
        _: &mut Context,
    ) -> CallOutcome<Self> {
        CallOutcome::reply(work(&mut self.state))
    }

    async fn handle_cast(&mut self, agent_cast: AgentCast<T>, _: &mut Context) -> Next<Self> {
        agent_cast(&mut self.state);
        Next::Wait
    }

    fn state_text(&self) -> String {
        std::any::type_name::<T>().to_owned()
    }
}
