//! Wakeup coalescing for an I/O thread with many busy clients, similar to interrupt coalescing in network
//! cards.
//!
//! An idle thread sleeps until one of its sockets is ready. A wakeup costs about as much as a simple command,
//! both for the thread and for a client on the same machine. When many clients keep a thread busy, more
//! commands are already in flight when it runs out of work. The thread therefore takes a *rest*: a sleep of a
//! few microseconds that sockets cannot interrupt. It then handles the commands of several clients at once.
//!
//! Invariant: a thread rests only when more work is expected. It must have served several clients since its
//! last rest, and these must be at most a third of its recently active clients. The others have read their
//! replies or soon will, and their next commands arrive during the rest. There is no rest if there are few
//! clients, if all have just been served, or while replies are waiting for a sync.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Duration of a rest, the short uninterruptible sleep during which commands accumulate.
const REST: Duration = Duration::from_micros(30);
/// The thread sleeps for `REST` only if it has served at least this many clients since it last ran out of work.
const MIN_CLIENTS_SERVED: u64 = 4;
/// The thread sleeps for `REST` only if the clients just served are at most `1 / MIN_ACTIVE_RATIO` of the
/// recently active clients.
const MIN_ACTIVE_RATIO: u64 = 3;
/// Recently active clients are counted over a window in which the thread runs out of work this many times.
const WINDOW: u64 = 64;

/// Client activity on one I/O thread. Only that thread writes it, so plain loads and stores suffice.
#[derive(Debug, Default)]
pub(crate) struct Coalescing {
    /// Command batches served since the thread last ran out of work.
    served: AtomicU64,
    /// Number of times the thread has run out of work.
    waits: AtomicU64,
    /// Number of distinct clients served in the current window (see `WINDOW`).
    clients: AtomicU64,
    /// Number of distinct clients served in the previous window.
    previous_clients: AtomicU64,
    /// Number of clients whose replies are waiting for another thread.
    suspension: AtomicU64,
}

/// A guard that disables wakeup coalescing on its thread until it is dropped.
#[must_use]
pub(crate) struct SuspensionGuard<'c>(&'c Coalescing);

impl Drop for SuspensionGuard<'_> {
    fn drop(&mut self) {
        self.0.suspension.fetch_sub(1, Relaxed);
    }
}

impl Coalescing {
    /// Records that a client's commands ran. `seen` is per-client state: the window in which it was last
    /// counted.
    #[inline]
    pub(crate) fn serve(&self, seen: &mut u64) {
        add(&self.served);
        // Windows are numbered from 1, so a new client has not been counted in any.
        let window = 1 + self.waits.load(Relaxed) / WINDOW;
        if *seen != window {
            *seen = window;
            add(&self.clients);
        }
    }

    /// Disables wakeup coalescing while a client waits for another thread, so that its wakeup is not delayed.
    pub(crate) fn suspension(&self) -> SuspensionGuard<'_> {
        self.suspension.fetch_add(1, Relaxed);
        SuspensionGuard(self)
    }

    /// Called when the thread has run out of work. Sleeps briefly if more commands are expected to arrive
    /// soon.
    #[expect(
        clippy::disallowed_methods,
        reason = "the sleep is deliberate: a rest must not be interruptible"
    )]
    pub(crate) fn before_park(&self) {
        if let Some(rest) = self.rest() {
            std::thread::sleep(rest);
        }
    }

    fn rest(&self) -> Option<Duration> {
        let served = self.served.load(Relaxed);
        self.served.store(0, Relaxed);
        add(&self.waits);
        if self.waits.load(Relaxed).is_multiple_of(WINDOW) {
            self.previous_clients.store(self.clients.load(Relaxed), Relaxed);
            self.clients.store(0, Relaxed);
        }
        let pays =
            served >= MIN_CLIENTS_SERVED && served * MIN_ACTIVE_RATIO <= self.previous_clients.load(Relaxed);
        (pays && self.suspension.load(Relaxed) == 0).then_some(REST)
    }
}

fn add(counter: &AtomicU64) {
    counter.store(counter.load(Relaxed) + 1, Relaxed);
}

/// Reduces the calling thread's timer slack. By default Linux adds up to 50 µs to each sleep.
pub(crate) fn reduce_timer_slack() {
    // A failure is harmless: the short sleeps just take longer.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_current_timer_slack(std::num::NonZero::new(1));
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Serves `at_once` of `clients` clients per wait, round-robin, and returns the number of rests.
    fn rests(clients: usize, at_once: usize, waits: usize) -> usize {
        let coalescing = Coalescing::default();
        let mut seen = vec![0; clients];
        let mut next = (0..clients).cycle();
        let round = |_: &usize| {
            (0..at_once).for_each(|_| coalescing.serve(&mut seen[next.next().expect("a cycle has no end")]));
            coalescing.rest().is_some()
        };
        (0..waits).filter(round).count()
    }

    #[test]
    fn a_thread_rests_while_some_of_many_clients_arrive() {
        let warm = usize::try_from(WINDOW).expect("it is small");
        for (clients, at_once) in [(12, 4), (50, 6), (50, 16), (1_000, 200)] {
            assert_eq!(rests(clients, at_once, 1_000), 1_000 - warm + 1, "{at_once} of {clients}");
        }
    }

    #[test]
    fn no_coalescing_with_few_clients_or_when_all_were_served() {
        for (clients, at_once) in [(1, 1), (2, 2), (4, 4), (11, 4), (50, 3), (50, 17), (50, 50), (1_000, 1)] {
            assert_eq!(rests(clients, at_once, 1_000), 0, "{at_once} of {clients}");
        }
    }

    #[test]
    fn no_coalescing_while_replies_wait_for_another_thread() {
        let coalescing = Coalescing::default();
        let mut seen = [0; 50];
        let mut rests = |waiting: bool| {
            let suspension = waiting.then(|| coalescing.suspension());
            let mut rests = 0;
            for _ in 0..4 * WINDOW {
                for seen in &mut seen[..6] {
                    coalescing.serve(seen);
                }
                seen.rotate_left(6);
                rests += u64::from(coalescing.rest().is_some());
            }
            drop(suspension);
            rests
        };
        assert_eq!(rests(true), 0);
        assert_eq!(rests(false), 4 * WINDOW);
    }

    #[test]
    fn idle_clients_stop_counting_as_active() {
        let coalescing = Coalescing::default();
        let mut seen = [0; 50];
        for _ in 0..WINDOW {
            seen.iter_mut().for_each(|seen| coalescing.serve(seen));
            coalescing.rest();
        }
        // Only four of the fifty clients stay active.
        let mut rests = 0;
        for _ in 0..10 * WINDOW {
            seen.iter_mut().take(4).for_each(|seen| coalescing.serve(seen));
            rests += u64::from(coalescing.rest().is_some());
        }
        assert!(rests <= 2 * WINDOW, "{rests}");
    }
}
