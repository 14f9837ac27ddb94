//! A node's backup service. It runs one operation at a time in the background and keeps statistics.
//!
//! Invariants: a file named by a client is inside the backup directory. An operation continues if its caller is
//! dropped. A stopping node waits for operations that change tables and cancels the rest.

use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::volume;
use mnemon_platform::{block_on, spawn_blocking_on};
use mnemon_table::{Catalog, TableError};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::backup_directory::{BackupDirectory, Listed};
use crate::create::{Progress, Source, open_snapshot, random_id, write_backup};
use crate::error::BackupError;
use crate::jobs::Jobs;
use crate::names;
use crate::pending::{MarkerJournal, Pending, PendingRestore};
use crate::reader::{BackupReader, Summary};
use crate::restore::{NoJournal, RestorePlan, Restored, check, check_local_tables, restore_noting};
use crate::retention::{self, Contents};
use crate::statistics::{BackupReport, BackupStatistics, StatisticsRecorder, partial_cause};

/// How long a stopping node waits for an operation that changes tables.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 256 << 10;

/// The directories that the service uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupPaths {
    /// The backup directory, created on first use.
    pub backups: Option<PathBuf>,
    /// The node's data directory, which holds the marker of a pending restore.
    pub data: Option<PathBuf>,
}

/// The backups of one node.
#[derive(Debug)]
pub struct Backups {
    catalog: Arc<Catalog>,
    node: String,
    places: BackupPaths,
    backup_directory: Mutex<Option<BackupDirectory>>,
    /// The single permit that the running operation holds, so that operations run one at a time.
    turn: Arc<Semaphore>,
    progress: Mutex<Arc<Progress>>,
    recorder: StatisticsRecorder,
    jobs: Jobs,
    /// The node's runtime, so that operations outlive the runtime of the requesting client.
    runtime: Handle,
}

/// The exclusive permit to run an operation.
struct OperationPermit {
    owner: Arc<Backups>,
    progress: Arc<Progress>,
    _permit: OwnedSemaphorePermit,
}

impl Drop for OperationPermit {
    fn drop(&mut self) {
        self.owner.recorder.running(None);
    }
}

