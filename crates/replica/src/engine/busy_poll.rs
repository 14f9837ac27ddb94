//! Busy polling for RAM groups: while inputs arrive in quick succession, the engine's task polls for the next
//! one instead of sleeping.
//!
//! Waking a sleeping CPU takes longer than the rest of a RAM commit. Erlang's schedulers busy-wait for the
//! same reason.
//!
//! Polling yields to other tasks and threads. A group with little traffic or a slow network does not poll.

use std::time::{Duration, Instant};

use super::thrifty::LINGER_MS;

/// Number of short waits after which polling starts. One is not enough, because followers reply to a
/// heartbeat simultaneously.
const POLL_THRESHOLD: u8 = 2;
/// Cap on the count of short waits. A long wait halves the count.
const MAX_SHORT_WAITS: u8 = 8;

/// The polling state of one task.
pub(super) struct BusyPoll {
    /// The longest wait that is spent polling.
    window: Duration,
    short_waits: u8,
}

/// The start time of a wait for the next input.
#[derive(Clone, Copy)]
pub(super) struct Wait(Instant);

impl BusyPoll {
    pub(super) fn new(window: Duration) -> Self {
        // Cap the window, because polling delays the timer that sends delayed messages.
        Self { window: window.min(Duration::from_millis(LINGER_MS)), short_waits: 0 }
    }

    /// Starts a wait. If recent waits were short, polls while `goes_on` returns true, up to the window.
    #[expect(
        clippy::disallowed_methods,
        reason = "polling has to end also while a test's clock stands still"
    )]
    pub(super) async fn begin_wait(&self, goes_on: impl Fn() -> bool) -> Wait {
        let since = Instant::now();
        while self.short_waits >= POLL_THRESHOLD && goes_on() && since.elapsed() < self.window {
            // The peer node may need this CPU.
            std::thread::yield_now();
            // Yielding lets the runtime poll its sockets.
            tokio::task::yield_now().await;
        }
        Wait(since)
    }

    /// Ends a wait when input arrives.
    pub(super) fn end_wait(&mut self, Wait(since): Wait) {
        self.note(since.elapsed());
    }

    fn note(&mut self, waited: Duration) {
        self.short_waits = if waited < self.window {
            (self.short_waits + 1).min(MAX_SHORT_WAITS)
        } else {
            self.short_waits / 2
        };
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Counts the polls for an input that arrives at the fifth poll.
    async fn looks(busy_poll: &BusyPoll) -> u32 {
        let count = Cell::new(0);
        busy_poll.begin_wait(|| count.replace(count.get() + 1) < 4).await;
        count.get()
    }

    #[tokio::test]
    async fn it_polls_after_short_waits_and_stops_after_long_ones() {
        let mut busy_poll = BusyPoll { window: HOUR, short_waits: 0 };
        busy_poll.note(Duration::ZERO);
        assert_eq!(looks(&busy_poll).await, 0);
        (0..100).for_each(|_| busy_poll.note(Duration::ZERO));
        assert_eq!(looks(&busy_poll).await, 5);
        (0..3).for_each(|_| busy_poll.note(2 * HOUR));
        assert_eq!(looks(&busy_poll).await, 0);
    }

    #[tokio::test]
    async fn a_window_of_zero_turns_it_off() {
        let mut busy_poll = BusyPoll::new(Duration::ZERO);
        (0..100).for_each(|_| busy_poll.note(Duration::ZERO));
        assert_eq!(looks(&busy_poll).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn polling_stops_when_the_window_expires() {
        let window = Duration::from_micros(200);
        let Wait(since) = BusyPoll { window, short_waits: MAX_SHORT_WAITS }.begin_wait(|| true).await;
        assert!(since.elapsed() >= window);
    }
}
