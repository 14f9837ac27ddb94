//! Detects stalled background work.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::time::Instant;

/// Minimum time without a completed pass after which background work counts as stalled.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// When the background work last completed a pass.
pub(crate) struct Heartbeat {
    started: Instant,
    last_ms: AtomicU64,
    silence_max: Duration,
}

impl Heartbeat {
    /// Creates a heartbeat for work that runs every `interval`. A pass may be slow, so ten intervals are
    /// allowed.
    pub(crate) fn new(interval: Duration) -> Self {
        let silence_max = interval.saturating_mul(10).max(SILENCE_MAX);
        Self { started: Instant::now(), last_ms: AtomicU64::new(0), silence_max }
    }

    /// Records a completed pass.
    pub(crate) fn beat(&self) {
        self.last_ms.store(self.now_ms(), Relaxed);
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The time since the last pass, if it exceeds the limit.
    pub(crate) fn silence(&self) -> Option<Duration> {
        let silence = Duration::from_millis(self.now_ms().saturating_sub(self.last_ms.load(Relaxed)));
        (silence > self.silence_max).then_some(silence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn background_work_that_is_silent_for_too_long_is_noticed() {
        let heartbeat = Heartbeat::new(Duration::from_millis(100));
        tokio::time::advance(Duration::from_secs(30)).await;
        assert_eq!(heartbeat.silence(), None);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(heartbeat.silence(), Some(Duration::from_secs(31)));
        heartbeat.beat();
        assert_eq!(heartbeat.silence(), None);
        let rare = Heartbeat::new(Duration::from_secs(60));
        tokio::time::advance(Duration::from_secs(600)).await;
        assert_eq!(rare.silence(), None);
    }
}
