//! A machine's boot clock and system clock. Both are derived from the monotonic clock of the process's runtime.

use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use mnemon_store::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The system time at which every run starts: 2030-01-01.
pub(crate) const START_MS: u64 = 1_893_456_000_000;

/// The clocks of one machine. They can be read only inside its process.
#[derive(Default)]
pub(crate) struct Clocks {
    /// A monotonic instant, and the time since boot at that instant.
    origin: Mutex<Option<(Instant, Duration)>>,
    /// The error of the system clock.
    offset_ms: AtomicI64,
}

impl Clocks {
    /// Ties the clocks to the current runtime.
    pub(super) fn start(&self, since_boot: Duration) {
        *self.origin.lock() = Some((Instant::now(), since_boot));
    }

    /// Advances every clock except the monotonic one, as a suspend does.
    pub(super) fn skip(&self, time: Duration) {
        if let Some((_, since_boot)) = &mut *self.origin.lock() {
            *since_boot += time;
        }
    }

    /// Steps the system clock.
    pub(crate) fn jump(&self, by_ms: i64) {
        self.offset_ms.fetch_add(by_ms, Relaxed);
    }

    pub(super) fn since_boot(&self) -> Duration {
        let (instant, since_boot) = self.origin.lock().expect("a process is running");
        since_boot + instant.elapsed()
    }
}

impl Clock for Clocks {
    fn now_ms(&self) -> u64 {
        let passed_ms = u64::try_from(self.since_boot().as_millis()).unwrap_or(u64::MAX);
        (START_MS + passed_ms).saturating_add_signed(self.offset_ms.load(Relaxed))
    }

    fn monotonic(&self) -> Option<std::time::Instant> {
        SystemClock.monotonic()
    }
}
