//! The changes of a history in memory, ordered by stamp and key.
//!
//! Small changes are encoded into chunks, so that keeping and trimming one touches only consecutive memory. Large
//! values and collections stay shared with the table.

use std::iter::Peekable;
use std::ops::Range;
use std::sync::Arc;

use imbl::Vector;

use super::change::ChangeImage;
use super::{Change, Position};
use crate::encoding;
use crate::error::StoreError;
use crate::stamp::Stamp;

/// The memory after which the next chunk begins.
const CHUNK_BYTES: usize = 32 << 10;
/// The memory of the largest change that is encoded.
const SMALL_BYTES: usize = 2 << 10;

/// Cloning it takes O(1) time.
#[derive(Clone, Default)]
pub(super) struct ChangeLog {
    /// Each has a change that is not trimmed.
    chunks: Vector<Arc<Chunk>>,
    /// The number of trimmed changes in the first chunk.
    trimmed: usize,
    bytes: usize,
}

#[derive(Clone, Default)]
struct Chunk {
    slots: Vec<Slot>,
    images: Vec<u8>,
    /// The memory of all changes, including trimmed and replaced ones.
    bytes: usize,
}

#[derive(Clone)]
struct Slot {
    stamp: Stamp,
    place: Place,
}

#[derive(Clone)]
enum Place {
    Encoded(Range<u32>),
    Shared(Arc<Change>),
}

/// A change in a history.
#[derive(Clone, Copy)]
pub struct KeptChange<'h> {
    slot: &'h Slot,
    images: &'h [u8],
}

impl<'h> KeptChange<'h> {
    /// The commit's stamp.
    #[must_use]
    pub fn stamp(self) -> Stamp {
        self.slot.stamp
    }

    /// The bytes that count towards the history's limit.
    #[must_use]
    pub fn memory(self) -> usize {
        size_of::<Slot>() + self.contents().map_or_else(Change::memory, <[u8]>::len)
    }

    pub(super) fn key(self) -> &'h [u8] {
        self.contents().map_or_else(Change::key, |bytes| image(bytes).key())
    }

    pub(super) fn to_change(self) -> Change {
        self.contents().map_or_else(Change::clone, |bytes| image(bytes).into_change())
    }

    /// Like [`Change::encode_all`].
    ///
    /// # Errors
    /// `Encoding`.
    pub fn encode_all(changes: impl IntoIterator<Item = Self>) -> Result<Vec<u8>, StoreError> {
        changes.into_iter().try_fold(Vec::new(), |mut all, change| match change.contents() {
            Ok(bytes) => {
                all.extend_from_slice(bytes);
                Ok(all)
            }
            Err(shared) => encoding::append(&ChangeImage::of(shared), all),
        })
    }

    /// Encodes the next changes, until they reach a size.
    pub(super) fn encode_some(
        changes: &mut Peekable<impl Iterator<Item = Self>>,
        max_bytes: usize,
    ) -> Result<Vec<u8>, StoreError> {
        let mut bytes = 0;
        let next = || changes.next_if(|_| bytes < max_bytes).inspect(|change| bytes += change.memory());
        Self::encode_all(std::iter::from_fn(next))
    }

    /// Its image, or else the shared change.
    fn contents(self) -> Result<&'h [u8], &'h Change> {
        match &self.slot.place {
            Place::Encoded(range) => Ok(&self.images[range.start as usize..range.end as usize]),
            Place::Shared(change) => Err(change),
        }
    }

    /// Decodes the key only if the stamps are equal.
    fn is_before(self, stamp: Stamp, is_key_before: impl FnOnce(&[u8]) -> bool) -> bool {
        self.stamp() < stamp || self.stamp() == stamp && is_key_before(self.key())
    }
}

fn image(bytes: &[u8]) -> ChangeImage<'_> {
    encoding::decode(bytes).expect("the chunk has encoded it")
}

