//! Background work for disk-only tables: flushing changes and compacting flushed files.
//!
//! Invariant: neither process owns any state. If one is killed, the changes remain in memory and in the log,
//! and its replacement continues the work.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Store, StoreError};
use mnemon_table::Catalog;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::Disc;

/// Retry delay after a failed flush.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How often compaction checks for rows flushed by checkpoints.
const COMPACT_EVERY: Duration = Duration::from_secs(5);

/// Wake-up signals for the flush and compaction processes.
pub(super) struct RowsWork {
    changed: Arc<Notify>,
    written: Notify,
}

impl RowsWork {
    pub(super) fn of(catalog: &Catalog) -> Self {
        let changed = Arc::new(Notify::new());
        let wake = changed.clone();
        catalog.local_store().set_flusher(move || wake.notify_one());
        Self { changed, written: Notify::new() }
    }
}

impl Disc {
    /// Flushes changed rows whenever they reach the threshold. Never returns.
    pub(crate) async fn write_rows(self: Arc<Self>) {
        let mut failure = None;
        loop {
            // The timeout triggers the retry of a failed flush.
            let _ = timeout(RETRY_AFTER, self.rows.changed.notified()).await;
            self.work(
                Store::flush_due,
                &mut failure,
                "changed rows could not be written to disk; they remain in memory",
            )
            .await;
            self.rows.written.notify_one();
        }
    }

    /// Compacts rows. Never returns.
    pub(crate) async fn compact_rows(self: Arc<Self>) {
        let mut failure = None;
        loop {
            let _ = timeout(COMPACT_EVERY, self.rows.written.notified()).await;
            self.work(
                Store::compact_rows,
                &mut failure,
                "rows could not be compacted; they use more disk space until compaction succeeds",
            )
            .await;
        }
    }

    /// Runs `work` on a blocking thread. A repeated failure is logged only once.
    async fn work(
        &self,
        work: fn(&Store) -> Result<(), StoreError>,
        failure: &mut Option<StoreError>,
        what: &'static str,
    ) {
        let catalog = self.catalog.clone();
        let done = mnemon_platform::spawn_blocking(move || work(catalog.local_store())).await;
        let failed = match done {
            Ok(done) => done.err(),
            Err(stopped) => Some(StoreError::Disc(stopped.to_string())),
        };
        if let Some(cause) = failed.as_ref().filter(|cause| Some(*cause) != failure.as_ref()) {
            tracing::error!(%cause, "{what}");
        }
        *failure = failed;
    }
}