impl Backups {
    /// Creates the backup service for a node's catalog, without any I/O. Must be called inside the tokio runtime that is to run
    /// the operations.
    #[must_use]
    pub fn new(catalog: Arc<Catalog>, node: impl Into<String>, places: BackupPaths) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            node: node.into(),
            places,
            backup_directory: Mutex::default(),
            turn: Arc::new(Semaphore::new(1)),
            progress: Mutex::default(),
            recorder: StatisticsRecorder::default(),
            jobs: Jobs::default(),
            runtime: Handle::current(),
        })
    }

    pub(crate) fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// The node's tables.
    #[must_use]
    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// Counters since startup, and the running operation.
    #[must_use]
    pub fn statistics(&self) -> BackupStatistics {
        self.recorder.statistics()
    }

    /// The age of the newest known backup.
    #[must_use]
    pub fn newest_age_ms(&self) -> Option<u64> {
        let since_ms = self.recorder.statistics().newest_since_ms?;
        Some(self.catalog.monotonic_ms().saturating_sub(since_ms))
    }

    /// The progress of the running operation.
    #[must_use]
    pub fn progress(&self) -> Arc<Progress> {
        self.progress.lock().clone()
    }

    /// Takes a consistent online backup of the given tables, or of all tables, on a blocking thread. The default name is made of
    /// the node name and the time.
    ///
    /// # Errors
    /// `Busy`, `BadName`, `Exists`, `NoDirectory`, `Io`, `Table`. No backup is created in these cases.
    pub async fn create(
        self: &Arc<Self>,
        name: Option<String>,
        tables: Option<Vec<String>>,
    ) -> Result<BackupReport, BackupError> {
        let began_ms = self.catalog.monotonic_ms();
        let name = name.unwrap_or_else(|| names::default_name(&self.node, self.catalog.now_ms()));
        let name = name.strip_suffix(crate::SUFFIX).map(str::to_owned).unwrap_or(name);
        let turn = self.begin("backup", &name)?;
        let taken =
            offload(&self.runtime, async move || turn.take(&name, tables.as_deref(), began_ms).await).await;
        match &taken {
            Ok(report) if names::is_partial(&report.name) => self.recorder.failed(&partial_cause(report)),
            Ok(report) => {
                self.recorder.taken(report, began_ms);
                tracing::info!(
                    name = report.name,
                    tables = report.tables,
                    rows = report.rows,
                    bytes = report.bytes,
                    duration_ms = report.duration_ms,
                    "backup taken"
                );
            }
            // These are the caller's errors and do not count as failed backups.
            Err(
                BackupError::BadName(_) | BackupError::Exists(_) | BackupError::Table(TableError::NoTable(_)),
            ) => {}
            Err(cause) => {
                self.recorder.failed(&cause.to_string());
                tracing::error!(%cause, "a backup failed");
            }
        }
        taken
    }

    /// Reads and verifies a whole backup.
    ///
    /// # Errors
    /// `Corrupt` with the table and the offset, `Missing`, `BadName`, `NoDirectory`, `Io`.
    pub async fn verify(self: &Arc<Self>, name: &str) -> Result<Summary, BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || own.backup_directory()?.read(&name)?.verify(|_| ())).await
    }

    /// Lists the backups in the directory with their headers, sorted by name.
    ///
    /// # Errors
    /// `NoDirectory`, `Io`.
    pub async fn list(self: &Arc<Self>) -> Result<Vec<Listed>, BackupError> {
        let own = self.clone();
        offload(&self.runtime, async move || own.backup_directory()?.list()).await
    }

    /// Removes a backup.
    ///
    /// # Errors
    /// `Missing`, `BadName`, `NoDirectory`, `Io`.
    pub async fn remove(self: &Arc<Self>, name: &str) -> Result<(), BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || own.backup_directory()?.remove(&name)).await
    }

    /// Restores a backup from the directory. The whole file is verified before anything is changed, then the tables are restored
    /// one by one, each in full. The restore continues if the caller is dropped.
    ///
    /// # Errors
    /// `Busy`, and the errors of [`crate::restore`].
    pub async fn restore(self: &Arc<Self>, name: &str, plan: RestorePlan) -> Result<Restored, BackupError> {
        let own = self.clone();
        let turn = self.begin("restore", name)?;
        let name = name.to_owned();
        let done = offload(&self.runtime, async move || {
            let backup_directory = own.backup_directory()?;
            let file = own.path_of(&name)?;
            turn.bring(|| backup_directory.read(&name), file, &plan).await
        })
        .await;
        self.record_restore(done)
    }

    /// Like [`Backups::restore`], but from any path. Meant for the program that embeds the node, not for its clients.
    ///
    /// # Errors
    /// The same as for `restore`.
    pub async fn restore_file(
        self: &Arc<Self>,
        file: &Path,
        plan: RestorePlan,
    ) -> Result<Restored, BackupError> {
        let turn = self.begin("restore", &file.display().to_string())?;
        let file = file.to_owned();
        let done =
            offload(&self.runtime, async move || turn.bring(|| open_file(&file), file.clone(), &plan).await)
                .await;
        self.record_restore(done)
    }

    fn record_restore(&self, done: Result<Restored, BackupError>) -> Result<Restored, BackupError> {
        match &done {
            Ok(restored) => {
                self.recorder.restored();
                tracing::info!(
                    tables = restored.tables.len(),
                    skipped = restored.skipped.len(),
                    "backup restored"
                );
            }
            Err(cause) => tracing::error!(%cause, "a restore failed"),
        }
        done
    }

    /// Verifies a backup and schedules its restore for the next start, before any client is served, like Mnesia's
    /// `install_fallback`. Replaces any restore that is already scheduled.
    ///
    /// # Errors
    /// `Unsupported` without a data directory; any error from verifying a restore; `Io`.
    pub async fn restore_at_next_start(
        self: &Arc<Self>,
        name: &str,
        plan: RestorePlan,
    ) -> Result<(), BackupError> {
        let own = self.clone();
        let turn = self.begin("check", name)?;
        let name = name.to_owned();
        offload(&self.runtime, async move || {
            let pending = own.pending()?.ok_or_else(no_data_directory_error)?;
            let reader = own.backup_directory()?.read(&name)?;
            check_local_tables(&own.catalog, &reader.header().meta.tables, &plan)?;
            let id = check(&own.catalog, reader, &plan, &turn.progress)?;
            pending.write(&PendingRestore::new(own.path_of(&name)?, id, plan))
        })
        .await
    }

    /// The restore that is scheduled for the next start, if any.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub async fn pending_restore(self: &Arc<Self>) -> Result<Option<PendingRestore>, BackupError> {
        let own = self.clone();
        offload(&self.runtime, async move || own.pending()?.map_or(Ok(None), |pending| pending.read())).await
    }

    /// Cancels the restore scheduled for the next start, like Mnesia's `uninstall_fallback`.
    ///
    /// # Errors
    /// `Io`.
    pub async fn cancel_pending_restore(self: &Arc<Self>) -> Result<(), BackupError> {
        let own = self.clone();
        let _turn = self.begin("cancel", "the restore at the next start")?;
        offload(&self.runtime, async move || own.pending()?.map_or(Ok(()), |pending| pending.remove())).await
    }

    /// Runs the pending restore, if there is one. Call this at startup, before serving clients.
    ///
    /// # Errors
    /// The errors of [`crate::restore`]. The marker then remains, so that partially restored data is never served.
    pub async fn finish_pending(self: &Arc<Self>) -> Result<Option<Restored>, BackupError> {
        let Some(note) = self.pending_restore().await? else { return Ok(None) };
        let own = self.clone();
        let turn = self.begin("restore", &note.file.display().to_string())?;
        let done = offload(&self.runtime, async move || {
            let open = || {
                let reader = open_file(&note.file)?;
                if reader.header().id == note.id {
                    return Ok(reader);
                }
                let cause = format!("{} was replaced after its restore was scheduled", note.file.display());
                Err(BackupError::Unsupported(cause))
            };
            let restored = restore_noting(&own.catalog, open, &note.plan, &turn.progress, &NoJournal).await?;
            // The rows must be durable before the marker is removed.
            own.catalog.sync(STOP_TIMEOUT)?;
            own.pending()?.map_or(Ok(()), |pending| pending.remove())?;
            Ok(restored)
        })
        .await;
        self.record_restore(done).map(Some)
    }

    /// Removes the oldest scheduled backups of this node beyond `keep`, and returns their names. Partial backups never displace complete ones.
    ///
    /// # Errors
    /// `NoDirectory`, `Io`.
    pub async fn prune(self: &Arc<Self>, keep: usize) -> Result<Vec<String>, BackupError> {
        let own = self.clone();
        offload(&self.runtime, async move || {
            let backup_directory = own.backup_directory()?;
            let now_ms = own.catalog.now_ms();
            let contents = |listed: Listed| {
                let mut tables = listed.header.map(|header| header.meta.tables).unwrap_or_default();
                tables
                    .retain(|name| !matches!(own.catalog.table_anywhere(name), Err(TableError::NoTable(_))));
                (listed.name, tables)
            };
            let backups: Vec<Contents> = backup_directory.list()?.into_iter().map(contents).collect();
            let gone = retention::backups_to_remove(&own.node, &backups, keep, now_ms);
            gone.iter().try_for_each(|name| backup_directory.remove(name))?;
            Ok(gone)
        })
        .await
    }

    /// Takes a scheduled backup of all tables. An incomplete one is named `…-partial` and counts as failed.
    ///
    /// # Errors
    /// As [`Backups::create`].
    pub async fn create_scheduled(self: &Arc<Self>) -> Result<BackupReport, BackupError> {
        let name = names::scheduled(&self.node, self.catalog.now_ms());
        self.create(Some(name), None).await
    }

    /// The time of this node's newest readable backup, which may predate the node's start. Backups dated in the future were taken
    /// with a wrong clock and are ignored. Partial backups count here, but not for [`Backups::newest_age_ms`].
    ///
    /// # Errors
    /// `NoDirectory`, `Io`.
    pub async fn newest_ms(self: &Arc<Self>) -> Result<Option<u64>, BackupError> {
        let listed = self.list().await?;
        let (now_ms, monotonic_ms) = (self.catalog.now_ms(), self.catalog.monotonic_ms());
        let time_ms = |listed: &Listed| {
            let header = listed.header.as_ref().ok()?;
            (header.meta.node == self.node && header.created_ms <= now_ms).then_some(header.created_ms)
        };
        let complete =
            listed.iter().filter(|listed| !names::is_partial(&listed.name)).filter_map(time_ms).max();
        self.recorder.known(complete.map(|at_ms| (at_ms, monotonic_ms.saturating_sub(now_ms - at_ms))));
        Ok(listed.iter().filter_map(time_ms).max())
    }

    /// Cancels a running backup and waits for a running restore. No operation can start afterwards.
    pub async fn shutdown(&self) {
        self.progress.lock().stop();
        let ended = tokio::time::timeout(STOP_TIMEOUT, self.turn.acquire()).await;
        if ended.is_err() {
            tracing::warn!("a backup or restore did not finish before shutdown and was aborted");
        }
        self.turn.close();
    }

    fn begin(self: &Arc<Self>, what: &str, name: &str) -> Result<OperationPermit, BackupError> {
        let Ok(permit) = self.turn.clone().try_acquire_owned() else {
            let running = self.recorder.statistics().running;
            return Err(BackupError::Busy(running.unwrap_or_else(|| "another backup or restore".to_owned())));
        };
        let progress = Arc::new(Progress::default());
        *self.progress.lock() = progress.clone();
        self.recorder.running(Some(format!("{what} {name}")));
        Ok(OperationPermit { owner: self.clone(), progress, _permit: permit })
    }

    fn backup_directory(&self) -> Result<BackupDirectory, BackupError> {
        let mut backup_directory = self.backup_directory.lock();
        if let Some(backup_directory) = &*backup_directory {
            return Ok(backup_directory.clone());
        }
        let directory = self.places.backups.as_ref().ok_or(BackupError::NoDirectory)?;
        let opened = BackupDirectory::open(directory)?;
        if self.places.data.as_ref().is_some_and(|data| directory.starts_with(data)) {
            // Leftover temporary files are safe to remove, because no other node writes to this directory.
            opened.remove_drafts()?;
        }
        Ok(backup_directory.insert(opened).clone())
    }

    fn pending(&self) -> Result<Option<Pending>, BackupError> {
        self.places.data.as_deref().map(Pending::open).transpose()
    }

    /// The absolute path of a backup, so that a later start finds it from any working directory.
    fn path_of(&self, name: &str) -> Result<PathBuf, BackupError> {
        let directory = self.places.backups.as_ref().ok_or(BackupError::NoDirectory)?;
        let stem = name.strip_suffix(crate::SUFFIX).unwrap_or(name);
        let path = directory.join(format!("{stem}{}", crate::SUFFIX));
        std::path::absolute(&path).map_err(BackupError::io("find", &path.display().to_string()))
    }
}

