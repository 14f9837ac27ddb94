//! Loads tables from the data directory into RAM while the listeners are already open.
//!
//! Invariants: waiting callers always receive the outcome, and a stopping node stops the load first. The
//! catalog decides how each table responds in the meantime.

use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::time::{MonotonicClock, SystemMonotonicClock};
use mnemon_store::{Loading, StopLoading};
use mnemon_table::{Catalog, Table};
use tokio::sync::watch;

use crate::error::NodeError;

/// How often loading progress is logged.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The load duration in microseconds or the error. `None` while loading.
type Ended = Option<Result<u64, String>>;

/// A handle to the background load of a node's tables.
pub(crate) struct LoadHandle {
    ended: watch::Receiver<Ended>,
    stopper: StopLoading,
}

impl LoadHandle {
    /// Starts loading on separate threads. Must be called inside a tokio runtime.
    pub(crate) fn begin(loading: Loading, catalog: Arc<Catalog>) -> Self {
        let (end, ended) = watch::channel(None);
        let stopper = loading.stopper();
        log_progress(ended.clone(), catalog.clone());
        mnemon_platform::spawn_blocking(move || {
            let monotonic_clock = SystemMonotonicClock::new();
            let outcome = catch_loader_panic(&catalog, || load(loading, &catalog, &monotonic_clock))
                .map(|()| monotonic_clock.now_us());
            // All receivers may be gone.
            drop(end.send(Some(outcome)));
        });
        Self { ended, stopper }
    }

    /// Waits for the load to finish.
    ///
    /// # Errors
    /// `Data` if the load was stopped. A damaged table is not an error.
    pub(crate) async fn ended(&self) -> Result<(), NodeError> {
        let mut ended = self.ended.clone();
        let lost = || Err("the table loader exited without a result".to_owned());
        let outcome = match ended.wait_for(Option::is_some).await {
            Ok(outcome) => outcome.clone().unwrap_or_else(lost),
            Err(_) => lost(),
        };
        outcome.map(drop).map_err(NodeError::Data)
    }

    /// Whether all tables are loaded.
    pub(crate) fn is_complete(&self) -> bool {
        self.took_us().is_some()
    }

    /// The load duration, once all tables are loaded.
    pub(crate) fn took_us(&self) -> Option<u64> {
        self.ended.borrow().as_ref()?.as_ref().ok().copied()
    }

    /// Requests the load to stop. Use [`LoadHandle::ended`] to wait for it.
    pub(crate) fn stop(&self) {
        self.stopper.stop();
    }
}

/// Converts a panic in `work` to a load failure: unfinished tables stay closed and waiters receive the error.
fn catch_loader_panic(catalog: &Catalog, work: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    // Unwind safe: unfinished tables are never opened, so their partial state is not visible.
    std::panic::catch_unwind(std::panic::AssertUnwindSafe(work)).unwrap_or_else(|_| {
        let cause = catalog.end_loading("the table loader has panicked; see the log".to_owned());
        tracing::error!(%cause, "table loading was aborted");
        Err(cause)
    })
}

fn load(loading: Loading, catalog: &Catalog, monotonic_clock: &SystemMonotonicClock) -> Result<(), String> {
    let tables = loading.tables().count();
    let loaded = |table: &Table| {
        let (name, rows) = (table.name(), table.recent_info().size);
        match table.damage() {
            Some(cause) => {
                tracing::error!(
                    table = name,
                    cause,
                    "a table is damaged and unavailable; the other tables are served"
                );
            }
            None => {
                tracing::info!(table = name, rows, after_ms = monotonic_clock.now_us() / 1000, "table loaded")
            }
        }
    };
    catalog
        .load(loading, loaded)
        .inspect_err(|cause| tracing::error!(%cause, "a table could not be loaded"))?;
    if tables > 0 {
        let damaged = catalog.damaged().len();
        tracing::info!(tables, damaged, took_ms = monotonic_clock.now_us() / 1000, "all tables loaded");
    }
    Ok(())
}

/// Logs the progress until loading finishes.
fn log_progress(mut ended: watch::Receiver<Ended>, catalog: Arc<Catalog>) {
    tokio::spawn(async move {
        while tokio::time::timeout(PROGRESS_INTERVAL, ended.wait_for(Option::is_some)).await.is_err() {
            for loading in catalog.loading() {
                let (done, total) = (loading.progress.done, loading.progress.total);
                tracing::info!(
                    table = loading.table,
                    done,
                    total,
                    percent = loading.progress.percent(),
                    "loading"
                );
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;

    #[test]
    fn a_loader_panic_is_reported_as_a_load_failure() {
        let catalog = Catalog::local(Box::new(SystemClock));
        assert_eq!(catch_loader_panic(&catalog, || Ok(())), Ok(()));
        assert_eq!(catalog.load_failure(), None);
        let failed = catch_loader_panic(&catalog, || panic!("a test's panic")).expect_err("it has panicked");
        assert_eq!(catalog.load_failure(), Some(failed.as_str()));
    }
}
