//! The node's data directory: recovery at startup, checkpoints, and clean shutdown.

mod crashes;
pub(crate) mod losses;
mod rows;
mod statistics;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon_disc::log::{WorkerRun, Workers};
use mnemon_disc::rows::ROWS_DIRECTORY;
use mnemon_disc::time::{MonotonicClock, SystemMonotonicClock};
use mnemon_disc::volume;
use mnemon_disc::{DataDirectory, DiscError, Log, LogConfig, random_uuid};
use mnemon_platform::lock_blocking;
use mnemon_store::{Backlog, CheckpointSchedule, Loading, SchemaJob, StorageChange, StoreConfig, StoreError};
use mnemon_table::schema::Storage;
use mnemon_table::{Catalog, DATABASES, DefaultStorage, StorageController, TableError};
use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior};

use crate::error::NodeError;
use crate::loading::LoadHandle;
use crashes::Crashes;
use rows::RowsWork;
use statistics::History;

/// How often the log size is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Disk space that is reserved so that a checkpoint can still run on a full disk and free more space.
const RESERVE_BYTES: u64 = 4 << 20;
/// How long startup waits for the log's first segments before it writes to the log.
const SEGMENTS_TIMEOUT: Duration = Duration::from_secs(60);

/// Size settings of the disk subsystem.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiscBytes {
    /// The smallest log size that triggers a checkpoint.
    pub(crate) checkpoint: u64,
    /// Memory for disk-only tables: the block cache plus unflushed changes.
    pub(crate) cache: u64,
}

impl DiscBytes {
    /// Size of the block cache.
    fn blocks(self) -> u64 {
        self.cache / 2
    }

    /// The size of unflushed changes that triggers a flush. The same amount may accumulate during the flush,
    /// so changes use up to half of the memory.
    fn changes(self) -> usize {
        usize::try_from(self.cache / 4).unwrap_or(usize::MAX)
    }
}

/// The node's disk subsystem: data directory, log and background work.
pub(crate) struct Disc {
    catalog: Arc<Catalog>,
    directory: Mutex<DataDirectory>,
    pub(crate) log: Log,
    workers: Mutex<Option<Workers>>,
    schedule: Mutex<CheckpointSchedule>,
    opened_at: Instant,
    /// Bytes of log that were found at startup.
    replayed_bytes: u64,
    /// The value of [`Disc::logged_bytes`] when the last successful checkpoint began.
    saved_bytes: AtomicU64,
    rows: RowsWork,
    /// Taken when loading starts.
    loading: Mutex<Option<Loading>>,
    loads: OnceLock<LoadHandle>,
    path: PathBuf,
    /// Number of log entries replayed at startup.
    replayed: u64,
    monotonic_clock: SystemMonotonicClock,
    history: Mutex<History>,
    pub(crate) crashes: Crashes,
}

/// A table or store error during recovery.
struct Failure(NodeError);

impl From<TableError> for Failure {
    fn from(cause: TableError) -> Self {
        match cause {
            TableError::Store(cause) => cause.into(),
            other => Self(NodeError::Data(other.to_string())),
        }
    }
}

impl From<StoreError> for Failure {
    fn from(cause: StoreError) -> Self {
        Self(NodeError::from_store_error(cause))
    }
}

