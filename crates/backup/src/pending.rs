//! The marker file for a restore that must run at the next start.
//!
//! Invariants: while the marker exists, no client is served until the restore is done. The tables that it
//! names are restored in full, so repeating the restore is idempotent.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mnemon_disc::{Disc, volume};
use serde::{Deserialize, Serialize};

use crate::error::BackupError;
use crate::restore::RestorePlan;

/// The name of the marker file in the data directory.
pub const PENDING_FILE: &str = "restore-pending";
const DRAFT: &str = "restore-pending.draft";
const FORMAT: u16 = 1;
/// The maximum size of a valid marker file.
const BYTES_MAX: u64 = 64 << 20;

/// A restore that must run at the next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRestore {
    /// The format version of the marker file.
    pub(crate) format: u16,
    /// The backup.
    pub file: PathBuf,
    /// The backup's ID.
    pub id: [u8; 16],
    /// The restore mode of each table.
    pub plan: RestorePlan,
}

impl PendingRestore {
    pub(crate) fn new(file: PathBuf, id: [u8; 16], plan: RestorePlan) -> Self {
        Self { format: FORMAT, file, id, plan }
    }
}

/// Access to the marker file.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    disc: Arc<dyn Disc>,
}

impl Pending {
    /// Opens the data directory that holds the marker file.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn open(data: &Path) -> Result<Self, BackupError> {
        let shown = data.display().to_string();
        let disc = volume::current()
            .open_shared(data)
            .map_err(|cause| BackupError::io("open", &shown)(std::io::Error::other(cause.to_string())))?;
        Ok(Self { disc })
    }

    /// Reads the marker file, if it exists.
    ///
    /// # Errors
    /// `Io`; `Corrupt` if the marker file is invalid.
    pub(crate) fn read(&self) -> Result<Option<PendingRestore>, BackupError> {
        let failed = || BackupError::io("read", PENDING_FILE);
        let names = self.disc.list().map_err(failed())?;
        if !names.iter().any(|name| name == PENDING_FILE) {
            return Ok(None);
        }
        let file = self.disc.open(PENDING_FILE).map_err(failed())?;
        let corrupt = |what: &str| crate::reader::corrupt(PENDING_FILE, None, 0, what);
        if file.len().map_err(failed())? > BYTES_MAX {
            return Err(corrupt("the file is too large to describe a scheduled restore"));
        }
        let mut bytes = Vec::new();
        crate::backup_directory::Source::new(file).read_to_end(&mut bytes).map_err(failed())?;
        match serde_json::from_slice::<PendingRestore>(&bytes) {
            Ok(note) if note.format == FORMAT => Ok(Some(note)),
            Ok(note) => {
                let (file, found) = (PENDING_FILE.to_owned(), note.format);
                Err(BackupError::UnknownFormat { file, found, known: FORMAT })
            }
            Err(cause) => Err(corrupt(&format!("the file does not describe a scheduled restore: {cause}"))),
        }
    }

    /// Writes the marker file atomically.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn write(&self, note: &PendingRestore) -> Result<(), BackupError> {
        let failed = || BackupError::io("write", PENDING_FILE);
        let bytes = serde_json::to_vec_pretty(note).map_err(|cause| failed()(cause.into()))?;
        let file = self.disc.create(DRAFT, 0).map_err(failed())?;
        file.write_at(0, &bytes).map_err(failed())?;
        file.sync().map_err(failed())?;
        self.disc.rename(DRAFT, PENDING_FILE).map_err(failed())
    }

    /// Removes the marker file, if it exists.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn remove(&self) -> Result<(), BackupError> {
        match self.disc.remove(PENDING_FILE) {
            Err(cause) if cause.kind() != std::io::ErrorKind::NotFound => {
                Err(BackupError::io("remove", PENDING_FILE)(cause))
            }
            _ => Ok(()),
        }
    }
}
