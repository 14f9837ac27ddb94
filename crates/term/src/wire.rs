//! Record bytes: the format in which records are stored, logged and sent.
//!
//! # Format, version 1
//!
//! The bytes contain no version. Their container (a log segment, a snapshot or a frame) records the
//! [`FORMAT_VERSION`]. A record is its arity in one byte (1 to 255; 0 is reserved for a longer header)
//! followed by exactly that many terms. A term starts with a tag:
//!
//! | tag | term | after the tag |
//! |---|---|---|
//! | `00`–`3F` | integer 0 to 63 | nothing |
//! | `40`–`7F` | binary of 0 to 63 bytes | the bytes |
//! | `80`–`9F` | atom of 0 to 31 bytes | the name |
//! | `A0`–`A7` | integer of 1 to 8 bytes | two's complement, little-endian, minimal length |
//! | `A8` | float | 8 bytes, IEEE 754, little-endian; finite, never -0.0 |
//! | `A9` | atom of more than 31 bytes | length in 2 bytes, the name |
//! | `AA` | binary of 64 to 255 bytes | length in 1 byte, the bytes |
//! | `AB` | binary of more than 255 bytes | length in 4 bytes, the bytes |
//! | `AC` `AD` `AE` | tuple, list, map with a body of at most 255 bytes | length of the body in 1 byte, count in 1 byte, body |
//! | `AF` `B0` `B1` | tuple, list, map with a longer body | length of the body in 4 bytes, count in 4 bytes, body |
//!
//! Lengths and counts are little-endian. The body of a tuple or list is its elements. The body of a map is
//! alternating keys and values, with keys strictly ascending in map-key order (Erlang's order with every
//! integer before every float), and its count is the number of pairs. Tags from `B2` up are reserved for
//! future types.
//!
//! The format is canonical: one sequence of terms has one encoding, so equal bytes are equal records.
//! Containers nest at most [`MAX_DEPTH`] levels. A term is skipped in constant time.
//!
//! This module reads and skips single terms. `encoder` writes them, and `validate` checks untrusted bytes.

pub(crate) mod encoder;
pub(crate) mod validate;

use crate::view::{MapRef, SeqRef, TermRef};

/// The version of the record format this crate reads and writes.
pub const FORMAT_VERSION: u8 = 1;

/// The deepest nesting of tuples, lists and maps in one term.
pub const MAX_DEPTH: usize = 128;

/// The most attributes a record can have.
pub const MAX_ARITY: usize = 255;

pub(crate) const BINARY_SHORT: u8 = 0x40;
pub(crate) const ATOM_SHORT: u8 = 0x80;
pub(crate) const INT: u8 = 0xA0;
pub(crate) const FLOAT: u8 = 0xA8;
pub(crate) const ATOM: u8 = 0xA9;
pub(crate) const BINARY_8: u8 = 0xAA;
pub(crate) const BINARY_32: u8 = 0xAB;
pub(crate) const TUPLE_8: u8 = 0xAC;
pub(crate) const LIST_8: u8 = 0xAD;
pub(crate) const MAP_8: u8 = 0xAE;
pub(crate) const TUPLE_32: u8 = 0xAF;
pub(crate) const MAP_32: u8 = 0xB1;
/// The offset from a short container's tag to the corresponding long tag.
pub(crate) const LONG: u8 = TUPLE_32 - TUPLE_8;

/// A term's header, which locates its content.
struct Head {
    /// Bytes before the content.
    skip: usize,
    /// Bytes of the content.
    len: usize,
}

/// Reads the header of the term at the start of `bytes`. Returns `None` if it is truncated or the tag is
/// unknown.
#[inline]
fn head(bytes: &[u8]) -> Option<Head> {
    let &tag = bytes.first()?;
    let (skip, len) = match tag {
        0x00..BINARY_SHORT => (1, 0),
        BINARY_SHORT..ATOM_SHORT => (1, usize::from(tag & 0x3F)),
        ATOM_SHORT..INT => (1, usize::from(tag & 0x1F)),
        INT..FLOAT => (1, usize::from(tag - INT) + 1),
        FLOAT => (1, 8),
        ATOM => (3, usize::from(u16::from_le_bytes(*bytes.get(1..)?.first_chunk()?))),
        BINARY_8 => (2, usize::from(*bytes.get(1)?)),
        BINARY_32 => (5, length(bytes, 1)?),
        TUPLE_8..=MAP_8 => (3, usize::from(*bytes.get(1)?)),
        TUPLE_32..=MAP_32 => (9, length(bytes, 1)?),
        _ => return None,
    };
    Some(Head { skip, len })
}

