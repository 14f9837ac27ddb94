//! The interface through which front ends request backups without depending on the backup implementation.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use crate::catalog::Catalog;

/// A client's request for a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupWanted {
    /// The name, or `None` to generate one.
    pub name: Option<String>,
    /// The tables, or `None` for all.
    pub tables: Option<Vec<String>>,
    /// Whether to take a node backup instead of a cluster backup.
    pub is_of_node: bool,
    /// Whether the backup may lack tables that are unavailable.
    pub allows_partial: bool,
}

/// A completed backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupTaken {
    /// The name of the backup.
    pub name: String,
    /// Number of tables.
    pub tables: u64,
    /// Number of rows.
    pub rows: u64,
    /// File size in bytes.
    pub bytes: u64,
    /// The tables that a partial backup lacks.
    pub left_out: Vec<String>,
}

/// A failed backup request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupRefused {
    /// The upper-case error code.
    pub word: &'static str,
    /// What failed and what to try.
    pub message: String,
}

/// A backup in progress.
pub type TakingBackup = Pin<Box<dyn Future<Output = Result<BackupTaken, BackupRefused>> + Send>>;

/// The encoded reply to another node, or `None` if its request was not run.
pub type ServingPeer = Pin<Box<dyn Future<Output = Option<Vec<u8>>> + Send>>;

/// Takes backups of a catalog's tables.
pub trait BackupHandler: Send + Sync {
    /// Starts a backup.
    fn take(&self, wanted: BackupWanted) -> TakingBackup;

    /// Runs a request from the handler of another node.
    fn serve(&self, _request: &[u8]) -> ServingPeer {
        Box::pin(std::future::ready(None))
    }
}

/// Holds the catalog's backup handler. It is set once, by a node that can take backups.
#[derive(Default)]
pub(crate) struct BackupHandlerCell(std::sync::OnceLock<Arc<dyn BackupHandler>>);

impl Catalog {
    /// Installs the backup handler. Only the first call has an effect.
    pub fn set_backup_handler(&self, handler: Arc<dyn BackupHandler>) {
        // A second call would be a bug in the node, but is harmless.
        drop(self.backup_handler.0.set(handler));
    }

    /// Returns the backup handler, if one is installed.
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
