//! Redis's compact encodings of small collections: listpacks, ziplists, intsets and zipmaps.

use std::borrow::Cow;

use crate::error::{RdbError, Result};
use crate::input::Input as _;

/// An element of a listpack or ziplist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Element<'a> {
    Int(i64),
    Bytes(&'a [u8]),
}

impl<'a> Element<'a> {
    pub(crate) fn bytes(self) -> Cow<'a, [u8]> {
        match self {
            Self::Int(number) => number.to_string().into_bytes().into(),
            Self::Bytes(bytes) => bytes.into(),
        }
    }

    /// Returns the element as an integer, parsing it if it is text.
    pub(crate) fn number(self) -> Result<i64> {
        match self {
            Self::Int(number) => Ok(number),
            Self::Bytes(bytes) => std::str::from_utf8(bytes)
                .ok()
                .and_then(|text| text.parse().ok())
                .ok_or(RdbError::Damaged("expected a number, found a string")),
        }
    }
}

/// Sign-extends the lowest bits of a number.
fn signed(number: u64, bits: u32) -> i64 {
    (number << (64 - bits)).cast_signed() >> (64 - bits)
}

/// A little-endian integer of up to eight bytes.
fn int(bytes: &[u8]) -> i64 {
    let number = bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte));
    signed(number, 8 * u32::try_from(bytes.len()).unwrap_or(8))
}

/// The elements of a listpack.
pub(crate) fn listpack(pack: &[u8]) -> Elements<'_> {
    Elements { rest: pack.get(6..).unwrap_or_default(), next: next_of_listpack }
}

/// The elements of a ziplist.
pub(crate) fn ziplist(list: &[u8]) -> Elements<'_> {
    Elements { rest: list.get(10..).unwrap_or_default(), next: next_of_ziplist }
}

/// An element and the remaining bytes.
type Next<'a> = Result<(Element<'a>, &'a [u8])>;

/// An iterator over elements. A malformed element yields an error and ends the iteration.
pub(crate) struct Elements<'a> {
    rest: &'a [u8],
    next: fn(&'a [u8]) -> Next<'a>,
}

impl<'a> Iterator for Elements<'a> {
    type Item = Result<Element<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        if let [0xff] = self.rest {
            return None;
        }
        let next = (self.next)(self.rest);
        // End the iteration after an error.
        self.rest = next.as_ref().map_or(&[0xff], |(_, rest)| rest);
        Some(next.map(|(element, _)| element))
    }
}

fn part(bytes: &[u8], count: usize) -> Result<(&[u8], &[u8])> {
    bytes.split_at_checked(count).ok_or(RdbError::Damaged("an element extends past the end of the data"))
}

fn next_of_listpack(all: &[u8]) -> Next<'_> {
    let mut rest = all;
    let first = rest.byte()?;
    let (head, is_text, length) = match first {
        0..=0x7f => (1, false, 0),
        0x80..=0xbf => (1, true, usize::from(first & 0x3f)),
        0xc0..=0xdf => (1, false, 1),
        0xe0..=0xef => (2, true, usize::from(first & 0x0f) << 8 | usize::from(rest.byte()?)),
        0xf0 => (5, true, u32::from_le_bytes(rest.array()?) as usize),
        0xf1..=0xf3 => (1, false, usize::from(first - 0xef)),
        0xf4 => (1, false, 8),
        _ => return Err(RdbError::Damaged("a listpack element has an unknown encoding")),
    };
    let (own, behind) = part(rest, length)?;
    let element = match first {
        _ if is_text => Element::Bytes(own),
        0..=0x7f => Element::Int(first.into()),
        0xc0..=0xdf => {
            let low = own.first().copied().unwrap_or_default();
            Element::Int(signed(u64::from(first & 0x1f) << 8 | u64::from(low), 13))
        }
        _ => Element::Int(int(own)),
    };
    // Each element is followed by its length, for backward traversal.
    let back = backlen_size(head + length);
    Ok((element, part(behind, back)?.1))
}

/// Returns the size of the length field (backlen) that follows a listpack element.
pub(crate) fn backlen_size(length: usize) -> usize {
    match length {
        0..128 => 1,
        // These limits match Redis's, which are one lower than the encoding would allow.
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    }
}

fn next_of_ziplist(all: &[u8]) -> Next<'_> {
    let mut rest = all;
    if rest.byte()? == 0xfe {
        rest.array::<4>()?;
    }
    let first = rest.byte()?;
    let (is_text, length) = match first {
        0..=0x3f => (true, usize::from(first)),
        0x40..=0x7f => (true, usize::from(first & 0x3f) << 8 | usize::from(rest.byte()?)),
        0x80 => (true, u32::from_be_bytes(rest.array()?) as usize),
        0xc0 => (false, 2),
        0xd0 => (false, 4),
        0xe0 => (false, 8),
        0xf0 => (false, 3),
        0xfe => (false, 1),
        0xf1..=0xfd => return Ok((Element::Int(i64::from(first & 0x0f) - 1), rest)),
        _ => return Err(RdbError::Damaged("a ziplist element has an unknown encoding")),
    };
    let (own, behind) = part(rest, length)?;
    Ok((if is_text { Element::Bytes(own) } else { Element::Int(int(own)) }, behind))
}

/// Returns the members of an intset.
pub(crate) fn intset(mut set: &[u8]) -> Result<impl Iterator<Item = i64>> {
    let width = u32::from_le_bytes(set.array()?) as usize;
    let count = u32::from_le_bytes(set.array()?) as usize;
    if !matches!(width, 2 | 4 | 8) || set.len() != count.saturating_mul(width) {
        return Err(RdbError::Damaged("an intset has the wrong length"));
    }
    Ok(set.chunks(width).map(int))
}

/// Returns the fields and values of a zipmap, the encoding of small hashes before Redis 2.6.
pub(crate) fn zipmap(mut map: &[u8]) -> Result<Vec<(&[u8], &[u8])>> {
    map.byte()?;
    let mut pairs = Vec::new();
    while let Some(length) = zipmap_length(&mut map)? {
        let (field, behind) = part(map, length)?;
        map = behind;
        let length = zipmap_length(&mut map)?.ok_or(RdbError::Damaged("a hash field has no value"))?;
        let free = map.byte()?;
        let (value, behind) = part(map, length)?;
        map = part(behind, free.into())?.1;
        pairs.push((field, value));
    }
    Ok(pairs)
}

/// Reads a zipmap length. Returns `None` at the end marker.
fn zipmap_length(map: &mut &[u8]) -> Result<Option<usize>> {
    Ok(match map.byte()? {
        0xff => None,
        0xfe => Some(u32::from_le_bytes(map.array()?) as usize),
        length => Some(length.into()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zipmap_is_read() {
        let map = b"\x02\x03foo\x03\x00bar\x05hello\x05\x02world..\xff";
        assert_eq!(zipmap(map).unwrap(), [(&b"foo"[..], &b"bar"[..]), (b"hello", b"world")]);
        assert!(zipmap(&map[..12]).is_err());
    }

    #[test]
    fn numbers_keep_their_signs() {
        assert_eq!((int(&[0xff]), int(&[0, 0x80]), int(&[0xff, 0xff, 0x7f])), (-1, -32_768, 8_388_607));
        assert_eq!(int(&i64::MIN.to_le_bytes()), i64::MIN);
    }
}
