//! The handles that a process uses to act on its own behalf and to read its mailbox.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::ops::Deref;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll, ready};
use std::time::Duration;

use tokio::task::coop::{poll_proceed, unconstrained};

use crate::error::Result;
use crate::message::{Envelope, Message};
use crate::pid::{Pid, Ref};
use crate::process::Process;
use crate::reason::{ExitReason, IntoExit};
use crate::spawning::{SpawnOptions, Spawned};
use crate::system::System;
use crate::timer::TimerRef;

/// A handle through which a process links to, monitors and spawns other processes. Clones refer to the same
/// process.
#[derive(Clone)]
pub struct Me {
    system: System,
    process: Arc<Process>,
}

impl Me {
    pub(crate) fn new(system: System, process: Arc<Process>) -> Self {
        Self { system, process }
    }

    pub(crate) fn process(&self) -> &Arc<Process> {
        &self.process
    }

    /// Returns the pid of this process.
    #[must_use]
    pub fn pid(&self) -> Pid {
        self.process.pid
    }

    /// Returns the process that spawned this process, if any.
    #[must_use]
    pub fn parent(&self) -> Option<Pid> {
        self.process.parent
    }

    /// Returns the system that this process belongs to.
    #[must_use]
    pub fn system(&self) -> &System {
        &self.system
    }

    /// Sets whether this process traps exits and returns the previous setting. A trapped exit signal arrives
    /// as a [`Message::Exit`] instead of terminating the process. Only a kill cannot be trapped.
    pub fn trap_exit(&self, on: bool) -> bool {
        self.process.set_trap_exit(on)
    }

    /// Links this process and `other`: when either exits, the other receives an exit signal with the reason.
    /// Linking is idempotent. If `other` does not exist, this process receives the signal `noproc`.
    pub fn link(&self, other: Pid) {
        self.system.kernel().link(&self.process, other);
    }

    /// Removes the link to `other`. No exit signal arrives through it afterwards, but a signal trapped
    /// earlier may still be in the mailbox.
    pub fn unlink(&self, other: Pid) {
        self.system.kernel().unlink(&self.process, other);
    }

    /// Monitors `target`. One [`Message::Down`] arrives when it exits, or immediately with `noproc` if it has
    /// already exited. Each call creates a separate monitor.
    pub fn monitor(&self, target: Pid) -> Ref {
        self.system.kernel().monitor(&self.process, target)
    }

    /// Removes a monitor, so that it delivers no [`Message::Down`] afterwards. Returns `false` if the message
    /// was already delivered. It may then still be in the mailbox; [`Context::demonitor_flush`] removes it.
    pub fn demonitor(&self, monitor: Ref) -> bool {
        self.system.kernel().demonitor(&self.process, monitor)
    }

    /// Sends an exit signal to `other`, like OTP's `exit/2`. A signal that a process sends to itself takes
    /// effect at the next await that yields.
    pub fn exit(&self, other: Pid, reason: ExitReason) -> bool {
        self.system.kernel().exit(self.pid(), other, &reason)
    }

