//! The real disk: a directory in the file system, locked while it is in use.
//!
//! This is the only module with platform-specific code for preallocating space. The directory is synced after
//! every change to a file name.

#![expect(clippy::disallowed_methods, reason = "this is the real file system behind `volume`")]

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use mnemon_platform::files;
use rustix::fs::FallocateFlags;
use rustix::io::{Errno, retry_on_intr};

use crate::disc::{Disc, DiscFile};
use crate::error::DiscError;
use crate::sync_watch::SyncWatch;

/// The file that is locked while the directory is in use.
pub(crate) const LOCK_NAME: &str = "lock";

/// Zeros for filling a file on file systems that do not support preallocation.
static FILL: [u8; 64 << 10] = [0; 64 << 10];

/// A directory in the file system. At most one locked instance per directory exists at a time, across all
/// processes.
#[derive(Debug)]
pub struct FsDisc {
    path: PathBuf,
    directory: File,
    /// Holds the lock. The operating system releases it when the process exits for any reason.
    lock: Option<File>,
}

impl FsDisc {
    /// Locks the directory, creating it if necessary.
    ///
    /// # Errors
    /// `Locked` if this or another process has the directory open; `Io`.
    pub fn open(path: &Path) -> Result<Self, DiscError> {
        let shown = path.display().to_string();
        files::create_private_directory(path).map_err(DiscError::io("create the directory", &shown))?;
        let directory = File::open(path).map_err(DiscError::io("open the directory", &shown))?;
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(files::mode_for(&path.join(LOCK_NAME)))
            .open(path.join(LOCK_NAME))
            .map_err(DiscError::io("open", LOCK_NAME))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(DiscError::Locked(path.to_owned())),
            Err(TryLockError::Error(cause)) => return Err(DiscError::io("lock", LOCK_NAME)(cause)),
        }
        sync_name(path, &directory).map_err(DiscError::io("sync the parent directory of", &shown))?;
        Ok(Self { path: path.to_owned(), directory, lock: Some(lock) })
    }

    /// Opens a directory without locking it, such as a shared backup directory. Creates it if necessary.
    ///
    /// # Errors
    /// `Io`.
    pub fn open_shared(path: &Path) -> Result<Self, DiscError> {
        let shown = path.display().to_string();
        files::create_private_directory(path).map_err(DiscError::io("create the directory", &shown))?;
        let directory = File::open(path).map_err(DiscError::io("open the directory", &shown))?;
        Ok(Self { path: path.to_owned(), directory, lock: None })
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn at(&self, name: &str) -> io::Result<PathBuf> {
        if name.is_empty() || name.contains(['/', '\\', '\0']) || name == "." || name == ".." {
            return Err(io::Error::new(
                io::ErrorKind::InvalidInput,
                "expected a file name without a directory",
            ));
        }
        Ok(self.path.join(name))
    }
}

