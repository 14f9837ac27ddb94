//! Cached statistics of remote and partitioned tables, for callers that cannot wait for a request.
//!
//! Invariants: the cache is refreshed only while an [`InfoWatch`] exists, so an idle node sends no requests.
//! Each table has at most one refresh task. A reply never replaces that of a later request.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::remote::Request;
use crate::table::Table;
use crate::table_version::{TableInfo, TableVersion};

/// The pause between two refreshes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The last known statistics of a whole table.
#[derive(Default)]
pub(crate) struct InfoCache {
    /// The number of requests started so far.
    requests: u64,
    /// The statistics, with the number of the request that returned them.
    latest: Option<(u64, TableInfo)>,
    /// The value of `requests` after this node's latest write. Only later requests are certain to count that write.
    written_at: Option<u64>,
    watch: Weak<InfoWatch>,
    task: Option<JoinHandle<()>>,
}

impl InfoCache {
    fn begin_request(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    fn may_lack_write(&self) -> bool {
        self.written_at.is_some_and(|at| self.latest.as_ref().is_none_or(|(request, _)| *request <= at))
    }

    fn store(&mut self, request: u64, info: TableInfo) {
        if self.latest.as_ref().is_none_or(|(stored, _)| *stored < request) {
            self.latest = Some((request, info));
        }
    }
}

/// Keeps a table's cached statistics fresh until it is dropped. See [`Table::watch_info`].
#[derive(Debug)]
pub struct InfoWatch {
    table: Arc<Table>,
}

impl Table {
    /// Refreshes the result of [`recent_info`](TableVersion::recent_info) about once per second, until the
    /// returned value is dropped. The refresh task runs on the current tokio runtime, and is not started if
    /// there is none.
    #[must_use]
    pub fn watch_info(self: &Arc<Self>) -> Arc<InfoWatch> {
        // Outside a cluster the rows are always local. In a cluster, they may move to other nodes at any time.
        let runtime = self.router.cluster().and_then(|_| Handle::try_current().ok());
        let shared = self.info_cache.clone();
        let mut cache = shared.lock();
        let watch = cache.watch.upgrade().unwrap_or_else(|| Arc::new(InfoWatch { table: self.clone() }));
        cache.watch = Arc::downgrade(&watch);
        if let Some(runtime) = runtime
            && cache.task.as_ref().is_none_or(JoinHandle::is_finished)
        {
            cache.task = Some(runtime.spawn(refresh_while_watched(shared.clone(), self.clone())));
        }
        watch
    }
}

async fn refresh_while_watched(cache: Arc<Mutex<InfoCache>>, mut table: Arc<Table>) {
    while !table.is_dropped() && table.router.cluster().is_some() {
        if let Some(rows) = table.here() {
            // Callers see this value first if the local replica is removed.
            let request = cache.lock().begin_request();
            let info = rows.info();
            cache.lock().store(request, info);
        } else {
            // While a replica is unreachable, the cache keeps its last value.
            drop(table.current_info().await);
        }
        // The task must not keep the rows in memory after the last handle is dropped.
        drop(table);
        sleep(REFRESH_INTERVAL).await;
        let Some(watch) = continue_or_finish(&cache) else { return };
        table = watch.table.clone();
    }
}

/// Returns the table's watch. If there is none, unregisters the task, so that the next watch starts a new one.
fn continue_or_finish(cache: &Mutex<InfoCache>) -> Option<Arc<InfoWatch>> {
    let mut cache = cache.lock();
    debug_assert!(
        cache.task.as_ref().map(JoinHandle::id) == tokio::task::try_id(),
        "a table has one refresh task"
    );
    let watch = cache.watch.upgrade();
    if watch.is_none() {
        cache.task = None;
    }
    watch
}

impl TableVersion {
    /// Like [`LocalTable::info`](crate::LocalTable::info), but returns the cached statistics of a remote or partitioned table. They are
    /// zero until the first refresh. See [`Table::watch_info`].
    #[must_use]
    pub fn recent_info(&self) -> TableInfo {
        if let Some(rows) = self.here() {
            return rows.info();
        }
        self.info_cache
            .lock()
            .latest
            .as_ref()
            .filter(|_| !self.is_dropped())
            .map_or(TableInfo::EMPTY, |(_, info)| info.clone())
    }

    /// The size in [`recent_info`](Self::recent_info), but at least 1 until that includes the records that this node has
    /// written.
    #[must_use]
    pub fn recent_size(&self) -> usize {
        // This comes first, because a refresh may finish in between.
        let may_lag = self.is_remote() || self.is_locked_by_writer(None);
        let has_write = may_lag && !self.is_dropped() && self.info_cache.lock().may_lack_write();
        self.here().map_or_else(|| self.recent_info().size, LocalTable::size).max(usize::from(has_write))
    }

    /// Records that this node has written a record that the cached statistics may lack.
    pub(crate) fn record_write(&self) {
        let mut cache = self.info_cache.lock();
        cache.written_at = Some(cache.requests);
    }

    /// Like [`info_anywhere`](Self::info_anywhere), but a local replica first catches up, as for a read. Also
    /// updates the cached statistics.
    ///
    /// # Errors
    /// `NoTable`, `NoQuorum`, `Loading`.
    pub async fn current_info(&self) -> Result<TableInfo, TableError> {
        let request = self.info_cache.lock().begin_request();
        let here = self.caught_up_rows().await?.map(|rows| rows.check_exists().map(|()| rows.info()));
        let info = match here.filter(|_| !self.has_gone_on()) {
            Some(info) => info?,
            None => self.ask(Request::Info).await?.info()?,
        };
        self.info_cache.lock().store(request, info.clone());
        Ok(info)
    }

    /// Updates the cached statistics of a remote or partitioned table. Gives up after a second, so that an
    /// unreachable partition does not delay the caller.
    pub async fn refresh_info(&self) {
        if self.is_remote() {
            drop(timeout(REFRESH_INTERVAL, self.current_info()).await);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_reply_does_not_replace_newer_statistics() {
        let with_size = |size| TableInfo { size, ..TableInfo::EMPTY };
        let mut cache = InfoCache::default();
        let (earlier, later) = (cache.begin_request(), cache.begin_request());
        cache.store(later, with_size(2));
        cache.store(earlier, with_size(1));
        assert_eq!(cache.latest, Some((later, with_size(2))));
    }

    #[test]
    fn only_a_request_that_began_after_a_write_includes_it() {
        let mut cache = InfoCache::default();
        let earlier = cache.begin_request();
        cache.written_at = Some(earlier);
        cache.store(earlier, TableInfo::EMPTY);
        assert!(cache.may_lack_write());
        let later = cache.begin_request();
        cache.store(later, TableInfo::EMPTY);
        assert!(!cache.may_lack_write());
    }
}
