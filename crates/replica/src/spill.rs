//! Temporary files for the entries that the leader of a RAM group keeps for a lagging member.
//!
//! The files have no names and are never synced, so their space is freed when their last chunk is dropped, and after
//! a crash.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use mnemon_disc::{Disc, DiscFile};
use raft::eraftpb::Entry;
use xxhash_rust::xxh3::xxh3_64;

use crate::entry::{decode, encode};
use crate::log::bytes_of;
use crate::wire::LogEntry;

/// The name of a file between its creation and its removal.
const NAME: &str = "spill";

/// Consecutive entries in a file.
#[derive(Clone)]
pub(crate) struct Chunk {
    pub(crate) last: u64,
    file: Arc<dyn DiscFile>,
    offset: u64,
    len: usize,
    checksum: u64,
}

impl Chunk {
    fn end(&self) -> u64 {
        self.offset + self.len as u64
    }

    /// Blocks on disk I/O.
    pub(crate) fn read(&self) -> io::Result<Vec<Entry>> {
        let mut bytes = vec![0; self.len];
        if self.file.read_at(self.offset, &mut bytes)? != self.len || xxh3_64(&bytes) != self.checksum {
            return Err(io::Error::other("a temporary file of the Raft log fails its checksum"));
        }
        let entries: Vec<LogEntry<'_>> = decode(&bytes).map_err(io::Error::other)?;
        Ok(entries.into_iter().map(LogEntry::into_entry).collect())
    }
}

/// The chunks of a log, in the order of their entries.
#[derive(Default)]
pub(crate) struct Spill(VecDeque<Chunk>);

impl Spill {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The chunk that has entry `index`, which must have been spilled.
    pub(crate) fn find(&self, index: u64) -> Option<Chunk> {
        self.0.get(self.0.partition_point(|chunk| chunk.last < index)).cloned()
    }

    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        self.0.iter().filter(|chunk| chunk.last > index).map(|chunk| chunk.len as u64).sum()
    }

    pub(crate) fn extend(&mut self, chunks: Vec<Chunk>) {
        self.0.extend(chunks);
    }

    /// Drops the chunks that have no entry after `index`.
    pub(crate) fn forget(&mut self, index: u64) {
        self.0.drain(..self.0.partition_point(|chunk| chunk.last <= index));
    }

    /// Prepares the next write. It starts a new file if the last one has reached `file_bytes`.
    pub(crate) fn write(
        &self,
        disc: Arc<dyn Disc>,
        entries: Vec<Entry>,
        chunk_bytes: u64,
        file_bytes: u64,
    ) -> SpillWrite {
        let previous = self.0.back().filter(|last| last.end() < file_bytes).cloned();
        SpillWrite { disc, previous, entries, chunk_bytes }
    }
}

/// A pending write. Only one may run at a time in a directory.
pub(crate) struct SpillWrite {
    disc: Arc<dyn Disc>,
    previous: Option<Chunk>,
    entries: Vec<Entry>,
    chunk_bytes: u64,
}

impl SpillWrite {
    /// Blocks on disk I/O.
    pub(crate) fn run(self) -> io::Result<Vec<Chunk>> {
        let (file, mut offset) = match &self.previous {
            Some(previous) => (previous.file.clone(), previous.end()),
            None => {
                let file = self.disc.create(NAME, 0)?;
                self.disc.remove(NAME)?;
                (file, 0)
            }
        };
        let (mut chunks, mut entries, mut size) = (Vec::new(), Vec::new(), 0);
        for (place, entry) in self.entries.iter().enumerate() {
            entries.push(LogEntry::of(entry));
            size += bytes_of(entry);
            if size < self.chunk_bytes && place + 1 < self.entries.len() {
                continue;
            }
            let bytes = encode(&std::mem::take(&mut entries)).map_err(io::Error::other)?;
            file.write_at(offset, &bytes)?;
            let (len, checksum) = (bytes.len(), xxh3_64(&bytes));
            chunks.push(Chunk { last: entry.index, file: file.clone(), offset, len, checksum });
            (offset, size) = (offset + len as u64, 0);
        }
        Ok(chunks)
    }
}
