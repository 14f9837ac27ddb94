//! Reads lengths and strings from a byte slice or a file.

use std::borrow::Cow;
use std::io::Read;

use crate::error::{RdbError, Result};

/// A sequential source of bytes.
pub(crate) trait Input {
    /// Reads the next `count` bytes. Never allocates more than the input contains.
    fn take_bytes(&mut self, count: u64) -> Result<&[u8]>;

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take_bytes(N as u64)?.try_into().map_err(|_| TRUNCATED)
    }

    fn byte(&mut self) -> Result<u8> {
        Ok(u8::from_le_bytes(self.array()?))
    }

    /// Reads a length, or the marker of a specially encoded string.
    fn length(&mut self) -> Result<Length> {
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(Length::Plain(match first >> 6 {
            0 => low.into(),
            1 => u64::from(low) << 8 | u64::from(self.byte()?),
            2 if first == 0x80 => u32::from_be_bytes(self.array()?).into(),
            2 if first == 0x81 => u64::from_be_bytes(self.array()?),
            3 => return Ok(Length::Encoded(low)),
            _ => return Err(RdbError::Damaged("a length has an unknown encoding")),
        }))
    }

    /// Reads a length-encoded number.
    fn number(&mut self) -> Result<u64> {
        match self.length()? {
            Length::Plain(number) => Ok(number),
            Length::Encoded(_) => Err(RdbError::Damaged("expected a number, found a string")),
        }
    }

    /// Reads a string.
    fn string(&mut self) -> Result<Cow<'_, [u8]>> {
        let number = match self.length()? {
            Length::Plain(length) => return self.take_bytes(length).map(Cow::Borrowed),
            Length::Encoded(0) => i8::from_le_bytes(self.array()?).into(),
            Length::Encoded(1) => i16::from_le_bytes(self.array()?).into(),
            Length::Encoded(2) => i32::from_le_bytes(self.array()?),
            Length::Encoded(3) => {
                let (packed, length) = (self.number()?, self.number()?);
                return decompress_lzf(self.take_bytes(packed)?, length).map(Cow::Owned);
            }
            Length::Encoded(_) => return Err(RdbError::Damaged("a string has an unknown encoding")),
        };
        Ok(number.to_string().into_bytes().into())
    }

    /// Called with the original length of each compressed string that is skipped.
    fn skipped_compressed(&mut self, _length: u64) {}

    /// Skips a string without decoding it.
    fn skip_string(&mut self) -> Result<()> {
        let length = match self.length()? {
            Length::Plain(length) => length,
            Length::Encoded(width @ 0..=2) => 1 << width,
            Length::Encoded(3) => {
                let (packed, length) = (self.number()?, self.number()?);
                self.skipped_compressed(length.min(packed.saturating_mul(RATIO_MAX as u64)));
                packed
            }
            Length::Encoded(_) => return Err(RdbError::Damaged("a string has an unknown encoding")),
        };
        self.take_bytes(length).map(drop)
    }
}

const TRUNCATED: RdbError = RdbError::Damaged("the input ends unexpectedly");

/// The prefix of a string or list.
pub(crate) enum Length {
    Plain(u64),
    /// A string that is encoded as an integer or compressed.
    Encoded(u8),
}

impl Input for &[u8] {
    fn take_bytes(&mut self, count: u64) -> Result<&[u8]> {
        let count = usize::try_from(count).map_err(|_| TRUNCATED)?;
        let (taken, rest) = self.split_at_checked(count).ok_or(TRUNCATED)?;
        *self = rest;
        Ok(taken)
    }
}

/// A reader that keeps all bytes read until they are cleared.
pub(crate) struct RecordingReader<R> {
    pub(crate) from: R,
    pub(crate) bytes: Vec<u8>,
}

impl<R: Read> Input for RecordingReader<R> {
    fn take_bytes(&mut self, count: u64) -> Result<&[u8]> {
        let start = self.bytes.len();
        let read = self.from.by_ref().take(count).read_to_end(&mut self.bytes)?;
        if read as u64 == count { Ok(self.bytes.get(start..).unwrap_or_default()) } else { Err(TRUNCATED) }
    }
}

/// Redis's maximum string length.
const STRING_MAX: usize = 512 << 20;
/// LZF's maximum compression ratio: its longest match encodes this many bytes per input byte.
const RATIO_MAX: usize = 88;

/// Decompresses LZF, which consists of literal runs and back-references.
fn decompress_lzf(mut packed: &[u8], length: u64) -> Result<Vec<u8>> {
    const WRONG: RdbError = RdbError::Damaged("a compressed string has the wrong length");
    let length = usize::try_from(length).map_err(|_| WRONG)?;
    if length > packed.len().saturating_mul(RATIO_MAX).min(STRING_MAX) {
        return Err(WRONG);
    }
    let mut out = Vec::with_capacity(length);
    while let Some((&control, rest)) = packed.split_first() {
        packed = rest;
        if control < 32 {
            out.extend_from_slice(packed.take_bytes(u64::from(control) + 1)?);
        } else {
            let mut count = usize::from(control >> 5) + 2;
            if count == 9 {
                count += usize::from(packed.byte()?);
            }
            let back = (usize::from(control & 0x1f) << 8 | usize::from(packed.byte()?)) + 1;
            let from = out.len().checked_sub(back).ok_or(WRONG)?;
            if count <= back {
                out.extend_from_within(from..from + count);
            } else {
                // The source range overlaps the bytes being written, so copy one byte at a time.
                for place in from..from + count {
                    out.push(out.get(place).copied().unwrap_or_default());
                }
            }
        }
        if out.len() > length {
            return Err(WRONG);
        }
    }
    if out.len() == length { Ok(out) } else { Err(WRONG) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_references_may_overlap_their_output() {
        // "ab", then ten bytes copied from a distance of two.
        let packed = [1, b'a', b'b', 7 << 5, 1, 1];
        assert_eq!(decompress_lzf(&packed, 12).unwrap(), b"abababababab");
        assert!(decompress_lzf(&packed, 11).is_err() && decompress_lzf(&packed, 13).is_err());
        assert!(decompress_lzf(&[1 << 5, 0], 3).is_err(), "there is nothing before");
    }

    #[test]
    fn a_huge_declared_length_does_not_allocate() {
        let huge = [0x81, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
        assert!((&huge[..]).string().is_err());
        let mut kept = RecordingReader { from: &huge[..], bytes: Vec::new() };
        assert!(kept.string().is_err() && kept.bytes.capacity() < 1_000);
        let packed = [0xc3, 1, 0x81, 0, 0, 0, 255, 255, 255, 255, 255, 0];
        assert!((&packed[..]).string().is_err());
    }
}
