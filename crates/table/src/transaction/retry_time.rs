//! The time for which a transaction may be retried.

use std::time::Duration;

/// The most time that attempts may lose to moves of tables, as a multiple of the limit.
const MOVE_ALLOWANCE: u64 = 3;

/// Measures the time since the first conflict. An attempt that meets a move waits for it and then conflicts,
/// without any contention, so its time is not counted.
#[derive(Default)]
pub(super) struct RetryTime {
    limit_ms: u64,
    /// The time of the first conflict. The clock is not read earlier, because that has a noticeable cost and
    /// most transactions never conflict.
    first_ms: Option<u64>,
    used_ms: u64,
    /// The time of the attempts during which the directory changed.
    excused_ms: u64,
    /// The version of the directory at the last conflict. `None` outside a cluster.
    directory_version: Option<u64>,
}

impl RetryTime {
    #[inline]
    pub(super) fn new(limit_ms: u64) -> Self {
        Self { limit_ms, ..Self::default() }
    }

    pub(super) fn record_conflict(&mut self, now_ms: u64, directory_version: Option<u64>) {
        let elapsed_ms = now_ms.saturating_sub(*self.first_ms.get_or_insert(now_ms));
        if std::mem::replace(&mut self.directory_version, directory_version) != directory_version {
            let allowance_ms = self.limit_ms.saturating_mul(MOVE_ALLOWANCE);
            self.excused_ms = elapsed_ms.saturating_sub(self.used_ms).min(allowance_ms);
        }
        self.used_ms = elapsed_ms.saturating_sub(self.excused_ms);
    }

    /// Leaves some of the time since the first conflict uncounted.
    pub(super) fn excuse(&mut self, duration_ms: u64) {
        self.first_ms = self.first_ms.map(|first_ms| first_ms + duration_ms);
    }

    /// The time used up to the last conflict.
    pub(super) fn used_ms(&self) -> u64 {
        self.used_ms
    }

    /// The time left at the last conflict.
    pub(super) fn left(&self) -> Duration {
        Duration::from_millis(self.limit_ms.saturating_sub(self.used_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds left of 1,000 after each conflict, which is a time and a version of the directory.
    fn left_after<const N: usize>(conflicts: [(u64, u64); N]) -> [u128; N] {
        let mut time = RetryTime::new(1_000);
        conflicts.map(|(now_ms, version)| {
            time.record_conflict(now_ms, Some(version));
            time.left().as_millis()
        })
    }

    #[test]
    fn attempts_that_meet_a_move_do_not_count() {
        assert_eq!(
            left_after([(50, 1), (250, 1), (2_250, 2), (2_550, 2), (3_050, 2)]),
            [1_000, 800, 800, 500, 0]
        );
    }

    #[test]
    fn endless_moves_end_the_retries_after_four_times_the_limit() {
        assert_eq!(left_after([(0, 1), (2_000, 2), (3_500, 3), (4_000, 4)]), [1_000, 1_000, 500, 0]);
    }
}
