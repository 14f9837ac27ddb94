//! Reads a checkpoint block by block. Checksums are verified before data is used, and allocations are bounded
//! by the actual file contents instead of the lengths that the file declares.

use std::sync::Arc;

use super::format::{
    BLOCK_HEADER, BlockHeader, HEADER, INDEX_ENTRY, TRAILER, Trailer, decode_header, meta_len,
};
use super::{CheckpointHeader, Entry};
use crate::disc::{Disc, DiscFile, read_exact};
use crate::error::DiscError;
use crate::fields::{Fields, take_length};
use crate::identity::NodeId;

/// Upper bound on the LZ4 compression ratio.
const MAX_RATIO: usize = 256;

/// A checkpoint file with a verified header and index. Several threads may read blocks from it concurrently.
#[derive(Debug)]
pub struct Checkpoint {
    name: String,
    file: Arc<dyn DiscFile>,
    header: CheckpointHeader,
    salt: u32,
    trailer: Trailer,
    /// The start offset of each block, followed by the offset of the index.
    offsets: Vec<u64>,
}

impl Checkpoint {
    /// Opens a checkpoint of this node and verifies its header and index. Blocks are verified when they are
    /// read.
    ///
    /// # Errors
    /// `Corrupt`, `Missing`, `Foreign`, `UnknownFormat`, `Io`.
    pub fn open(disc: &dyn Disc, name: &str, own: NodeId) -> Result<Self, DiscError> {
        let file = disc.open(name).map_err(|cause| match cause.kind() {
            std::io::ErrorKind::NotFound => {
                DiscError::Missing { file: name.to_owned(), what: "it holds a table's rows".to_owned() }
            }
            _ => DiscError::io("open", name)(cause),
        })?;
        let read = |offset: u64, buffer: &mut [u8]| {
            read_exact(&*file, offset, buffer).map_err(|cause| match cause.kind() {
                std::io::ErrorKind::UnexpectedEof => {
                    DiscError::corrupt(name, offset, "the file is truncated")
                }
                _ => DiscError::io("read", name)(cause),
            })
        };
        let len = file.len().map_err(DiscError::io("read the size of", name))?;
        let mut fixed = [0; HEADER];
        read(0, &mut fixed)?;
        let mut meta = vec![0; meta_len(&fixed, name)?];
        read(HEADER as u64, &mut meta)?;
        let begin = (HEADER + meta.len()) as u64;
        let (header, salt) = decode_header(&fixed, meta, name)?;
        if header.node != own {
            let (file, found, own) = (name.to_owned(), header.node.to_string(), own.to_string());
            return Err(DiscError::Foreign { file, found, own });
        }
        let end = len.checked_sub(TRAILER as u64).filter(|end| *end >= begin);
        let end = end.ok_or_else(|| DiscError::corrupt(name, len, "the file is truncated"))?;
        let mut last = [0; TRAILER];
        read(end, &mut last)?;
        let bad = |what| DiscError::corrupt(name, end, what);
        let trailer =
            Trailer::decode(&last).ok_or_else(|| bad("it does not end with a checkpoint footer"))?;
        let index_len = end.checked_sub(trailer.index_offset).unwrap_or(u64::MAX);
        if index_len != u64::from(trailer.blocks) * INDEX_ENTRY as u64 || trailer.index_offset < begin {
            return Err(bad("its index has an invalid position"));
        }
        let mut index = vec![0; usize::try_from(index_len).unwrap_or(usize::MAX)];
        read(trailer.index_offset, &mut index)?;
        if trailer.encode(&index, salt) != last {
            return Err(DiscError::corrupt(name, trailer.index_offset, "its index fails its checksum"));
        }
        let offsets = offsets(&index, &trailer, begin)
            .ok_or_else(|| DiscError::corrupt(name, trailer.index_offset, "its index is inconsistent"))?;
        Ok(Self { name: name.to_owned(), file, header, salt, trailer, offsets })
    }

