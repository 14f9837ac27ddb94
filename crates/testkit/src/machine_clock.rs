//! A machine's two clocks: a monotonic clock and a settable system clock.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use mnemon_store::{Clock, SystemClock};

/// A simulated pair of clocks that advance only when the test advances them.
#[derive(Debug)]
pub struct MachineClock {
    booted: Instant,
    booted_ms: u64,
    up_ms: AtomicU64,
    off_ms: AtomicI64,
}

impl MachineClock {
    /// Creates clocks with an accurate system time of `now_ms`.
    #[must_use]
    pub fn at(now_ms: u64) -> Self {
        let booted = SystemClock.monotonic().expect("this machine has one");
        Self { booted, booted_ms: now_ms, up_ms: AtomicU64::new(0), off_ms: AtomicI64::new(0) }
    }

    /// Advances both clocks.
    pub fn pass(&self, by_ms: u64) {
        self.up_ms.fetch_add(by_ms, Ordering::SeqCst);
    }

    /// Sets the system clock `by_ms` ahead of the true time. Zero makes it accurate.
    pub fn set_offset_ms(&self, by_ms: i64) {
        self.off_ms.store(by_ms, Ordering::SeqCst);
    }

    /// Returns the true time.
    #[must_use]
    pub fn true_time_ms(&self) -> u64 {
        self.booted_ms + self.up_ms.load(Ordering::SeqCst)
    }
}

impl Clock for MachineClock {
    fn now_ms(&self) -> u64 {
        self.true_time_ms().saturating_add_signed(self.off_ms.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Option<Instant> {
        Some(self.booted + Duration::from_millis(self.up_ms.load(Ordering::SeqCst)))
    }
}
