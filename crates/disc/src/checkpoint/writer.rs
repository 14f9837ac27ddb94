//! Writes a checkpoint as a stream of blocks, buffering one block at a time.

use std::sync::Arc;

use super::format::{
    BlockHeader, CHECKPOINT_FORMAT, FORMAT_OFFSET, INDEX_ENTRY, Trailer, checkpoint_name, encode_header,
};
use super::{CheckpointHeader, CheckpointOptions, MAX_ENTRY_BYTES};
use crate::disc::{Disc, DiscFile, TEMP_SUFFIX};
use crate::error::DiscError;
use crate::fields::put_length;

/// Writes one checkpoint. Dropping it before [`CheckpointWriter::finish`] removes the partial file.
#[derive(Debug)]
pub struct CheckpointWriter {
    disc: Arc<dyn Disc>,
    name: String,
    draft: String,
    file: Arc<dyn DiscFile>,
    options: CheckpointOptions,
    salt: u32,
    block: Vec<u8>,
    block_entries: u32,
    /// Whether the last entry awaits more pieces.
    continues: bool,
    /// Whether any entry spans several blocks.
    has_pieces: bool,
    /// Output buffer for a block and its header.
    out: Vec<u8>,
    index: Vec<u8>,
    offset: u64,
    synced: u64,
    entries: u64,
    raw_bytes: u64,
    finished: bool,
}

/// Summary of a finished checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The file name.
    pub file: String,
    /// The number of entries.
    pub entries: u64,
    /// The file size.
    pub bytes: u64,
    /// The total uncompressed size of the entries.
    pub raw_bytes: u64,
}

impl CheckpointWriter {
    /// Starts a checkpoint. Once finished, it replaces any file with the same table and clock.
    ///
    /// # Errors
    /// `Io`, or `TooLarge` if the metadata is too long.
    pub fn create(
        disc: Arc<dyn Disc>,
        header: &CheckpointHeader,
        options: CheckpointOptions,
    ) -> Result<Self, DiscError> {
        let (bytes, salt) = encode_header(header)?;
        let name = checkpoint_name(header.table, header.clock);
        let draft = format!("{name}{TEMP_SUFFIX}");
        let file = disc.create(&draft, 0).map_err(DiscError::io("create", &draft))?;
        let mut writer = Self {
            disc,
            name,
            draft,
            file,
            options,
            salt,
            block: Vec::new(),
            block_entries: 0,
            continues: false,
            has_pieces: false,
            out: Vec::new(),
            index: Vec::new(),
            offset: 0,
            synced: 0,
            entries: 0,
            raw_bytes: 0,
            finished: false,
        };
        writer.options.block_bytes = writer.options.block_bytes.clamp(1 << 10, 64 << 20);
        writer.write(&bytes)?;
        Ok(writer)
    }

    /// Appends an entry.
    ///
    /// # Errors
    /// `TooLarge` if the entry exceeds [`MAX_ENTRY_BYTES`]; `Missing` if the previous entry lacks pieces. After `Io`,
    /// the checkpoint must be abandoned.
    pub fn push(&mut self, entry: &[u8]) -> Result<(), DiscError> {
        self.check_entry_complete()?;
        self.push_piece(entry, true)
    }

    /// Appends the next piece of an entry of any size. If the previous piece was a last one, this starts an entry.
    ///
    /// # Errors
    /// `TooLarge` if the piece exceeds [`MAX_ENTRY_BYTES`]. After `Io`, the checkpoint must be abandoned.
    pub fn push_piece(&mut self, piece: &[u8], is_last: bool) -> Result<(), DiscError> {
        if piece.len() > MAX_ENTRY_BYTES {
            return Err(DiscError::TooLarge { bytes: piece.len() as u64, limit: MAX_ENTRY_BYTES as u64 });
        }
        let is_first = !self.continues;
        let is_split = !(is_first && is_last);
        if !self.block.is_empty() && (is_split || self.block.len() + piece.len() > self.options.block_bytes) {
            self.end_block()?;
        }
        put_length(&mut self.block, u32::try_from(piece.len()).expect("the limit is below 4 GiB"));
        self.block.extend_from_slice(piece);
        self.block_entries += u32::from(is_first);
        self.entries += u64::from(is_first);
        self.continues = !is_last;
        self.has_pieces |= is_split;
        if is_split || self.block.len() >= self.options.block_bytes { self.end_block() } else { Ok(()) }
    }

    fn check_entry_complete(&self) -> Result<(), DiscError> {
        if !self.continues {
            return Ok(());
        }
        Err(DiscError::Missing { file: self.draft.clone(), what: "an entry lacks its last piece".to_owned() })
    }

    fn end_block(&mut self) -> Result<(), DiscError> {
        let compressed = self.options.compress.then(|| lz4_flex::block::compress(&self.block));
        let payload =
            compressed.as_deref().filter(|bytes| bytes.len() < self.block.len()).unwrap_or(&self.block);
        let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("a block holds less than 4 GiB");
        let header = BlockHeader {
            stored: length(payload),
            raw: length(&self.block),
            entries: self.block_entries,
            continues: self.continues,
            number: length(&self.index) / INDEX_ENTRY as u32,
        };
        self.out.clear();
        self.out.extend_from_slice(&header.encode(payload, self.salt));
        self.out.extend_from_slice(payload);
        self.index.extend_from_slice(&self.offset.to_le_bytes());
        self.index.extend_from_slice(&self.block_entries.to_le_bytes());
        self.raw_bytes += self.block.len() as u64;
        self.block.clear();
        self.block_entries = 0;
        let out = std::mem::take(&mut self.out);
        let written = self.write(&out);
        self.out = out;
        written
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), DiscError> {
        self.file.write_at(self.offset, bytes).map_err(DiscError::io("write", &self.draft))?;
        self.offset += bytes.len() as u64;
        if self.offset - self.synced >= self.options.sync_every_bytes {
            self.file.sync().map_err(DiscError::io("sync", &self.draft))?;
            self.synced = self.offset;
        }
        Ok(())
    }

    /// Completes the file, syncs it and renames it to its final name.
    ///
    /// # Errors
    /// `Io`, or `Missing` if the last entry lacks pieces. The checkpoint is then not created.
    pub fn finish(mut self) -> Result<Written, DiscError> {
        self.check_entry_complete()?;
        if self.has_pieces {
            let marked = self.file.write_at(FORMAT_OFFSET as u64, &CHECKPOINT_FORMAT.to_le_bytes());
            marked.map_err(DiscError::io("write", &self.draft))?;
        }
        if !self.block.is_empty() {
            self.end_block()?;
        }
        let trailer = Trailer {
            index_offset: self.offset,
            blocks: u32::try_from(self.index.len() / INDEX_ENTRY).expect("blocks were numbered with 32 bits"),
            entries: self.entries,
            raw_bytes: self.raw_bytes,
        };
        let mut end = std::mem::take(&mut self.index);
        let trailer = trailer.encode(&end, self.salt);
        end.extend_from_slice(&trailer);
        self.write(&end)?;
        self.file.sync().map_err(DiscError::io("sync", &self.draft))?;
        self.disc.rename(&self.draft, &self.name).map_err(DiscError::io("rename", &self.draft))?;
        self.finished = true;
        let file = std::mem::take(&mut self.name);
        Ok(Written { file, entries: self.entries, bytes: self.offset, raw_bytes: self.raw_bytes })
    }
}

impl Drop for CheckpointWriter {
    fn drop(&mut self) {
        if !self.finished {
            // If this fails, the file is removed at the next startup.
            let _ = self.disc.remove(&self.draft);
        }
    }
}
