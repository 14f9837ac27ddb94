//! A view of a directory that discards new files, so that their size can be measured without using disk space.

use std::io;
use std::sync::Arc;

use crate::disc::{Disc, DiscFile};

/// A directory whose existing files can be read, and in which creating, renaming and removing have no effect.
#[derive(Debug)]
pub struct DryRun {
    disc: Arc<dyn Disc>,
    max_file_bytes: u64,
}

impl DryRun {
    /// A write that makes a new file larger than `max_file_bytes` fails with `StorageFull`.
    #[must_use]
    pub fn new(disc: Arc<dyn Disc>, max_file_bytes: u64) -> Arc<Self> {
        Arc::new(Self { disc, max_file_bytes })
    }
}

impl Disc for DryRun {
    fn create(&self, _: &str, _: u64) -> io::Result<Arc<dyn DiscFile>> {
        Ok(Arc::new(Discarded { max_bytes: self.max_file_bytes }))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiscFile>> {
        self.disc.open(name)
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disc.list()
    }
}

/// A file that stays empty.
#[derive(Debug)]
struct Discarded {
    max_bytes: u64,
}

impl DiscFile for Discarded {
    fn len(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn read_at(&self, _: u64, _: &mut [u8]) -> io::Result<usize> {
        Ok(0)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.clear(offset + bytes.len() as u64)
    }

    fn clear(&self, len: u64) -> io::Result<()> {
        if len > self.max_bytes { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn cut(&self, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
