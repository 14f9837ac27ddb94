//! Tracks the stored work that this node cannot do at present, which slows the retries and raises an alarm.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::fault::Fault;

/// The longest pause between two tries of waiting work.
pub(crate) const LONGEST_PAUSE: Duration = Duration::from_mins(1);
/// The pause that each try of stuck work adds. A node thus makes about 100 such tries per second, however much is stuck.
const STUCK_PAUSE_MS: u64 = 10;
/// The same for a full mailbox, which is more likely to have room soon.
const FULL_PAUSE_MS: u64 = 1;
/// How long the alarm outlasts the pause.
const ALARM_TIME: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Waits {
    total_pause_ms: AtomicU64,
    /// When the alarm ends, and its last cause.
    stuck: Mutex<Option<(Instant, String)>>,
}

impl Waits {
    /// Records a try that has cost no attempt.
    pub(crate) fn report(&self, fault: &Fault) {
        match fault {
            Fault::Unavailable(_) => {}
            Fault::Full(_) => drop(self.total_pause_ms.fetch_add(FULL_PAUSE_MS, Relaxed)),
            stuck => self.report_stuck(stuck.to_string()),
        }
    }

    pub(crate) fn report_stuck(&self, cause: String) {
        self.total_pause_ms.fetch_add(STUCK_PAUSE_MS, Relaxed);
        let (earliest, mut stuck) = (Instant::now() + ALARM_TIME, self.stuck.lock());
        let until =
            stuck.as_ref().map_or(earliest, |(until, _)| *until + Duration::from_millis(STUCK_PAUSE_MS));
        *stuck = Some((until.clamp(earliest, earliest + LONGEST_PAUSE), cause));
    }

    /// The sum of the pauses that all tries have added.
    pub(crate) fn total_pause(&self) -> Duration {
        Duration::from_millis(self.total_pause_ms.load(Relaxed))
    }

    /// Why work is stuck, if any is.
    pub(crate) fn stuck_cause(&self) -> Option<String> {
        self.stuck.lock().clone().filter(|(until, _)| Instant::now() < *until).map(|(_, cause)| cause)
    }
}
