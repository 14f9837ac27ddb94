//! The clock that leases are measured with: monotonic, and running while the machine is suspended.
//!
//! `Instant` stops during a suspend on Linux and macOS. A lease measured with it would still hold after the other nodes have elected a new
//! leader.

use std::time::Duration;

use mnemon_disc::time::MonotonicClock;
use rustix::time::{ClockId, clock_gettime};

#[cfg(any(target_os = "linux", target_os = "android", target_os = "openbsd"))]
const CLOCK: ClockId = ClockId::Boottime;
/// On macOS this clock includes sleep. On other systems it is the best available.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "openbsd")))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The operating system's clock for leases.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseClock;

impl LeaseClock {
    /// The time since the machine booted, including suspends.
    #[must_use]
    pub fn now(self) -> Duration {
        Duration::try_from(clock_gettime(CLOCK)).expect("the time since boot is not negative")
    }
}

impl MonotonicClock for LeaseClock {
    fn now_us(&self) -> u64 {
        u64::try_from(self.now().as_micros()).unwrap_or(u64::MAX)
    }
}
