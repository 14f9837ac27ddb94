//! Monotonic time for intervals and latencies. The clock is injected, so tests do not depend on real time.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// A clock that counts microseconds since a fixed instant and never goes backward.
pub trait MonotonicClock: std::fmt::Debug + Send + Sync + 'static {
    /// Returns the current time.
    fn now_us(&self) -> u64;
}

/// The operating system's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct SystemMonotonicClock(Instant);

impl SystemMonotonicClock {
    /// Creates a clock that starts at zero now.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "the one place in this crate that asks for the time")]
    pub fn new() -> Self {
        Self(Instant::now())
    }
}

impl Default for SystemMonotonicClock {
    fn default() -> Self {
        Self::new()
    }
}

impl MonotonicClock for SystemMonotonicClock {
    fn now_us(&self) -> u64 {
        u64::try_from(self.0.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

/// A clock for tests that advances only when requested.
#[derive(Debug, Default)]
pub struct ManualMonotonicClock(AtomicU64);

impl ManualMonotonicClock {
    /// Advances the clock.
    pub fn advance_us(&self, by_us: u64) {
        self.0.fetch_add(by_us, Ordering::SeqCst);
    }
}

impl MonotonicClock for ManualMonotonicClock {
    fn now_us(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

impl<T: MonotonicClock + ?Sized> MonotonicClock for std::sync::Arc<T> {
    fn now_us(&self) -> u64 {
        (**self).now_us()
    }
}
