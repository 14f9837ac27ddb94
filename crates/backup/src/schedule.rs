//! Scheduled backups and their retention.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior};

use crate::error::BackupError;
use crate::service::Backups;

/// How long the first backup waits for a starting node to get the cluster's tables.
const CLUSTER_WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const CLUSTER_POLL: Duration = Duration::from_millis(100);

/// The interval and retention of scheduled backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The interval between the starts of two backups.
    pub every: Duration,
    /// The number of scheduled backups to keep, at least 1. Older ones are removed after a new one is taken.
    pub keep: usize,
}

impl Backups {
    /// Takes scheduled backups until the future is dropped. The first is due when this node's newest backup
    /// is older than the interval, so restarts neither skip nor add backups. A failed backup is not retried
    /// before the next scheduled time.
    pub async fn run_schedule(self: Arc<Self>, schedule: Schedule) {
        let until = Instant::now() + CLUSTER_WAIT_TIMEOUT.min(schedule.every);
        while self.catalog().awaits_groups() && Instant::now() < until {
            tokio::time::sleep(CLUSTER_POLL).await;
        }
        let first = match self.newest_ms().await {
            Ok(newest_ms) => newest_ms.map_or(Duration::ZERO, |newest_ms| {
                let age_ms = self.catalog().now_ms().saturating_sub(newest_ms);
                schedule.every.saturating_sub(Duration::from_millis(age_ms))
            }),
            Err(cause) => {
                tracing::error!(%cause, "cannot read the backup directory");
                Duration::ZERO
            }
        };
        let mut ticks = tokio::time::interval_at(Instant::now() + first, schedule.every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Err(cause) = self.run_scheduled_backup(schedule.keep).await {
                tracing::error!(%cause, "a scheduled backup failed; the next one will run on schedule");
            }
        }
    }

    async fn run_scheduled_backup(self: &Arc<Self>, keep: usize) -> Result<(), BackupError> {
        self.create_scheduled().await?;
        let gone = self.prune(keep).await?;
        if !gone.is_empty() {
            tracing::info!(count = gone.len(), "old scheduled backups were removed");
        }
        Ok(())
    }
}
