//! Detects a thread that is blocked on the disk, so that the requests that wait for it can fail.
//!
//! The blocked thread cannot enforce deadlines, and a timer per request would slow down every write. A periodic check
//! does it instead. It counts its calls and reads no clock, so a pause of the whole process is not a stall.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use parking_lot::Mutex;

/// How often the owner of a [`StallWatch`] must check it.
pub const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of intervals without progress after which a thread has stalled.
pub const STALL_INTERVALS: u32 = 10;

/// The progress of one thread.
#[derive(Debug)]
pub struct StallWatch {
    steps: AtomicU64,
    /// The value of `steps` during the latest stall, so the next step ends the stall.
    stalled_at: AtomicU64,
    /// The value of `steps` at the last check that found work, and for how many intervals it has not changed.
    seen: Mutex<Option<(u64, u32)>>,
}

impl Default for StallWatch {
    fn default() -> Self {
        Self { steps: AtomicU64::new(1), stalled_at: AtomicU64::new(0), seen: Mutex::default() }
    }
}

impl StallWatch {
    /// Records that the thread has completed a step.
    pub fn advance(&self) {
        self.steps.fetch_add(1, SeqCst);
    }

    /// Returns whether the thread has had work, but completed no step, for [`STALL_INTERVALS`].
    pub fn check(&self, has_work: bool) -> bool {
        let (mut seen, steps) = (self.seen.lock(), self.steps.load(SeqCst));
        let intervals = seen.filter(|(before, _)| *before == steps).map_or(0, |(_, of)| of.saturating_add(1));
        *seen = has_work.then_some((steps, intervals));
        self.stalled_at.store(if has_work && intervals >= STALL_INTERVALS { steps } else { 0 }, SeqCst);
        self.is_stalled()
    }

    /// Whether the last check found a stall that has not ended since.
    #[must_use]
    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.stalled_at.load(SeqCst) == self.steps.load(SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_without_progress_is_a_stall_and_one_step_ends_it() {
        let watch = StallWatch::default();
        let stalls = |has_work| (0..STALL_INTERVALS).any(|_| watch.check(has_work));
        assert!(!stalls(false) && !stalls(false) && !stalls(true));
        watch.advance();
        assert!(!stalls(true));
        assert!(watch.check(true) && watch.is_stalled());
        watch.advance();
        assert!(!watch.is_stalled());
    }
}
