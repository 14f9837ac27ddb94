//! The values of which an image consists, in postcard's encoding. Unlike serde, they can be written and read one at a
//! time, so a large image is never in memory as a whole.

use std::borrow::Cow;

/// A value in an image. Flags, tags and counts are numbers.
pub(crate) enum Token<'a> {
    Number(u64),
    Score(f64),
    /// Bytes that are preceded by their length.
    Bytes(Cow<'a, [u8]>),
    /// Values that are already encoded.
    Encoded(Vec<u8>),
}

/// The tokens of an image or of a part of it.
pub(crate) type Tokens<'a> = Box<dyn Iterator<Item = Token<'a>> + Send + 'a>;

impl<'a> Token<'a> {
    pub(crate) fn bytes(bytes: &'a [u8]) -> Self {
        Self::Bytes(bytes.into())
    }

    pub(crate) fn count(count: usize) -> Self {
        Self::Number(count as u64)
    }

    pub(crate) fn option(number: Option<u64>) -> impl Iterator<Item = Self> {
        std::iter::once(Self::Number(number.is_some().into())).chain(number.map(Self::Number))
    }

    /// Appends the start of the token's encoding to `out`, and returns the rest, which may be long.
    pub(super) fn split(&self, out: &mut Vec<u8>) -> &[u8] {
        match self {
            Self::Number(number) => put_number(*number, out),
            Self::Score(score) => out.extend(score.to_le_bytes()),
            Self::Bytes(bytes) => {
                put_number(bytes.len() as u64, out);
                return bytes;
            }
            Self::Encoded(bytes) => return bytes,
        }
        &[]
    }
}

fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Reads tokens from consecutive pieces. Each method returns `None` if the input is invalid or ends too early.
pub(crate) struct TokenReader<'r, 'p> {
    pieces: &'r mut dyn Iterator<Item = Cow<'p, [u8]>>,
    piece: Cow<'p, [u8]>,
    position: usize,
}

impl<'r, 'p> TokenReader<'r, 'p> {
    pub(super) fn new(pieces: &'r mut dyn Iterator<Item = Cow<'p, [u8]>>) -> Self {
        Self { pieces, piece: Cow::Borrowed(&[]), position: 0 }
    }

    /// Consumes between one and `most` bytes.
    fn take(&mut self, most: usize) -> Option<&[u8]> {
        while self.position == self.piece.len() {
            (self.piece, self.position) = (self.pieces.next()?, 0);
        }
        let start = self.position;
        self.position += most.min(self.piece.len() - start);
        Some(&self.piece[start..self.position])
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    pub(crate) fn number(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    pub(crate) fn flag(&mut self) -> Option<bool> {
        self.byte().filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }

    pub(crate) fn score(&mut self) -> Option<f64> {
        let mut bytes = [0; size_of::<f64>()];
        for byte in &mut bytes {
            *byte = self.byte()?;
        }
        Some(f64::from_le_bytes(bytes))
    }

    /// Reads a byte string into `buffer`, which grows only as the bytes arrive.
    pub(crate) fn bytes<'b>(&mut self, buffer: &'b mut Vec<u8>) -> Option<&'b [u8]> {
        let length = usize::try_from(self.number()?).ok()?;
        buffer.clear();
        while buffer.len() < length {
            buffer.extend_from_slice(self.take(length - buffer.len())?);
        }
        Some(buffer)
    }

    /// Consumes the remaining bytes.
    pub(crate) fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        while let Some(bytes) = self.take(usize::MAX) {
            rest.extend_from_slice(bytes);
        }
        rest
    }
}