    /// Sends `message` to `pid`; see [`System::send`].
    ///
    /// # Errors
    /// As [`System::send`].
    pub fn send<T: Send + 'static>(&self, pid: Pid, message: T) -> Result<()> {
        self.system.send(pid, message)
    }

    /// Sends this process `message` after `delay`; see [`System::send_after`].
    ///
    /// # Errors
    /// As [`System::send_after`].
    pub fn send_after<T: Send + 'static>(&self, delay: Duration, message: T) -> Result<TimerRef> {
        self.system.send_after(self.pid(), delay, message)
    }

    /// Spawns a child of this process without linking to it.
    ///
    /// # Errors
    /// As [`System::spawn`].
    pub fn spawn<F, Fut>(&self, body: F) -> Result<Pid>
    where
        F: FnOnce(Context) -> Fut,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        Ok(self.spawn_with(SpawnOptions::new(), body)?.pid)
    }

    /// Starts a process linked to this one.
    ///
    /// # Errors
    /// As [`System::spawn`].
    pub fn spawn_link<F, Fut>(&self, body: F) -> Result<Pid>
    where
        F: FnOnce(Context) -> Fut,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        Ok(self.spawn_with(SpawnOptions::new().link(), body)?.pid)
    }

    /// Spawns a process and monitors it from this process.
    ///
    /// # Errors
    /// As [`System::spawn`].
    pub fn spawn_monitor<F, Fut>(&self, body: F) -> Result<(Pid, Ref)>
    where
        F: FnOnce(Context) -> Fut,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        let (process, monitor) = self.system.start(SpawnOptions::new().monitor(), Some(self), body)?;
        let monitor = monitor.unwrap_or_else(|| self.monitor(process.pid));
        Ok((process.pid, monitor))
    }

    /// Starts a process with options.
    ///
    /// # Errors
    /// As [`System::spawn`].
    pub fn spawn_with<F, Fut>(&self, options: SpawnOptions, body: F) -> Result<Spawned>
    where
        F: FnOnce(Context) -> Fut,
        Fut: Future<Output: IntoExit> + Send + 'static,
    {
        let (process, monitor) = self.system.start(options, Some(self), body)?;
        Ok(Spawned { pid: process.pid, monitor })
    }
}

/// A process and its mailbox, passed to the process body. All methods of [`Me`] are available on it.
///
/// Dropping the context does not terminate the process, but the process can no longer receive messages.
pub struct Context {
    me: Me,
    /// Messages taken from the shared queue but not yet received, oldest first.
    local: VecDeque<Envelope>,
}

impl Drop for Context {
    /// Returns unreceived messages to the queue. They are dropped after the process has exited, so callers
    /// with pending requests observe the exit.
    fn drop(&mut self) {
        self.me.process.requeue(&mut self.local);
    }
}

impl Deref for Context {
    type Target = Me;

    fn deref(&self) -> &Me {
        &self.me
    }
}

impl Context {
    pub(crate) fn new(me: Me) -> Self {
        Self { me, local: VecDeque::new() }
    }

    /// Returns a handle to this process, without the mailbox, that can be passed to other code.
    #[must_use]
    pub fn me(&self) -> Me {
        self.me.clone()
    }

    pub(crate) fn poll_envelope(&mut self, cx: &mut TaskContext<'_>) -> Poll<Envelope> {
        // Cooperative scheduling: yield periodically even if the mailbox is never empty.
        let turn = ready!(poll_proceed(cx));
        let next = self.me.process.poll_next(&mut self.local, cx);
        if next.is_ready() {
            turn.made_progress();
        }
        next
    }

    fn poll_message(&mut self, cx: &mut TaskContext<'_>) -> Poll<Message> {
        loop {
            // Only behaviours such as `GenServer` handle system requests. Dropping a request here gives its
            // sender a "not supported" error.
            if let Envelope::Message(message) = ready!(self.poll_envelope(cx)) {
                return Poll::Ready(message);
            }
        }
    }

    /// Receives the oldest message. This method is cancel safe.
    pub async fn receive(&mut self) -> Message {
        poll_fn(|cx| self.poll_message(cx)).await
    }

    /// Receives the next message, or returns `None` after `limit`. A limit of zero does not wait.
    pub async fn receive_within(&mut self, limit: Duration) -> Option<Message> {
        within(limit, poll_fn(|cx| self.poll_message(cx))).await
    }

    /// Selective receive: returns the first message that `wanted` accepts and leaves the others in the
    /// mailbox. Each queued message is examined once, so the cost is O(n).
    ///
    /// Skipped messages count against the mailbox capacity. If they fill the mailbox, the awaited message
    /// cannot be sent and the process waits forever, so use a timeout.
    pub async fn receive_where(&mut self, mut wanted: impl FnMut(&Message) -> bool) -> Message {
        let envelope = self
            .select(move |envelope| matches!(envelope, Envelope::Message(message) if wanted(message)))
            .await;
        match envelope {
            Envelope::Message(message) => message,
            Envelope::System(_) => unreachable!("only a message was accepted"),
        }
    }

