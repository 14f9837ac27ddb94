//! A sequence of byte strings addressed by position.
//!
//! Lists and streams are stored as sequences. Sorted sets keep their sequence sorted, so a rank is a position. A short
//! sequence is packed, and becomes a tree when it outgrows that form.

mod tree;

use std::ops::Range;

use either::Either;

use super::packed::{Buffer, Packed, STRING_BYTES_MAX, STRINGS_MAX};
use tree::Tree;

/// The maximum total length of packed elements. Each change copies them.
const PACKED_BYTES_MAX: usize = 4_096;

#[derive(Clone)]
enum Form {
    Packed(Packed),
    Tree(Tree),
}

/// A sequence of byte strings, indexed from 0. A clone shares all but a few KiB.
///
/// ```
/// use mnemon_store::collection::Sequence;
///
/// let mut sequence: Sequence = [&b"a"[..], b"c"].into_iter().collect();
/// let before = sequence.clone();
/// sequence.insert(1, &[b"b"]);
/// assert_eq!(sequence.iter().collect::<Vec<_>>(), [b"a", b"b", b"c"]);
/// assert_eq!(before.get(1), Some(&b"c"[..]));
/// ```
#[derive(Clone)]
pub struct Sequence(Form);

impl Default for Sequence {
    fn default() -> Self {
        Self::unpack(Buffer::default())
    }
}

impl PartialEq for Sequence {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for Sequence {}

impl std::fmt::Debug for Sequence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a> FromIterator<&'a [u8]> for Sequence {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(elements: I) -> Self {
        let mut sequence = Self::default();
        elements.into_iter().for_each(|element| sequence.insert(sequence.len(), &[element]));
        sequence
    }
}

impl Sequence {
    #[inline]
    pub(super) fn unpack(bytes: Buffer) -> Self {
        Self(Form::Packed(Packed(bytes)))
    }

    pub(super) fn packed(&self) -> Option<&[u8]> {
        if let Form::Packed(packed) = &self.0 { Some(&packed.0) } else { None }
    }

    /// Returns the number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.len(),
            Form::Tree(tree) => tree.len(),
        }
    }

    /// Whether the sequence is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Estimates the memory used.
    #[must_use]
    pub fn memory(&self) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.0.len(),
            Form::Tree(tree) => tree.memory(),
        }
    }

    /// The element at a position. O(log n).
    #[must_use]
    pub fn get(&self, position: usize) -> Option<&[u8]> {
        match &self.0 {
            Form::Packed(packed) => packed.get(position),
            Form::Tree(tree) => tree.get(position),
        }
    }

    /// Inserts the concatenation of `parts` at `position`, or at the end if `position` is past it. O(log n).
    pub fn insert(&mut self, position: usize, parts: &[&[u8]]) {
        let position = position.min(self.len());
        let len: usize = parts.iter().map(|part| part.len()).sum();
        match &mut self.0 {
            Form::Packed(packed)
                if packed.len() < STRINGS_MAX
                    && len <= STRING_BYTES_MAX
                    && packed.bytes() + len <= PACKED_BYTES_MAX =>
            {
                packed.splice(position..position, Some(parts));
            }
            Form::Packed(packed) => {
                let mut tree: Tree = packed.iter().collect();
                tree.insert(position, parts);
                self.0 = Form::Tree(tree);
            }
            Form::Tree(tree) => tree.insert(position, parts),
        }
    }

    /// Removes the element at a position, if there is one. O(log n).
    pub fn remove(&mut self, position: usize) {
        self.remove_range(position, position.saturating_add(1));
    }

    /// Removes the elements in `from..to`. O(k log n), where k is the smaller of the number removed and the
    /// number kept.
    pub fn remove_range(&mut self, from: usize, to: usize) {
        let (from, to) = (from.min(self.len()), to.min(self.len()));
        match &mut self.0 {
            _ if from >= to => {}
            Form::Packed(packed) => packed.splice(from..to, None),
            Form::Tree(tree) => tree.remove_range(from, to),
        }
    }

    /// Returns the first position at which `holds` is false, assuming that it is true for all earlier ones.
    /// O(log n).
    pub fn partition_point(&self, mut holds: impl FnMut(&[u8]) -> bool) -> usize {
        match &self.0 {
            Form::Packed(packed) => packed.iter().take_while(|element| holds(element)).count(),
            Form::Tree(tree) => tree.search(|_| None, holds),
        }
    }

    /// Like `partition_point`, for a sorted sequence, but faster because it compares cached prefixes first.
    /// The predicate must be true for elements whose first eight bytes are below `prefix`, and false for
    /// those above it.
    pub fn partition_point_at(&self, prefix: [u8; 8], holds: impl FnMut(&[u8]) -> bool) -> usize {
        let sought = u64::from_be_bytes(prefix);
        match &self.0 {
            Form::Packed(_) => self.partition_point(holds),
            Form::Tree(tree) => tree.search(|prefix| (prefix != sought).then_some(prefix < sought), holds),
        }
    }

    /// All elements.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &[u8]> + ExactSizeIterator {
        self.range(0..usize::MAX)
    }

    /// Iterates over the elements in a range of positions. O(log n) to start, then O(1) per element.
    pub fn range(
        &self,
        positions: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = &[u8]> + ExactSizeIterator {
        let end = positions.end.min(self.len());
        let positions = positions.start.min(end)..end;
        match &self.0 {
            Form::Packed(packed) => Either::Left(packed.range(positions)),
            Form::Tree(tree) => Either::Right(tree.range(positions)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sequence_is_the_same_before_and_after_it_outgrows_the_packed_form() {
        for (len, packed_count) in
            [(0, STRINGS_MAX), (20, PACKED_BYTES_MAX / 20), (255, PACKED_BYTES_MAX / 255), (256, 0)]
        {
            let (mut sequence, mut model) = (Sequence::default(), Vec::new());
            for count in 1..=300 {
                let (position, element) = (count * 7 % (model.len() + 1), vec![count as u8; len]);
                sequence.insert(position, &[&element[..len / 2], &element[len / 2..]]);
                model.insert(position, element);
                assert_eq!(sequence.packed().is_some(), count <= packed_count, "{count} of {len} bytes");
                let (mut shorter, part) = (sequence.clone(), count / 3..count / 2 + 1);
                assert!(sequence.range(part.clone()).rev().eq(model[part.clone()].iter().rev()));
                shorter.remove_range(part.start, part.end);
                assert!(shorter.iter().eq(model[..part.start].iter().chain(&model[part.end..])));
            }
        }
    }
}
