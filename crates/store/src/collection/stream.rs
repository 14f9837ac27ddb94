//! A stream of entries ordered by insertion time, with consumer groups, like a Redis stream.

pub(crate) mod apply;
mod entry;
mod formats;
mod group;
pub(crate) mod step;

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::Sequence;

use entry::Shapes;
pub use entry::StreamEntry;
pub use group::{Claim, Consumer, Group, Pending};

/// The ID of an entry: a timestamp and a sequence number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StreamId {
    /// Milliseconds since the epoch.
    pub ms: u64,
    /// The sequence number among entries with the same timestamp.
    pub sequence: u64,
}

impl StreamId {
    /// The smallest ID.
    pub const MIN: Self = Self { ms: 0, sequence: 0 };
    /// The largest ID.
    pub const MAX: Self = Self { ms: u64::MAX, sequence: u64::MAX };

    /// Returns the next ID, or `None` for the largest.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        match self.sequence.checked_add(1) {
            Some(sequence) => Some(Self { sequence, ..self }),
            None => Some(Self { ms: self.ms.checked_add(1)?, sequence: 0 }),
        }
    }

    /// Returns the previous ID, or `None` for the smallest.
    #[must_use]
    pub fn previous(self) -> Option<Self> {
        match self.sequence.checked_sub(1) {
            Some(sequence) => Some(Self { sequence, ..self }),
            None => Some(Self { ms: self.ms.checked_sub(1)?, sequence: u64::MAX }),
        }
    }
}

impl std::fmt::Display for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}

/// Selects the entries that a trim removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamTrim {
    /// The oldest entries, until this many remain.
    Length(u64),
    /// All entries before this ID.
    Before(StreamId),
}

/// Time-ordered entries and their consumer groups.
///
/// ```
/// use mnemon_store::collection::{Stream, StreamId};
///
/// let mut stream = Stream::default();
/// let id = StreamId { ms: 7, sequence: 0 };
/// assert!(stream.push(id, &[b"field", b"value"]) && !stream.push(id, &[]), "IDs must increase");
/// assert_eq!(stream.range(StreamId::MIN..=StreamId::MAX).next().unwrap().id(), id);
/// ```
#[derive(Clone, Default)]
pub struct Stream {
    entries: Sequence,
    shapes: Shapes,
    /// Boxed because the largest variant determines the size of every collection.
    state: Box<State>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State {
    facts: StreamMetadata,
    groups: OrdMap<Box<[u8]>, Arc<Group>>,
    /// The memory of the groups.
    group_bytes: usize,
}

impl PartialEq for Stream {
    fn eq(&self, other: &Self) -> bool {
        self.state == other.state && self.at(0..usize::MAX).eq(other.at(0..usize::MAX))
    }
}

impl Eq for Stream {}

impl std::fmt::Debug for Stream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Stream").field(&Vec::from_iter(self.at(0..usize::MAX))).field(&self.state).finish()
    }
}

/// A stream's state other than its entries and groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamMetadata {
    /// The last ID that was assigned.
    pub last: StreamId,
    /// The highest ID of a deleted entry.
    pub last_deleted: StreamId,
    /// The number of entries ever added.
    pub added: u64,
}

