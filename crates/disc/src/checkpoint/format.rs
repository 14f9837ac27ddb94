//! The layout of checkpoint files. `docs/internals/formats.md` shows it byte by byte.

use super::{CheckpointHeader, MAX_META_BYTES};
use crate::error::DiscError;
use crate::fields::Fields;
use crate::identity::NodeId;
use crate::log::parse_number;

/// The newest checkpoint format version. Only a file with an entry in pieces has it.
pub const CHECKPOINT_FORMAT: u16 = 2;
/// The format of all other files. The header's checksum always covers this number, because the writer needs that checksum
/// before it knows the entries.
const WHOLE_ENTRIES_FORMAT: u16 = 1;
/// The position of the format in the header.
pub(super) const FORMAT_OFFSET: usize = 8;
/// Set in a block's entry count if the block holds a piece that is not the last.
const CONTINUES: u32 = 1 << 31;

pub(super) const MAGIC: [u8; 8] = *b"MNEMNCKP";
pub(super) const END_MAGIC: [u8; 8] = *b"MNEMCEND";
pub(super) const HEADER: usize = 64;
pub(super) const BLOCK_HEADER: usize = 20;
pub(super) const INDEX_ENTRY: usize = 12;
pub(super) const TRAILER: usize = 48;

const PREFIX: &str = "table-";
const SUFFIX: &str = ".ckp";

/// Returns the file name of the checkpoint of `table` at `clock`.
#[must_use]
pub fn checkpoint_name(table: u64, clock: u64) -> String {
    format!("{PREFIX}{table:016x}-{clock:016x}{SUFFIX}")
}

/// Parses the table and clock from a checkpoint file name. Returns `None` for other names.
#[must_use]
pub fn parse_checkpoint_name(name: &str) -> Option<(u64, u64)> {
    let (table, clock) = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split_once('-')?;
    Some((parse_number(table)?, parse_number(clock)?))
}

/// Encodes a header and its metadata. Also returns the salt for all other checksums in the file.
pub(super) fn encode_header(header: &CheckpointHeader) -> Result<(Vec<u8>, u32), DiscError> {
    let (bytes, limit) = (header.meta.len() as u64, MAX_META_BYTES as u64);
    if bytes > limit {
        return Err(DiscError::TooLarge { bytes, limit });
    }
    let mut bytes = Vec::with_capacity(HEADER + header.meta.len());
    bytes.extend_from_slice(&MAGIC);
    bytes.extend_from_slice(&WHOLE_ENTRIES_FORMAT.to_le_bytes());
    bytes.extend_from_slice(&[0; 2]);
    bytes.extend_from_slice(&(header.meta.len() as u32).to_le_bytes());
    bytes.extend_from_slice(&header.table.to_le_bytes());
    bytes.extend_from_slice(&header.clock.to_le_bytes());
    bytes.extend_from_slice(&header.node.0);
    bytes.extend_from_slice(&[0; 12]);
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&bytes), &header.meta);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes.extend_from_slice(&header.meta);
    Ok((bytes, checksum))
}

/// Validates the fixed part of a header and returns the metadata length that it declares.
pub(super) fn meta_len(fixed: &[u8; HEADER], name: &str) -> Result<usize, DiscError> {
    let mut fields = Fields(fixed);
    let (magic, format, _, len) =
        (fields.array::<8>(), fields.u16().unwrap_or(0), fields.u16(), fields.u32().unwrap_or(u32::MAX));
    if magic != Some(MAGIC) {
        return Err(DiscError::corrupt(name, 0, "it does not start with a checkpoint header"));
    }
    if format > CHECKPOINT_FORMAT {
        return Err(DiscError::UnknownFormat {
            file: name.to_owned(),
            found: format,
            known: CHECKPOINT_FORMAT,
        });
    }
    match usize::try_from(len) {
        Ok(len) if len <= MAX_META_BYTES => Ok(len),
        _ => Err(DiscError::corrupt(name, 12, "the metadata length in its header exceeds the limit")),
    }
}

