//! What the backups of a node have come to, for operators.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// A backup that was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BackupReport {
    /// Its name.
    pub name: String,
    /// Tables in it.
    pub tables: u64,
    /// Rows in it; of a bag, keys.
    pub rows: u64,
    /// Bytes of the rows before compression.
    pub raw_bytes: u64,
    /// Bytes of the file.
    pub bytes: u64,
    /// The commit clock of the moment that it holds.
    pub clock: u64,
    /// When that was, in milliseconds since the epoch.
    pub created_ms: u64,
    /// How long it took.
    pub duration_ms: u64,
    /// Tables of other nodes that are not in it, because this node has no copy of them.
    #[serde(default)]
    pub left_out: Vec<String>,
}

/// Why a scheduled backup counts as failed although its file was kept.
pub(crate) fn partial_cause(BackupReport { name, left_out, .. }: &BackupReport) -> String {
    if left_out.is_empty() {
        return format!(
            "{name} may lack the cluster's tables, because this node has not caught up with the cluster"
        );
    }
    let tables = left_out.join(", ");
    format!("{name} lacks {tables}: this node has no copy, or a partition is unreachable")
}

/// Counts since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupStatistics {
    /// The last backup that was taken.
    pub last: Option<BackupReport>,
    /// When the newest backup known was taken, in milliseconds since the epoch, also before the start.
    pub newest_ms: Option<u64>,
    /// The same by the monotonic clock of the store, which its age is counted by.
    pub(crate) newest_since_ms: Option<u64>,
    /// Backups that were taken.
    pub taken: u64,
    /// Those that failed.
    pub failed: u64,
    /// Why the last one failed, if none was taken since.
    pub failure: Option<String>,
    /// Restores that were done.
    pub restored: u64,
    /// What is under way: a verb and a name.
    pub running: Option<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Book(Mutex<BackupStatistics>);

impl Book {
    pub(crate) fn statistics(&self) -> BackupStatistics {
        self.0.lock().clone()
    }

    /// `began_ms`: by the monotonic clock.
    pub(crate) fn taken(&self, report: &BackupReport, began_ms: u64) {
        let mut statistics = self.0.lock();
        statistics.taken += 1;
        // The last one is the newest, whatever the time was when the others were taken.
        statistics.newest_ms = Some(report.created_ms);
        statistics.newest_since_ms = Some(began_ms);
        statistics.last = Some(report.clone());
        statistics.failure = None;
    }

    pub(crate) fn failed(&self, cause: &str) {
        let mut statistics = self.0.lock();
        statistics.failed += 1;
        statistics.failure = Some(cause.to_owned());
    }

    pub(crate) fn restored(&self) {
        self.0.lock().restored += 1;
    }

    /// The newest backup that was found; `since_ms`: by the monotonic clock.
    pub(crate) fn known(&self, newest: Option<(u64, u64)>) {
        let mut statistics = self.0.lock();
        if statistics.last.is_none() {
            (statistics.newest_ms, statistics.newest_since_ms) = newest.unzip();
        }
    }

    pub(crate) fn running(&self, what: Option<String>) {
        self.0.lock().running = what;
    }
}
