//! Errors from reading a Mnesia backup. Messages do not name the file, because the caller knows it.

use std::io;

/// The result of every fallible function of this crate.
pub type Result<T, E = MnesiaError> = std::result::Result<T, E>;

/// The reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MnesiaError {
    /// An I/O operation failed.
    #[error("cannot read the file: {0}")]
    Io(#[from] io::Error),
    /// The file is not a Mnesia backup.
    #[error("the file is not a Mnesia backup: {0}; use a file written by mnesia:backup/1")]
    NotBackup(String),
    /// The writer did not finish the file.
    #[error(
        "the file was not closed: the backup was interrupted or is still being written; take a new backup"
    )]
    NotClosed,
    /// The file ends in the middle of an item.
    #[error("the file ends at byte {offset}, in the middle of a record: the copy is incomplete")]
    Truncated {
        /// The length of the file.
        offset: u64,
    },
    /// The file is damaged.
    #[error("the file is damaged at byte {offset}: {what}; take another backup")]
    Damaged {
        /// The offset of the damaged item.
        offset: u64,
        /// A description of the damage.
        what: String,
    },
}
