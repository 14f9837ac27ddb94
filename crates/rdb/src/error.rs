//! Errors from decoding Redis data.

use std::io;

/// Why a value or a file cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RdbError {
    /// The checksum does not match, or the version is newer than supported.
    #[error("the checksum does not match, or the RDB format version is not supported")]
    Checksum,
    /// The data is malformed.
    #[error("the data is damaged: {0}")]
    Damaged(&'static str),
    /// The file does not start with an RDB header.
    #[error("this is not an RDB file")]
    NotRdb,
    /// The file's format version is newer than supported.
    #[error("the file has format version {0}, but only versions up to {max} are supported", max = crate::VERSION_MAX)]
    Version(u16),
    /// The value has no equivalent in Mnemon.
    #[error("Mnemon does not support {0}")]
    Unsupported(&'static str),
    /// The file or connection cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The result type of this crate.
pub(crate) type Result<T> = std::result::Result<T, RdbError>;
