//! The growing delays between the restarts of a child.

use std::time::Duration;

use tokio::time::Instant;

/// The delays of one child, and its progress through them.
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    first: Duration,
    longest: Duration,
    /// The last delay, and when it began.
    last: Option<(Duration, Instant)>,
}

impl Backoff {
    pub(crate) fn new(first: Duration, longest: Duration) -> Self {
        let first = first.max(Duration::from_millis(1));
        Self { first, longest: longest.max(first), last: None }
    }

    /// The delay after a failure that has just occurred.
    pub(crate) fn next_delay(&mut self) -> Duration {
        let recent = self.last.filter(|(delay, began)| began.elapsed().saturating_sub(*delay) < self.longest);
        let delay = recent.map_or(self.first, |(delay, _)| delay.saturating_mul(2).min(self.longest));
        self.last = Some((delay, Instant::now()));
        delay
    }
}
