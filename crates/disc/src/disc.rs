//! The interface to the operating system: one flat directory of files.
//!
//! The interface is small so that a test can replace it and inject a failure at every call. Invariants: when
//! `create`, `rename` or `remove` returns, the change to the directory is durable. The contents of a file are
//! durable only after `sync`.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use crate::error::DiscError;

/// A directory of files, whose names contain no separators.
pub trait Disc: Debug + Send + Sync + 'static {
    /// Creates a file of `len` zero bytes, all preallocated, replacing any file of that name. After an error,
    /// no file of that name remains.
    ///
    /// # Errors
    /// Any operating system error; `StorageFull` if there is not enough free space.
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiscFile>>;

    /// Creates an empty file that only its owner can read. No file of that name may exist with wider
    /// permissions. The default is for implementations that have no permissions.
    ///
    /// # Errors
    /// Any operating system error.
    fn create_private(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        self.create(name, 0)
    }

    /// Opens a file for reading and writing.
    ///
    /// # Errors
    /// `NotFound` or any other operating system error.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiscFile>>;

    /// Atomically renames a file, replacing any file named `to`. A crash leaves either the old or the new
    /// state.
    ///
    /// # Errors
    /// Any operating system error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Any operating system error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Returns the names of all files, in unspecified order.
    ///
    /// # Errors
    /// Any operating system error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// The free space in bytes, or `None` if it is unknown.
    fn free_bytes(&self) -> Option<u64> {
        None
    }

    /// Unlocks the directory for other users. Afterwards, no holder of this handle may modify anything
    /// through it.
    fn release(&self) {}
}

/// An open file. All methods may be called from several threads.
pub trait DiscFile: Debug + Send + Sync {
    /// Returns the file size in bytes.
    ///
    /// # Errors
    /// Any operating system error.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    ///
    /// # Errors
    /// Any operating system error.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Reads up to `buffer.len()` bytes; fewer only at the end of the file.
    ///
    /// # Errors
    /// Any operating system error.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes`, extending the file if necessary.
    ///
    /// # Errors
    /// Any operating system error. Some of the bytes may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Replaces the contents of the file with `len` zero bytes, all preallocated.
    ///
    /// # Errors
    /// Any operating system error.
    fn clear(&self, len: u64) -> io::Result<()>;

    /// Truncates the file to `len` bytes.
    ///
    /// # Errors
    /// Any operating system error.
    fn cut(&self, len: u64) -> io::Result<()>;

    /// Makes all previous writes and the file size durable. After an error, writes since the last successful
    /// sync may be lost, even if a later call succeeds.
    ///
    /// # Errors
    /// Any operating system error.
    fn sync(&self) -> io::Result<()>;
}

/// Fills `buffer`, or fails with `UnexpectedEof`.
pub(crate) fn read_exact(file: &dyn DiscFile, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
    if file.read_at(offset, buffer)? == buffer.len() {
        Ok(())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Reads a whole file of at most `limit` bytes. The allocation is sized by the actual file size, not by a
/// declared length.
pub(crate) fn read_whole(disc: &dyn Disc, name: &str, limit: u64) -> Result<Vec<u8>, DiscError> {
    let file = disc.open(name).map_err(DiscError::io("open", name))?;
    let len = file.len().map_err(DiscError::io("read the size of", name))?;
    if len > limit {
        return Err(DiscError::corrupt(
            name,
            limit,
            format!("its size of {len} bytes exceeds the limit of {limit}"),
        ));
    }
    let mut bytes = vec![0; usize::try_from(len).unwrap_or(usize::MAX)];
    let read = file.read_at(0, &mut bytes).map_err(DiscError::io("read", name))?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Atomically and durably replaces the file `name` with `bytes` by writing and renaming a temporary file.
///
/// # Errors
/// `Io`.
pub fn replace(disc: &dyn Disc, name: &str, bytes: &[u8]) -> Result<(), DiscError> {
    replace_with(disc, name, bytes, |draft| disc.create(draft, 0))
}

/// Like [`replace`], but `create` creates the temporary file.
pub(crate) fn replace_with(
    disc: &dyn Disc,
    name: &str,
    bytes: &[u8],
    create: impl FnOnce(&str) -> io::Result<Arc<dyn DiscFile>>,
) -> Result<(), DiscError> {
    let draft = format!("{name}{TEMP_SUFFIX}");
    let file = create(&draft).map_err(DiscError::io("create", &draft))?;
    file.write_at(0, bytes).map_err(DiscError::io("write", &draft))?;
    file.sync().map_err(DiscError::io("sync", &draft))?;
    disc.rename(&draft, name).map_err(DiscError::io("rename", &draft))
}

/// Name suffix of incomplete files. Any such file found at startup was left by a crash.
pub(crate) const TEMP_SUFFIX: &str = ".draft";
