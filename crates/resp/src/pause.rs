//! `CLIENT PAUSE`: suspends all commands, or only writes, for a period.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// The scope and end time of a pause.
#[derive(Debug, Default)]
pub(crate) struct Pause {
    /// When the pause ends, on the monotonic clock; 0 if there is no pause.
    until_ms: AtomicU64,
    everything: AtomicBool,
    changed: Notify,
}

impl Pause {
    /// Whether a pause may be active. Costs one atomic load.
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.until_ms.load(Ordering::Relaxed) != 0
    }

    /// Whether the pause also applies to commands that do not write.
    pub(crate) fn pauses_all_commands(&self) -> bool {
        self.everything.load(Ordering::Relaxed)
    }

    /// Starts a pause. If pauses overlap, the later end and the stricter mode apply, as in Redis.
    pub(crate) fn begin(&self, until_ms: u64, everything: bool) {
        self.everything.fetch_or(everything, Ordering::Relaxed);
        self.until_ms.fetch_max(until_ms, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Ends the pause.
    pub(crate) fn end(&self) {
        self.until_ms.store(0, Ordering::Relaxed);
        self.everything.store(false, Ordering::Relaxed);
        self.changed.notify_waiters();
    }

    /// Milliseconds remaining. Also ends a pause that has expired.
    pub(crate) fn left_ms(&self, now_ms: u64) -> u64 {
        let until_ms = self.until_ms.load(Ordering::Relaxed);
        if until_ms == 0 {
            return 0;
        }
        let left = until_ms.saturating_sub(now_ms);
        let over = left == 0
            && self.until_ms.compare_exchange(until_ms, 0, Ordering::Relaxed, Ordering::Relaxed).is_ok();
        if over {
            self.everything.store(false, Ordering::Relaxed);
        }
        left
    }

    /// Completes when the pause changes.
    ///
    /// Changes are detected from the time of this call, not from the first poll.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longer_and_stricter_pause_holds() {
        let pause = Pause::default();
        pause.begin(100, true);
        pause.begin(50, false);
        assert_eq!((pause.left_ms(10), pause.pauses_all_commands()), (90, true));
        assert_eq!((pause.left_ms(100), pause.is_on(), pause.pauses_all_commands()), (0, false, false));
        pause.begin(200, false);
        assert!(pause.is_on() && !pause.pauses_all_commands());
        pause.end();
        assert!(!pause.is_on());
    }
}
