//! Disk errors. Each message names the file and suggests a remedy.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// An error from a disk operation.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DiscError {
    /// The operating system returned an error. Unless documented otherwise, the operation had no effect.
    #[error("cannot {operation} {file}: {cause}; check the disk and the permissions of the data directory")]
    Io {
        /// The operation that failed, as a verb.
        operation: &'static str,
        /// The file, relative to the data directory.
        file: String,
        /// The operating system error.
        cause: Arc<io::Error>,
    },
    /// There is no disk space for the log to grow. Nothing was applied. The log retries the allocation
    /// automatically.
    #[error(
        "no disk space to write {bytes} bytes to the log ({cause}); writes resume automatically when space is freed"
    )]
    Full {
        /// The number of bytes requested.
        bytes: u64,
        /// Why the log could not grow.
        cause: String,
    },
    /// The write backlog is too large, or the next segment is not allocated yet. Nothing was applied.
    #[error(
        "the disk cannot keep up: the log is still allocating a segment or writing its backlog of {buffered} \
         bytes; retry later"
    )]
    Busy {
        /// Bytes waiting to be written.
        buffered: u64,
    },
    /// The disk has stopped completing the log's writes and syncs. Nothing was applied.
    #[error("the disk has stalled, so the write was refused; check the volume, and retry later")]
    Stalled,
    /// An entry is larger than allowed. Nothing was applied.
    #[error("cannot store an entry of {bytes} bytes: the limit is {limit} bytes; write less data at once")]
    TooLarge {
        /// The entry's size.
        bytes: u64,
        /// The limit, or the size of the reservation.
        limit: u64,
    },
    /// A write or sync failed while the entry was in flight. The entry may or may not exist after a restart.
    #[error(
        "outcome unknown: the log failed ({cause}); reopen the data directory to see which writes are durable"
    )]
    OutcomeUnknown {
        /// The failure.
        cause: Arc<str>,
    },
    /// The log failed earlier and accepts no more entries. Nothing was applied.
    #[error("the log failed earlier ({cause}) and accepts no more writes; reopen the data directory")]
    Poisoned {
        /// The failure.
        cause: Arc<str>,
    },
    /// The log is closed. Nothing was applied.
    #[error("the log is closed; reopen the data directory")]
    Closed,
    /// The deadline passed. The awaited operation may still complete.
    #[error("the write was not synced to disk within {waited_ms} ms; the disk is slow or unresponsive")]
    Timeout {
        /// The time spent waiting.
        waited_ms: u64,
    },
    /// A file's contents differ from what was written.
    #[error("{file} is damaged at byte {offset}: {what}; `mnemon repair --dry-run` reports what is intact")]
    Corrupt {
        /// The file, relative to the data directory.
        file: String,
        /// The offset of the first damaged item.
        offset: u64,
        /// A description of the damage.
        what: String,
    },
    /// A required file is missing.
    #[error("{file} is missing: {what}. If you cannot recover it, restore a backup")]
    Missing {
        /// The file or files.
        file: String,
        /// Why the file is required.
        what: String,
    },
    /// A file has a format that this version does not support.
    #[error("{file} has format {found}, but this version supports up to {known}; run a newer version")]
    UnknownFormat {
        /// The file.
        file: String,
        /// The file's format version.
        found: u16,
        /// The highest supported format version.
        known: u16,
    },
    /// A file belongs to another node.
    #[error(
        "{file} was written by node {found}, but this directory belongs to node {own}; do not mix data \
         directories"
    )]
    Foreign {
        /// The file.
        file: String,
        /// The node that wrote the file.
        found: String,
        /// The node that owns the directory.
        own: String,
    },
    /// Another process uses the data directory.
    #[error("{} is in use by another node; stop that node or choose another directory", .0.display())]
    Locked(PathBuf),
    /// The requested entries have been purged.
    #[error("log entry {sequence} has been purged; read from a checkpoint instead")]
    Purged {
        /// The requested sequence number.
        sequence: u64,
    },
}

impl DiscError {
    /// Wraps an operating system error.
    pub(crate) fn io(operation: &'static str, file: &str) -> impl FnOnce(io::Error) -> Self {
        let file = file.to_owned();
        move |cause| Self::Io { operation, file, cause: Arc::new(cause) }
    }

    pub(crate) fn corrupt(file: &str, offset: u64, what: impl Into<String>) -> Self {
        Self::Corrupt { file: file.to_owned(), offset, what: what.into() }
    }

    /// Whether the same call may succeed later without intervention.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Full { .. } | Self::Busy { .. } | Self::Stalled | Self::Timeout { .. })
    }

    /// Whether the disk is full.
    #[must_use]
    pub fn is_full(&self) -> bool {
        let full = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
        match self {
            Self::Full { .. } => true,
            Self::Io { cause, .. } => full.contains(&cause.kind()),
            _ => false,
        }
    }

    /// Whether a file is damaged, missing or from another node. Retrying does not help.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Corrupt { .. } | Self::Missing { .. } | Self::Foreign { .. })
    }
}
