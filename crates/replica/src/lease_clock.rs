//! The clock that leases are measured with: monotonic, and running while the machine is suspended.
//!
//! `Instant` stops during a suspend on Linux and macOS. A lease measured with it would still hold after the
//! other nodes have elected a new leader.

use std::time::Duration;

use mnemon_disc::time::MonotonicClock;

/// The operating system's clock for leases.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeaseClock;

impl LeaseClock {
    /// The time since the machine booted, including suspends.
    #[must_use]
    pub fn now(self) -> Duration {
        mnemon_platform::since_boot()
    }
}

impl MonotonicClock for LeaseClock {
    fn now_us(&self) -> u64 {
        u64::try_from(self.now().as_micros()).unwrap_or(u64::MAX)
    }
}
