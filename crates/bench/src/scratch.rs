//! A scratch directory for one measurement. It holds the servers' data and logs, and compiled programs.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process;

use crate::error::Error;

/// A new, empty directory in the system's temporary directory. It is removed with its contents on drop.
#[derive(Debug)]
pub(crate) struct Scratch {
    path: PathBuf,
}

impl Scratch {
    /// Creates the directory. `purpose` becomes part of its name.
    ///
    /// # Errors
    /// Fails if the system's temporary directory is not writable.
    pub(crate) fn new(purpose: &str) -> Result<Self, Error> {
        let base = std::env::temp_dir();
        let mut attempt = 0_u32;
        loop {
            let path = base.join(format!("mnemon-bench-{}-{purpose}-{attempt}", process::id()));
            match fs::create_dir(&path) {
                Ok(()) => return Ok(Self { path }),
                Err(error) if error.kind() == ErrorKind::AlreadyExists && attempt < 10_000 => attempt += 1,
                Err(source) => {
                    return Err(Error::File { what: "cannot create directory", path, source });
                }
            }
        }
    }

    /// The path of the directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The disk usage of the directory tree. Skips files that are deleted during the scan.
    pub(crate) fn disk_bytes(&self) -> u64 {
        let (mut directories, mut blocks) = (vec![self.path.clone()], 0);
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
                let Ok(metadata) = entry.metadata() else { continue };
                blocks += metadata.blocks();
                directories.extend(metadata.is_dir().then(|| entry.path()));
            }
        }
        blocks * 512
    }

    /// Writes a file in the directory and returns its path.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<PathBuf, Error> {
        let path = self.path.join(name);
        match fs::write(&path, text) {
            Ok(()) => Ok(path),
            Err(source) => Err(Error::File { what: "cannot write", path, source }),
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // A failure cannot be handled, and the system eventually cleans its temporary directory.
        drop(fs::remove_dir_all(&self.path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scratch_directories_are_unique_and_removed_on_drop() {
        let first = Scratch::new("twice").unwrap();
        let second = Scratch::new("twice").unwrap();
        assert_ne!(first.path(), second.path());
        let file = first.write("a", "b").unwrap();
        assert!(file.exists());
        drop(first);
        assert!(!file.exists());
        assert!(second.path().exists());
    }
}