impl Chunk {
    fn get(&self, at: usize) -> KeptChange<'_> {
        KeptChange { slot: &self.slots[at], images: &self.images }
    }

    fn last(&self) -> KeptChange<'_> {
        self.get(self.slots.len() - 1)
    }

    /// Returns the memory that the change takes.
    fn insert(&mut self, at: usize, change: &Change) -> usize {
        let is_small = change.memory() <= SMALL_BYTES && !change.rows().any(crate::row::Row::is_collection);
        let place = if is_small {
            let start = self.images.len() as u32;
            let images = encoding::append(&ChangeImage::of(change), std::mem::take(&mut self.images));
            self.images = images.expect("numbers and bytes can be encoded");
            Place::Encoded(start..self.images.len() as u32)
        } else {
            Place::Shared(Arc::new(change.clone()))
        };
        self.slots.insert(at, Slot { stamp: change.stamp, place });
        let bytes = self.get(at).memory();
        self.bytes += bytes;
        bytes
    }

    /// Appends changes until the chunk is full, and returns their memory.
    fn fill(&mut self, changes: &mut std::slice::Iter<'_, Change>) -> usize {
        let before = self.bytes;
        for change in changes {
            self.insert(self.slots.len(), change);
            if self.bytes >= CHUNK_BYTES {
                self.images.shrink_to_fit();
                self.slots.shrink_to_fit();
                break;
            }
        }
        self.bytes - before
    }

    /// An empty chunk with room for similar changes.
    fn successor(&self) -> Self {
        let room = |used: usize| used + used / 16;
        let images = Vec::with_capacity(room(self.images.len()));
        Self { slots: Vec::with_capacity(room(self.slots.len())), images, bytes: 0 }
    }

    /// A new chunk with some of the changes.
    fn part(&self, range: Range<usize>) -> Arc<Self> {
        let mut part = Self::default();
        range.for_each(|at| _ = part.insert(part.slots.len(), &self.get(at).to_change()));
        Arc::new(part)
    }
}