impl Stream {
    /// Returns the number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the stream has no entries. Such a stream still exists.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// An estimate of the bytes the stream takes.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.entries.memory() + self.state.group_bytes
    }

    /// Returns the stream's metadata.
    #[must_use]
    pub fn facts(&self) -> StreamMetadata {
        self.state.facts
    }

    /// Sets the stream's metadata.
    pub fn set_metadata(&mut self, facts: StreamMetadata) {
        self.state.facts = facts;
    }

    /// Returns the number of entries with a smaller ID. O(log n).
    #[must_use]
    pub fn place(&self, id: StreamId) -> usize {
        self.entries.partition_point(|element| self.shapes.decode(element).id() < id)
    }

    /// Returns the entry at an index. O(log n).
    #[must_use]
    pub fn nth(&self, place: usize) -> Option<StreamEntry<'_>> {
        self.entries.get(place).map(|element| self.shapes.decode(element))
    }

    /// Iterates over a range of indexes. O(log n + entries).
    pub fn at(&self, places: Range<usize>) -> impl DoubleEndedIterator<Item = StreamEntry<'_>> {
        self.entries.range(places).map(|element| self.shapes.decode(element))
    }

    /// Returns the entry with this ID. O(log n).
    #[must_use]
    pub fn get(&self, id: StreamId) -> Option<StreamEntry<'_>> {
        self.nth(self.place(id)).filter(|entry| entry.id() == id)
    }

    /// Iterates over a range of IDs. O(log n + entries).
    pub fn range(&self, ids: RangeInclusive<StreamId>) -> impl Iterator<Item = StreamEntry<'_>> {
        self.at(self.place(*ids.start())..usize::MAX).take_while(move |entry| entry.id() <= *ids.end())
    }

    /// Appends an entry. Returns `false` unless its ID is higher than all earlier IDs. O(log n).
    pub fn push(&mut self, id: StreamId, fields: &[&[u8]]) -> bool {
        let facts = &mut self.state.facts;
        if id <= facts.last {
            return false;
        }
        (facts.last, facts.added) = (id, facts.added + 1);
        self.entries.insert(usize::MAX, &[&self.shapes.encode(id, fields)]);
        true
    }

    /// Deletes an entry and returns whether it existed. O(log n).
    pub fn remove(&mut self, id: StreamId) -> bool {
        let place = self.place(id);
        let is_there = self.nth(place).is_some_and(|entry| entry.id() == id);
        if is_there {
            self.entries.remove(place);
            self.state.facts.last_deleted = self.facts().last_deleted.max(id);
        }
        is_there
    }

    /// Returns the number of entries that `trim` would delete.
    #[must_use]
    pub fn trimmed(&self, trim: StreamTrim) -> usize {
        match trim {
            StreamTrim::Length(length) => {
                self.len() - self.len().min(usize::try_from(length).unwrap_or(usize::MAX))
            }
            StreamTrim::Before(id) => self.place(id),
        }
    }

    /// Deletes old entries and returns their number. O(k log n).
    pub fn trim(&mut self, trim: StreamTrim) -> usize {
        let count = self.trimmed(trim);
        self.entries.remove_range(0, count);
        count
    }

    /// The groups by name.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.state.groups.iter().map(|(name, group)| (&**name, &**group))
    }

    /// A group.
    #[must_use]
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.state.groups.get(name).map(|group| &**group)
    }

    /// Creates or replaces a group.
    pub fn put_group(&mut self, name: &[u8], group: Group) {
        self.take_group(name);
        self.add_group(name.into(), Arc::new(group));
    }

    fn add_group(&mut self, name: Box<[u8]>, group: Arc<Group>) {
        self.state.group_bytes += name.len() + group.memory();
        self.state.groups.insert(name, group);
    }

    fn take_group(&mut self, name: &[u8]) -> Option<(Box<[u8]>, Arc<Group>)> {
        let (name, group) = self.state.groups.remove_with_key(name)?;
        self.state.group_bytes -= name.len() + group.memory();
        Some((name, group))
    }

    /// Removes a group and returns whether it existed.
    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        self.take_group(name).is_some()
    }

    /// Modifies a group with read access to the entries. Returns `None` if the group does not exist.
    pub(crate) fn change_group<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Group, &Self) -> R,
    ) -> Option<R> {
        let (name, mut group) = self.take_group(name)?;
        let result = change(Arc::make_mut(&mut group), self);
        self.add_group(name, group);
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(ms: u64, sequence: u64) -> StreamId {
        StreamId { ms, sequence }
    }

    #[test]
    fn entries_are_found_by_id() {
        let mut stream = Stream::default();
        for number in 1..3_000_u64 {
            let value = number.to_string();
            assert!(stream.push(id(number / 10, number % 10), &[b"n", value.as_bytes(), b"", b"x"]));
        }
        assert!(!stream.push(id(299, 9), &[]));
        let found: Vec<_> = stream.range(id(5, 3)..=id(5, 5)).map(|entry| entry.id()).collect();
        assert_eq!(found, [id(5, 3), id(5, 4), id(5, 5)]);
        assert_eq!(stream.get(id(7, 7)).unwrap().fields().collect::<Vec<_>>(), [&b"n"[..], b"77", b"", b"x"]);
        assert!(stream.remove(id(7, 7)) && !stream.remove(id(7, 7)) && stream.get(id(7, 7)).is_none());
        assert_eq!(stream.trim(StreamTrim::Before(id(100, 0))), 998);
        assert_eq!(stream.trim(StreamTrim::Length(10)), 1_990);
        assert_eq!(stream.facts(), StreamMetadata { last: id(299, 9), last_deleted: id(7, 7), added: 2_999 });
        assert_eq!(stream.range(StreamId::MIN..=StreamId::MAX).next().unwrap().id(), id(299, 0));
    }

    #[test]
    fn next_and_previous_ids_carry_over() {
        assert_eq!(id(1, u64::MAX).next(), Some(id(2, 0)));
        assert_eq!(id(2, 0).previous(), Some(id(1, u64::MAX)));
        assert_eq!((StreamId::MAX.next(), StreamId::MIN.previous()), (None, None));
    }
}
