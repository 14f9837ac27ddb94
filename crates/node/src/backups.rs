//! Backup location and schedule, and the pending restore that runs before the listeners open.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mnemon_backup::{
    BackupError, BackupKey, BackupOptions, BackupPaths, BackupReport, Backups, Offsite, RestorePlan,
    Restored, Schedule, Scope,
};
use mnemon_table::Catalog;
use tokio::task::JoinHandle;

use crate::config::NodeBuilder;
use crate::disc::Disc;
use crate::error::NodeError;
use crate::node::Node;

/// Default backup directory, relative to the data directory.
const DIRECTORY: &str = "backups";
/// Default number of scheduled backups to retain.
const KEEP: usize = 7;
/// The interval of scheduled backups on a node that keeps the archive and names no other.
const ARCHIVE_BACKUP_EVERY: Duration = Duration::from_hours(24);

/// Backup settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BackupSettings {
    directory: Option<PathBuf>,
    every: Option<Duration>,
    keep: usize,
    keep_for: Duration,
    scope: Scope,
    key_file: Option<PathBuf>,
    url: Option<String>,
    has_archive: bool,
}

impl Default for BackupSettings {
    fn default() -> Self {
        Self {
            directory: None,
            every: None,
            keep: KEEP,
            keep_for: Duration::ZERO,
            scope: Scope::default(),
            key_file: None,
            url: None,
            has_archive: false,
        }
    }
}

impl BackupSettings {
    /// The interval of scheduled backups.
    pub(crate) fn every(&self) -> Option<Duration> {
        self.every.or(self.has_archive.then_some(ARCHIVE_BACKUP_EVERY))
    }

    /// The backup directory of a node with this data directory.
    pub(crate) fn directory(&self, data: Option<&Path>) -> Option<PathBuf> {
        self.directory.clone().or_else(|| data.map(|data| data.join(DIRECTORY)))
    }

    /// # Errors
    /// `BadSetting`.
    pub(crate) fn check(&self, data: Option<&Path>) -> Result<(), NodeError> {
        let bad = |setting, cause: &str| Err(NodeError::BadSetting { setting, cause: cause.to_owned() });
        if self.every().is_some() && self.directory.is_none() && data.is_none() {
            return bad(
                if self.every.is_some() { "backup_every" } else { "archive" },
                "no backup location is configured; set backup_dir or a data directory",
            );
        }
        if self.keep == 0 {
            return bad("backup_keep", "must be at least 1");
        }
        self.options().map(drop)
    }

    fn options(&self) -> Result<BackupOptions, NodeError> {
        let bad =
            |setting| move |cause: BackupError| NodeError::BadSetting { setting, cause: cause.to_string() };
        let mut options = BackupOptions::default();
        options.key =
            self.key_file.as_deref().map(BackupKey::read).transpose().map_err(bad("backup_key_file"))?;
        options.offsite = self.url.as_deref().map(Offsite::open).transpose().map_err(bad("backup_url"))?;
        (options.keep_for, options.has_archive) = (self.keep_for, self.has_archive);
        Ok(options)
    }
}

impl NodeBuilder {
    /// The backup directory, created on first use. Several nodes may share it. Default: `backups` in the data
    /// directory, or none if the node has no data directory.
    #[must_use]
    pub fn backup_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.backups.directory = Some(directory.into());
        self
    }

    /// Backs up all tables at this interval. The first backup is due when the node's newest backup is older
    /// than the interval. A shorter interval limits data loss but costs more I/O and space. Zero, the
    /// default, disables scheduled backups.
    #[must_use]
    pub fn backup_every(mut self, interval: Duration) -> Self {
        self.backups.every = Some(interval).filter(|interval| !interval.is_zero());
        self
    }

    /// Number of scheduled backups to retain. Older ones are deleted after each new backup. Named backups are
    /// never deleted, and backups that lack a table never displace complete ones. Default: 7.
    #[must_use]
    pub fn backup_keep(mut self, count: usize) -> Self {
        self.backups.keep = count;
        self
    }

    /// Keeps scheduled backups for at least this long, even if there are more than
    /// [`backup_keep`](Self::backup_keep). Default: zero.
    #[must_use]
    pub fn backup_keep_for(mut self, age: Duration) -> Self {
        self.backups.keep_for = age;
        self
    }

    /// Keeps the changes of all strong tables beside the backups, so that they can be restored as of any moment since the
    /// oldest scheduled one. It turns on history for those tables, and daily backups unless
    /// [`backup_every`](Self::backup_every) is set. Default: off.
    #[must_use]
    pub fn archive(mut self, is_on: bool) -> Self {
        self.backups.has_archive = is_on;
        self
    }

    /// The scope of scheduled backups. With [`Scope::Cluster`], the nodes take one backup per interval between them.
    /// Default: [`Scope::Cluster`].
    #[must_use]
    pub fn backup_scope(mut self, scope: Scope) -> Self {
        self.backups.scope = scope;
        self
    }

    /// Encrypts backups with the first key in this file, which has one key of 64 hexadecimal digits per line. All its
    /// keys decrypt.
    #[must_use]
    pub fn backup_key_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.backups.key_file = Some(file.into());
        self
    }

    /// Copies scheduled backups to `s3://bucket/prefix`, with the endpoint and credentials in the `AWS_` environment
    /// variables. Needs the feature `s3`.
    #[must_use]
    pub fn backup_url(mut self, url: impl Into<String>) -> Self {
        self.backups.url = Some(url.into());
        self
    }
}

