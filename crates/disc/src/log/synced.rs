//! Waiting until an append is durable, or only written to the operating system: as a future, or blocking the thread.
//!
//! Works with any executor or with none: a waiter registers a waker, and the committer wakes it after the
//! sync.

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use mnemon_platform::channel::{Sender, channel};
use parking_lot::Mutex;

use super::shared::Shared;
use crate::error::DiscError;
use crate::stall::{STALL_CHECK_INTERVAL, STALL_INTERVALS};

/// How far the log is written or synced, and the tasks waiting for that position to advance.
#[derive(Debug)]
pub(crate) struct Progress {
    /// The first sequence number that has not been reached.
    until: AtomicU64,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    tickets: u64,
    list: Vec<Waiter>,
    failure: Option<Arc<str>>,
}

#[derive(Debug)]
struct Waiter {
    ticket: u64,
    sequence: u64,
    waker: Waker,
}

impl Progress {
    pub(crate) fn new(until: u64) -> Self {
        Self { until: AtomicU64::new(until), waiting: Mutex::default() }
    }

    pub(crate) fn until(&self) -> u64 {
        self.until.load(Ordering::Acquire)
    }

    /// Marks all entries below `until` as reached and wakes their waiters.
    pub(crate) fn advance(&self, until: u64) {
        self.until.fetch_max(until, Ordering::Release);
        let ready: Vec<Waiter> =
            self.waiting.lock().list.extract_if(.., |waiter| waiter.sequence < until).collect();
        // Wake outside the lock, because a waker may run its task immediately.
        for waiter in ready {
            waiter.waker.wake();
        }
    }

    /// Fails all waiters. The position will not advance any more.
    pub(crate) fn fail(&self, cause: &Arc<str>) {
        self.waiting.lock().failure.get_or_insert_with(|| cause.clone());
        self.wake_all();
    }

    pub(crate) fn wake_all(&self) {
        let waiting = std::mem::take(&mut self.waiting.lock().list);
        for waiter in waiting {
            waiter.waker.wake();
        }
    }

    /// Returns the outcome if it is known, and registers the waker otherwise. `ticket` identifies an earlier
    /// registration.
    fn poll(&self, sequence: u64, ticket: &mut Option<u64>, waker: &Waker) -> Poll<Result<(), DiscError>> {
        if sequence < self.until() {
            *ticket = None;
            return Poll::Ready(Ok(()));
        }
        let mut waiting = self.waiting.lock();
        // Check again: `advance` may have run in between, and it stores `until` before taking the lock.
        if sequence < self.until() {
            *ticket = None;
            return Poll::Ready(Ok(()));
        }
        if let Some(cause) = &waiting.failure {
            return Poll::Ready(Err(DiscError::OutcomeUnknown { cause: cause.clone() }));
        }
        let left = ticket.and_then(|ticket| waiting.list.iter_mut().find(|waiter| waiter.ticket == ticket));
        if let Some(waiter) = left {
            waiter.waker.clone_from(waker);
        } else {
            waiting.tickets += 1;
            *ticket = Some(waiting.tickets);
            let waiter = Waiter { ticket: waiting.tickets, sequence, waker: waker.clone() };
            waiting.list.push(waiter);
        }
        Poll::Pending
    }

    fn withdraw(&self, ticket: u64) {
        self.waiting.lock().list.retain(|waiter| waiter.ticket != ticket);
    }

    /// Returns the number of waiters.
    pub(crate) fn waiters(&self) -> usize {
        self.waiting.lock().list.len()
    }
}

/// The failure that an entry must survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Survives {
    /// The entry is written to the operating system.
    ProcessExit,
    /// The entry is synced.
    PowerLoss,
}

/// A future that completes when an entry is synced or, if it comes from [`Log::written`](super::Log::written), when it
/// is written to the operating system. The first poll starts that work, so entries appended before then share it.
/// Dropping the future does not affect the entry.
#[derive(Debug)]
#[must_use = "this does nothing unless it is polled or waited for"]
pub struct Synced {
    shared: Arc<Shared>,
    sequence: u64,
    survives: Survives,
    ticket: Option<u64>,
    was_polled: bool,
    has_deadline: bool,
}

impl Synced {
    pub(crate) fn new(shared: Arc<Shared>, sequence: u64, survives: Survives) -> Self {
        Self { shared, sequence, survives, ticket: None, was_polled: false, has_deadline: false }
    }

