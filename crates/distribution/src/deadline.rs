//! Deadline propagation: requests that a function sends to other nodes inherit the function's deadline.

use std::time::Duration;

use tokio::time::Instant;

tokio::task_local! {
    static DEADLINE: Instant;
}

/// Runs `work` for a caller that waits until `deadline`.
pub(crate) async fn until<T>(deadline: Instant, work: impl Future<Output = T>) -> T {
    DEADLINE.scope(deadline, work).await
}

/// Converts a duration to the milliseconds that requests carry.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns `within`, capped by the time remaining until the inherited deadline.
pub(crate) fn left(within: Duration) -> Duration {
    let until = DEADLINE.try_with(|deadline| deadline.saturating_duration_since(Instant::now()));
    until.map_or(within, |left| left.min(within))
}
