//! The waiting states of a connection: for a reply, for a pause to end, or for the connection to close.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Duration;

use mnemon_platform::waits::WaitMeter;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use super::Connection;
use super::command_timer::{CommandTimer, PendingTiming};
use crate::answer::Answer;
use crate::command::{COMMANDS, Command, Family, flag};
use crate::executor::{PendingReply, Started};
use crate::protocol::Reply;

/// Time allowed for notifying a client that it is being disconnected.
const HANG_UP_WITHIN: Duration = Duration::from_millis(200);
/// Time allowed for a client to close the connection after its last replies.
const CLOSE_WITHIN: Duration = Duration::from_secs(5);
/// Maximum number of bytes drained from a closing connection.
const CLOSE_DRAIN: usize = 16 << 20;
/// Maximum input read ahead while a client is blocked. If it sends more, a disconnect is detected only after
/// its reply.
const READ_WHILE_WAITING: usize = 1 << 20;
/// How long, and up to which size, replies wait for the next one of a pipeline. Writing them together saves a system
/// call on each side.
const HOLD_REPLIES_FOR: Duration = Duration::from_millis(10);
const HELD_BYTES_MAX: usize = 16 << 10;
/// How long a search continues after the end of its client's input. A client that has only half-closed the connection, as
/// `nc` does, looks the same as one that has left.
const ABANDON_AFTER: Duration = Duration::from_secs(2);
const UNBLOCKED: Answer = Answer::error("UNBLOCKED client unblocked via CLIENT UNBLOCK");
/// Maximum interval between checks of a pause.
const PAUSE_STEP_MS: u64 = 10_000;

