//! Backups on request: the seam by which a client of any front end asks for one, without a front end knowing how they are
//! taken.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use crate::catalog::Catalog;

/// A backup that was taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupTaken {
    /// Its name.
    pub name: String,
    /// Tables in it.
    pub tables: u64,
    /// Rows in it.
    pub rows: u64,
    /// Bytes of its file.
    pub bytes: u64,
}

/// A backup that was not taken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRefused {
    /// An upper-case word.
    pub word: &'static str,
    /// What failed and what to try.
    pub message: String,
}

/// A backup on its way.
pub type TakingBackup = Pin<Box<dyn Future<Output = Result<BackupTaken, BackupRefused>> + Send>>;

/// What takes backups of a catalog's tables.
pub trait BackupHandler: Send + Sync {
    /// Begins a backup of these tables, or of all. Without a name it gets one.
    fn take(&self, name: Option<String>, tables: Option<Vec<String>>) -> TakingBackup;
}

/// Set once by a node that can take backups.
#[derive(Default)]
pub(crate) struct BackupHandlerCell(std::sync::OnceLock<Arc<dyn BackupHandler>>);

impl Catalog {
    /// Lets clients ask for backups. The first one stays.
    pub fn set_backup_handler(&self, handler: Arc<dyn BackupHandler>) {
        // A second one would be a mistake of the node's; nothing is lost by it.
        drop(self.backup_handler.0.set(handler));
    }

    /// Who takes backups of these tables, if anybody does.
    #[must_use]
    pub fn backup_handler(&self) -> Option<&Arc<dyn BackupHandler>> {
        self.backup_handler.0.get()
    }
}

impl fmt::Debug for BackupHandlerCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BackupHandler").field(&self.0.get().is_some()).finish()
    }
}
