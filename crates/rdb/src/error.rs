//! Errors from decoding Redis data.

use std::io;

/// Why a value or a file cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RdbError {
    /// The checksum does not match, or the version is newer than supported.
    #[error("the checksum or the version is wrong")]
    Checksum,
    /// The data is malformed.
    #[error("the data is damaged: {0}")]
    Damaged(&'static str),
    /// The file does not start with an RDB header.
    #[error("this is no RDB file")]
    NotRdb,
    /// The file's format version is newer than supported.
    #[error("the file has version {0} of the format, and versions up to {max} are read", max = crate::VERSION_MAX)]
    Version(u16),
    /// The value has no equivalent in Mnemon.
    #[error("there is no counterpart of {0}")]
    Unsupported(&'static str),
    /// The file or connection cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The result type of this crate.
pub(crate) type Result<T> = std::result::Result<T, RdbError>;