impl ChangeLog {
    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The memory of the changes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes as u64
    }

    /// Adds changes that are in order, in place of any with the same stamp and key. Their stamps must be above the
    /// trimmed ones.
    pub(super) fn insert(&mut self, mut changes: &[Change]) {
        while let [change, rest @ ..] = changes {
            let is_before = |kept: KeptChange<'_>| kept.is_before(change.stamp, |key| key < change.key());
            if self.chunks.back().is_none_or(|last| is_before(last.last())) {
                return self.append(changes.iter());
            }
            self.insert_at(self.find(is_before), change);
            changes = rest;
        }
    }

    fn append(&mut self, mut changes: std::slice::Iter<'_, Change>) {
        while changes.len() > 0 {
            match self.chunks.back_mut() {
                Some(last) if last.bytes < CHUNK_BYTES => {
                    self.bytes += Arc::make_mut(last).fill(&mut changes)
                }
                full => {
                    let mut chunk = full.map_or_else(Chunk::default, |full| full.successor());
                    self.bytes += chunk.fill(&mut changes);
                    self.chunks.push_back(Arc::new(chunk));
                }
            }
        }
    }

    fn insert_at(&mut self, (number, at): (usize, usize), change: &Change) {
        let chunk = &mut self.chunks[number];
        let changed = Arc::make_mut(chunk);
        if changed.get(at).is_before(change.stamp, |key| key == change.key()) {
            self.bytes -= changed.get(at).memory();
            changed.slots.remove(at);
        }
        self.bytes += changed.insert(at, change);
        let (first, end) = (if number == 0 { self.trimmed } else { 0 }, chunk.slots.len());
        if chunk.bytes > 2 * CHUNK_BYTES && end - first > 1 {
            let second = chunk.part(first.midpoint(end)..end);
            *chunk = chunk.part(first..first.midpoint(end));
            self.trimmed -= first;
            self.chunks.insert(number + 1, second);
        }
    }

    /// Removes the oldest change if its stamp is due, and returns that.
    pub(super) fn remove_oldest_if(&mut self, is_due: impl Fn(Stamp) -> bool) -> Option<Stamp> {
        let chunk = self.chunks.front()?;
        let oldest = Some(chunk.get(self.trimmed)).filter(|oldest| is_due(oldest.stamp()))?;
        let stamp = oldest.stamp();
        (self.bytes, self.trimmed) = (self.bytes - oldest.memory(), self.trimmed + 1);
        if self.trimmed == chunk.slots.len() {
            self.chunks.pop_front();
            self.trimmed = 0;
        }
        Some(stamp)
    }

    /// The changes after a position.
    pub(super) fn after<'h>(
        &'h self,
        after: &Position,
    ) -> impl DoubleEndedIterator<Item = KeptChange<'h>> + use<'h> {
        let is_passed = |key: &[u8]| after.key.as_ref().is_none_or(|last| key <= &last[..]);
        self.between(self.find(|kept| kept.is_before(after.stamp, is_passed)), (self.chunks.len(), 0))
    }

    /// The changes below a stamp.
    pub(super) fn before(&self, stamp: Stamp) -> impl DoubleEndedIterator<Item = KeptChange<'_>> {
        self.between((0, self.trimmed), self.find(|kept| kept.stamp() < stamp))
    }

    fn between(
        &self,
        from: (usize, usize),
        to: (usize, usize),
    ) -> impl DoubleEndedIterator<Item = KeptChange<'_>> {
        (from.0..self.chunks.len().min(to.0 + 1)).flat_map(move |number| {
            let chunk = &self.chunks[number];
            let first = if number == from.0 { from.1 } else { 0 };
            (first..if number == to.0 { to.1 } else { chunk.slots.len() }).map(|at| chunk.get(at))
        })
    }

    /// The chunk and the slot of the first change that does not match.
    fn find(&self, is_before: impl Fn(KeptChange<'_>) -> bool) -> (usize, usize) {
        use std::cmp::Ordering::{Greater, Less};
        let (Ok(number) | Err(number)) =
            self.chunks.binary_search_by(|chunk| if is_before(chunk.last()) { Less } else { Greater });
        let in_chunk = |chunk: &Arc<Chunk>| {
            chunk.slots.partition_point(|slot| is_before(KeptChange { slot, images: &chunk.images }))
        };
        (number, self.chunks.get(number).map_or(0, in_chunk)).max((0, self.trimmed))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use mnemon_testkit::Seed;

    use super::*;
    use crate::event::Cause;
    use crate::row::Row;

    #[test]
    fn a_log_and_its_clones_behave_like_sorted_maps() {
        let mut random = Seed::of("a_log_and_its_clones_behave_like_sorted_maps").random(0);
        let (mut log, mut model, mut start) = (ChangeLog::default(), BTreeMap::new(), 0);
        let mut clones = Vec::new();
        for step in 1..3_000 {
            let late = random.pick(&[0, 0, 5, 400]);
            let (stamp, key) =
                (Stamp((start + 1).max(step - random.below(late + 1).min(step))), [random.below(4) as u8]);
            let value = vec![7; random.pick(&[1, 300, 300, 900, 3_000])];
            let keys = key[0]..key[0] + random.pick(&[1, 1, 1, 3]);
            let new = keys.clone().map(|key| Some(Row::bytes(step, None, &[key], &value)));
            log.insert(&Vec::from_iter(new.map(|new| Change { stamp, cause: Cause::Write, old: None, new })));
            model.extend(keys.map(|key| ((stamp, vec![key]), step)));
            if random.chance(1) {
                start = step.min(start + random.below(170));
                while log.remove_oldest_if(|stamp| stamp.0 <= start).is_some() {}
                model.retain(|(stamp, _), _| stamp.0 > start);
                clones.push((log.clone(), model.clone(), Position { stamp, key: Some(key.to_vec().into()) }));
            }
        }
        let shown = |kept: KeptChange<'_>| {
            ((kept.stamp(), kept.key().to_vec()), kept.to_change().new.unwrap().version())
        };
        for (log, model, at) in clones {
            let from = |is_wanted: &dyn Fn(Stamp, &[u8]) -> bool| {
                Vec::from_iter(model.clone().into_iter().filter(|((stamp, key), _)| is_wanted(*stamp, key)))
            };
            let after = from(&|stamp, key| (stamp, key) > (at.stamp, &at.key.as_ref().unwrap()[..]));
            assert_eq!(Vec::from_iter(log.after(&at).map(shown)), after);
            assert_eq!(Vec::from_iter(log.before(at.stamp).map(shown)), from(&|stamp, _| stamp < at.stamp));
            assert_eq!(log.after(&Position::default()).map(KeptChange::memory).sum::<usize>(), log.bytes);
        }
    }
}
