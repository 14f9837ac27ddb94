//! Time sources, and group time: the time that a replication group uses for timestamps and expiry.
//!
//! The clock is injected so that tests can replay time. No other code in Mnemon reads the operating system's
//! time.

mod discipline;
mod group_time;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

pub use group_time::{ClockEvent, ClockStatus, GroupTime};

/// A source of milliseconds since the Unix epoch. It need not be monotonic; [`GroupTime`] handles that.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time.
    fn now_ms(&self) -> u64;

    /// Reads a monotonic clock. If there is one, group time advances with it and follows a jump in `now_ms`
    /// only after the jump has lasted 10 s. The default is `None`, in which case group time follows forward
    /// jumps of `now_ms` immediately.
    fn monotonic(&self) -> Option<Instant> {
        None
    }

    /// Advances a replica's estimate of its leader's time. Other clocks ignore this call.
    #[doc(hidden)]
    fn skip_to(&self, _now_ms: u64) {}
}

/// The operating system's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    #[allow(clippy::disallowed_methods, reason = "the one place that reads the operating system's clock")]
    fn now_ms(&self) -> u64 {
        std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, |elapsed| u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
    }

    /// Unlike `Instant::now`, this includes time during which the machine was suspended. Otherwise, after a
    /// resume, the time of this node and of the groups that it leads would lag for 10 s.
    fn monotonic(&self) -> Option<Instant> {
        Some(mnemon_platform::boot_instant())
    }
}

/// A clock that advances only on request, for tests and replays.
#[derive(Debug, Default)]
pub struct ManualClock(AtomicU64);

impl ManualClock {
    /// Creates a clock set to `now_ms`.
    #[must_use]
    pub fn at(now_ms: u64) -> Self {
        Self(AtomicU64::new(now_ms))
    }

    /// Moves the clock forward.
    pub fn advance(&self, by_ms: u64) {
        self.0.fetch_add(by_ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now_ms(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}

impl<C: Clock + ?Sized> Clock for std::sync::Arc<C> {
    fn now_ms(&self) -> u64 {
        (**self).now_ms()
    }

    fn monotonic(&self) -> Option<Instant> {
        (**self).monotonic()
    }

    fn skip_to(&self, now_ms: u64) {
        (**self).skip_to(now_ms);
    }
}