    /// Opens a checkpoint with a damaged header or index for salvage, by scanning its blocks sequentially.
    /// Blocks are verified when they are read, using the salt stored in the header. If the length of a block
    /// is damaged, the blocks after it cannot be found.
    ///
    /// # Errors
    /// `Corrupt` if nothing can be recovered, `Io`.
    pub(crate) fn open_without_index(disc: &dyn Disc, name: &str, own: NodeId) -> Result<Self, DiscError> {
        let file = disc.open(name).map_err(DiscError::io("open", name))?;
        let len = file.len().map_err(DiscError::io("read the size of", name))?;
        let mut fixed = [0; HEADER];
        read_exact(&*file, 0, &mut fixed).map_err(DiscError::io("read", name))?;
        let mut meta = vec![0; meta_len(&fixed, name)?];
        read_exact(&*file, HEADER as u64, &mut meta).map_err(DiscError::io("read", name))?;
        let begin = (HEADER + meta.len()) as u64;
        let salt = Fields(&fixed[HEADER - 4..]).u32().unwrap_or_default();
        // If the header is damaged, use placeholder values. Its salt is still safe to use, because a wrong
        // salt fails every block's checksum.
        let header = decode_header(&fixed, meta, name)
            .map(|(header, _)| header)
            .unwrap_or(CheckpointHeader { table: 0, clock: 0, node: own, meta: Vec::new() });
        let mut offsets = vec![begin];
        let mut at = begin;
        loop {
            let mut block = [0; BLOCK_HEADER];
            if read_exact(&*file, at, &mut block).is_err() {
                break;
            }
            let mut fields = Fields(&block[4..]);
            let (stored, number) = (fields.u32().unwrap_or_default(), Fields(&block[16..]).u32());
            let end = at + BLOCK_HEADER as u64 + u64::from(stored);
            // Each block stores its number. A mismatch means that this is the index or a damaged block.
            if end > len || number.map(u64::from) != Some(offsets.len() as u64 - 1) {
                break;
            }
            offsets.push(end);
            at = end;
        }
        let blocks = u32::try_from(offsets.len() - 1).unwrap_or(u32::MAX);
        let trailer = Trailer { index_offset: at, blocks, entries: 0, raw_bytes: 0 };
        Ok(Self { name: name.to_owned(), file, header, salt, trailer, offsets })
    }

    /// Returns the header.
    #[must_use]
    pub fn header(&self) -> &CheckpointHeader {
        &self.header
    }

