//! Busy polling for groups in RAM: while inputs come in quick succession, the engine's task polls for the next one instead of sleeping.
//!
//! Waking a sleeping processor takes longer than all else in such a commit. Erlang's schedulers wait busily for the same reason.
//!
//! What must stay true: other tasks and threads run meanwhile; a group with little traffic, or on a slow network, does not poll.

use std::time::{Duration, Instant};

use super::announcing::LINGER_MS;

/// Short waits after which polling begins. One proves nothing: followers answer a heartbeat at the same time.
const ENOUGH: u8 = 2;
/// Short waits that are remembered. A long one halves them.
const MOST: u8 = 8;

/// The waits of one task.
pub(super) struct BusyPoll {
    /// The longest wait that is spent polling.
    window: Duration,
    short_waits: u8,
}

/// A wait for the next input, since this time.
#[derive(Clone, Copy)]
pub(super) struct Wait(Instant);

impl BusyPoll {
    pub(super) fn new(window: Duration) -> Self {
        // The task's timer waits meanwhile.
        Self { window: window.min(Duration::from_millis(LINGER_MS)), short_waits: 0 }
    }

    /// Begins a wait. If the last ones were short, polls as long as `goes_on` says so and the window lasts.
    #[expect(
        clippy::disallowed_methods,
        reason = "polling has to end also while a test's clock stands still"
    )]
    pub(super) async fn begin_wait(&self, goes_on: impl Fn() -> bool) -> Wait {
        let since = Instant::now();
        while self.short_waits >= ENOUGH && goes_on() && since.elapsed() < self.window {
            // The node that is waited for may need this processor.
            std::thread::yield_now();
            // The runtime looks at its sockets before it comes back.
            tokio::task::yield_now().await;
        }
        Wait(since)
    }

    /// The input has come.
    pub(super) fn end_wait(&mut self, Wait(since): Wait) {
        self.note(since.elapsed());
    }

    fn note(&mut self, waited: Duration) {
        self.short_waits =
            if waited < self.window { (self.short_waits + 1).min(MOST) } else { self.short_waits / 2 };
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// How often it looks for an input that comes at the fifth look.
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
    async fn without_input_it_ends_with_its_window() {
        let window = Duration::from_micros(200);
        let Wait(since) = BusyPoll { window, short_waits: MOST }.begin_wait(|| true).await;
        assert!(since.elapsed() >= window);
    }
}