impl Disc {
    /// Opens a data directory, replays its log and recovers the table definitions. Rows are loaded later by
    /// [`Disc::load`]. Blocks.
    ///
    /// # Errors
    /// `Data`: the directory is in use by another node or is damaged, or an I/O error occurred.
    pub(crate) fn open(
        path: &Path,
        config: StoreConfig,
        default: DefaultStorage,
        bytes: DiscBytes,
    ) -> Result<Self, NodeError> {
        let mut directory = DataDirectory::open(path, random_uuid).map_err(data)?;
        let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        tracing::info!(directory = %absolute.display(), "data directory opened");
        for cause in directory.damaged() {
            tracing::error!(%cause, "found a damaged file in the data directory; using an older one instead");
        }
        let trees = volume::current().row_trees(&path.join(ROWS_DIRECTORY), bytes.blocks());
        let mut opened = None;
        let catalog = Catalog::recovered(config, default, |store| {
            store.set_row_trees(trees, bytes.changes());
            let monotonic_clock = Box::new(SystemMonotonicClock::new());
            let (tables, log, loading) =
                store.begin_recovery(&directory, LogConfig::default(), monotonic_clock)?;
            opened = Some((log, loading));
            Ok::<_, Failure>(tables)
        });
        let catalog = Arc::new(catalog.map_err(|Failure(cause)| cause)?);
        let Some((opened, loading)) = opened else {
            return Err(NodeError::Data(
                "internal error: recovery did not open the write-ahead log".to_owned(),
            ));
        };
        let (log, workers, found) = opened.start().map_err(data)?;
        if let Some(torn) = &found.torn {
            let (file, offset) = (&torn.file, torn.offset);
            tracing::warn!(%file, offset, "truncated an incomplete write that a crash left at the end of the log");
        }
        tracing::info!(entries = found.entries, bytes = found.bytes, in_order = found.closed, "log read");
        catalog.local_store().set_log(log.clone());
        log_emptied_tables(&catalog);
        if catalog.databases().count() < DATABASES {
            wait_for_segments(&log);
        }
        catalog.make_databases().map_err(|cause| Failure::from(cause).0)?;
        let crashes = Crashes::begin_run(path, directory.disc().clone(), &catalog);
        directory.keep_reserve(RESERVE_BYTES);
        let rows = RowsWork::of(&catalog);
        let (directory, workers) = (Mutex::new(directory), Mutex::new(Some(workers)));
        let (loading, loads) = (Mutex::new(Some(loading)), OnceLock::new());
        Ok(Self {
            catalog,
            directory,
            log,
            workers,
            schedule: Mutex::new(CheckpointSchedule::new(bytes.checkpoint)),
            opened_at: Instant::now(),
            replayed_bytes: found.bytes,
            saved_bytes: AtomicU64::new(0),
            rows,
            loading,
            loads,
            path: path.to_owned(),
            replayed: found.entries,
            monotonic_clock: SystemMonotonicClock::new(),
            history: Mutex::default(),
            crashes,
        })
    }

    /// Starts loading the rows. Must be called inside a tokio runtime. Further calls do nothing.
    pub(crate) fn load(&self) {
        let mut loading = self.loading.lock();
        if let Some(loading) = loading.take() {
            // Cannot fail: only the caller that took `loading` sets it.
            let _ = self.loads.set(LoadHandle::begin(loading, self.catalog.clone()));
        }
    }

    /// Waits until all rows are loaded, starting the load if necessary.
    ///
    /// # Errors
    /// `Data`.
    pub(crate) async fn loaded(&self) -> Result<(), NodeError> {
        self.load();
        match self.loads.get() {
            Some(loads) => loads.ended().await,
            None => Ok(()),
        }
    }

    /// Waits until the log has allocated its first segments; see [`wait_for_segments`].
    pub(crate) async fn segments_allocated(&self) {
        if self.log.try_reserve(0).is_ok() {
            return;
        }
        let log = self.log.clone();
        let _ = mnemon_platform::spawn_blocking(move || wait_for_segments(&log)).await;
    }

    /// Stops loading and waits for the loader to exit.
    pub(crate) async fn stop_loading(&self) {
        if let Some(loads) = self.loads.get() {
            loads.stop();
            // `close` checks whether loading completed before it writes the final checkpoint.
            let _ = loads.ended().await;
        }
    }

    /// Stops loading without waiting.
    pub(crate) fn abort_loading(&self) {
        if let Some(loads) = self.loads.get() {
            loads.stop();
        }
    }

    fn is_loaded(&self) -> bool {
        self.loads.get().is_some_and(LoadHandle::is_complete)
    }

    pub(crate) fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Starts the committer; see [`Workers::take_committer`]. Blocks during the current batch of writes.
    ///
    /// # Errors
    /// `Closed`, or the error that failed the log.
    pub(crate) fn take_committer(&self) -> Result<WorkerRun, DiscError> {
        lock_blocking(&self.workers).as_ref().ok_or(DiscError::Closed)?.take_committer()
    }

    /// Starts the segment preparer; see [`Workers::take_preparer`]. Blocks during the current file operation.
    ///
    /// # Errors
    /// As [`Disc::take_committer`], or if a thread cannot be spawned.
    pub(crate) fn take_preparer(&self) -> Result<WorkerRun, DiscError> {
        lock_blocking(&self.workers).as_ref().ok_or(DiscError::Closed)?.take_preparer()
    }