    /// Waits with a deadline for an entry that is never written, and starts no sync.
    pub(super) fn never(shared: Arc<Shared>) -> Self {
        let mut never = Self::new(shared, u64::MAX, Survives::PowerLoss).with_deadline();
        never.was_polled = true;
        never
    }

    /// Fails with `Timeout` if the disk [stalls](super::Log::check_stall). Unlike after other errors, the log then
    /// keeps running, and the entry may still become durable.
    pub fn with_deadline(mut self) -> Self {
        self.has_deadline = true;
        self
    }

    /// Waits only until the same entry is written to the operating system.
    pub fn only_written(mut self) -> Self {
        self.withdraw();
        self.survives = Survives::ProcessExit;
        self
    }

    fn progress(&self) -> &Progress {
        match self.survives {
            Survives::ProcessExit => &self.shared.written,
            Survives::PowerLoss => &self.shared.durable,
        }
    }

    /// Whether the future would complete successfully. Costs one atomic load.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        self.sequence < self.progress().until()
    }

    /// Writes the entry, or asks the committer to sync it. Registers the waker unless the outcome is known.
    fn advance(&mut self, waker: &Waker) -> Poll<Result<(), DiscError>> {
        let is_first = !std::mem::replace(&mut self.was_polled, true);
        let (shared, sequence) = (&*self.shared, self.sequence);
        if self.survives == Survives::PowerLoss {
            if is_first && !self.is_durable() {
                shared.request_sync(sequence);
            }
            return shared.durable.poll(sequence, &mut self.ticket, waker);
        }
        // The waker is registered under this lock, so the committer cannot return the file unnoticed.
        let mut tail = (!self.is_durable()).then(|| shared.tail.lock());
        if let Some(tail) = tail.as_mut().filter(|_| !self.is_durable()) {
            tail.write(shared);
        }
        shared.written.poll(sequence, &mut self.ticket, waker)
    }

    fn withdraw(&mut self) {
        if let Some(ticket) = self.ticket.take()
            && !self.is_durable()
        {
            self.progress().withdraw(ticket);
        }
    }

    /// Blocks the thread until the future completes.
    ///
    /// # Errors
    /// `OutcomeUnknown` when the log has failed, `Timeout`.
    pub fn wait(mut self, timeout: Duration) -> Result<(), DiscError> {
        // A write usually completes on this thread.
        if let Poll::Ready(outcome) = self.advance(Waker::noop()) {
            return outcome;
        }
        let (wake, woken) = channel();
        let waker = Waker::from(Arc::new(Wakeup(wake)));
        let monotonic_clock = &self.shared.monotonic_clock;
        let deadline_us =
            monotonic_clock.now_us().saturating_add(u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX));
        loop {
            if let Poll::Ready(outcome) = self.advance(&waker) {
                return outcome;
            }
            let left_us = deadline_us.saturating_sub(self.shared.monotonic_clock.now_us());
            if left_us == 0 {
                let waited_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
                return Err(DiscError::Timeout { waited_ms });
            }
            // After a timeout, the next iteration returns the error.
            let _ = woken.recv_timeout(Duration::from_micros(left_us));
        }
    }
}

impl Future for Synced {
    type Output = Result<(), DiscError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if self.survives == Survives::ProcessExit && !self.was_polled && !self.is_durable() {
            // Let the other ready tasks append first, so that one write serves this round of the event loop.
            self.was_polled = true;
            std::task::ready!(pin!(tokio::task::yield_now()).poll(context));
        }
        match self.advance(context.waker()) {
            // The waker is registered by now, so a stall that begins later wakes it.
            Poll::Pending if self.has_deadline && self.shared.stall.is_stalled() => {
                let waited_ms = (STALL_CHECK_INTERVAL * STALL_INTERVALS).as_secs() * 1_000;
                Poll::Ready(Err(DiscError::Timeout { waited_ms }))
            }
            polled => polled,
        }
    }
}

impl Drop for Synced {
    fn drop(&mut self) {
        self.withdraw();
    }
}

/// Wakes the thread that is blocked in [`Synced::wait`].
struct Wakeup(Sender<()>);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        // The send fails if the wait has timed out.
        let _ = self.0.send(());
    }
}