impl Disc for FsDisc {
    /// The free space that this process may use. `None` if the file system reports no size.
    fn free_bytes(&self) -> Option<u64> {
        let space = rustix::fs::fstatvfs(&self.directory).ok().filter(|space| space.f_blocks > 0)?;
        // By default, ext4 reserves 5 % of its blocks for root.
        let blocks = if rustix::process::geteuid().is_root() { space.f_bfree } else { space.f_bavail };
        Some(blocks.saturating_mul(space.f_frsize))
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiscFile>> {
        let path = self.at(name)?;
        // Check the free space first, because a failing preallocation briefly takes all of it. That could
        // fail a checkpoint that is about to free space, and a crash at that moment would leave an empty
        // file.
        if len > 0 && self.free_bytes().is_some_and(|free| free < len) {
            return Err(Errno::NOSPC.into());
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .mode(files::mode_for(&path))
            .open(&path)?;
        let made =
            reserve(&file, len).and_then(|()| sync_all(&file)).and_then(|()| sync_all(&self.directory));
        match made {
            Ok(()) => Ok(Arc::new(FsFile(file))),
            Err(cause) => {
                // Report the first error. If the file remains, it is found and reused at the next startup.
                let _ = fs::remove_file(&path);
                Err(cause)
            }
        }
    }

    fn create_private(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        let path = self.at(name)?;
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)?;
        sync_all(&self.directory)?;
        Ok(Arc::new(FsFile(file)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        let file = OpenOptions::new().read(true).write(true).open(self.at(name)?)?;
        Ok(Arc::new(FsFile(file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.at(from)?, self.at(to)?)?;
        sync_all(&self.directory)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.at(name)?)?;
        sync_all(&self.directory)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            // Mnemon's file names are always UTF-8, so skip any others.
            if let (true, Ok(name)) = (entry.file_type()?.is_file(), entry.file_name().into_string()) {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn release(&self) {
        // If this fails, the lock is released when the file is closed.
        if let Some(lock) = &self.lock {
            let _ = lock.unlock();
        }
    }
}

/// All syncs of this process.
pub(crate) static SYNCS: SyncWatch = SyncWatch::new();

fn sync_all(file: &File) -> io::Result<()> {
    SYNCS.watch(|| file.sync_all())
}

/// Syncs the parent directory, so that a newly created directory survives a crash.
fn sync_name(path: &Path, directory: &File) -> io::Result<()> {
    let path = path.canonicalize()?;
    let Some(above) = path.parent() else { return Ok(()) };
    match File::open(above) {
        Ok(above) => sync_all(&above),
        // Opening the parent requires read permission, and we may have only execute permission. The entry may
        // still be new, so sync the whole file system.
        Err(cause) if cause.kind() == io::ErrorKind::PermissionDenied => sync_file_system(directory),
        Err(cause) => Err(cause),
    }
}

/// Syncs the whole file system that contains `file`.
fn sync_file_system(file: &File) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::fs::syncfs(file)?;
    // Other platforms can only sync all file systems, and do not report errors.
    #[cfg(not(target_os = "linux"))]
    {
        let _ = file;
        rustix::fs::sync();
    }
    Ok(())
}

#[derive(Debug)]
struct FsFile(File);

impl DiscFile for FsFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut read = 0;
        while let Some(rest) = buffer.get_mut(read..).filter(|rest| !rest.is_empty()) {
            match self.0.read_at(rest, offset + read as u64) {
                Ok(0) => break,
                Ok(count) => read += count,
                Err(cause) if cause.kind() == io::ErrorKind::Interrupted => {}
                Err(cause) => return Err(cause),
            }
        }
        Ok(read)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        // Zeroing keeps the blocks allocated, so they cannot be lost if the disk fills up in between.
        #[cfg(target_os = "linux")]
        match retry_on_intr(|| rustix::fs::fallocate(&self.0, FallocateFlags::ZERO_RANGE, 0, len)) {
            Ok(()) => return self.0.set_len(len),
            Err(cause) if is_unsupported(cause) => {}
            Err(cause) => return Err(cause.into()),
        }
        // Write the zeros explicitly on file systems that cannot zero a range (tmpfs).
        let present = self.0.metadata()?.len().min(len);
        fill(&self.0, present)?;
        self.0.set_len(present)?;
        // On macOS, reserving an allocated range would allocate as much again.
        if present < len { reserve(&self.0, len) } else { Ok(()) }
    }

    fn cut(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        SYNCS.watch(|| self.0.sync_data())
    }
}

/// Extends the file to `len` bytes and preallocates all of them. New bytes are zero.
fn reserve(file: &File, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    match retry_on_intr(|| rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len)) {
        Ok(()) => return Ok(()),
        Err(cause) if is_unsupported(cause) => {}
        Err(cause) => return Err(cause.into()),
    }
    fill(file, len)
}

/// Whether the file system lacks an operation. The two codes are equal on Linux, but differ on macOS.
fn is_unsupported(cause: Errno) -> bool {
    [Errno::OPNOTSUPP, Errno::NOTSUP].contains(&cause)
}

/// Writes `len` zero bytes at the start of the file.
fn fill(file: &File, len: u64) -> io::Result<()> {
    let mut offset = 0;
    while offset < len {
        let step = usize::try_from(len - offset).unwrap_or(FILL.len()).min(FILL.len());
        file.write_all_at(&FILL[..step], offset)?;
        offset += step as u64;
    }
    Ok(())
}
