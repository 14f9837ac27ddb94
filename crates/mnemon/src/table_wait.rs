//! The wait of a call that retries while its table is busy.
//!
//! The wait has no time limit, because a restore or an index build on another node shows no progress here. It
//! fails only if the table's job keeps being interrupted.

use std::time::Duration;

use mnemon_table::{Catalog, TableError as Error};
use tokio::time::Instant;

/// How long a job may keep being interrupted before the wait fails.
const STALL_LIMIT: Duration = Duration::from_secs(60);
/// The shortest time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The state of one call's wait.
pub(crate) struct TableWait<'n> {
    table: &'n str,
    warned_at: Instant,
    /// The ID of the stalled job, and when the stall was first seen.
    stall: Option<(u64, Instant)>,
}

impl<'n> TableWait<'n> {
    pub(crate) fn new(table: &'n str) -> Self {
        Self { table, warned_at: Instant::now(), stall: None }
    }

    /// Decides whether to retry, and logs a long wait.
    ///
    /// # Errors
    /// `Transforming` if the table's job is stalled.
    pub(crate) fn check(&mut self, catalog: &Catalog) -> Result<(), Error> {
        let (job, now) = (catalog.admin().job_of(self.table), Instant::now());
        if now.duration_since(self.warned_at) >= WARNING_INTERVAL {
            self.warned_at = now;
            let last_error = job.as_ref().and_then(|job| job.last_error.as_deref());
            tracing::warn!(
                table = self.table,
                last_error,
                "still waiting for a table that is being created, changed or loaded; see `Node::changes`"
            );
        }
        let stalled = job.filter(|job| job.attempt().is_none() && job.interruptions > 1);
        self.check_stall(stalled.map(|job| job.id.0), now)
    }

    fn check_stall(&mut self, stalled: Option<u64>, now: Instant) -> Result<(), Error> {
        let Some(job) = stalled else { return Ok(()) };
        let since = self.stall.filter(|(known, _)| *known == job).map_or(now, |(_, since)| since);
        self.stall = Some((job, since));
        if now.duration_since(since) < STALL_LIMIT {
            Ok(())
        } else {
            Err(Error::Transforming(self.table.to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_job_that_stays_stalled_ends_the_wait() {
        let (mut wait, start) = (TableWait::new("t"), Instant::now());
        let mut check = |stalled, limits: u32| wait.check_stall(stalled, start + STALL_LIMIT * limits);
        assert_eq!(check(Some(1), 0), Ok(()));
        assert_eq!(check(None, 100), Ok(()), "a running attempt has no time limit");
        assert_eq!(check(Some(2), 101), Ok(()), "each job has its own limit");
        assert_eq!(check(None, 101), Ok(()));
        assert_eq!(check(Some(2), 102), Err(Error::Transforming("t".to_owned())));
    }
}
