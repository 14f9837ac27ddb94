//! Decides whether a live import has caught up.
//!
//! A busy server's offset is always ahead of the import, so the lag is measured in time: the import has caught up
//! if it has applied every write up to an offset that the server reported recently.

use std::time::Duration;

use tokio::time::Instant;

/// The longest delay of an import that has caught up, and the interval between offset queries.
const LAG_MAX: Duration = Duration::from_secs(1);

/// The latest sample of the server's replication offset.
#[derive(Default)]
pub(super) struct Lag {
    queried_at: Option<Instant>,
    /// `None` if the query failed.
    offset: Option<u64>,
}

impl Lag {
    /// Whether a new sample is needed.
    pub(super) fn is_stale(&self, now: Instant) -> bool {
        self.queried_at.is_none_or(|at| now.duration_since(at) >= LAG_MAX)
    }

    /// Records the result of a query that started at `queried_at`.
    pub(super) fn record(&mut self, queried_at: Instant, offset: Option<u64>) {
        *self = Self { queried_at: Some(queried_at), offset };
    }

    /// Whether the offset `applied` is known to include every write that is older than [`LAG_MAX`].
    pub(super) fn has_caught_up(&self, applied: u64, now: Instant) -> bool {
        !self.is_stale(now) && self.offset.is_some_and(|offset| applied >= offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_import_catches_up_only_by_reaching_a_recent_offset() {
        let (mut lag, start) = (Lag::default(), Instant::now());
        assert!(!lag.has_caught_up(100, start));
        lag.record(start, Some(100));
        assert!(!lag.has_caught_up(99, start));
        assert!(lag.has_caught_up(100, start + LAG_MAX / 2));
        assert!(!lag.has_caught_up(100, start + LAG_MAX));
        lag.record(start, None);
        assert!(!lag.has_caught_up(100, start));
    }
}
