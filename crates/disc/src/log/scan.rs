//! Scans the frames of one segment and classifies the point where they end. Does no I/O.
//!
//! If an offset holds no valid frame, then either nothing was written there, a crash tore the write, or the
//! data is corrupt. Only the first two cases may be discarded. The data is corrupt if:
//! - a later valid frame shows that this offset had been synced before that frame was written, or
//! - a valid frame follows and no sector in between is missing. A torn write lacks whole sectors, which read
//!   as zeros because segments are zeroed before use.

use super::frame::{ALIGN, Frame, FrameHeader, HEADER};

/// The unit that a disk writes atomically.
const SECTOR: usize = 512;

/// Iterates over the frames of a segment.
#[derive(Clone, Debug)]
pub(crate) struct Scan<'a> {
    bytes: &'a [u8],
    salt: u32,
    offset: usize,
    expected: u64,
}

/// The reason why no valid frame follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Nothing was written from here on.
    Clean,
    /// The remaining data is an incomplete write that contains `frames` valid frames.
    Torn { frames: u64 },
    /// Bytes that had been written have changed.
    Corrupt { what: String },
}

impl<'a> Scan<'a> {
    /// Scans `bytes`, a whole segment whose header has been checked.
    pub(crate) fn new(bytes: &'a [u8], salt: u32, first: u64) -> Self {
        Self { bytes, salt, offset: super::segment::HEADER, expected: first }
    }

    /// Resumes where an earlier scan of the same segment stopped.
    pub(crate) fn resume(bytes: &'a [u8], salt: u32, offset: usize, expected: u64) -> Self {
        Self { bytes, salt, offset, expected }
    }

    /// Returns the next frame if it is valid and has the expected sequence number.
    pub(crate) fn next_frame(&mut self) -> Option<Frame<'a>> {
        let frame = Frame::decode(self.bytes.get(self.offset..)?, self.salt)?;
        if frame.header.sequence != self.expected {
            return None;
        }
        self.offset += super::frame::frame_len(frame.payload.len());
        self.expected += 1;
        Some(frame)
    }

    /// The offset of the next frame.
    pub(crate) fn offset(&self) -> usize {
        self.offset
    }

    /// The sequence number of the next frame.
    pub(crate) fn expected(&self) -> u64 {
        self.expected
    }

    /// Determines why there is no valid frame at this offset in the log's last segment. O(remaining bytes).
    pub(crate) fn classify_end(&self) -> End {
        let rest = self.bytes.get(self.offset..).unwrap_or(&[]);
        if is_zero(rest) {
            return End::Clean;
        }
        let mut good = 0;
        let mut first_good = None;
        let mut place = 0;
        while let Some(at) = rest.get(place..).filter(|at| at.len() >= HEADER) {
            let Some(header) = self.decode_candidate_header(at) else {
                place += ALIGN;
                continue;
            };
            if header.floor() > self.expected {
                let what = format!(
                    "entry {} is corrupt, although it had been synced when entry {} was written",
                    self.expected, header.sequence
                );
                return End::Corrupt { what };
            }
            match Frame::decode(at, self.salt) {
                Some(frame) => {
                    good += 1;
                    first_good.get_or_insert((place, header.sequence));
                    place += super::frame::frame_len(frame.payload.len());
                }
                None => place += ALIGN,
            }
        }
        match first_good {
            Some((until, sequence)) if !self.has_zeroed_sector(until) => End::Corrupt {
                what: format!("entry {} is corrupt, but valid entry {sequence} follows it", self.expected),
            },
            _ => End::Torn { frames: good },
        }
    }

    /// Decodes a frame header whose sequence number could follow this position. Checking the sequence number
    /// first keeps the search cheap.
    fn decode_candidate_header(&self, bytes: &[u8]) -> Option<FrameHeader> {
        let sequence = u64::from_le_bytes(*bytes.get(8..)?.first_chunk()?);
        let reach = (self.bytes.len() / HEADER) as u64;
        if sequence < self.expected || sequence - self.expected > reach {
            return None;
        }
        FrameHeader::decode(bytes, self.salt)
    }

    /// Whether the next `len` bytes contain an all-zero sector, as a torn write leaves. The first sector is
    /// checked only from the end of the valid frames.
    fn has_zeroed_sector(&self, len: usize) -> bool {
        let end = self.offset + len;
        let mut from = self.offset;
        while from < end {
            let to = (from + 1).next_multiple_of(SECTOR);
            if to > end {
                return false;
            }
            if self.bytes.get(from..to).is_some_and(is_zero) {
                return true;
            }
            from = to;
        }
        false
    }
}

/// Whether all bytes are zero. Most of the last segment is zero, and it is scanned before the node serves
/// requests. The inner loop has no early exit so that it can be vectorized.
fn is_zero(bytes: &[u8]) -> bool {
    bytes.chunks(SECTOR).all(|sector| sector.iter().fold(0, |all, byte| all | byte) == 0)
}
