//! Waiting until an append is durable: as a future, or blocking the thread.
//!
//! Works with any executor or with none: a waiter registers a waker, and the committer wakes it after the
//! sync.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use mnemon_platform::channel::{Sender, channel};
use parking_lot::Mutex;

use super::shared::Shared;
use crate::error::DiscError;

/// The log's durable position and the tasks waiting for it to advance.
#[derive(Debug)]
pub(crate) struct Durable {
    /// The first sequence number that is not durable.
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

impl Durable {
    pub(crate) fn new(until: u64) -> Self {
        Self { until: AtomicU64::new(until), waiting: Mutex::default() }
    }

    pub(crate) fn until(&self) -> u64 {
        self.until.load(Ordering::Acquire)
    }

    /// Marks all entries below `until` as durable and wakes their waiters.
    pub(crate) fn advance(&self, until: u64) {
        self.until.store(until, Ordering::Release);
        let ready: Vec<Waiter> =
            self.waiting.lock().list.extract_if(.., |waiter| waiter.sequence < until).collect();
        // Wake outside the lock, because a waker may run its task immediately.
        for waiter in ready {
            waiter.waker.wake();
        }
    }

    /// Fails all waiters. No more entries will become durable.
    pub(crate) fn fail(&self, cause: &Arc<str>) {
        let waiting = {
            let mut waiting = self.waiting.lock();
            waiting.failure.get_or_insert_with(|| cause.clone());
            std::mem::take(&mut waiting.list)
        };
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

/// A future that completes when an entry is durable. The sync is requested on the first poll, so entries
/// appended before then share it. Dropping the future does not affect the entry.
#[derive(Debug)]
#[must_use = "this does nothing unless it is polled or waited for"]
pub struct Synced {
    shared: Arc<Shared>,
    sequence: u64,
    ticket: Option<u64>,
    asked: bool,
}

impl Synced {
    pub(crate) fn new(shared: Arc<Shared>, sequence: u64) -> Self {
        Self { shared, sequence, ticket: None, asked: false }
    }

    /// Asks the committer to sync now. Only the first call has an effect.
    fn ask(&mut self) {
        if !std::mem::replace(&mut self.asked, true) && !self.is_durable() {
            self.shared.request_sync(self.sequence);
        }
    }

    /// Whether the entry is durable. Costs one atomic load.
    #[must_use]
    pub fn is_durable(&self) -> bool {
        self.sequence < self.shared.durable.until()
    }

    /// Blocks the thread until the append is durable.
    ///
    /// # Errors
    /// `OutcomeUnknown` when the log has failed, `Timeout`.
    pub fn wait(mut self, timeout: Duration) -> Result<(), DiscError> {
        let (wake, woken) = channel();
        let waker = Waker::from(Arc::new(Wakeup(wake)));
        let monotonic_clock = &self.shared.monotonic_clock;
        let deadline_us =
            monotonic_clock.now_us().saturating_add(u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX));
        self.ask();
        loop {
            if let Poll::Ready(outcome) = self.shared.durable.poll(self.sequence, &mut self.ticket, &waker) {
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
        let this = &mut *self;
        this.ask();
        this.shared.durable.poll(this.sequence, &mut this.ticket, context.waker())
    }
}

impl Drop for Synced {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket
            && self.sequence >= self.shared.durable.until()
        {
            self.shared.durable.withdraw(ticket);
        }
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