impl OperationPermit {
    async fn take(
        &self,
        name: &str,
        tables: Option<&[String]>,
        began_ms: u64,
    ) -> Result<BackupReport, BackupError> {
        let catalog = &*self.owner.catalog;
        let draft = self.owner.backup_directory()?.create(name)?;
        let awaited_cluster = catalog.awaits_groups();
        let moment = open_snapshot(catalog, tables).await;
        let source = Source { catalog, moment: &moment, node: &self.owner.node, id: random_id() };
        let file = format!("{name}{}", crate::SUFFIX);
        let left_out: Vec<String> = moment.unreachable().keys().cloned().collect();
        let reachable = moment.tables().iter().map(|table_snapshot| table_snapshot.schema.name().to_owned());
        let reachable: Vec<String> = reachable.filter(|name| !left_out.contains(name)).collect();
        let tables = tables.unwrap_or(&reachable);
        let (mut draft, written) = write_backup(&source, Some(tables), &file, draft, &self.progress)?;
        let is_partial =
            (awaited_cluster || !left_out.is_empty()) && names::is_scheduled(&self.owner.node, name);
        let name = format!("{name}{}", if is_partial { names::PARTIAL } else { "" });
        draft.rename(&name);
        draft.keep()?;
        if !left_out.is_empty() {
            let tables = left_out.join(", ");
            tracing::warn!(
                name,
                tables,
                "the backup lacks tables that are unreachable; take another backup when their nodes are up"
            );
        }
        Ok(BackupReport {
            left_out,
            name,
            tables: written.tables,
            rows: written.rows,
            raw_bytes: written.raw_bytes,
            bytes: written.bytes,
            clock: moment.clock(),
            created_ms: moment.time_ms(),
            duration_ms: catalog.monotonic_ms().saturating_sub(began_ms),
        })
    }

