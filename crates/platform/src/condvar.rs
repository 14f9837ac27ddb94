//! A condition variable.

use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::sync::Notify;

use crate::simulation::{self, is_simulated};

/// Like [`parking_lot::Condvar`], but a wait may also end spuriously.
#[derive(Debug)]
pub struct Condvar {
    real: parking_lot::Condvar,
    simulated: Option<Box<Notify>>,
}

impl Default for Condvar {
    fn default() -> Self {
        Self::new()
    }
}

impl Condvar {
    /// Creates a condition variable.
    #[must_use]
    pub fn new() -> Self {
        Self { real: parking_lot::Condvar::new(), simulated: is_simulated().then(Box::default) }
    }

    /// Wakes at least one waiting thread, if there is one.
    #[inline]
    pub fn notify_one(&self) {
        match &self.simulated {
            Some(notify) => notify.notify_waiters(),
            None => _ = self.real.notify_one(),
        }
    }

    /// Wakes all waiting threads.
    #[inline]
    pub fn notify_all(&self) {
        match &self.simulated {
            Some(notify) => notify.notify_waiters(),
            None => _ = self.real.notify_all(),
        }
    }

    /// Releases the lock until the thread is notified.
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        match &self.simulated {
            Some(notify) => MutexGuard::unlocked(guard, || simulation::wait(notify.notified())),
            None => self.real.wait(guard),
        }
    }

    /// Like [`wait`](Self::wait), with a timeout. Returns `false` if it timed out.
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) -> bool {
        let Some(notify) = &self.simulated else { return !self.real.wait_for(guard, timeout).timed_out() };
        MutexGuard::unlocked(guard, || simulation::wait(tokio::time::timeout(timeout, notify.notified())))
            .is_ok()
    }

    /// Waits until `condition` is false, or `timeout` has passed.
    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
        timeout: Duration,
    ) {
        let started = tokio::time::Instant::now();
        while condition(guard) && self.wait_for(guard, timeout.saturating_sub(started.elapsed())) {}
    }
}