/// Whether a command may search or join tables.
fn is_search(command: &Command) -> bool {
    command.family == Family::Table
        && command.has(flag::READONLY)
        && !command.has(flag::FAST)
        && !command.has(flag::LOADING)
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Waits for a reply while flushing earlier ones. Returns its offset in the output, or `None` if it
    /// exceeds the output limit.
    pub(super) async fn wait_for(
        &mut self,
        answering: Started,
        slow: Option<PendingTiming>,
        is_last: bool,
    ) -> io::Result<Option<usize>> {
        let may_abandon = is_last && COMMANDS.get(self.client.last.0).is_some_and(is_search);
        let answer: Answer = self.wait(answering, may_abandon).await?;
        self.timer.end_later(slow, &self.client, &answer, self.stats(), &self.bounds);
        self.awaited.record(&answer);
        self.deliver(answer).await
    }

    /// Whether the client has closed the connection during a long wait that began at `began` and has failed. Its
    /// remaining commands must then be dropped, because it has probably sent them again on another connection.
    pub(super) async fn has_given_up(&mut self, began: Instant) -> io::Result<bool> {
        while began.elapsed() >= ABANDON_AFTER && self.input.unread().len() < READ_WHILE_WAITING {
            match poll_fn(|context| Poll::Ready(self.poll_read(context, 1))).await? {
                Poll::Ready(0) => return Ok(true),
                Poll::Ready(_) => {}
                Poll::Pending => break,
            }
        }
        Ok(false)
    }

    /// Awaits a future, and flushes earlier replies if it takes long.
    pub(super) async fn wait_while_flushing<T>(&mut self, awaited: impl Future<Output = T>) -> io::Result<T> {
        self.wait(awaited, false).await
    }

    /// With `is_last_read`, it fails if the client has left without sending another command.
    async fn wait<T>(&mut self, awaited: impl Future<Output = T>, is_last_read: bool) -> io::Result<T> {
        let mut awaited = pin!(awaited);
        let mut meter = WaitMeter::default();
        let mut poll = |timer: &mut CommandTimer, context: &mut Context<'_>| {
            meter.poll(&mut timer.waited, || awaited.as_mut().poll(context))
        };
        let at_once = poll_fn(|context| Poll::Ready(poll(&mut self.timer, context))).await;
        if let Poll::Ready(there) = at_once {
            return Ok(there);
        }
        self.client.handle.blocked.store(true, Relaxed);
        let holds_replies = (1..HELD_BYTES_MAX).contains(&self.output.len());
        let mut hold = pin!(holds_replies.then(|| tokio::time::sleep(HOLD_REPLIES_FOR)));
        let mut abandoned = pin!(None);
        let there = poll_fn(|context| {
            self.client.register_waker(context.waker());
            self.check_close_reason()?;
            if is_last_read
                && abandoned.is_none()
                && self.input.unread().is_empty()
                && self.poll_read(context, 1)? == Poll::Ready(0)
            {
                abandoned.set(Some(tokio::time::sleep(ABANDON_AFTER)));
            }
            if abandoned.as_mut().as_pin_mut().is_some_and(|abandoned| abandoned.poll(context).is_ready()) {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            if hold.as_mut().as_pin_mut().is_some_and(|hold| hold.poll(context).is_pending()) {
                return poll(&mut self.timer, context).map(Ok);
            }
            // Otherwise a disconnect is detected at the next write, because a submitted commit always completes.
            let written = self.poll_write_all(context);
            match (poll(&mut self.timer, context), written) {
                (Poll::Ready(there), _) => Poll::Ready(Ok(there)),
                (Poll::Pending, Poll::Ready(Err(error))) => Poll::Ready(Err(error)),
                (Poll::Pending, _) => Poll::Pending,
            }
        })
        .await;
        self.client.handle.blocked.store(false, Relaxed);
        there
    }

    /// Waits for a blocking command's reply for as long as the client is connected. Returns `None` if the
    /// server is stopping. Input is still read, up to a limit, to detect a disconnect.
    pub(super) async fn wait_while_connected(
        &mut self,
        mut awaited: PendingReply,
    ) -> io::Result<Option<Answer>> {
        let client_handle = self.client.handle.clone();
        client_handle.blocked.store(true, Relaxed);
        let there = poll_fn(|context| {
            self.client.register_waker(context.waker());
            self.check_close_reason()?;
            if let Poll::Ready(answer) = awaited.as_mut().poll(context) {
                return Poll::Ready(Ok(Some(answer)));
            }
            self.poll_pushes(context)?;
            let _ = self.poll_write_all(context)?;
            if !client_handle.can_unblock.load(Relaxed) {
                // An element may already have been popped, so the reply must be awaited.
                return Poll::Pending;
            }
            match client_handle.unblocked.swap(0, Relaxed) {
                0 if client_handle.is_close_requested() => return Poll::Ready(Ok(None)),
                0 => {}
                1 => return Poll::Ready(Ok(Some(Reply::NullArray.into()))),
                _ => return Poll::Ready(Ok(Some(UNBLOCKED))),
            }
            while self.input.unread().len() < READ_WHILE_WAITING {
                match self.poll_read(context, 1)? {
                    Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                    Poll::Ready(_) => {}
                    Poll::Pending => break,
                }
            }
            Poll::Pending
        })
        .await;
        client_handle.blocked.store(false, Relaxed);
        client_handle.can_unblock.store(false, Relaxed);
        there
    }

    /// Waits for a pause to end while flushing earlier replies.
    pub(super) async fn wait_out_pause(&mut self) -> io::Result<()> {
        let host = self.host.clone();
        self.client.handle.blocked.store(true, Relaxed);
        loop {
            // Register before checking, so that no change is missed.
            let changed = host.pause.changed();
            let left_ms = host.pause.left_ms(host.monotonic_ms());
            if left_ms == 0 {
                break;
            }
            let left = Duration::from_millis(left_ms.min(PAUSE_STEP_MS));
            let mut step = pin!(tokio::time::timeout(left, changed));
            poll_fn(|context| {
                self.client.register_waker(context.waker());
                self.check_close_reason()?;
                self.poll_pushes(context)?;
                // Output that cannot be written yet stays pending.
                let _ = self.poll_write_all(context)?;
                step.as_mut().poll(context).map(|_| io::Result::Ok(()))
            })
            .await?;
        }
        self.client.handle.blocked.store(false, Relaxed);
        Ok(())
    }

    /// Closes the connection of a disconnected client. A TLS client is sent `close_notify`, because it would
    /// treat a bare close as a truncation attack.
    pub(super) async fn hang_up(&mut self) {
        let shutdown = poll_fn(|context| Pin::new(&mut self.stream).poll_shutdown(context));
        // Do not wait for a client that is not reading. Errors mean that it has already gone.
        let _ = tokio::time::timeout(HANG_UP_WITHIN, shutdown).await;
    }

    /// Writes the last replies for as long as the client keeps reading. If unprocessed input remains, waits a
    /// limited time for the client to close: closing a socket with unread bytes resets the connection, and
    /// the client might never see the reason.
    pub(super) async fn close_gracefully(&mut self) -> io::Result<()> {
        poll_fn(|context| Poll::Ready(self.poll_pushes(context))).await?;
        self.flush().await?;
        let goodbye = async {
            poll_fn(|context| Pin::new(&mut self.stream).poll_shutdown(context)).await?;
            let mut taken = if self.input.unread().is_empty() { CLOSE_DRAIN } else { 0 };
            while taken < CLOSE_DRAIN {
                self.input.consume(usize::MAX);
                match poll_fn(|context| self.poll_read(context, 1)).await? {
                    0 => break,
                    count => taken += count,
                }
            }
            Ok(())
        };
        match tokio::time::timeout(CLOSE_WITHIN, goodbye).await {
            Ok(said) => said,
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}
