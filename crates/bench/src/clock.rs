//! The only place where benchmarks read the clock and wait. Every wait polls a condition and has a deadline.

use std::thread;
use std::time::{Duration, Instant, SystemTime};

/// The polling interval.
const POLL: Duration = Duration::from_millis(5);

/// The current monotonic time, for measuring durations.
#[expect(
    clippy::disallowed_methods,
    reason = "benchmarks measure real time, and read the monotonic clock only here"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// The wall-clock time, which determines the freshness of HTTP responses.
#[expect(clippy::disallowed_methods, reason = "benchmarks use real time, and read the wall clock only here")]
pub(crate) fn time_of_day() -> SystemTime {
    SystemTime::now()
}

/// Lets the threads of servers go to sleep, which is when the kernel adds up their CPU time.
pub(crate) fn settle() {
    thread::park_timeout(Duration::from_millis(1));
}

/// A moment by which something must have happened.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    end: Instant,
    limit: Duration,
}

impl Deadline {
    /// The moment `limit` from now.
    pub(crate) fn after(limit: Duration) -> Self {
        Self { end: now() + limit, limit }
    }

    /// The total time allowed.
    pub(crate) fn limit(&self) -> Duration {
        self.limit
    }

    /// Polls `condition`, at least once, until it yields a value. Returns `None` if the deadline passes
    /// first.
    ///
    /// # Errors
    /// Returns the first error of `condition`.
    pub(crate) fn wait_for<T, E>(
        &self,
        mut condition: impl FnMut() -> Result<Option<T>, E>,
    ) -> Result<Option<T>, E> {
        loop {
            if let Some(value) = condition()? {
                return Ok(Some(value));
            }
            let Some(left) = self.end.checked_duration_since(now()) else {
                return Ok(None);
            };
            // A spurious wake-up only causes one extra poll.
            thread::park_timeout(POLL.min(left));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_condition_that_never_holds_ends_at_the_deadline() {
        let started = now();
        let limit = Duration::from_millis(20);
        let mut looks = 0;
        let outcome: Result<Option<()>, ()> = Deadline::after(limit).wait_for(|| {
            looks += 1;
            Ok(None)
        });
        assert_eq!(outcome, Ok(None));
        assert!(looks >= 1);
        assert!(now() - started >= limit);
    }

    #[test]
    fn an_expired_deadline_still_polls_once() {
        let outcome: Result<Option<u8>, ()> = Deadline::after(Duration::ZERO).wait_for(|| Ok(Some(1)));
        assert_eq!(outcome, Ok(Some(1)));
    }
}
