//! A stream: entries by the time at which they were added, and groups of consumers that share them, as Redis's streams.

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

/// The name of an entry: a time and a number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct StreamId {
    /// Milliseconds since the epoch.
    pub ms: u64,
    /// The place among the entries of that time.
    pub sequence: u64,
}

impl StreamId {
    /// Before all entries.
    pub const MIN: Self = Self { ms: 0, sequence: 0 };
    /// Behind all entries.
    pub const MAX: Self = Self { ms: u64::MAX, sequence: u64::MAX };

    /// The next one; `None` at the end.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        match self.sequence.checked_add(1) {
            Some(sequence) => Some(Self { sequence, ..self }),
            None => Some(Self { ms: self.ms.checked_add(1)?, sequence: 0 }),
        }
    }

    /// The one before; `None` at the beginning.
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

/// An entry: its name, and fields with their values.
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

    /// Its name.
    #[must_use]
    pub fn id(&self) -> StreamId {
        self.id
    }

    /// Its fields, each with its value behind it.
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

/// Which entries go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamTrim {
    /// The oldest, until so many are left.
    Length(u64),
    /// Those before this one.
    Before(StreamId),
}

/// Entries by time, and groups of consumers.
///
/// ```
/// use mnemon_store::collection::{Stream, StreamId};
///
/// let mut stream = Stream::default();
/// let id = StreamId { ms: 7, sequence: 0 };
/// assert!(stream.push(id, &[b"field", b"value"]) && !stream.push(id, &[]), "names only rise");
/// assert_eq!(stream.range(StreamId::MIN..=StreamId::MAX).next().unwrap().id(), id);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    entries: Sequence,
    last: StreamId,
    last_deleted: StreamId,
    added: u64,
    /// Boxed: a stream is the largest type, and every collection takes as much room as that.
    groups: Box<OrdMap<Box<[u8]>, Arc<Group>>>,
}

/// What a stream knows beside its entries and groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamMetadata {
    /// The last name that an entry has had.
    pub last: StreamId,
    /// The highest name of an entry that was deleted.
    pub last_deleted: StreamId,
    /// How many entries there have been.
    pub added: u64,
}

impl Stream {
    /// How many entries there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no entry. Such a stream is there still.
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

    /// What is known beside entries and groups.
    #[must_use]
    pub fn facts(&self) -> StreamMetadata {
        StreamMetadata { last: self.last, last_deleted: self.last_deleted, added: self.added }
    }

    /// Sets what is known beside entries and groups.
    pub fn set_metadata(&mut self, facts: StreamMetadata) {
        (self.last, self.last_deleted, self.added) = (facts.last, facts.last_deleted, facts.added);
    }

    /// How many entries stand before one of this name. O(log n).
    #[must_use]
    pub fn place(&self, id: StreamId) -> usize {
        let id = id.bytes();
        self.entries.partition_point(|element| element.get(..ID).unwrap_or_default() < &id[..])
    }

    /// The entry at a place. O(log n).
    #[must_use]
    pub fn nth(&self, place: usize) -> Option<StreamEntry<'_>> {
        self.entries.get(place).map(StreamEntry::of)
    }

    /// The entry of a name. O(log n).
    #[must_use]
    pub fn get(&self, id: StreamId) -> Option<StreamEntry<'_>> {
        self.nth(self.place(id)).filter(|entry| entry.id == id)
    }

    /// The entries from one name to another. O(log n + entries).
    pub fn range(&self, ids: RangeInclusive<StreamId>) -> impl Iterator<Item = StreamEntry<'_>> {
        let entries = self.entries.iter_from(self.place(*ids.start())).map(StreamEntry::of);
        entries.take_while(move |entry| entry.id <= *ids.end())
    }

    /// Adds an entry behind all others; whether its name is higher than any before. O(log n).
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

    /// Deletes an entry; whether it was there. O(log n).
    pub fn remove(&mut self, id: StreamId) -> bool {
        let place = self.place(id);
        let is_there = self.nth(place).is_some_and(|entry| entry.id == id);
        if is_there {
            self.entries.remove(place);
            self.last_deleted = self.last_deleted.max(id);
        }
        is_there
    }

    /// How many entries a trim deletes.
    #[must_use]
    pub fn trimmed(&self, trim: StreamTrim) -> usize {
        match trim {
            StreamTrim::Length(length) => {
                self.len() - self.len().min(usize::try_from(length).unwrap_or(usize::MAX))
            }
            StreamTrim::Before(id) => self.place(id),
        }
    }

    /// Deletes old entries; how many. O(k log n).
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

    /// Makes a group, or replaces it.
    pub fn put_group(&mut self, name: &[u8], group: Group) {
        self.groups.insert(name.into(), Arc::new(group));
    }

    /// Removes a group; whether it was there.
    pub fn remove_group(&mut self, name: &[u8]) -> bool {
        self.groups.remove(name).is_some()
    }

    /// Changes a group, with a look at the entries; `None`: there is none.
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
    fn entries_are_found_by_their_names() {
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
    fn names_have_neighbours() {
        assert_eq!(id(1, u64::MAX).next(), Some(id(2, 0)));
        assert_eq!(id(2, 0).previous(), Some(id(1, u64::MAX)));
        assert_eq!((StreamId::MAX.next(), StreamId::MIN.previous()), (None, None));
    }
}
