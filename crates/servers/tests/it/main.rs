//! Tests of durable servers through their public API.

mod calls;
mod clusters;
mod crashes;
mod effects;
mod failures;
mod journal;
mod operations;
mod released;
mod rollouts;
mod sending;
mod timers;
mod types;

use std::time::Duration;

/// Polls a condition until it holds.
async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let mut polls = tokio::time::interval(Duration::from_millis(10));
    for _ in 0..6_000 {
        if condition().await {
            return;
        }
        polls.tick().await;
    }
    panic!("timed out until {what}");
}