    async fn bring<R: Read + Send>(
        &self,
        open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
        file: PathBuf,
        plan: &RestorePlan,
    ) -> Result<Restored, BackupError> {
        let catalog = &*self.owner.catalog;
        match self.owner.pending()? {
            Some(pending) if pending.read()?.is_some() => Err(BackupError::Unsupported(
                "a restore is scheduled for the next start; restart the node or cancel that restore first"
                    .to_owned(),
            )),
            Some(pending) => {
                let file = std::path::absolute(&file).unwrap_or(file);
                let notes = MarkerJournal { pending: &pending, catalog, file };
                restore_noting(catalog, open, plan, &self.progress, &notes).await
            }
            None => restore_noting(catalog, open, plan, &self.progress, &NoJournal).await,
        }
    }
}

/// Opens a backup at any path.
///
/// # Errors
/// `Io`, and the errors of [`BackupReader::open`].
pub fn open_file(path: &Path) -> Result<BackupReader<impl Read + Send + use<>>, BackupError> {
    let name = path.display().to_string();
    let file = volume::current().read(path).map_err(BackupError::io("open", &name))?;
    BackupReader::open(&name, BufReader::with_capacity(READ_BYTES, file))
}

fn no_data_directory_error() -> BackupError {
    let cause = "this node has no data directory, so it cannot schedule a restore for its next start; restore while it is running";
    BackupError::Unsupported(cause.to_owned())
}

/// Runs file I/O on a blocking thread. The work continues if the caller is dropped.
async fn offload<T, F>(runtime: &Handle, work: impl FnOnce() -> F + Send + 'static) -> Result<T, BackupError>
where
    T: Send + 'static,
    F: Future<Output = Result<T, BackupError>>,
{
    let own = runtime.clone();
    let done = spawn_blocking_on(runtime, move || block_on(&own, work())).await;
    done.unwrap_or_else(|stopped| {
        Err(BackupError::Unsupported(format!("the operation was aborted: {stopped}")))
    })
}
