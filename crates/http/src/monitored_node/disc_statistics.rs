//! Statistics of a node's data directory.

use super::Bucket;

/// Statistics of the data directory. Counters are cumulative since the start.
#[derive(Clone, Debug, Default)]
pub struct DiscStatistics {
    /// The path of the directory.
    pub directory: String,
    /// The size of the log on disk.
    pub log_bytes: u64,
    /// By how much the log may exceed `checkpoint_bytes` before a checkpoint, because the tables are large.
    pub extra_log_bytes: u64,
    /// Log entries written, whether or not they are synced yet.
    pub log_entries: u64,
    /// Log bytes written, whether or not they are synced yet.
    pub log_written_bytes: u64,
    /// Log bytes that are reserved or queued, but not yet written.
    pub waiting_bytes: u64,
    /// Syncs of the log.
    pub syncs: u64,
    /// Entries made durable by these syncs. Divide by `syncs` for the mean group commit size.
    pub synced_entries: u64,
    /// The most entries that one sync made durable.
    pub largest_group: u64,
    /// A histogram of sync durations. Syncs above the highest bucket are not included.
    pub sync_buckets: Vec<Bucket>,
    /// The total duration of all syncs.
    pub sync_seconds: f64,
    /// The duration of the longest sync.
    pub longest_sync_seconds: f64,
    /// How long it took to load all tables, or `None` while loading.
    pub load_seconds: Option<f64>,
    /// Log entries replayed at startup.
    pub replayed_entries: u64,
    /// Completed checkpoints.
    pub checkpoints: u64,
    /// Failed checkpoints.
    pub failed_checkpoints: u64,
    /// The last completed checkpoint.
    pub last_checkpoint: Option<CheckpointStatistics>,
}

/// A checkpoint.
#[derive(Clone, Copy, Debug, Default)]
pub struct CheckpointStatistics {
    /// Time since it completed.
    pub age_s: u64,
    /// How long it took.
    pub took_seconds: f64,
    /// Tables that were written.
    pub tables: u64,
    /// The number of rows written.
    pub rows: u64,
    /// The total size of the files written.
    pub bytes: u64,
}