/// The backups of a running node.
pub(crate) struct NodeBackups {
    backups: Arc<Backups>,
    /// The schedule, the archive, and the announcement of the key.
    tasks: Vec<JoinHandle<()>>,
}

impl NodeBackups {
    /// Opens the backups and completes a pending restore, if any.
    ///
    /// # Errors
    /// `Backup`, `Data`.
    pub(crate) async fn open(
        catalog: Arc<Catalog>,
        name: &str,
        settings: &BackupSettings,
        data: Option<&Path>,
        disc: Option<Arc<Disc>>,
    ) -> Result<Self, NodeError> {
        let places = BackupPaths { backups: settings.directory(data), data: data.map(Path::to_owned) };
        let backups = Backups::with_options(catalog, name, places, settings.options()?);
        backups.serve_clients();
        if let Some(disc) = &disc
            && backups.pending_restore().await?.is_some()
        {
            disc.load();
            disc.loaded().await?;
            disc.segments_allocated().await;
            tracing::warn!(
                "found a pending restore in the data directory; completing it before serving clients"
            );
            tokio::select! {
                done = backups.finish_pending() => drop(done?),
                // The flush process starts later, and restoring a disk-only table waits for its rows to be
                // flushed.
                () = disc.clone().write_rows() => {}
            }
        }
        Ok(Self { backups, tasks: Vec::new() })
    }

    /// Starts the backup schedule. Must be called after the cluster has been started: until then the catalog
    /// does not expect the cluster's tables, and a backup without them would count as complete.
    pub(crate) fn start_schedule(&mut self, settings: &BackupSettings, disc: Option<Arc<Disc>>) {
        let (backups, scope, keep) = (self.backups.clone(), settings.scope, settings.keep);
        self.tasks.push(tokio::spawn(backups.clone().announce_key()));
        self.tasks.extend(settings.has_archive.then(|| {
            let (backups, disc) = (backups.clone(), disc.clone());
            tokio::spawn(async move {
                await_loading(disc).await;
                backups.run_archive(scope, keep).await;
            })
        }));
        self.tasks.extend(settings.every().map(|every| {
            let schedule = Schedule { every, keep: settings.keep };
            tokio::spawn(async move {
                await_loading(disc).await;
                match scope {
                    Scope::Cluster if backups.is_in_cluster() => backups.run_cluster_schedule(schedule).await,
                    _ => backups.run_schedule(schedule).await,
                }
            })
        }));
    }

    pub(crate) fn backups(&self) -> &Arc<Backups> {
        &self.backups
    }

    /// Cancels a running backup, and waits for a running restore.
    pub(crate) async fn shutdown(&self) {
        self.abort();
        self.backups.shutdown().await;
    }

    /// Stops the background tasks.
    pub(crate) fn abort(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn await_loading(disc: Option<Arc<Disc>>) {
    if let Some(disc) = disc {
        // The loader reports its own errors.
        let _ = disc.loaded().await;
    }
}

impl Node {
    /// The node's backups, for listing, verifying, scheduling a restore at the next start, and statistics.
    #[must_use]
    pub fn backups(&self) -> &Arc<Backups> {
        self.own_backups().backups()
    }

    /// Backs up the given tables, or all tables, at one instant.
    ///
    /// # Errors
    /// As [`Backups::create`].
    pub async fn backup(
        &self,
        name: Option<&str>,
        tables: Option<&[&str]>,
    ) -> Result<BackupReport, BackupError> {
        let tables = tables.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
        self.backups().create(name.map(str::to_owned), tables).await
    }

    /// Restores a backup from the node's backup directory.
    ///
    /// # Errors
    /// As [`Backups::restore`].
    pub async fn restore(&self, name: &str, plan: RestorePlan) -> Result<Restored, BackupError> {
        self.backups().restore(name, plan).await
    }

    /// Restores a backup from any file path.
    ///
    /// # Errors
    /// As [`Backups::restore_file`].
    pub async fn restore_file(&self, file: &Path, plan: RestorePlan) -> Result<Restored, BackupError> {
        self.backups().restore_file(file, plan).await
    }
}
