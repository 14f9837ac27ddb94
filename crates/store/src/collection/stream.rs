//! A stream of entries ordered by insertion time, with consumer groups, like a Redis stream.

pub(crate) mod apply;
mod formats;
mod group;
pub(crate) mod step;

use std::ops::RangeInclusive;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::Sequence;

pub use group::{Claim, Group, Pending};

const ID: usize = 16;
const LENGTH: usize = 4;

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

    fn bytes(self) -> [u8; ID] {
        (u128::from(self.ms) << 64 | u128::from(self.sequence)).to_be_bytes()
    }

    fn of(bytes: [u8; ID]) -> Self {
        let both = u128::from_be_bytes(bytes);
        Self { ms: (both >> 64) as u64, sequence: both as u64 }
    }
}

impl std::fmt::Display for StreamId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}

/// An entry: its ID, and fields with their values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct StreamEntry<'s> {
    id: StreamId,
    fields: &'s [u8],
}

impl<'s> StreamEntry<'s> {
    fn of(element: &'s [u8]) -> Self {
        let (id, fields) =
            element.split_first_chunk().map_or(([0; ID], &[][..]), |(id, fields)| (*id, fields));
        Self { id: StreamId::of(id), fields }
    }

    /// Returns the entry's ID.
    #[must_use]
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// Iterates over alternating fields and values.
    pub fn fields(&self) -> impl Iterator<Item = &'s [u8]> + use<'s> {
        let mut rest = self.fields;
        std::iter::from_fn(move || {
            let (len, behind) = rest.split_first_chunk::<LENGTH>()?;
            let (field, behind) = behind.split_at_checked(u32::from_le_bytes(*len) as usize)?;
            rest = behind;
            Some(field)
        })
    }
}

impl std::fmt::Debug for StreamEntry<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("StreamEntry").field(&self.id).field(&self.fields().collect::<Vec<_>>()).finish()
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    entries: Sequence,
    last: StreamId,
    last_deleted: StreamId,
    added: u64,
    /// Boxed because `Stream` is the largest variant and so determines the size of every collection.
    groups: Box<OrdMap<Box<[u8]>, Arc<Group>>>,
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
        let groups = self.groups.iter().map(|(name, group)| name.len() + group.memory());
        self.entries.memory() + groups.sum::<usize>()
    }

    /// Returns the stream's metadata.
    #[must_use]
    pub fn facts(&self) -> StreamMetadata {
        StreamMetadata { last: self.last, last_deleted: self.last_deleted, added: self.added }
    }

    /// Sets the stream's metadata.
    pub fn set_metadata(&mut self, facts: StreamMetadata) {
        (self.last, self.last_deleted, self.added) = (facts.last, facts.last_deleted, facts.added);
    }

    /// Returns the number of entries with a smaller ID. O(log n).
    #[must_use]
    pub fn place(&self, id: StreamId) -> usize {
        let id = id.bytes();
        self.entries.partition_point(|element| element.get(..ID).unwrap_or_default() < &id[..])
    }

    /// Returns the entry at an index. O(log n).
    #[must_use]
    pub fn nth(&self, place: usize) -> Option<StreamEntry<'_>> {
        self.entries.get(place).map(StreamEntry::of)
    }

    /// Returns the entry with this ID. O(log n).
    #[must_use]
    pub fn get(&self, id: StreamId) -> Option<StreamEntry<'_>> {
        self.nth(self.place(id)).filter(|entry| entry.id == id)
    }

    /// Iterates over a range of IDs. O(log n + entries).
    pub fn range(&self, ids: RangeInclusive<StreamId>) -> impl Iterator<Item = StreamEntry<'_>> {
        let entries = self.entries.iter_from(self.place(*ids.start())).map(StreamEntry::of);
        entries.take_while(move |entry| entry.id <= *ids.end())
    }

    /// Appends an entry. Returns `false` unless its ID is higher than all earlier IDs. O(log n).
    pub fn push(&mut self, id: StreamId, fields: &[&[u8]]) -> bool {
        if id <= self.last {
            return false;
        }
        let lengths: Vec<[u8; LENGTH]> =
            fields.iter().map(|field| u32::try_from(field.len()).unwrap_or(u32::MAX).to_le_bytes()).collect();
        let id_bytes = id.bytes();
        let mut parts: Vec<&[u8]> = vec![&id_bytes];
        parts.extend(lengths.iter().zip(fields).flat_map(|(len, field)| [&len[..], field]));
        self.entries.insert(self.len(), &parts);
        (self.last, self.added) = (id, self.added + 1);
        true
    }

    /// Deletes an entry and returns whether it existed. O(log n).
    pub fn remove(&mut self, id: StreamId) -> bool {
        let place = self.place(id);
        let is_there = self.nth(place).is_some_and(|entry| entry.id == id);
        if is_there {
            self.entries.remove(place);
            self.last_deleted = self.last_deleted.max(id);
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
    pub fn groups(&self) -> impl Iterator<Item = (&[u8], &Group)> {
        self.groups.iter().map(|(name, group)| (&**name, &**group))
    }

    /// A group.
    #[must_use]
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name).map(|group| &**group)
    }

    /// Creates or replaces a group.
    pub fn put_group(&mut self, name: &[u8], group: Group) {
        self.groups.insert(name.into(), Arc::new(group));
    }

    /// Removes a group and returns whether it existed.
    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        self.groups.remove(name).is_some()
    }

    /// Modifies a group with read access to the entries. Returns `None` if the group does not exist.
    pub(crate) fn change_group<R>(
        &mut self,
        name: &[u8],
        change: impl FnOnce(&mut Group, &Self) -> R,
    ) -> Option<R> {
        let (name, mut group) = self.groups.remove_with_key(name)?;
        let result = change(Arc::make_mut(&mut group), self);
        self.groups.insert(name, group);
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
