//! The version byte, and zlib-compressed terms from `term_to_binary(_, [compressed])`.

use std::borrow::Cow;

use flate2::{Decompress, FlushDecompress, Status};

use crate::error::{Error, Result};
use crate::{Limits, VERSION, tag};

/// The header before the zlib stream: the tag and the 4-byte uncompressed length.
const HEAD_BYTES: usize = 5;

/// The initial size of the decompression buffer.
const INITIAL_BUFFER_BYTES: usize = 4 << 10;

/// An uncompressed term without its version byte.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unpacked<'a> {
    /// The input for a [`Reader`](crate::Reader).
    pub body: Cow<'a, [u8]>,
    /// The bytes after a compressed term. `None` for an uncompressed term, whose end is known only after
    /// reading it; any following bytes are then part of `body`.
    pub rest: Option<&'a [u8]>,
}

/// Strips the version byte, and decompresses the term if it is compressed.
///
/// # Errors
/// [`Error::Version`], [`Error::Truncated`], [`Error::TooLarge`], or [`Error::Malformed`] if the zlib stream
/// is invalid.
pub fn unpack(bytes: &[u8], limits: Limits) -> Result<Unpacked<'_>> {
    let (&version, body) = bytes.split_first().ok_or(Error::Truncated { offset: 0 })?;
    if version != VERSION {
        return Err(Error::Version { found: version });
    }
    if body.first() != Some(&tag::COMPRESSED) {
        return Ok(Unpacked { body: Cow::Borrowed(body), rest: None });
    }
    let (head, stream) = body.split_first_chunk().ok_or(Error::Truncated { offset: body.len() })?;
    let [_, length @ ..]: &[u8; HEAD_BYTES] = head;
    let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
    if length > limits.bytes {
        return Err(Error::TooLarge { what: "bytes", limit: limits.bytes });
    }
    let (inflated, rest) = inflate(stream, length)?;
    Ok(Unpacked { body: Cow::Owned(inflated), rest: Some(rest) })
}

/// Decompresses the zlib stream at the start of `stream` to exactly `length` bytes. The buffer grows with the
/// actual output, not with the claimed length.
fn inflate(stream: &[u8], length: usize) -> Result<(Vec<u8>, &[u8])> {
    let malformed = |reason| Error::Malformed { offset: 0, reason };
    let mut inflater = Decompress::new(true);
    let (mut inflated, mut rest) = (Vec::new(), stream);
    loop {
        if inflated.len() == inflated.capacity() {
            // Allow one extra byte, to detect output longer than the declared length.
            let missing = length.saturating_add(1) - inflated.len();
            inflated.reserve_exact(missing.min(inflated.len().max(INITIAL_BUFFER_BYTES)));
        }
        let (read, written) = (inflater.total_in(), inflated.len());
        let status = inflater
            .decompress_vec(rest, &mut inflated, FlushDecompress::None)
            .map_err(|_| malformed("a compressed term is not a valid zlib stream"))?;
        let read = usize::try_from(inflater.total_in() - read).unwrap_or(usize::MAX);
        rest = rest.get(read..).unwrap_or_default();
        if inflated.len() > length || status == Status::StreamEnd && inflated.len() < length {
            return Err(malformed("a compressed term does not have its declared length"));
        }
        if status == Status::StreamEnd {
            return Ok((inflated, rest));
        }
        if read == 0 && inflated.len() == written {
            return Err(Error::Truncated { offset: HEAD_BYTES + stream.len() });
        }
    }
}