/// The 4-byte length at `at`.
fn length(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?)).ok()
}

/// Returns the encoded length of the term at the start of `bytes`, without examining its content. O(1).
#[inline]
pub(crate) fn span(bytes: &[u8]) -> Option<usize> {
    let Head { skip, len } = head(bytes)?;
    skip.checked_add(len).filter(|&end| end <= bytes.len())
}

/// Splits consecutive terms without decoding them. Stops at a malformed one.
#[inline]
pub(crate) fn split(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || bytes.split_off(..span(bytes)?))
}

/// The encoded elements of a container.
pub(crate) enum Body<'a> {
    Sequence(&'a [u8]),
    Map(&'a [u8]),
}

/// The body of one encoded term, or `None` if it is not a container.
#[inline]
pub(crate) fn body(term: &[u8]) -> Option<Body<'_>> {
    match *term.first()? {
        ..TUPLE_8 => None,
        MAP_8 | MAP_32 => term.get(head(term)?.skip..).map(Body::Map),
        _ => term.get(head(term)?.skip..).map(Body::Sequence),
    }
}

/// Reads the term at the start of `bytes` and returns it with its length. `depth` is the number of enclosing
/// containers; a container at [`MAX_DEPTH`] is malformed. O(1), except for the UTF-8 check of an atom.
#[inline(always)]
pub(crate) fn read(bytes: &[u8], depth: u8) -> Option<(TermRef<'_>, usize)> {
    let &tag = bytes.first()?;
    // The common cases are inlined, so that the caller receives the term in registers.
    match tag {
        ..BINARY_SHORT => Some((TermRef::Int(i64::from(tag)), 1)),
        BINARY_SHORT..ATOM_SHORT => {
            let end = 1 + usize::from(tag & 0x3F);
            Some((TermRef::Binary(bytes.get(1..end)?), end))
        }
        INT..FLOAT => {
            let end = 2 + usize::from(tag - INT);
            Some((TermRef::Int(int(bytes.get(1..end)?)?), end))
        }
        _ => read_other(tag, bytes, depth),
    }
}

fn read_other(tag: u8, bytes: &[u8], depth: u8) -> Option<(TermRef<'_>, usize)> {
    let Head { skip, len } = head(bytes)?;
    let end = skip.checked_add(len)?;
    let content = bytes.get(skip..end)?;
    let term = match tag {
        BINARY_8 | BINARY_32 => TermRef::Binary(content),
        ATOM_SHORT..INT | ATOM => TermRef::Atom(std::str::from_utf8(content).ok()?),
        FLOAT => {
            let value = f64::from_le_bytes(*content.first_chunk()?);
            TermRef::Float(value.is_finite().then_some(value)?)
        }
        _ => return Some((container(bytes, content, depth)?, end)),
    };
    Some((term, end))
}

/// Reads a tuple, list or map. A count larger than the body can hold is malformed, so counts are safe to use
/// as capacities.
fn container<'a>(bytes: &'a [u8], body: &'a [u8], depth: u8) -> Option<TermRef<'a>> {
    let &tag = bytes.first()?;
    if usize::from(depth) >= MAX_DEPTH {
        return None;
    }
    let (kind, count) = match tag {
        TUPLE_8..=MAP_8 => (tag, usize::from(*bytes.get(2)?)),
        _ => (tag.checked_sub(LONG)?, length(bytes, 5)?),
    };
    let depth = depth + 1;
    match kind {
        TUPLE_8 if count <= body.len() => Some(TermRef::Tuple(SeqRef::encoded(body, count, depth))),
        LIST_8 if count <= body.len() => Some(TermRef::List(SeqRef::encoded(body, count, depth))),
        MAP_8 if count <= body.len() / 2 => Some(TermRef::Map(MapRef::encoded(body, count, depth))),
        _ => None,
    }
}

/// Sign-extends 1 to 8 little-endian bytes.
#[inline]
fn int(content: &[u8]) -> Option<i64> {
    let unused = 64 - 8 * u32::try_from(content.len()).ok().filter(|len| (1..=8).contains(len))?;
    // Read byte by byte, because a variable-length copy compiles to a function call.
    let value = content.iter().rev().fold(0, |value, &byte| value << 8 | u64::from(byte));
    Some((value << unused).cast_signed() >> unused)
}
