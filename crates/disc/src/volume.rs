//! The directory tree that holds a node's files: the operating system's file system, or a simulated one.
//!
//! Code that runs in a cluster node opens and removes directories only through [`current`].

use std::cell::RefCell;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::disc::{Disc, replace};
use crate::error::DiscError;
use crate::fs_disc::{FsDisc, SYNCS};
use crate::rows::{LsmTrees, RowTrees};

/// A tree of directories.
pub trait Volume {
    /// Opens and locks a directory, creating it if necessary.
    ///
    /// # Errors
    /// `Locked` if the directory is in use; `Io`.
    fn open(&self, directory: &Path) -> Result<Arc<dyn Disc>, DiscError>;

    /// Opens a directory without locking it, creating it if necessary.
    ///
    /// # Errors
    /// `Io`.
    fn open_shared(&self, directory: &Path) -> Result<Arc<dyn Disc>, DiscError>;

    /// Opens the rows of disk-only tables, with a block cache of `cache_bytes`.
    fn row_trees(&self, directory: &Path, cache_bytes: u64) -> Arc<dyn RowTrees>;

    /// Opens a file for sequential reading.
    ///
    /// # Errors
    /// `NotFound` or any other operating system error.
    fn read(&self, file: &Path) -> io::Result<Box<dyn Read + Send>>;

    /// Whether a directory may exist. An I/O error does not prove that it is absent.
    fn exists(&self, directory: &Path) -> bool;

    /// The names of the directories in a directory.
    ///
    /// # Errors
    /// `NotFound` or any other operating system error.
    fn list(&self, directory: &Path) -> io::Result<Vec<String>>;

    /// How long syncs have been pending without any of them completing.
    fn stalled_for(&self) -> Duration;

    /// Identifies the current boot of the machine, if possible. Unsynced writes are lost only between boots.
    fn boot_id(&self) -> Option<String> {
        None
    }

    /// Removes a directory and everything in it.
    ///
    /// # Errors
    /// `NotFound` or any other operating system error.
    fn remove(&self, directory: &Path) -> io::Result<()>;

    /// Atomically renames a directory. The change is durable once a directory with the same parent is opened.
    ///
    /// # Errors
    /// `NotFound` or any other operating system error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
}

thread_local! {
    static SIMULATED: RefCell<Option<Rc<dyn Volume>>> = const { RefCell::new(None) };
}

/// The calling thread's volume: the file system, unless a simulator has called [`set`].
#[must_use]
pub fn current() -> Rc<dyn Volume> {
    SIMULATED.with_borrow(Clone::clone).unwrap_or_else(|| Rc::new(FileSystem))
}

/// Replaces the file system for the calling thread, or restores it.
pub fn set(simulated: Option<Rc<dyn Volume>>) {
    SIMULATED.set(simulated);
}

/// The reason why a node should not get requests, if its disk has stalled for longer than they wait by default.
#[must_use]
pub fn describe_stall() -> Option<String> {
    let seconds = current().stalled_for().as_secs();
    (seconds >= 6).then(|| format!("the disk has not completed a sync for {seconds} s; check the volume"))
}

/// Atomically and durably replaces a small file in a directory, which may be locked.
///
/// # Errors
/// `Io`.
pub fn write_file(directory: &Path, name: &str, bytes: &[u8]) -> Result<(), DiscError> {
    replace(&*current().open_shared(directory)?, name, bytes)
}

/// Renames a directory `NAME` to the first unused `NAME.old-N`, and returns that path.
///
/// # Errors
/// `Io`.
pub fn move_aside(directory: &Path) -> Result<PathBuf, DiscError> {
    let volume = current();
    let mut paths = (1..1_000).map(|number| directory.with_extension(format!("old-{number}")));
    let unused = paths.find(|path| !volume.exists(path)).ok_or(io::Error::from(io::ErrorKind::AlreadyExists));
    let moved = unused.and_then(|path| volume.rename(directory, &path).map(|()| path));
    moved.map_err(DiscError::io("rename", &directory.display().to_string()))
}

struct FileSystem;

#[expect(clippy::disallowed_methods, reason = "other code makes these calls through this type")]
impl Volume for FileSystem {
    fn open(&self, directory: &Path) -> Result<Arc<dyn Disc>, DiscError> {
        Ok(Arc::new(FsDisc::open(directory)?))
    }

    fn open_shared(&self, directory: &Path) -> Result<Arc<dyn Disc>, DiscError> {
        Ok(Arc::new(FsDisc::open_shared(directory)?))
    }

    fn row_trees(&self, directory: &Path, cache_bytes: u64) -> Arc<dyn RowTrees> {
        Arc::new(LsmTrees::new(directory, cache_bytes))
    }

    fn read(&self, file: &Path) -> io::Result<Box<dyn Read + Send>> {
        Ok(Box::new(fs::File::open(file)?))
    }

    fn exists(&self, directory: &Path) -> bool {
        directory.try_exists().unwrap_or(true)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                names.extend(entry.file_name().into_string().ok());
            }
        }
        Ok(names)
    }

    fn stalled_for(&self) -> Duration {
        SYNCS.stalled_for()
    }

    fn boot_id(&self) -> Option<String> {
        fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().filter(|id| !id.is_empty())
    }

    fn remove(&self, directory: &Path) -> io::Result<()> {
        fs::remove_dir_all(directory)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }
}
