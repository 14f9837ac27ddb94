//! The client handle of a server: call, cast and stop.

use std::borrow::Borrow;
use std::fmt;
use std::future::{Future, poll_fn};
use std::hash::Hash;
use std::marker::PhantomData;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use tokio::time::Instant;

use super::{GenServer, Request, Start};
use crate::context::Me;
use crate::error::{Error, Result};
use crate::kernel::Kernel;
use crate::message::Payload;
use crate::pid::Pid;
use crate::process::{Process, Refused};
use crate::reason::ExitReason;
use crate::registry::{Key, Registry};
use crate::slot::slot;
use crate::sys::{self, SysRequest};
use crate::system::{ExitWatcher, System, post, post_within};
use crate::timer::deadline_after;

/// The default call timeout: 5,000 ms, as in OTP.
pub const CALL_LIMIT: Duration = Duration::from_secs(5);

/// A handle to a server, which may have exited. Clones refer to the same server. A handle does not keep the
/// server alive.
pub struct ServerRef<S> {
    kernel: Arc<Kernel>,
    process: Arc<Process>,
    server: PhantomData<fn() -> S>,
}

impl<S> Clone for ServerRef<S> {
    fn clone(&self) -> Self {
        Self { kernel: self.kernel.clone(), process: self.process.clone(), server: PhantomData }
    }
}

impl<S> fmt::Debug for ServerRef<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ServerRef({})", self.process.pid)
    }
}

/// A caller's timeout and the instant at which it expires.
#[derive(Clone, Copy)]
struct Deadline {
    limit: Duration,
    at: Instant,
}

impl Deadline {
    fn after(limit: Duration) -> Self {
        Self { limit, at: deadline_after(limit) }
    }

    /// Retries a send that the mailbox rejected, waiting until the deadline for mailbox space.
    async fn send(&self, process: &Process, refused: Refused) -> Result<()> {
        let Refused::Full(payload) = refused else { return Err(Error::NoProcess) };
        let left = self.at.saturating_duration_since(Instant::now());
        post_within(process, payload, left).await
    }

    /// Waits for the exit reason of a server that is exiting.
    async fn reason(&self, kernel: &Kernel, process: &Arc<Process>) -> Error {
        match tokio::time::timeout_at(self.at, ExitWatcher::over(kernel, process.clone())).await {
            Ok(reason) => Error::Exit(reason),
            Err(_) => Error::Timeout(self.limit),
        }
    }
}

impl<S: GenServer> ServerRef<S> {
    pub(crate) fn over(kernel: Arc<Kernel>, process: Arc<Process>) -> Self {
        Self { kernel, process, server: PhantomData }
    }

    /// Starts a server that is not linked to any process. See [`Start`] for more options.
    ///
    /// # Errors
    /// As [`Start::start`].
    pub async fn start(system: &System, args: S::Args) -> Result<Self> {
        Start::new(args).start(system).await
    }

    /// Starts a server linked to `me`.
    ///
    /// # Errors
    /// As [`Start::start`].
    pub async fn start_link(me: &Me, args: S::Args) -> Result<Self> {
        Start::new(args).start_link(me).await
    }

    /// Returns a handle to the server `pid`. The type `S` is not checked: a server of another type treats a
    /// call as an unknown message and does not reply.
    ///
    /// # Errors
    /// [`Error::NoProcess`].
    pub fn of(system: &System, pid: Pid) -> Result<Self> {
        Ok(Self::over(system.shared_kernel(), system.find(pid)?))
    }

    /// Looks up the server currently registered as `name` in the system.
    ///
    /// # Errors
    /// [`Error::NoProcess`] if the name is not registered.
    pub fn named(system: &System, name: &str) -> Result<Self> {
        let process = system.names().first(name).ok_or(Error::NoProcess)?;
        Ok(Self::over(system.shared_kernel(), process))
    }

