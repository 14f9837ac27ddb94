//! Data written to the open segment that is not durable yet. It stays in memory because a failed sync may
//! discard any of it.

use crate::disc::DiscFile;
use crate::error::DiscError;

/// A buffer that grew beyond this is not kept for the next batch.
const KEEP_BYTES: usize = 4 << 20;

/// The data that the next sync must make durable.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    /// File offsets and the bytes written there.
    written: Vec<(u64, Vec<u8>)>,
    bytes: u64,
    /// Whether a sync has failed since the data was written.
    needs_rewrite: bool,
    pub(crate) entries: u64,
    /// An empty buffer kept for reuse.
    pub(crate) spare_buffer: Vec<u8>,
}

impl Unsynced {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn note(&mut self, offset: u64, bytes: Vec<u8>) {
        self.bytes += bytes.len() as u64;
        self.written.push((offset, bytes));
    }

    /// Syncs the file. If the previous sync failed, all data is rewritten first.
    ///
    /// # Errors
    /// Any operating system error. All data is retained for a retry.
    pub(crate) fn sync(&mut self, file: &dyn DiscFile, name: &str) -> Result<(), DiscError> {
        if self.needs_rewrite {
            for (offset, bytes) in &self.written {
                file.write_at(*offset, bytes).map_err(DiscError::io("write", name))?;
            }
        }
        self.needs_rewrite = true;
        file.sync().map_err(DiscError::io("sync", name))?;
        self.needs_rewrite = false;
        self.bytes = 0;
        let buffers = self.written.drain(..).map(|(_, bytes)| bytes);
        let largest = buffers.filter(|bytes| bytes.capacity() <= KEEP_BYTES).max_by_key(Vec::capacity);
        if let Some(mut largest) = largest.filter(|bytes| bytes.capacity() > self.spare_buffer.capacity()) {
            largest.clear();
            self.spare_buffer = largest;
        }
        Ok(())
    }
}
