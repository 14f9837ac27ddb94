//! Backup errors. A message names the file, the table and the position, and suggests what to do.

use std::io;
use std::sync::Arc;

use mnemon_store::StoreError;
use mnemon_table::TableError;

/// Why a backup, restore, export or import failed. Nothing was changed unless the variant says otherwise.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// An I/O operation failed.
    #[error("cannot {operation} {file}: {cause}; check the disk and the directory's permissions")]
    Io {
        /// The operation, as a verb.
        operation: &'static str,
        /// The file.
        file: String,
        /// The underlying error.
        cause: Arc<io::Error>,
    },
    /// A file is damaged.
    #[error("{file} is damaged at byte {offset}{}: {what}; restore from another backup", in_table(.table))]
    Corrupt {
        /// The file.
        file: String,
        /// The table that contains the damage, if known.
        table: Option<String>,
        /// Where the damaged part begins.
        offset: u64,
        /// A description of the damage.
        what: String,
    },
    /// A file has a format that this version does not support.
    #[error(
        "{file} has format {found}, but this version supports only formats up to {known}; run a newer version"
    )]
    UnknownFormat {
        /// The file.
        file: String,
        /// The file's format version.
        found: u16,
        /// The highest supported format version.
        known: u16,
    },
    /// A backup name is invalid.
    #[error(
        "{0:?} is not a valid backup name; use 1 to 128 of the characters A-Z a-z 0-9 _ . - and begin with a letter or a digit"
    )]
    BadName(String),
    /// A backup with this name already exists.
    #[error("backup {0} already exists; choose another name")]
    Exists(String),
    /// No backup with this name exists.
    #[error(
        "there is no backup named {0}; list the backups to see their names and the nodes that store them"
    )]
    Missing(String),
    /// Another backup or restore is in progress.
    #[error("{0} is in progress; wait for it to finish")]
    Busy(String),
    /// The node has no backup directory.
    #[error("this node has no backup directory; start it with a data directory, or set backup_dir")]
    NoDirectory,
    /// The node cannot perform the operation.
    #[error("{0}")]
    Unsupported(String),
    /// A table that is not in the backup.
    #[error("{file} does not contain the table {table:?}; to list the backup's tables, verify the backup")]
    NotInBackup {
        /// The file.
        file: String,
        /// The table.
        table: String,
    },
    /// The backup's records do not fit the existing table.
    #[error(
        "the backup's records do not fit table {table:?}: {cause}; restore the table in mode recreate, or skip it"
    )]
    Misfit {
        /// The table.
        table: String,
        /// The reason.
        cause: String,
    },
    /// A restore stopped partway. The tables that it does not name are unchanged.
    #[error("the restore failed at table {table:?}: {cause}; tables already restored: {}; {}", list(.done), state(.sealed))]
    Incomplete {
        /// The table.
        table: String,
        /// The reason.
        cause: String,
        /// The tables that were restored.
        done: Vec<String>,
        /// Whether the table may be partially restored. If not, it is unchanged.
        sealed: bool,
    },
    /// A line of an import is invalid.
    #[error("line {line}: {cause}")]
    Line {
        /// The line number, from 1.
        line: u64,
        /// The reason.
        cause: String,
    },
    /// A file is encrypted, and no given key opens it.
    #[error(
        "{0} is encrypted, and its key is missing or the file is damaged; put the key in backup_key_file and restart the node, or use --key-file to verify a local file"
    )]
    Encrypted(String),
    /// This node has no key, but other members encrypt their backups.
    #[error(
        "{node} has no backup key, but the cluster encrypts its backups; set backup_key_file on {node} and restart it, or use one of these nodes: {}",
        .holders.join(", ")
    )]
    NoKey {
        /// This node.
        node: String,
        /// The members that have a key.
        holders: Vec<String>,
    },
    /// A request to another node or to the object store failed. It may have had an effect.
    #[error("{place}: {cause}")]
    Remote {
        /// The node or the URL.
        place: String,
        /// The reason.
        cause: String,
    },
    /// A backup would lack the tables with these labels, so it was not taken.
    #[error(
        "the backup would lack {}, because their nodes are down, slow or not ready; check `mnemon ctl alarms` and retry, or accept that with allow_partial (ctl: --allow-partial; T.BACKUP: ALLOWPARTIAL)",
        crate::coverage::missing_text(.0)
    )]
    Partial(Vec<String>),
    /// A table operation failed.
    #[error(transparent)]
    Table(#[from] TableError),
}

fn in_table(table: &Option<String>) -> String {
    table.as_ref().map_or_else(String::new, |table| format!(" in table {table:?}"))
}

fn state(sealed: &bool) -> &'static str {
    if *sealed {
        "the failed table may be partly restored; restore it again"
    } else {
        "the failed table is unchanged"
    }
}

fn list(names: &[String]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

impl BackupError {
    /// Wraps an I/O error, or unwraps the backup error that it carries.
    pub(crate) fn io(operation: &'static str, file: &str) -> impl FnOnce(io::Error) -> Self {
        let file = file.to_owned();
        move |cause| {
            cause.downcast().unwrap_or_else(|cause| Self::Io { operation, file, cause: Arc::new(cause) })
        }
    }

    /// The upper-case error code that front ends put before the message.
    #[must_use]
    pub fn word(&self) -> &'static str {
        match self {
            Self::Io { .. } | Self::Remote { .. } => "IOERROR",
            Self::Encrypted(_) => "ENCRYPTED",
            Self::NoKey { .. } => "NOKEY",
            Self::Corrupt { .. } => "CORRUPT",
            Self::UnknownFormat { .. } => "BADFORMAT",
            Self::BadName(_) => "BADNAME",
            Self::Exists(_) => "EXISTS",
            Self::Missing(_) => "NOBACKUP",
            Self::Busy(_) => "BUSY",
            Self::NoDirectory => "NODIRECTORY",
            Self::NotInBackup { .. } | Self::Table(TableError::NoTable(_)) => "NOTABLE",
            Self::Misfit { .. } => "MISFIT",
            Self::Incomplete { .. } => "INCOMPLETE",
            Self::Partial(_) => "PARTIAL",
            Self::Line { .. } => "BADRECORD",
            Self::Table(TableError::Protected(_)) => "PROTECTED",
            Self::Table(TableError::DiscFull(_)) => "DISCFULL",
            Self::Table(TableError::OutOfMemory(_)) => "OOM",
            Self::Table(TableError::OutcomeUnknown(_)) => "OUTCOMEUNKNOWN",
            Self::Table(TableError::NoQuorum(_)) => "NOQUORUM",
            Self::Table(TableError::Loading { .. }) => "LOADING",
            Self::Table(TableError::Damaged { .. }) => "DAMAGED",
            Self::Table(TableError::Transforming(_) | TableError::NoCopy { .. }) => "TRYAGAIN",
            Self::Table(_) | Self::Unsupported(_) => "ERR",
        }
    }

    /// Whether the file is damaged.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }

    /// Whether the same call may succeed later without intervention.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Busy(_) | Self::Partial(_) => true,
            Self::Table(cause) => cause.is_retryable(),
            _ => false,
        }
    }
}

impl From<StoreError> for BackupError {
    fn from(cause: StoreError) -> Self {
        Self::Table(cause.into())
    }
}
