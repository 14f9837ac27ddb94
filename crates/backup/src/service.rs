//! A node's backup service. It runs one operation at a time in the background and keeps statistics.
//!
//! Invariants: a file named by a client is inside the backup directory. An operation continues if its caller is
//! dropped. A stopping node waits for operations that change tables and cancels the rest.

mod restoring;
mod taking;
mod transfers;

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mnemon_disc::volume;
use mnemon_platform::{block_on, spawn_blocking_on};
use mnemon_table::Catalog;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::archive::{self, ArchiveState};
use crate::backup_directory::{BackupDirectory, Listed, decrypted};
use crate::cluster_schedule::Duty;
use crate::create::Progress;
use crate::error::BackupError;
use crate::jobs::Jobs;
use crate::key::BackupKey;
use crate::key_holders::KeyHolders;
use crate::offsite::Offsite;
use crate::reader::{BackupReader, Summary};
use crate::statistics::{BackupStatistics, StatisticsRecorder};
use crate::uploads::Uploads;

/// How long a stopping node waits for an operation that changes tables.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The directories that the service uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupPaths {
    /// The backup directory, created on first use.
    pub backups: Option<PathBuf>,
    /// The node's data directory, which holds the marker of a pending restore.
    pub data: Option<PathBuf>,
}

/// How backups are protected.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct BackupOptions {
    /// Encrypts new backups, and decrypts existing ones.
    pub key: Option<BackupKey>,
    /// Receives a copy of each scheduled backup.
    pub offsite: Option<Offsite>,
    /// Scheduled backups that are younger than this are never removed.
    pub keep_for: Duration,
    /// Whether the node runs [`Backups::run_archive`], whose changes then continue its backups.
    pub has_archive: bool,
}

/// The backups of one node.
#[derive(Debug)]
pub struct Backups {
    catalog: Arc<Catalog>,
    pub(crate) node: String,
    pub(crate) places: BackupPaths,
    pub(crate) key_holders: Mutex<KeyHolders>,
    pub(crate) options: BackupOptions,
    uploads: Uploads,
    pub(crate) duty: Mutex<Duty>,
    pub(crate) archive: Mutex<ArchiveState>,
    backup_directory: Mutex<Option<BackupDirectory>>,
    archive_directory: Mutex<Option<BackupDirectory>>,
    /// The single permit that the running operation holds, so that operations run one at a time.
    turn: Arc<Semaphore>,
    progress: Mutex<Arc<Progress>>,
    pub(crate) recorder: StatisticsRecorder,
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
        Self::with_options(catalog, node, places, BackupOptions::default())
    }

    /// Like [`new`](Self::new), with encryption or offsite copies.
    #[must_use]
    pub fn with_options(
        catalog: Arc<Catalog>,
        node: impl Into<String>,
        places: BackupPaths,
        options: BackupOptions,
    ) -> Arc<Self> {
        Arc::new(Self {
            catalog,
            node: node.into(),
            places,
            key_holders: Mutex::default(),
            options,
            uploads: Uploads::default(),
            duty: Mutex::default(),
            archive: Mutex::default(),
            backup_directory: Mutex::default(),
            archive_directory: Mutex::default(),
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

    /// Reads and verifies a whole backup. If this node lacks it, it is first copied from another node or from the
    /// object store.
    ///
    /// # Errors
    /// `Corrupt` with the table and the offset, `Missing`, `BadName`, `NoDirectory`, `Io`.
    pub async fn verify(self: &Arc<Self>, name: &str) -> Result<Summary, BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || own.directory_with(&name).await?.read(&name)?.verify(|_| ()))
            .await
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
        offload(&self.runtime, async move || own.directory_for(&name)?.remove(&name)).await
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

    pub(crate) fn backup_directory(&self) -> Result<BackupDirectory, BackupError> {
        self.open_directory(&self.backup_directory, self.places.backups.as_deref())
    }

    pub(crate) fn archive_directory(&self) -> Result<BackupDirectory, BackupError> {
        let path = self.places.backups.as_ref().map(|backups| backups.join(archive::DIRECTORY));
        self.open_directory(&self.archive_directory, path.as_deref())
    }

    /// The directory in which a backup or a file of the archive belongs.
    pub(crate) fn directory_for(&self, name: &str) -> Result<BackupDirectory, BackupError> {
        if archive::is_archived(name) { self.archive_directory() } else { self.backup_directory() }
    }

    fn open_directory(
        &self,
        opened: &Mutex<Option<BackupDirectory>>,
        path: Option<&Path>,
    ) -> Result<BackupDirectory, BackupError> {
        let mut backup_directory = mnemon_platform::lock_blocking(opened);
        if let Some(backup_directory) = &*backup_directory {
            return Ok(backup_directory.clone());
        }
        let directory = path.ok_or(BackupError::NoDirectory)?;
        let opened = BackupDirectory::open(directory)?
            .with_key(self.options.key.clone())
            .with_owner(&self.node, self.places.data.as_deref());
        if self.places.data.as_ref().is_some_and(|data| directory.starts_with(data)) {
            // Leftover temporary files are safe to remove, because no other node writes to this directory.
            opened.remove_drafts()?;
        } else if let Err(cause) = opened.remove_own_drafts() {
            // The directory may be read-only, which must not prevent a restore.
            tracing::warn!(%cause, "cannot remove this node's unfinished backup files");
        }
        Ok(backup_directory.insert(opened).clone())
    }
}

/// Opens a backup at any path.
///
/// # Errors
/// `Io`, and the errors of [`BackupReader::open`].
pub fn open_file(path: &Path) -> Result<BackupReader<impl Read + Send + use<>>, BackupError> {
    open_file_with_key(path, None)
}

/// Opens a backup at any path, and decrypts it if necessary.
///
/// # Errors
/// Same as [`open_file`].
pub fn open_file_with_key(
    path: &Path,
    key: Option<&BackupKey>,
) -> Result<BackupReader<impl Read + Send + use<>>, BackupError> {
    let name = path.display().to_string();
    let file = volume::current().read(path).map_err(BackupError::io("open", &name))?;
    decrypted(&name, file, key)
}

/// Runs file I/O on a blocking thread. The work continues if the caller is dropped.
pub(crate) async fn offload<T, F>(
    runtime: &Handle,
    work: impl FnOnce() -> F + Send + 'static,
) -> Result<T, BackupError>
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

#[cfg(test)]
mod tests {
    use mnemon_store::ManualClock;

    use super::*;

    #[tokio::test]
    async fn a_scheduled_backup_that_is_skipped_counts_as_failed() {
        let catalog = Arc::new(Catalog::local(Box::new(ManualClock::at(1))));
        let backups = Backups::new(catalog, "n1", BackupPaths::default());
        let _turn = backups.begin("restore", "a").unwrap();
        assert!(matches!(backups.create(None, None).await, Err(BackupError::Busy(_))));
        assert_eq!(backups.statistics().failed, 0);
        assert!(matches!(backups.create_scheduled(crate::Scope::Node).await, Err(BackupError::Busy(_))));
        assert!(backups.statistics().failure.unwrap().contains("skipped"));
    }
}
