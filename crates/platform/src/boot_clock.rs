//! A monotonic clock that runs while the machine is suspended. On Linux and macOS, `Instant` stops during a
//! suspend.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use crate::simulation;

#[cfg(any(target_os = "linux", target_os = "android", target_os = "openbsd"))]
const CLOCK: ClockId = ClockId::Boottime;
/// On macOS this clock includes sleep. On other systems it is the best available.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "openbsd")))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The time since the machine booted, including suspends.
#[must_use]
pub fn since_boot() -> Duration {
    match simulation::current() {
        Some(simulation) => simulation.since_boot(),
        None => Duration::try_from(clock_gettime(CLOCK)).expect("the time since boot is not negative"),
    }
}

/// Returns [`since_boot`] as an `Instant`. Compare it only with other results of this function, because each
/// suspend moves it further ahead of `Instant::now`.
#[must_use]
pub fn boot_instant() -> Instant {
    #[expect(clippy::disallowed_methods, reason = "it serves only as an origin")]
    static BOOTED: LazyLock<Instant> = LazyLock::new(|| {
        let now = Instant::now();
        now.checked_sub(since_boot()).unwrap_or(now)
    });
    *BOOTED + since_boot()
}