    /// Writes a checkpoint whenever one is due. Never returns.
    pub(crate) async fn checkpoints(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            // A table that is changing its storage holds the directory lock for a long time.
            let (is_due, lacks_reserve) = match self.directory.try_lock().filter(|_| self.is_loaded()) {
                Some(directory) => (self.is_checkpoint_due(&directory), directory.lacks_reserve()),
                None => continue,
            };
            if !is_due && !lacks_reserve {
                continue;
            }
            let own = self.clone();
            let work = move || if is_due { own.checkpoint() } else { own.directory.lock().restore_reserve() };
            if let Err(stopped) = mnemon_platform::spawn_blocking(work).await {
                tracing::error!(cause = %stopped, "a checkpoint was aborted; the next one starts from scratch");
            }
        }
    }

    fn is_checkpoint_due(&self, directory: &DataDirectory) -> bool {
        let backlog = Backlog {
            log_bytes: self.logged_bytes() - self.saved_bytes.load(Ordering::Relaxed),
            is_log_full: self.log.status().no_space.is_some(),
            is_wanted: false,
        };
        self.schedule.lock().is_due(self.catalog.local_store(), directory, backlog, self.uptime_ms())
    }

    /// The bytes that the log has held since startup, including purged bytes.
    fn logged_bytes(&self) -> u64 {
        self.replayed_bytes + self.log.statistics().bytes
    }

    /// The schedule's time. Unlike [`Disc::now_us`], it follows the runtime's clock, which may be simulated.
    fn uptime_ms(&self) -> u64 {
        u64::try_from(self.opened_at.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn now_us(&self) -> u64 {
        self.monotonic_clock.now_us()
    }

    fn checkpoint(&self) {
        let mut directory = lock_blocking(&self.directory);
        let (began_us, logged_bytes) = (self.now_us(), self.logged_bytes());
        match self.catalog.local_store().checkpoint(&mut directory) {
            Ok(report) => {
                self.saved_bytes.store(logged_bytes, Ordering::Relaxed);
                self.schedule.lock().record_success(&directory, self.uptime_ms());
                self.record_checkpoint(began_us, Some(report));
                tracing::info!(
                    tables = report.tables,
                    rows = report.rows,
                    bytes = report.bytes,
                    "checkpoint made"
                );
                if directory.manifest().has_patch() {
                    tracing::warn!(
                        "a second copy of a table does not fit on the disk; only its changes were saved"
                    );
                }
            }
            Err(cause) => {
                self.schedule.lock().record_failure(&directory, self.uptime_ms());
                self.record_checkpoint(began_us, None);
                tracing::error!(%cause, "no checkpoint could be written; the log keeps growing");
            }
        }
    }

    /// Writes a final checkpoint and closes the log, so that the next start has nothing to replay. Tables
    /// that were not loaded are left unchanged. Blocks.
    pub(crate) fn close(&self) {
        // The committer process has stopped, but the checkpoint needs a committer to sync the log. The error
        // is ignored because a failed or closed log does not block the checkpoint.
        let worker_run = self.take_committer();
        if self.is_loaded() {
            self.checkpoint();
        }
        drop(worker_run);
        self.release_directory();
    }

    /// Closes the log and releases the directory lock.
    fn release_directory(&self) {
        self.close_log();
        lock_blocking(&self.directory).release();
    }

    /// Writes the pending entries, and makes all later writes fail.
    pub(crate) fn close_log(&self) {
        let Some(workers) = lock_blocking(&self.workers).take() else { return };
        // A stopped process may have left a flush or compaction running on a thread.
        self.catalog.local_store().stop_flushes_and_compactions();
        match workers.close() {
            Ok(()) => self.crashes.end_run(),
            Err(cause) => tracing::error!(%cause, "the write-ahead log was not closed cleanly"),
        }
    }
}

impl Drop for Disc {
    fn drop(&mut self) {
        // Table handles may outlive the node and keep the log open.
        self.release_directory();
    }
}

impl StorageController for Disc {
    fn change_storage(&self, change: StorageChange, job: &SchemaJob) -> Result<(), StoreError> {
        self.catalog.local_store().change_storage(&mut lock_blocking(&self.directory), change, job).map(drop)
    }
}

/// Blocks until a newly opened log has allocated its first segments. On a slow disk, this takes longer than a
/// commit waits for log space.
fn wait_for_segments(log: &Log) {
    // If the log still has no space, the next write reports the cause.
    drop(log.reserve(0, SEGMENTS_TIMEOUT));
}

/// Logs the RAM tables, whose rows were lost when the previous process exited.
fn log_emptied_tables(catalog: &Catalog) {
    let tables = catalog.directory().tables();
    let in_ram = tables.iter().filter(|table| table.schema().storage() == Storage::Ram);
    let (databases, own): (Vec<_>, Vec<_>) = in_ram.partition(|table| table.is_database());
    let mut names: Vec<String> = own.iter().map(|table| table.name().to_owned()).collect();
    if databases.len() == DATABASES {
        names.insert(0, format!("db0…db{}", DATABASES - 1));
    } else {
        names.splice(0..0, databases.iter().map(|table| table.name().to_owned()));
    }
    if !names.is_empty() {
        tracing::info!(
            tables = names.join(", "),
            "these tables are in RAM only, so they are empty after the start"
        );
    }
}

fn data(cause: DiscError) -> NodeError {
    NodeError::Data(cause.to_string())
}