    /// Looks up the server currently registered under `key` in `registry`.
    ///
    /// # Errors
    /// [`Error::NoProcess`] if the key is not registered.
    pub fn via<K, V, Q>(registry: &Registry<K, V>, key: &Q) -> Result<Self>
    where
        K: Key + Borrow<Q>,
        V: Clone + Send + Sync + 'static,
        Q: Eq + Hash + ?Sized,
    {
        let process = registry.first(key).ok_or(Error::NoProcess)?;
        Ok(Self::over(registry.kernel(), process))
    }

    /// Returns the server's pid.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.process.pid
    }

    /// Whether the server is alive.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.process.is_alive()
    }

    /// Sends a request and waits up to [`CALL_LIMIT`] for the reply. A late reply is discarded.
    ///
    /// # Errors
    /// [`Error::NoProcess`] if the server had already exited, [`Error::Exit`] if it exits before replying,
    /// [`Error::Timeout`], or [`Error::MailboxFull`] if the mailbox stayed full. OTP exits the caller in
    /// these cases. Here the caller decides; `?` in a process body gives OTP's behaviour.
    pub async fn call(&self, call: S::Call) -> Result<S::Reply> {
        self.call_within(call, CALL_LIMIT).await
    }

    /// Like [`call`](Self::call), with an explicit timeout. The timeout covers both the wait for mailbox
    /// space and the wait for the reply.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn call_within(&self, call: S::Call, limit: Duration) -> Result<S::Reply> {
        let (guard, mut receiver) = slot();
        let deadline = Deadline::after(limit);
        let request = Payload::new(Request::<S>::Call(call, guard));
        if let Err(refused) = self.process.post(request) {
            // The futures of the rare paths are boxed so that they do not enlarge every caller's future.
            Box::pin(deadline.send(&self.process, refused)).await?;
        }
        let mut timer = pin!(tokio::time::sleep_until(deadline.at));
        let answer = poll_fn(|cx| {
            if let Poll::Ready(answer) = receiver.poll_take(cx) {
                return Poll::Ready(Ok(answer));
            }
            ready!(timer.as_mut().poll(cx));
            Poll::Ready(Err(Error::Timeout(deadline.limit)))
        });
        if let Some(answer) = answer.await? {
            return Ok(answer);
        }
        Err(Box::pin(deadline.reason(&self.kernel, &self.process)).await)
    }

    /// Sends a request that has no reply, without waiting.
    ///
    /// # Errors
    /// [`Error::NoProcess`] or [`Error::MailboxFull`]. OTP's cast reports no errors; ignore the result for
    /// the same behaviour.
    pub fn cast(&self, cast: S::Cast) -> Result<()> {
        post(&self.process, Payload::new(Request::<S>::Cast(cast)))
    }

    /// Like [`cast`](Self::cast), but waits up to `limit` for mailbox space.
    ///
    /// # Errors
    /// [`Error::NoProcess`], or [`Error::MailboxFull`] if the mailbox stayed full.
    pub async fn cast_within(&self, cast: S::Cast, limit: Duration) -> Result<()> {
        post_within(&self.process, Payload::new(Request::<S>::Cast(cast)), limit).await
    }

    /// Stops the server with `reason` and waits up to `limit` for it to exit. The server first finishes its
    /// current message and runs `terminate`.
    ///
    /// # Errors
    /// [`Error::NoProcess`], [`Error::Timeout`], or [`Error::Exit`] if the server exited with a different
    /// reason.
    pub async fn stop(&self, reason: ExitReason, limit: Duration) -> Result<()> {
        let end = ExitWatcher::over(&self.kernel, self.process.clone());
        let deadline = deadline_after(limit);
        sys::ask(&self.kernel, &self.process, limit, |asker| SysRequest::Stop(reason.clone(), asker)).await?;
        match tokio::time::timeout_at(deadline, end).await {
            Ok(end) if end == reason => Ok(()),
            Ok(end) => Err(Error::Exit(end)),
            Err(_) => Err(Error::Timeout(limit)),
        }
    }
}