    /// Returns the number of entries.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.trailer.entries
    }

    /// Returns the total size of the entries, including their length prefixes.
    #[must_use]
    pub fn raw_bytes(&self) -> u64 {
        self.trailer.raw_bytes
    }

    /// Returns the number of blocks.
    #[must_use]
    pub fn blocks(&self) -> usize {
        self.offsets.len() - 1
    }

    /// Reads and verifies a block. Blocks hold the entries in the order in which they were written.
    ///
    /// # Errors
    /// `Corrupt`, `Io`, or `Missing` if `number` is past the last block.
    pub fn read_block(&self, number: usize) -> Result<Block, DiscError> {
        let (header, raw) = self.read_payload(number)?;
        let raw = if header.entries == 0 { Vec::new() } else { raw };
        Ok(Block { raw, next: header.continues.then_some(number + 1) })
    }

    /// Iterates over the entries that start in a block of this file.
    pub fn entries_of<'c>(&'c self, block: &'c Block) -> impl Iterator<Item = Entry<'c>> {
        block.entries().map(move |first| Entry { first, rest: block.next.map(|number| (self, number)) })
    }

    /// Reads a piece that continues an entry. Also returns whether another piece follows.
    pub(super) fn read_piece(&self, number: usize) -> Result<(Vec<u8>, bool), DiscError> {
        let (header, mut raw) = self.read_payload(number)?;
        if header.entries > 0 {
            let what = format!("block {number} does not continue the entry of the previous block");
            return Err(DiscError::corrupt(&self.name, self.offsets[number], what));
        }
        let length = Entries { rest: &raw }.next().map_or(0, <[u8]>::len);
        raw.drain(..raw.len() - length);
        Ok((raw, header.continues))
    }

    /// Reads and verifies a block, and returns its uncompressed payload.
    fn read_payload(&self, number: usize) -> Result<(BlockHeader, Vec<u8>), DiscError> {
        let (Some(from), Some(to)) = (self.offsets.get(number), self.offsets.get(number + 1)) else {
            let what =
                format!("the checkpoint has only {} blocks, but block {number} was requested", self.blocks());
            return Err(DiscError::Missing { file: self.name.clone(), what });
        };
        let bad = |what: &str| DiscError::corrupt(&self.name, *from, format!("block {number} {what}"));
        // The index lies within the file, so this allocation cannot exceed the file size.
        let mut stored = vec![0; usize::try_from(to - from).unwrap_or(usize::MAX)];
        read_exact(&*self.file, *from, &mut stored).map_err(DiscError::io("read", &self.name))?;
        let (header, payload) =
            BlockHeader::decode(&stored, self.salt).ok_or_else(|| bad("fails its checksum"))?;
        if usize::try_from(header.number) != Ok(number) {
            return Err(bad("is in the wrong position"));
        }
        let raw_len = usize::try_from(header.raw).unwrap_or(usize::MAX);
        let raw = if raw_len == payload.len() {
            stored.drain(..BLOCK_HEADER);
            stored
        } else if raw_len < payload.len().saturating_mul(MAX_RATIO) {
            let raw = lz4_flex::block::decompress(payload, raw_len);
            raw.ok().filter(|raw| raw.len() == raw_len).ok_or_else(|| bad("cannot be decompressed"))?
        } else {
            return Err(bad("declares an impossible uncompressed size"));
        };
        let mut entries = Entries { rest: &raw };
        let count = entries.by_ref().count();
        let declared = if header.continues { 1 } else { header.entries.max(1) };
        if usize::try_from(declared) != Ok(count) || !entries.rest.is_empty() {
            return Err(bad("does not contain the number of entries that its header declares"));
        }
        Ok((header, raw))
    }

    /// Reads and checks every block.
    ///
    /// # Errors
    /// Same as [`Checkpoint::read_block`], and `Corrupt` if the entry count differs from the trailer's.
    pub fn verify(&self) -> Result<(), DiscError> {
        let mut entries = 0;
        for number in 0..self.blocks() {
            entries += self.read_block(number)?.entries().count() as u64;
        }
        if entries == self.trailer.entries {
            Ok(())
        } else {
            let what = format!("found {entries} entries, expected {}", self.trailer.entries);
            Err(DiscError::corrupt(&self.name, self.trailer.index_offset, what))
        }
    }
}

/// Returns the start offsets of the blocks, which must be contiguous from `begin` to the index.
fn offsets(index: &[u8], trailer: &Trailer, begin: u64) -> Option<Vec<u64>> {
    let mut offsets = Vec::with_capacity(index.len() / INDEX_ENTRY + 1);
    let mut fields = Fields(index);
    let mut entries = 0;
    while let (Some(offset), Some(count)) = (fields.u64(), fields.u32()) {
        let fits = offsets.last().map_or(offset == begin, |last| offset > *last + BLOCK_HEADER as u64);
        if !fits {
            return None;
        }
        offsets.push(offset);
        entries += u64::from(count);
    }
    let fits = offsets.last().map_or(trailer.index_offset == begin, |last| trailer.index_offset > *last);
    offsets.push(trailer.index_offset);
    (fits && entries == trailer.entries).then_some(offsets)
}

/// The entries that start in one block.
#[derive(Debug)]
pub struct Block {
    raw: Vec<u8>,
    /// The block in which the entry continues.
    next: Option<usize>,
}

impl Block {
    /// Iterates over the first piece of each entry, in order. [`Checkpoint::entries_of`] also reaches the other pieces.
    #[must_use]
    pub fn entries(&self) -> Entries<'_> {
        Entries { rest: &self.raw }
    }
}

/// An iterator over the entries of a block.
#[derive(Clone, Debug)]
pub struct Entries<'b> {
    rest: &'b [u8],
}

impl<'b> Iterator for Entries<'b> {
    type Item = &'b [u8];

    fn next(&mut self) -> Option<&'b [u8]> {
        let mut rest = self.rest;
        let length = usize::try_from(take_length(&mut rest)?).ok()?;
        let (entry, rest) = rest.split_at_checked(length)?;
        self.rest = rest;
        Some(entry)
    }
}
