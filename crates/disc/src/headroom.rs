//! A view of a directory whose files stop growing before the file system is full.
//!
//! Every write checks the free space again, so the limit also holds while other programs use the file system.

use std::io;
use std::sync::Arc;

use crate::disc::{Disc, DiscFile};

/// The most space that is left free.
const MAX_MARGIN_BYTES: u64 = 64 << 20;

/// The part of the free space that is left unused. It is relative, so that a small file still fits on a nearly full disk.
pub(crate) fn margin_of(free_bytes: u64) -> u64 {
    (free_bytes / 16).min(MAX_MARGIN_BYTES)
}

pub(crate) fn nearly_full() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full")
}

/// A directory that leaves a sixteenth of the free space unused, up to 64 MiB.
#[derive(Clone, Debug)]
pub struct Headroom {
    disc: Arc<dyn Disc>,
    margin_bytes: u64,
}

impl Headroom {
    /// Derives the margin from the current free space. Writes that would use it fail with `StorageFull`.
    #[must_use]
    pub fn new(disc: Arc<dyn Disc>) -> Arc<Self> {
        let margin_bytes = margin_of(disc.free_bytes().unwrap_or(0));
        Arc::new(Self { disc, margin_bytes })
    }

    fn check(&self, bytes: u64) -> io::Result<()> {
        if self.free_bytes().is_some_and(|free| free < bytes) {
            return Err(nearly_full());
        }
        Ok(())
    }
}

impl Disc for Headroom {
    /// The space that may still be used.
    fn free_bytes(&self) -> Option<u64> {
        Some(self.disc.free_bytes()?.saturating_sub(self.margin_bytes))
    }

    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiscFile>> {
        self.check(len)?;
        Ok(Arc::new(LimitedFile { file: self.disc.create(name, len)?, headroom: self.clone() }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        Ok(Arc::new(LimitedFile { file: self.disc.open(name)?, headroom: self.clone() }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disc.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.disc.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disc.list()
    }
}

#[derive(Debug)]
struct LimitedFile {
    file: Arc<dyn DiscFile>,
    headroom: Headroom,
}

impl LimitedFile {
    fn check_growth(&self, len: u64) -> io::Result<()> {
        self.headroom.check(len.saturating_sub(self.file.len()?))
    }
}

impl DiscFile for LimitedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.check_growth(offset + bytes.len() as u64)?;
        self.file.write_at(offset, bytes)
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        self.check_growth(len)?;
        self.file.clear(len)
    }

    fn cut(&self, len: u64) -> io::Result<()> {
        self.file.cut(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
}
