//! Tasks: processes that run a single future and return its value.

mod stream;

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};
use std::time::Duration;

use crate::context::Me;
use crate::error::{Error, Result};
use crate::gen_server::CALL_LIMIT;
use crate::kind::{ProcessKind, Role};
use crate::pid::Pid;
use crate::process::Process;
use crate::reason::ExitReason;
use crate::slot::{ReplyReceiver, slot};
use crate::spawning::SpawnOptions;
use crate::system::{ExitWatcher, System};
use crate::timer::deadline_after;

pub use stream::{StreamOptions, TaskStream};

/// A future running in a separate process.
///
/// Dropping the handle does not cancel the task. The value bypasses the mailbox, so an abandoned task leaves
/// no stray message.
///
/// ```
/// use mnemon_otp::{System, Task};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let system = System::new()?;
/// let task = Task::detached(&system, async { 6 * 7 })?;
/// assert_eq!(task.wait().await?, 42);
/// # Ok(())
/// # }
/// ```
pub struct Task<T> {
    system: System,
    process: Arc<Process>,
    /// The process linked to the task.
    owner: Option<Me>,
    receiver: ReplyReceiver<T>,
    ending: Option<Box<ExitWatcher>>,
}

/// The task's kind and module in process listings.
fn role<W>(_: &W) -> Role {
    Role::of::<W>(ProcessKind::Task)
}

impl<T: Send + 'static> Task<T> {
    /// Starts a task linked to `me`, like OTP's `Task.async`. If either crashes, the other exits unless it
    /// traps exits.
    ///
    /// # Errors
    /// [`Error::TooManyProcesses`].
    pub fn linked(me: &Me, work: impl Future<Output = T> + Send + 'static) -> Result<Self> {
        let (guard, receiver) = slot();
        let options = SpawnOptions::new().link().role(role(&work));
        let body = async move {
            guard.fill(work.await);
        };
        let (process, _) = me.system().start(options, Some(me), |_| body)?;
        Ok(Self { system: me.system().clone(), process, owner: Some(me.clone()), receiver, ending: None })
    }

    /// Starts a task that stops when `me` exits for any reason. A crash of the task is reported only to the
    /// caller that waits for it.
    ///
    /// # Errors
    /// [`Error::TooManyProcesses`].
    pub fn isolated(me: &Me, work: impl Future<Output = T> + Send + 'static) -> Result<Self> {
        let (guard, receiver) = slot();
        let owner = ExitWatcher::new(me.system(), me.process().clone());
        let options = SpawnOptions::new().role(role(&work));
        let body = async move {
            tokio::select! {
                value = work => { guard.fill(value); }
                _ = owner => {}
            }
        };
        let (process, _) = me.system().start(options, Some(me), |_| body)?;
        Ok(Self { system: me.system().clone(), process, owner: None, receiver, ending: None })
    }

    /// Starts a task that has no owner process.
    ///
    /// # Errors
    /// [`Error::TooManyProcesses`].
    pub fn detached(system: &System, work: impl Future<Output = T> + Send + 'static) -> Result<Self> {
        let (guard, receiver) = slot();
        let options = SpawnOptions::new().role(role(&work));
        let body = async move {
            guard.fill(work.await);
        };
        let (process, _) = system.start(options, None, |_| body)?;
        Ok(Self { system: system.clone(), process, owner: None, receiver, ending: None })
    }

    /// Returns the task's pid.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.process.pid
    }

    /// Polls for the task's value, or for its exit reason if it has no value.
    pub(crate) fn poll_value(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<T>> {
        if self.ending.is_none() {
            if let Some(value) = ready!(self.receiver.poll_take(cx)) {
                return Poll::Ready(Ok(value));
            }
            // The task is exiting without a value. Wait for its exit reason.
            self.ending = Some(Box::new(ExitWatcher::new(&self.system, self.process.clone())));
        }
        match &mut self.ending {
            Some(ending) => Pin::new(&mut **ending).poll(cx).map(|reason| Err(Error::Exit(reason))),
            None => Poll::Pending,
        }
    }

    /// Waits up to five seconds for the value.
    ///
    /// # Errors
    /// As [`wait_within`](Self::wait_within).
    pub async fn wait(self) -> Result<T> {
        self.wait_within(CALL_LIMIT).await
    }

    /// Waits up to `limit` for the value, and kills the task on timeout.
    ///
    /// # Errors
    /// [`Error::Timeout`], or [`Error::Exit`] if the task crashed or was terminated. OTP exits the caller in
    /// these cases; here the caller decides.
    pub async fn wait_within(mut self, limit: Duration) -> Result<T> {
        match self.yield_within(limit).await {
            Some(outcome) => outcome,
            None => {
                self.kill();
                Err(Error::Timeout(limit))
            }
        }
    }

    /// Waits up to `limit` for the value, like OTP's `Task.yield`. Returns `None` on timeout, and can then be
    /// called again. The result is returned only once.
    pub async fn yield_within(&mut self, limit: Duration) -> Option<Result<T>> {
        tokio::time::timeout(limit, poll_fn(|cx| self.poll_value(cx))).await.ok()
    }

    /// Sends the task a shutdown signal, and kills it if it is still alive after `limit`. Returns the task's
    /// result if it produced one first.
    pub async fn shutdown(mut self, limit: Duration) -> Option<Result<T>> {
        self.unlink();
        self.system.exit(self.pid(), ExitReason::Shutdown);
        if let Some(outcome) = self.yield_within(limit).await {
            // An exit caused by the shutdown signal does not count as a result of the task.
            let as_asked = matches!(&outcome, Err(Error::Exit(ExitReason::Shutdown)));
            return (!as_asked).then_some(outcome);
        }
        self.kill();
        None
    }

    /// Kills the task without affecting its owner.
    fn kill(&self) {
        self.unlink();
        self.system.exit(self.pid(), ExitReason::Kill);
    }

    fn unlink(&self) {
        if let Some(owner) = &self.owner {
            owner.unlink(self.pid());
        }
    }
}

/// Waits for the values of all `tasks` with one shared deadline, `limit` from now, like OTP's `yield_many`. A
/// task that is not done by then yields `None` and keeps running; wait for it again or shut it down.
pub async fn yield_many<T: Send + 'static>(tasks: &mut [Task<T>], limit: Duration) -> Vec<Option<Result<T>>> {
    let deadline = deadline_after(limit);
    let mut values = Vec::with_capacity(tasks.len());
    for task in tasks {
        // The tasks run concurrently, so waiting for them in sequence takes only as long as the slowest.
        let value = poll_fn(|cx| task.poll_value(cx));
        values.push(tokio::time::timeout_at(deadline, value).await.ok());
    }
    values
}
