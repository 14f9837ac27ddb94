//! Data directory statistics for metrics, `ctl status` and `/readyz`.

#[cfg(feature = "http")]
use mnemon_disc::log::{LATENCY_BUCKETS, LogStatistics};
#[cfg(feature = "http")]
use mnemon_http::{Bucket, CheckpointStatistics, DiscStatistics};
use mnemon_store::CheckpointReport;

use super::Disc;
#[cfg(feature = "http")]
use crate::loading::LoadHandle;

/// Checkpoints since the start.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) made: u64,
    pub(super) failed: u64,
    pub(super) last: Option<LastCheckpoint>,
}

/// One checkpoint.
#[derive(Debug)]
pub(super) struct LastCheckpoint {
    pub(super) report: CheckpointReport,
    /// Completion time, on the data directory's monotonic clock.
    pub(super) ended_us: u64,
    pub(super) took_us: u64,
}

impl Disc {
    /// Collects the statistics. Briefly locks the log.
    #[cfg(feature = "http")]
    pub(crate) fn facts(&self, of_replicas: LogStatistics) -> DiscStatistics {
        let (status, mut statistics) = (self.log.status(), of_replicas);
        statistics.add(&self.log.statistics());
        let history = self.history.lock();
        let seconds = |us: u64| us as f64 / 1e6;
        let now_us = self.now_us();
        let last_checkpoint = history.last.as_ref().map(|made| CheckpointStatistics {
            age_s: now_us.saturating_sub(made.ended_us) / 1_000_000,
            took_seconds: seconds(made.took_us),
            tables: made.report.tables as u64,
            rows: made.report.rows,
            bytes: made.report.bytes,
        });
        // The last class has no upper bound.
        let classes = statistics.sync_classes.iter().zip(0..LATENCY_BUCKETS as u32 - 1);
        DiscStatistics {
            directory: self.path.display().to_string(),
            log_bytes: status.bytes,
            extra_log_bytes: self.schedule.lock().extra_log_bytes(),
            log_entries: statistics.entries,
            log_written_bytes: statistics.bytes,
            waiting_bytes: status.buffered_bytes,
            syncs: statistics.syncs,
            synced_entries: statistics.synced_entries,
            largest_group: statistics.largest_group,
            sync_buckets: classes
                .map(|(count, class)| Bucket { up_to_seconds: seconds(1 << class), count: *count })
                .collect(),
            sync_seconds: seconds(statistics.sync_us),
            longest_sync_seconds: seconds(statistics.longest_sync_us),
            load_seconds: self.loads.get().and_then(LoadHandle::took_us).map(seconds),
            replayed_entries: self.replayed,
            checkpoints: history.made,
            failed_checkpoints: history.failed,
            last_checkpoint,
        }
    }

    /// Why writes are refused, if they are.
    pub(crate) fn failure(&self) -> Option<String> {
        let status = self.log.status();
        if let Some(cause) = status.failure {
            return Some(format!(
                "the log failed ({cause}); reads still work; fix the disk and restart the node"
            ));
        }
        let cause = status.no_space?;
        Some(format!(
            "no disk space for the log ({cause}); reads still work, and writes resume when space is freed"
        ))
    }

    pub(super) fn record_checkpoint(&self, began_us: u64, report: Option<CheckpointReport>) {
        let mut history = self.history.lock();
        match report {
            Some(report) => {
                let ended_us = self.now_us();
                history.made += 1;
                history.last =
                    Some(LastCheckpoint { report, ended_us, took_us: ended_us.saturating_sub(began_us) });
            }
            None => history.failed += 1,
        }
    }
}
