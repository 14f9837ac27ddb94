//! A segment is a file that holds a sequence of frames. This module defines its name and header.
//!
//! The header is durable before the file gets its name, so a segment with an invalid header is corrupt. The
//! header's checksum salts the checksums of the frames, so stale data in a recycled file is never mistaken
//! for a frame.

use crate::error::DiscError;
use crate::fields::Fields;
use crate::identity::NodeId;

/// Size of a segment header.
pub(crate) const HEADER: usize = 64;
/// The current segment format version.
pub(crate) const FORMAT: u16 = 1;
/// Maximum size of a segment.
pub(crate) const MAX_LEN: u64 = 1 << 30;
/// Minimum size of a segment. A smaller segment would leave too little space after its header and safety
/// margin.
pub(crate) const MIN_LEN: u64 = 1 << 10;

const MAGIC: [u8; 8] = *b"MNEMNLOG";

/// The header at the start of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    /// The sequence number of the first frame.
    pub(crate) first: u64,
    /// The node that writes the segment.
    pub(crate) node: NodeId,
    /// The preallocated file size.
    pub(crate) len: u64,
}

impl SegmentHeader {
    /// Returns the encoded header and the salt for the frames.
    pub(crate) fn encode(&self) -> ([u8; HEADER], u32) {
        let mut bytes = [0; HEADER];
        bytes[..8].copy_from_slice(&MAGIC);
        bytes[8..10].copy_from_slice(&FORMAT.to_le_bytes());
        bytes[10..12].copy_from_slice(&(HEADER as u16).to_le_bytes());
        bytes[16..24].copy_from_slice(&self.first.to_le_bytes());
        bytes[24..40].copy_from_slice(&self.node.0);
        bytes[40..48].copy_from_slice(&self.len.to_le_bytes());
        let checksum = crc32c::crc32c(&bytes[..HEADER - 4]);
        bytes[HEADER - 4..].copy_from_slice(&checksum.to_le_bytes());
        (bytes, checksum)
    }

    /// Decodes the header at the start of `bytes`, read from the file `name`. Also returns the salt for the
    /// frames.
    pub(crate) fn decode(bytes: &[u8], name: &str, own: NodeId) -> Result<(Self, u32), DiscError> {
        let corrupt = |what: &str| DiscError::corrupt(name, 0, what);
        let header = bytes.get(..HEADER).ok_or_else(|| corrupt("the segment's header is truncated"))?;
        let mut fields = Fields(header);
        let (Some(magic), Some(format), Some(_), Some(first), Some(node), Some(len)) = (
            fields.array::<8>(),
            fields.u16(),
            fields.bytes(6),
            fields.u64(),
            fields.array::<16>(),
            fields.u64(),
        ) else {
            return Err(corrupt("the segment's header is truncated"));
        };
        let stored = Fields(&header[HEADER - 4..]).u32();
        let checksum = crc32c::crc32c(&header[..HEADER - 4]);
        if magic != MAGIC || stored != Some(checksum) {
            return Err(corrupt("the segment's header fails its checksum"));
        }
        if format > FORMAT {
            return Err(DiscError::UnknownFormat { file: name.to_owned(), found: format, known: FORMAT });
        }
        let header = Self { first, node: NodeId(node), len };
        if header.node != own {
            let (found, own) = (header.node.to_string(), own.to_string());
            return Err(DiscError::Foreign { file: name.to_owned(), found, own });
        }
        if name != segment_name(first) {
            return Err(corrupt("the segment's header does not match its file name; the file was renamed"));
        }
        Ok((header, checksum))
    }
}

/// Returns the name of the segment that starts at sequence number `first`. Names sort in numeric order.
pub(crate) fn segment_name(first: u64) -> String {
    format!("log-{first:016x}.seg")
}

/// Parses the first sequence number from a segment's name.
pub(crate) fn parse_segment_name(name: &str) -> Option<u64> {
    parse(name, "log-", ".seg")
}

/// Returns the name of a preallocated file that will become a segment.
pub(crate) fn spare_name(number: u64) -> String {
    format!("spare-{number:016x}.seg")
}

pub(crate) fn parse_spare_name(name: &str) -> Option<u64> {
    parse(name, "spare-", ".seg")
}

/// The number in a name between a prefix and a suffix.
fn parse(name: &str, prefix: &str, suffix: &str) -> Option<u64> {
    parse_number(name.strip_prefix(prefix)?.strip_suffix(suffix)?)
}

/// Parses exactly 16 lowercase hexadecimal digits.
pub(crate) fn parse_number(digits: &str) -> Option<u64> {
    let plain = digits.len() == 16 && digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    plain.then(|| u64::from_str_radix(digits, 16).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_segment_names_are_parsed() {
        assert_eq!(parse_segment_name(&segment_name(77)), Some(77));
        assert_eq!(parse_spare_name(&spare_name(u64::MAX)), Some(u64::MAX));
        for name in
            ["log-77.seg", "log-000000000000004D.seg", "log-+00000000000004d.seg", "spare-", "log-.seg"]
        {
            assert_eq!(parse_segment_name(name), None, "{name}");
        }
    }

    #[test]
    fn every_flipped_bit_of_a_header_is_found() {
        let node = NodeId([7; 16]);
        let header = SegmentHeader { first: 9, node, len: 4096 };
        let (bytes, _) = header.encode();
        let name = segment_name(9);
        assert_eq!(SegmentHeader::decode(&bytes, &name, node).unwrap().0, header);
        for bit in 0..HEADER * 8 {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(SegmentHeader::decode(&flipped, &name, node).is_err(), "bit {bit}");
        }
        assert!(SegmentHeader::decode(&bytes, &segment_name(8), node).is_err());
        let foreign = SegmentHeader::decode(&bytes, &name, NodeId([8; 16]));
        assert!(matches!(foreign, Err(DiscError::Foreign { .. })));
    }
}
