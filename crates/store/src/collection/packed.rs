//! The elements of a small collection as one run of bytes, which a row holds in its own allocation.
//!
//! Reading such a collection allocates nothing. The first change copies its bytes, and a new row is built from the result.

use std::ops::{Deref, Range};

use crate::row::Row;

/// The maximum number of strings.
pub(super) const STRINGS_MAX: usize = 256;
/// The maximum length of a string.
pub(super) const STRING_BYTES_MAX: usize = u8::MAX as usize;
/// Most changes add less than this.
const SPARE_BYTES: usize = 128;

/// The meaning of the bytes in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packing {
    Hash = 1,
    List,
    Set,
    Integers,
    SortedSet,
}

impl Packing {
    /// The inverse of `as u8`.
    #[inline]
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        let all = [Self::Hash, Self::List, Self::Set, Self::Integers, Self::SortedSet];
        all.get(usize::from(number).checked_sub(1)?).copied()
    }
}

/// Bytes that are copied out of their row when they are first changed.
#[derive(Clone)]
pub(crate) enum Buffer {
    InRow(Row),
    Owned(Vec<u8>),
}

impl Default for Buffer {
    fn default() -> Self {
        Self::Owned(Vec::new())
    }
}

impl Deref for Buffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::InRow(row) => row.inline_value(),
            Self::Owned(bytes) => bytes,
        }
    }
}

impl Buffer {
    pub(super) fn change(&mut self, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = match std::mem::take(self) {
            Self::Owned(bytes) if !bytes.is_empty() => bytes,
            other => {
                let mut bytes = Vec::with_capacity(other.len() + SPARE_BYTES);
                bytes.extend_from_slice(&other);
                bytes
            }
        };
        change(&mut bytes);
        *self = Self::Owned(bytes);
    }
}

/// Resizes a range of `bytes` to `len`, and returns it.
pub(super) fn resize_range(bytes: &mut Vec<u8>, range: Range<usize>, len: usize) -> &mut [u8] {
    let (old_len, new_len) = (bytes.len(), bytes.len() - range.len() + len);
    bytes.resize(old_len.max(new_len), 0);
    bytes.copy_within(range.end..old_len, range.start + len);
    bytes.truncate(new_len);
    &mut bytes[range.start..][..len]
}

/// A list of short strings. The layout is their number minus one, the length of each, and their bytes. An empty list has
/// no bytes.
#[derive(Clone, Default)]
pub(crate) struct Packed(pub(super) Buffer);

fn total(lengths: &[u8]) -> usize {
    lengths.iter().map(|len| usize::from(*len)).sum()
}

impl Packed {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.0.first().map_or(0, |last| usize::from(*last) + 1)
    }

    /// The total length of the strings.
    pub(super) fn bytes(&self) -> usize {
        self.iter().data.len()
    }

    #[inline]
    pub(super) fn iter(&self) -> Strings<'_> {
        let split = self.0.split_first().map(|(last, rest)| rest.split_at(usize::from(*last) + 1));
        let (lengths, data) = split.unwrap_or_default();
        Strings { lengths, data }
    }

    /// The strings at these positions, which must exist.
    pub(super) fn range(&self, positions: Range<usize>) -> Strings<'_> {
        let Strings { lengths, data } = self.iter();
        let start = total(&lengths[..positions.start]);
        let lengths = &lengths[positions];
        Strings { lengths, data: &data[start..][..total(lengths)] }
    }

    pub(super) fn get(&self, position: usize) -> Option<&[u8]> {
        (position < self.len()).then(|| self.range(position..position + 1).data)
    }

    /// Replaces the strings at some positions with one that is the concatenation of `parts`, or with none. The caller
    /// checks the limits.
    pub(super) fn splice(&mut self, positions: Range<usize>, parts: Option<&[&[u8]]>) {
        let lengths = self.iter().lengths;
        let start = 1 + lengths.len() + total(&lengths[..positions.start]);
        let end = start + total(&lengths[positions.clone()]);
        let added = usize::from(parts.is_some());
        let count = lengths.len() - positions.len() + added;
        let len = parts.into_iter().flatten().map(|part| part.len()).sum();
        debug_assert!(count <= STRINGS_MAX && len <= STRING_BYTES_MAX);
        self.0.change(|bytes| {
            let Some(last) = count.checked_sub(1) else { return bytes.clear() };
            bytes.resize(bytes.len().max(1), 0);
            bytes[0] = last as u8;
            let mut rest = resize_range(bytes, start..end, len);
            for part in parts.into_iter().flatten() {
                let (first, others) = rest.split_at_mut(part.len());
                first.copy_from_slice(part);
                rest = others;
            }
            resize_range(bytes, 1 + positions.start..1 + positions.end, added).fill(len as u8);
        });
    }
}

/// Consecutive strings of a [`Packed`].
#[derive(Clone)]
pub(crate) struct Strings<'a> {
    lengths: &'a [u8],
    data: &'a [u8],
}

impl<'a> Iterator for Strings<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let len = self.lengths.split_off_first()?;
        self.data.split_off(..usize::from(*len))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.lengths.len(), Some(self.lengths.len()))
    }
}

impl DoubleEndedIterator for Strings<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let len = self.lengths.split_off_last()?;
        self.data.split_off(self.data.len() - usize::from(*len)..)
    }
}

impl ExactSizeIterator for Strings<'_> {}