    /// Like [`receive_where`](Self::receive_where), but returns `None` after `limit`. A limit of zero does
    /// not wait.
    pub async fn receive_where_within(
        &mut self,
        limit: Duration,
        wanted: impl FnMut(&Message) -> bool,
    ) -> Option<Message> {
        within(limit, self.receive_where(wanted)).await
    }

    /// Waits for the process watched by `monitor` to exit. Other messages stay in the mailbox.
    pub async fn receive_down(&mut self, monitor: Ref) -> ExitReason {
        let message = self
            .receive_where(
                move |message| matches!(message, Message::Down { reference, .. } if *reference == monitor),
            )
            .await;
        match message {
            Message::Down { reason, .. } => reason,
            _ => unreachable!("only a `Down` was accepted"),
        }
    }

    /// Removes a monitor, and removes its [`Message::Down`] from the mailbox if it was already delivered.
    pub fn demonitor_flush(&mut self, monitor: Ref) {
        if !self.me.demonitor(monitor) {
            self.take(|envelope| {
                matches!(envelope, Envelope::Message(Message::Down { reference, .. }) if *reference == monitor)
            });
        }
    }

    /// Removes the link to `other` and any exit signal from `other` in the mailbox. Returns that signal's
    /// reason.
    pub fn unlink_flush(&mut self, other: Pid) -> Option<ExitReason> {
        self.me.unlink(other);
        let signal = self.take(
            |envelope| matches!(envelope, Envelope::Message(Message::Exit { from, .. }) if *from == other),
        );
        match signal {
            Some(Envelope::Message(Message::Exit { reason, .. })) => Some(reason),
            _ => None,
        }
    }

    /// Removes and returns the first queued envelope that `wanted` accepts, without waiting.
    pub(crate) fn take(&mut self, mut wanted: impl FnMut(&Envelope) -> bool) -> Option<Envelope> {
        self.local.append(&mut self.me.process.lock().queue);
        let at = self.local.iter().position(&mut wanted)?;
        self.remove(at)
    }

    /// Polls for the first envelope that `wanted` accepts, skipping the `seen` envelopes already examined.
    pub(crate) fn poll_where(
        &mut self,
        seen: &mut usize,
        mut wanted: impl FnMut(&Envelope) -> bool,
        cx: &mut TaskContext<'_>,
    ) -> Poll<Envelope> {
        let turn = ready!(poll_proceed(cx));
        loop {
            let found = self.local.iter().skip(*seen).position(&mut wanted);
            if let Some(envelope) = found.and_then(|at| self.remove(*seen + at)) {
                turn.made_progress();
                return Poll::Ready(envelope);
            }
            *seen = self.local.len();
            ready!(self.me.process.poll_more(&mut self.local, cx));
        }
    }

    /// Waits for the first envelope that `wanted` accepts.
    pub(crate) async fn select(&mut self, mut wanted: impl FnMut(&Envelope) -> bool) -> Envelope {
        let mut seen = 0;
        poll_fn(move |cx| self.poll_where(&mut seen, &mut wanted, cx)).await
    }

    fn remove(&mut self, at: usize) -> Option<Envelope> {
        let envelope = self.local.remove(at)?;
        self.me.process.count_received(&envelope);
        Some(envelope)
    }
}

/// Awaits `work`, or returns `None` after `limit`. A ready result is returned even with a limit of zero.
async fn within<T>(limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    if limit.is_zero() {
        // `work` is polled only once, and that poll would return `Pending` if the task had used up its tokio
        // scheduling budget. Yield first if needed, then poll without a budget.
        tokio::task::consume_budget().await;
        return tokio::time::timeout(limit, unconstrained(work)).await.ok();
    }
    tokio::time::timeout(limit, work).await.ok()
}
