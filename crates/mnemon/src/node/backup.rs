//! Backups of the node's tables.

use std::path::Path;
use std::sync::Arc;

use mnemon_backup::{BackupError, BackupReport, Backups, NewBackup, Renaming, RestorePlan, Restored};

use super::Node;
use crate::audit::audited;
use crate::spans;

impl Node {
    /// Backs up the given tables, or all tables, while clients read and write. The backup is a single file in this node's
    /// [`backup_dir`](super::NodeBuilder::backup_dir). In a cluster, all strong replicated tables show the same instant,
    /// and the local tables of all nodes are included. The call fails if any of these is unavailable.
    ///
    /// # Errors
    /// Same as [`Backups::create`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::Node;
    /// use mnemon::backup::{Mode, RestorePlan};
    ///
    /// # let directory = std::env::temp_dir().join(format!("mnemon-doc-backup-{}", std::process::id()));
    /// let node = Node::builder().backup_dir(&directory).start().await?;
    /// let stock = node.create_table::<(String, u64)>("stock").await?;
    /// stock.write(&("nuts".into(), 40)).await?;
    /// let report = node.backup(Some("evening"), None).await?;
    /// assert_eq!(report.rows, 1);
    ///
    /// stock.write(&("nuts".into(), 0)).await?;
    /// node.restore("evening", RestorePlan::only(["stock"], Mode::Clear)).await?;
    /// assert_eq!(stock.read("nuts").await?, Some(("nuts".into(), 40)));
    /// # node.shutdown().await;
    /// # std::fs::remove_dir_all(&directory)?;
    /// # Ok(()) }
    /// ```
    pub async fn backup(
        &self,
        name: Option<&str>,
        tables: Option<&[&str]>,
    ) -> Result<BackupReport, BackupError> {
        let tables = tables.map(|names| names.iter().map(|name| (*name).to_owned()).collect());
        spans::slow("backup", None, self.backups().create(name.map(str::to_owned), tables)).await
    }

    /// Like [`backup`](Self::backup), but can also take a partial backup, or a node backup, which needs no quorum.
    ///
    /// # Errors
    /// Same as [`Backups::create_with`].
    pub async fn backup_with(&self, wanted: NewBackup) -> Result<BackupReport, BackupError> {
        spans::slow("backup", None, self.backups().create_with(wanted)).await
    }

    /// Restores a backup from the backup directory. The whole file is verified before anything changes.
    /// Tables are then restored one at a time, each atomically. `plan` determines what happens to existing
    /// tables.
    ///
    /// # Errors
    /// Same as [`Backups::restore`].
    pub async fn restore(&self, name: &str, plan: RestorePlan) -> Result<Restored, BackupError> {
        audited(&self.0.catalog, "restore", name, self.backups().restore(name, plan)).await
    }

    /// Restores one table of a backup as a new table named `new_name`, and changes no other table.
    ///
    /// # Errors
    /// Same as [`Backups::restore_as`].
    pub async fn restore_as(
        &self,
        backup: &str,
        table: &str,
        new_name: &str,
    ) -> Result<Restored, BackupError> {
        let renaming = Renaming { table: table.to_owned(), name: new_name.to_owned() };
        audited(&self.0.catalog, "restore_as", new_name, self.backups().restore_as(backup, renaming)).await
    }

    /// Restores a backup from a file at any path.
    ///
    /// # Errors
    /// Same as [`Backups::restore_file`].
    pub async fn restore_file(&self, file: &Path, plan: RestorePlan) -> Result<Restored, BackupError> {
        let name = file.display().to_string();
        audited(&self.0.catalog, "restore_file", &name, self.backups().restore_file(file, plan)).await
    }

    /// Returns the backup manager, which lists, verifies and removes backups and reports metrics.
    #[must_use]
    pub fn backups(&self) -> &Arc<Backups> {
        &self.0.backups
    }
}
