//! The pause between the rounds of a background task.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// Sleeps until the next multiple of `period` on a clock that all tasks share, so that an idle node wakes once for many
/// of them. The first pause of a task may therefore be shorter.
///
/// A simulation sleeps for the whole period instead, so that its tasks meet in varying orders.
///
/// # Panics
/// If the period is zero.
pub fn next_round(period: Duration) -> Sleep {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    if crate::is_simulated() {
        return sleep(period);
    }
    sleep(period - Duration::from_nanos_u128(ORIGIN.elapsed().as_nanos() % period.as_nanos()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_that_begin_at_different_times_wake_together() {
        let period = Duration::from_millis(200);
        next_round(period).await;
        let first = next_round(period).deadline();
        tokio::time::advance(period / 3).await;
        assert_eq!(next_round(period).deadline(), first);
    }
}
