//! A list of elements in insertion order, like a Redis list.

pub(crate) mod apply;
mod formats;
pub(crate) mod step;

use std::fmt;
use std::ops::Range;

use either::Either;
use serde::{Deserialize, Serialize};

use super::Sequence;

/// An end of a list, or of a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    /// The head of a list; the lowest score.
    First,
    /// The tail of a list; the highest score.
    Last,
}

/// Elements in insertion order.
///
/// ```
/// use mnemon_store::collection::{End, List};
///
/// let mut list = List::default();
/// list.push(End::Last, b"b");
/// list.push(End::First, b"a");
/// assert_eq!(list.iter().collect::<Vec<_>>(), [b"a", b"b"]);
/// assert_eq!(list.get(-1), Some(&b"b"[..]), "negative positions count from the end");
/// ```
#[derive(Clone, Default)]
pub struct List {
    pub(super) elements: Sequence,
}

impl fmt::Debug for List {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("List").field(&self.elements).finish()
    }
}

impl PartialEq for List {
    fn eq(&self, other: &Self) -> bool {
        self.elements == other.elements
    }
}

impl Eq for List {}

/// Converts the inclusive range `start..=stop` to indexes. Negative positions count from the end.
#[must_use]
pub fn positions(len: usize, start: i64, stop: i64) -> Range<usize> {
    let end = i64::try_from(len).unwrap_or(i64::MAX);
    let absolute = |position: i64| if position < 0 { end.saturating_add(position) } else { position };
    let from = usize::try_from(absolute(start).max(0)).unwrap_or(usize::MAX);
    let to = usize::try_from(absolute(stop).saturating_add(1).clamp(0, end)).unwrap_or(len);
    if from < to { from..to } else { 0..0 }
}

impl List {
    /// Returns the number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Whether the list is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.elements.is_empty()
    }

    /// An estimate of the bytes the list takes.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.elements.memory()
    }

    /// Converts a position, which may be negative, to an index. Returns `None` if it is out of range.
    fn place(&self, position: i64) -> Option<usize> {
        let len = i64::try_from(self.len()).unwrap_or(i64::MAX);
        let place = if position < 0 { len + position } else { position };
        usize::try_from(place).ok().filter(|place| *place < self.len())
    }

    /// The element at a position. O(log n).
    #[must_use]
    pub fn get(&self, position: i64) -> Option<&[u8]> {
        self.elements.get(self.place(position)?)
    }

    /// All elements.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &[u8]> + ExactSizeIterator {
        self.elements.iter()
    }

    /// Iterates over a range of positions. O(log n + elements).
    pub fn range(
        &self,
        positions: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = &[u8]> + ExactSizeIterator {
        self.elements.range(positions)
    }

    /// The positions at which an element occurs among the `most` elements at one end, starting from that end.
    pub fn find(&self, end: End, most: usize, element: &[u8]) -> impl Iterator<Item = usize> {
        let all = self.iter().enumerate();
        let from_end = if end == End::First { Either::Left(all) } else { Either::Right(all.rev()) };
        from_end.take(most).filter(move |(_, present)| *present == element).map(|(place, _)| place)
    }

    /// Adds an element at an end. O(log n).
    pub fn push(&mut self, end: End, element: &[u8]) {
        let place = if end == End::First { 0 } else { self.len() };
        self.elements.insert(place, &[element]);
    }

    /// Removes and returns the element at an end. O(log n).
    pub fn pop(&mut self, end: End) -> Option<Box<[u8]>> {
        let place = if end == End::First { 0 } else { self.len().checked_sub(1)? };
        let element = self.elements.get(place)?.into();
        self.elements.remove(place);
        Some(element)
    }

    /// Replaces the element at a position. Returns `false` if there is none. O(log n).
    pub fn set(&mut self, position: i64, element: &[u8]) -> bool {
        let Some(place) = self.place(position) else { return false };
        self.elements.remove(place);
        self.elements.insert(place, &[element]);
        true
    }

    /// Inserts an element at a position. O(log n).
    pub(crate) fn insert(&mut self, place: usize, element: &[u8]) {
        self.elements.insert(place, &[element]);
    }

    /// The ascending positions of the elements that equal `element`: the first `count` if it is positive, the last
    /// `-count` if it is negative, or all if it is 0.
    pub(crate) fn occurrences(&self, count: i64, element: &[u8]) -> Vec<usize> {
        let wanted =
            usize::try_from(count.unsigned_abs()).ok().filter(|count| *count > 0).unwrap_or(usize::MAX);
        let end = if count < 0 { End::Last } else { End::First };
        let mut places = Vec::from_iter(self.find(end, usize::MAX, element).take(wanted));
        places.sort_unstable();
        places
    }

    /// Removes the elements at ascending positions.
    pub(crate) fn remove(&mut self, places: &[usize]) {
        if places.len() > 64 && places.len() > self.len() / 16 {
            let mut gone = places.iter().copied().peekable();
            let stays = |(place, _): &(usize, &[u8])| gone.next_if_eq(place).is_none();
            self.elements =
                self.elements.iter().enumerate().filter(stays).map(|(_, element)| element).collect();
        } else {
            for place in places.iter().rev() {
                self.elements.remove(*place);
            }
        }
    }

    /// Keeps only the elements from `start` to `stop`, as interpreted by [`positions`].
    pub fn trim(&mut self, start: i64, stop: i64) {
        let stay = positions(self.len(), start, stop);
        self.elements.remove_range(stay.end, self.len());
        self.elements.remove_range(0, stay.start);
    }
}

impl<'a> FromIterator<&'a [u8]> for List {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(elements: I) -> Self {
        Self { elements: elements.into_iter().collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> List {
        text.split_whitespace().map(str::as_bytes).collect()
    }

    #[test]
    fn positions_count_from_either_end() {
        for ((start, stop), expected) in [
            ((0, -1), 0..5),
            ((1, 2), 1..3),
            ((-2, -1), 3..5),
            ((-9, 1), 0..2),
            ((3, 99), 3..5),
            ((5, 9), 0..0),
            ((3, 2), 0..0),
            ((0, -6), 0..0),
            ((i64::MIN, i64::MAX), 0..5),
            ((i64::MAX, i64::MIN), 0..0),
        ] {
            assert_eq!(positions(5, start, stop), expected, "{start} {stop}");
        }
    }

    #[test]
    fn remove_starts_from_the_requested_end() {
        for (count, rest) in [(2, "b b a"), (-2, "a b b"), (0, "b b"), (9, "b b"), (-1, "a b a b")] {
            let mut changed = list("a b a b a");
            changed.remove(&changed.occurrences(count, b"a"));
            assert_eq!(changed, list(rest), "{count}");
        }
        let mut long: List = (0..10_000).map(|at| if at % 2 == 0 { &b"x"[..] } else { b"y" }).collect();
        long.remove(&long.occurrences(-4_000, b"x"));
        assert_eq!((long.len(), long.get(1_999), long.get(2_001)), (6_000, Some(&b"y"[..]), Some(&b"y"[..])));
        assert_eq!(long.get(1_998), Some(&b"x"[..]));
    }

    #[test]
    fn trimming_keeps_what_is_between() {
        let mut changed = list("a b c d");
        changed.trim(1, -2);
        assert_eq!(changed, list("b c"));
        changed.trim(5, 9);
        assert!(changed.is_empty());
    }
}
