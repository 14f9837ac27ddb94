//! Runs restores, now or at the next start.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;

use super::{Backups, OperationPermit, STOP_TIMEOUT, offload, open_file_with_key};
use crate::error::BackupError;
use crate::pending::{Pending, PendingRestore};
use crate::reader::BackupReader;
use crate::restore::{
    Clients, PlannedTable, Renaming, RestorePlan, Restored, check_caught_up, check_for_next_start, preview,
    restore_on,
};

/// Boxed, so that the restore code is not compiled again in every crate that awaits it.
type Boxed<'f, T> = Pin<Box<dyn Future<Output = Result<T, BackupError>> + Send + 'f>>;

impl Backups {
    /// Describes what [`restore`](Self::restore) would do with each table, without changing any.
    ///
    /// # Errors
    /// Same as for `restore`, except that records are not checked against their tables.
    pub async fn preview(
        self: &Arc<Self>,
        name: &str,
        plan: RestorePlan,
    ) -> Result<Vec<PlannedTable>, BackupError> {
        let (own, name) = (self.clone(), name.to_owned());
        offload(&self.runtime, async move || {
            let directory = own.directory_with(&name).await?;
            check_caught_up(&own.catalog, || directory.read(&name), &plan)?;
            preview((&own.catalog, &own.node), || directory.read(&name), &plan).await
        })
        .await
    }

    /// Restores a backup from the directory. The whole file is verified before anything is changed, and the strong tables
    /// then switch to their new rows together. The restore continues if the caller is dropped.
    ///
    /// # Errors
    /// `Busy`; `Table` if the node must first catch up with its cluster; and the errors of [`crate::restore`].
    pub fn restore<'f>(self: &'f Arc<Self>, name: &'f str, plan: RestorePlan) -> Boxed<'f, Restored> {
        Box::pin(async move {
            let own = self.clone();
            let turn = self.begin("restore", name)?;
            let name = name.to_owned();
            let done = offload(&self.runtime, async move || {
                let backup_directory = own.directory_with(&name).await?;
                turn.bring(|| backup_directory.read(&name), &plan).await
            })
            .await;
            self.record_restore(done)
        })
    }

    /// Restores one table of a backup under another name, and changes no other table.
    ///
    /// # Errors
    /// The same as for [`restore`](Self::restore); `Table` if the name is taken.
    pub fn restore_as<'f>(self: &'f Arc<Self>, name: &'f str, renaming: Renaming) -> Boxed<'f, Restored> {
        Box::pin(async move {
            let (turn, name) = (self.begin("restore", name)?, name.to_owned());
            let done = offload(&self.runtime, async move || {
                let directory = turn.owner.directory_with(&name).await?;
                renaming.restore(&turn.owner.catalog, || directory.read(&name), &turn.progress).await
            })
            .await;
            self.record_restore(done)
        })
    }

    /// Like [`Backups::restore`], but from any path. Meant for the program that embeds the node, not for its clients.
    ///
    /// # Errors
    /// The same as for `restore`.
    pub fn restore_file<'f>(self: &'f Arc<Self>, file: &'f Path, plan: RestorePlan) -> Boxed<'f, Restored> {
        Box::pin(async move {
            let turn = self.begin("restore", &file.display().to_string())?;
            let file = file.to_owned();
            let done = offload(&self.runtime, async move || {
                turn.bring(|| open_file_with_key(&file, turn.owner.options.key.as_ref()), &plan).await
            })
            .await;
            self.record_restore(done)
        })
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
            let reader = own.directory_with(&name).await?.read(&name)?;
            let id = check_for_next_start(&own.catalog, reader, &plan, &turn.progress)?;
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

    /// Like [`remove`](Self::remove), but keeps a backup that a running or pending restore needs.
    ///
    /// # Errors
    /// Same as for `remove`; `Busy`.
    pub async fn remove_unused(self: &Arc<Self>, name: &str) -> Result<(), BackupError> {
        let (_turn, file) = (self.begin("delete", name)?, self.path_of(name)?);
        if self.pending_restore().await?.is_some_and(|pending| pending.file == file) {
            return Err(BackupError::Busy(format!("the restore of {name} at the next start")));
        }
        self.remove(name).await
    }

    /// Runs the pending restore, if there is one. Call this at startup, before serving clients.
    ///
    /// # Errors
    /// The errors of [`crate::restore`]. The marker then remains, so that partially restored data is never served.
    pub fn finish_pending(self: &Arc<Self>) -> Boxed<'_, Option<Restored>> {
        Box::pin(async move {
            let Some(note) = self.pending_restore().await? else { return Ok(None) };
            let own = self.clone();
            let turn = self.begin("restore", &note.file.display().to_string())?;
            let done = offload(&self.runtime, async move || {
                let open = || {
                    let reader = open_file_with_key(&note.file, own.options.key.as_ref())?;
                    if reader.header().id == note.id {
                        return Ok(reader);
                    }
                    let cause =
                        format!("{} was replaced after its restore was scheduled", note.file.display());
                    Err(BackupError::Unsupported(cause))
                };
                let restored =
                    restore_on((&own.catalog, &own.node), open, &note.plan, &turn.progress, Clients::Waiting)
                        .await?;
                // The rows must be durable before the marker is removed.
                own.catalog.sync(STOP_TIMEOUT)?;
                own.pending()?.map_or(Ok(()), |pending| pending.remove())?;
                Ok(restored)
            })
            .await;
            self.record_restore(done).map(Some)
        })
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
    async fn bring<R: Read + Send>(
        &self,
        mut open: impl FnMut() -> Result<BackupReader<R>, BackupError>,
        plan: &RestorePlan,
    ) -> Result<Restored, BackupError> {
        let catalog = &*self.owner.catalog;
        check_caught_up(catalog, &mut open, plan)?;
        if self.owner.pending()?.map(|pending| pending.read()).transpose()?.flatten().is_some() {
            return Err(BackupError::Unsupported(
                "a restore is scheduled for the next start; restart the node or cancel that restore first"
                    .to_owned(),
            ));
        }
        restore_on((catalog, &self.owner.node), open, plan, &self.progress, Clients::Served).await
    }
}

fn no_data_directory_error() -> BackupError {
    let cause = "this node has no data directory, so it cannot schedule a restore for its next start; restore while it is running";
    BackupError::Unsupported(cause.to_owned())
}