/// Decodes a header. Also returns the salt for all other checksums in the file.
pub(super) fn decode_header(
    fixed: &[u8; HEADER],
    meta: Vec<u8>,
    name: &str,
) -> Result<(CheckpointHeader, u32), DiscError> {
    let mut fixed = *fixed;
    let format = &mut fixed[FORMAT_OFFSET..FORMAT_OFFSET + 2];
    if *format == CHECKPOINT_FORMAT.to_le_bytes() {
        format.copy_from_slice(&WHOLE_ENTRIES_FORMAT.to_le_bytes());
    }
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&fixed[..HEADER - 4]), &meta);
    if fixed[HEADER - 4..] != checksum.to_le_bytes() {
        return Err(DiscError::corrupt(name, 0, "its header fails its checksum"));
    }
    let mut fields = Fields(&fixed[16..]);
    let (Some(table), Some(clock), Some(node)) = (fields.u64(), fields.u64(), fields.array::<16>()) else {
        return Err(DiscError::corrupt(name, 0, "its header is truncated"));
    };
    Ok((CheckpointHeader { table, clock, node: NodeId(node), meta }, checksum))
}

/// The header of a stored block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockHeader {
    pub(super) stored: u32,
    /// Uncompressed length of the entries. The block is compressed if this exceeds `stored`.
    pub(super) raw: u32,
    /// The number of entries that start in the block. It is 0 for each piece except the first.
    pub(super) entries: u32,
    /// Whether the next block holds another piece of the same entry.
    pub(super) continues: bool,
    pub(super) number: u32,
}

impl BlockHeader {
    pub(super) fn encode(&self, payload: &[u8], salt: u32) -> [u8; BLOCK_HEADER] {
        let mut bytes = [0; BLOCK_HEADER];
        let entries = if self.continues { self.entries | CONTINUES } else { self.entries };
        for (place, field) in [self.stored, self.raw, entries, self.number].into_iter().enumerate() {
            bytes[4 + place * 4..8 + place * 4].copy_from_slice(&field.to_le_bytes());
        }
        let checksum = crc32c::crc32c_append(crc32c::crc32c_append(salt, &bytes[4..]), payload);
        bytes[..4].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Splits `bytes` into header and payload. Returns `None` unless `bytes` is exactly one valid block.
    pub(super) fn decode(bytes: &[u8], salt: u32) -> Option<(Self, &[u8])> {
        let mut fields = Fields(bytes);
        let checksum = fields.u32()?;
        let (stored, raw, entries, number) = (fields.u32()?, fields.u32()?, fields.u32()?, fields.u32()?);
        let header =
            Self { stored, raw, entries: entries & !CONTINUES, continues: entries & CONTINUES != 0, number };
        let payload = fields.0;
        let good = crc32c::crc32c_append(salt, &bytes[4..]) == checksum;
        (good && usize::try_from(header.stored).ok()? == payload.len()).then_some((header, payload))
    }
}

/// The last bytes of a checkpoint file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Trailer {
    pub(super) index_offset: u64,
    pub(super) blocks: u32,
    pub(super) entries: u64,
    pub(super) raw_bytes: u64,
}

impl Trailer {
    pub(super) fn encode(&self, index: &[u8], salt: u32) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(TRAILER);
        bytes.extend_from_slice(&END_MAGIC);
        bytes.extend_from_slice(&self.index_offset.to_le_bytes());
        bytes.extend_from_slice(&self.entries.to_le_bytes());
        bytes.extend_from_slice(&self.raw_bytes.to_le_bytes());
        bytes.extend_from_slice(&self.blocks.to_le_bytes());
        bytes.extend_from_slice(&[0; 8]);
        let checksum = crc32c::crc32c_append(crc32c::crc32c_append(salt, index), &bytes);
        bytes.extend_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Decodes the trailer without verifying its checksum. The checksum also covers the index, which can only
    /// be located through the trailer.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = Fields(bytes);
        if fields.array::<8>()? != END_MAGIC {
            return None;
        }
        Some(Self {
            index_offset: fields.u64()?,
            entries: fields.u64()?,
            raw_bytes: fields.u64()?,
            blocks: fields.u32()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_names_round_trip() {
        assert_eq!(parse_checkpoint_name(&checkpoint_name(3, u64::MAX)), Some((3, u64::MAX)));
        assert_eq!(parse_checkpoint_name("table-3-4.ckp"), None);
    }
}
