//! Backup statistics for operators.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::coverage::missing_text;

/// A backup that was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupReport {
    /// Its name.
    pub name: String,
    /// The number of tables.
    pub tables: u64,
    /// The number of rows. For a bag, keys are counted.
    pub rows: u64,
    /// Bytes of the rows before compression.
    pub raw_bytes: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// The commit clock of the snapshot, or 0 for a cluster backup.
    pub clock: u64,
    /// The time of the snapshot, in milliseconds since the epoch.
    pub created_ms: u64,
    /// How long it took.
    pub duration_ms: u64,
    /// The tables that a partial backup lacks. `node/*` means all local tables of a node, and `*` any replicated table.
    #[serde(default)]
    pub left_out: Vec<String>,
}

impl BackupReport {
    /// Describes what a partial backup lacks. Its file is kept, but it counts as failed.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        let (name, tables) = (&self.name, missing_text(&self.left_out));
        (!self.left_out.is_empty())
            .then(|| format!("backup {name} lacks {tables}: these tables are unavailable"))
    }
}

/// Counters since startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupStatistics {
    /// The last backup that was taken.
    pub last: Option<BackupReport>,
    /// The time of the newest known backup, in milliseconds since the epoch. It may predate this start.
    pub newest_ms: Option<u64>,
    /// The time of the newest known backup on the store's monotonic clock, from which its age is computed.
    pub(crate) newest_since_ms: Option<u64>,
    /// Backups that were taken.
    pub taken: u64,
    /// Backups that failed.
    pub failed: u64,
    /// The error of the last failed backup, unless a complete backup of all tables has succeeded since.
    pub failure: Option<String>,
    /// The time of the last failure on the monotonic clock.
    failed_ms: u64,
    /// The error of the last attempt to update the object store.
    offsite_failure: Option<String>,
    /// Restores that completed.
    pub restored: u64,
    /// The running operation, as a verb and a name.
    pub running: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct StatisticsRecorder(Mutex<BackupStatistics>);

impl StatisticsRecorder {
    pub(crate) fn statistics(&self) -> BackupStatistics {
        let statistics = self.0.lock().clone();
        BackupStatistics {
            failure: statistics.failure.or_else(|| statistics.offsite_failure.clone()),
            ..statistics
        }
    }

    /// Records an attempt to update the object store.
    pub(crate) fn copied(&self, failure: Option<String>) {
        let mut statistics = self.0.lock();
        statistics.failed += u64::from(failure.is_some());
        statistics.offsite_failure = failure;
    }

    /// Records a successful backup. `began_ms` is its start time on the monotonic clock. Only a complete backup
    /// of all tables resets the age and clears a failure.
    pub(crate) fn taken(&self, report: &BackupReport, began_ms: u64, is_complete: bool) {
        let mut statistics = self.0.lock();
        statistics.taken += 1;
        statistics.last = Some(report.clone());
        if !is_complete {
            return;
        }
        // The last backup is the newest, even if the wall clock has moved backwards.
        statistics.newest_ms = Some(report.created_ms);
        statistics.newest_since_ms = Some(began_ms);
        statistics.failure = None;
    }

    pub(crate) fn failed(&self, cause: &str, now_ms: u64) {
        let mut statistics = self.0.lock();
        statistics.failed += 1;
        statistics.failed_ms = now_ms;
        statistics.failure = Some(cause.to_owned());
    }

    pub(crate) fn restored(&self) {
        self.0.lock().restored += 1;
    }

    /// Records the newest backup found in the directory, with its wall-clock and monotonic times.
    pub(crate) fn known(&self, newest: Option<(u64, u64)>) {
        let mut statistics = self.0.lock();
        if statistics.last.is_none() || statistics.newest_ms.is_none() {
            (statistics.newest_ms, statistics.newest_since_ms) = newest.unzip();
        }
    }

    /// Records a complete cluster backup that any node has taken. It makes up for an earlier failure on this node.
    pub(crate) fn observed(&self, created_ms: u64, since_ms: u64) {
        let mut statistics = self.0.lock();
        if statistics.newest_since_ms < Some(since_ms) {
            (statistics.newest_ms, statistics.newest_since_ms) = (Some(created_ms), Some(since_ms));
        }
        if statistics.failed_ms < since_ms {
            statistics.failure = None;
        }
    }

    pub(crate) fn running(&self, what: Option<String>) {
        self.0.lock().running = what;
    }
}
