//! A small hash table of rows, laid out so that finding one costs two cache misses: a chunk and the row.
//!
//! A chunk is one cache line with seven rows and one hash byte for each, which are compared in parallel. As
//! in the F14 hash table, a row that finds its chunk full moves on to the next one and increments an overflow
//! count, which lets a search stop early. Removing a row decrements the count, so there are no tombstones.
//!
//! Chunks are in hash order, so a scan of a few rows reads only a few chunks. The exception is a segment that
//! has outgrown its normal size, where rows that arrive in hash order, as from a scan of another table, would
//! cluster.

use crate::prefetch::{CACHE_LINE, prefetch_line};
use crate::row::Row;

const SLOTS: usize = 7;
/// The number of chunks in a full-size segment.
const CHUNKS_MAX: usize = 32;
/// Rows in a full segment: nine tenths of its slots. Also the most rows that a scan visits per lock
/// acquisition.
pub(crate) const SEGMENT_ROWS: usize = CHUNKS_MAX * SLOTS * 9 / 10;
/// The index in `Chunk::marks` of the overflow count: the number of rows that found this chunk full and were
/// stored in a later one.
const OVERFLOW_INDEX: usize = 7;
/// The value at which a chunk's overflow count saturates. It is then never decremented, because the true count
/// may be higher.
const OVERFLOW_MAX: u8 = u8::MAX;

#[derive(Default)]
#[repr(align(64))]
struct Chunk {
    /// One nonzero hash byte per row, or 0 for a free slot. The last byte is the overflow count.
    marks: [u8; 8],
    rows: [Option<Row>; SLOTS],
}

/// Up to [`SEGMENT_ROWS`] rows, more when their hashes collide.
pub(crate) struct Segment {
    /// The number of chunks is zero or a power of two.
    chunks: Box<[Chunk]>,
    len: u32,
    /// The number of leading bits that all hashes in the segment share.
    prefix_bits: u8,
    /// The first step in mapping a hash to a chunk number: the hash is rotated left by this many bits.
    rotation: u8,
    /// The second step: the rotated hash is shifted right by `shift + 1` bits.
    shift: u8,
}

/// Adjacent chunks that hold every row with a hash from the scan position up to `end`. They may also hold
/// other rows.
pub(crate) struct Run<'s> {
    chunks: &'s [Chunk],
    /// The first chunks of the segment, which hold rows that overflowed from its last chunks.
    wrapped: &'s [Chunk],
    /// The first hash after the run, or `None` if the run reaches the end of the segment.
    pub(crate) end: Option<u64>,
}

impl<'s> Run<'s> {
    pub(crate) fn rows(&self) -> impl Iterator<Item = &'s Row> + use<'s> {
        self.chunks.iter().chain(self.wrapped).flat_map(|chunk| &chunk.rows).flatten()
    }
}

fn mark(hash: u64) -> u8 {
    ((hash >> 8) as u8).max(1)
}

/// Compares a chunk's hash bytes with `mark` all at once (SWAR) and sets a bit for each slot that may match.
/// False positives are rare and harmless.
fn candidates(marks: [u8; 8], mark: u8) -> u64 {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const HIGHS_OF_SLOTS: u64 = 0x0080_8080_8080_8080;
    let difference = u64::from_le_bytes(marks) ^ (u64::from(mark) * ONES);
    difference.wrapping_sub(ONES) & !difference & HIGHS_OF_SLOTS
}

fn empty_chunks(count: usize) -> Box<[Chunk]> {
    (0..count).map(|_| Chunk::default()).collect()
}

impl Segment {
    /// Creates an empty segment for hashes that share `prefix_bits` leading bits, at most 63.
    pub(crate) fn new(prefix_bits: u8) -> Self {
        Self::of_chunks(0, prefix_bits)
    }

    /// Like `new`, but allocates the full size up front.
    pub(crate) fn full_size(prefix_bits: u8) -> Self {
        Self::of_chunks(CHUNKS_MAX, prefix_bits)
    }

    fn of_chunks(count: usize, prefix_bits: u8) -> Self {
        let bits = count.checked_ilog2().unwrap_or(0) as u8;
        // Use the bits after the prefix or, in an oversized segment, the lowest bits.
        let rotation = if count <= CHUNKS_MAX { prefix_bits } else { 64 - bits };
        Self { chunks: empty_chunks(count), len: 0, prefix_bits, rotation, shift: 63 - bits }
    }

    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    /// Returns the home chunk of a hash, which is where a search for it starts, or 0 if there are no chunks.
    fn home(&self, hash: u64) -> usize {
        ((hash.rotate_left(self.rotation.into()) >> 1) >> self.shift) as usize
    }

    /// Returns the smallest hash that maps to chunk `home`, or a slightly smaller one. `like` is any hash
    /// with the segment's prefix.
    fn first_of(&self, home: usize, like: u64) -> u64 {
        let prefix = like & !(u64::MAX >> self.prefix_bits);
        prefix | ((home as u64) << self.shift << 1) >> self.prefix_bits
    }

    /// Returns the shortest run of chunks that starts at the hash `from` and from which no row has overflowed
    /// into a later chunk. Consecutive runs yield every row once.
    pub(crate) fn run(&self, from: u64) -> Run<'_> {
        if self.chunks.len() > CHUNKS_MAX {
            return Run { chunks: &self.chunks, wrapped: &[], end: None };
        }
        let first = self.home(from);
        let last = self.chunks.len().saturating_sub(1);
        for at in first..last {
            let end = self.first_of(at + 1, from);
            if self.chunks[at].marks[OVERFLOW_INDEX] == 0 && end > from {
                return Run { chunks: &self.chunks[first..=at], wrapped: &[], end: Some(end) };
            }
        }
        let mut wrapped = 0;
        while wrapped < first && self.chunks[wrapped.checked_sub(1).unwrap_or(last)].marks[OVERFLOW_INDEX] > 0
        {
            wrapped += 1;
        }
        Run { chunks: &self.chunks[first..], wrapped: &self.chunks[..wrapped], end: None }
    }

    fn place(&self, hash: u64, is_it: impl Fn(&Row) -> bool) -> Option<(usize, usize)> {
        let mask = self.chunks.len().wrapping_sub(1);
        let mut at = self.home(hash);
        for _ in 0..self.chunks.len() {
            let chunk = &self.chunks[at];
            let mut found = candidates(chunk.marks, mark(hash));
            while found != 0 {
                let slot = found.trailing_zeros() as usize / 8;
                if let Some(row) = &chunk.rows[slot] {
                    // Comparing the key loads only the start of the row. Prefetch the next cache line for the
                    // caller.
                    prefetch_line(row.address().wrapping_add(CACHE_LINE));
                    if is_it(row) {
                        return Some((at, slot));
                    }
                }
                found &= found - 1;
            }
            if chunk.marks[OVERFLOW_INDEX] == 0 {
                return None;
            }
            at = (at + 1) & mask;
        }
        None
    }

    /// Returns the address of the home chunk without reading it, or null if there are no rows.
    pub(crate) fn chunk_address(&self, hash: u64) -> *const u8 {
        self.chunks.get(self.home(hash)).map_or(std::ptr::null(), |chunk| std::ptr::from_ref(chunk).cast())
    }

    /// Returns the address of the row that probably has this hash, or null if none appears to. Reads only the
    /// home chunk.
    pub(crate) fn row_address(&self, hash: u64) -> *const u8 {
        let Some(chunk) = self.chunks.get(self.home(hash)) else { return std::ptr::null() };
        let slot = candidates(chunk.marks, mark(hash)).trailing_zeros() as usize / 8;
        let row = chunk.rows.get(slot).and_then(Option::as_ref);
        row.map_or(std::ptr::null(), Row::address)
    }

    /// Finds the row with this hash for which `is_it` returns true.
    pub(crate) fn find(&self, hash: u64, is_it: impl Fn(&Row) -> bool) -> Option<&Row> {
        let (chunk, slot) = self.place(hash, is_it)?;
        self.chunks[chunk].rows[slot].as_ref()
    }

    pub(crate) fn find_mut(&mut self, hash: u64, is_it: impl Fn(&Row) -> bool) -> Option<&mut Row> {
        let (chunk, slot) = self.place(hash, is_it)?;
        self.chunks[chunk].rows[slot].as_mut()
    }

    /// Inserts a row whose key is not present. `hash_of` is used for rehashing if the segment must grow.
    pub(crate) fn insert_new(&mut self, hash: u64, row: Row, hash_of: impl Fn(&Row) -> u64) {
        if self.len() >= self.chunks.len() * SLOTS * 9 / 10 {
            self.grow(hash_of);
        }
        self.put(hash, row);
    }

    fn grow(&mut self, hash_of: impl Fn(&Row) -> u64) {
        let larger = Self::of_chunks((self.chunks.len() * 2).max(1), self.prefix_bits);
        let old = std::mem::replace(self, larger);
        for row in old.into_rows() {
            self.put(hash_of(&row), row);
        }
    }

    /// Puts a row into the first free slot of its probe sequence. A free slot must exist.
    fn put(&mut self, hash: u64, row: Row) {
        let mask = self.chunks.len() - 1;
        let mut at = self.home(hash);
        loop {
            let chunk = &mut self.chunks[at];
            if let Some(slot) = chunk.rows.iter().position(Option::is_none) {
                chunk.marks[slot] = mark(hash);
                chunk.rows[slot] = Some(row);
                self.len += 1;
                return;
            }
            chunk.marks[OVERFLOW_INDEX] = chunk.marks[OVERFLOW_INDEX].saturating_add(1);
            at = (at + 1) & mask;
        }
    }

    pub(crate) fn remove(&mut self, hash: u64, is_it: impl Fn(&Row) -> bool) -> Option<Row> {
        let (found, slot) = self.place(hash, is_it)?;
        let row = self.chunks[found].rows[slot].take()?;
        self.chunks[found].marks[slot] = 0;
        self.len -= 1;
        if self.len == 0 {
            *self = Self::new(self.prefix_bits);
            return Some(row);
        }
        let mask = self.chunks.len() - 1;
        let mut at = self.home(hash);
        while at != found {
            let passed = &mut self.chunks[at].marks[OVERFLOW_INDEX];
            if *passed != OVERFLOW_MAX {
                *passed -= 1;
            }
            at = (at + 1) & mask;
        }
        Some(row)
    }

    pub(crate) fn prefetch_rows(&self) {
        self.chunks.iter().flat_map(|chunk| &chunk.rows).flatten().for_each(Row::prefetch);
    }

    pub(crate) fn into_rows(self) -> impl Iterator<Item = Row> {
        self.chunks.into_iter().flat_map(|chunk| chunk.rows).flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    fn row(key: u16) -> Row {
        Row::bytes(1, None, &key.to_be_bytes(), &[])
    }

    fn is(key: u16) -> impl Fn(&Row) -> bool {
        move |row| row.key() == key.to_be_bytes()
    }

    #[test]
    fn a_chunk_is_one_cache_line() {
        assert_eq!(size_of::<Chunk>(), 64);
    }

    #[test]
    fn rows_in_the_order_of_their_hashes_do_not_crowd_a_segment_that_outgrows_its_size() {
        const ROWS: u64 = 20_000;
        // All hashes lie in the first thousandth of the segment's range.
        let hash = |number: u64| number * (u64::MAX / 1_000 / ROWS);
        let row_of = |number: u64| Row::bytes(1, None, &number.to_be_bytes(), &[]);
        let hash_of = |row: &Row| hash(u64::from_be_bytes(row.key().try_into().unwrap()));
        let mut segment = Segment::new(0);
        for number in 0..ROWS {
            segment.insert_new(hash(number), row_of(number), hash_of);
        }
        let mask = segment.chunks.len() - 1;
        let chunks = segment.chunks.iter().enumerate();
        let ways = chunks.flat_map(|(at, chunk)| chunk.rows.iter().flatten().map(move |row| (at, row)));
        let longest = ways.map(|(at, row)| at.wrapping_sub(segment.home(hash_of(row))) & mask).max();
        assert!(longest < Some(64), "{longest:?} chunks are searched for a row");
        let run = segment.run(hash(ROWS / 2));
        assert_eq!((run.rows().count() as u64, run.end), (ROWS, None));
    }

    proptest! {
        /// Uses few distinct hashes, to exercise chunk overflow, reinsertion and false positives.
        #[test]
        fn a_segment_is_a_map(steps in prop::collection::vec((any::<bool>(), 0u16..300), 0..1_500), spread in 1u64..40) {
            let hash = |key: u16| (u64::from(key) % spread).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let hash_of = |row: &Row| hash(u16::from_be_bytes(row.key().try_into().unwrap()));
            let mut segment = Segment::new(0);
            let mut model: HashMap<u16, ()> = HashMap::new();
            for (insert, key) in steps {
                if insert && !model.contains_key(&key) {
                    segment.insert_new(hash(key), row(key), hash_of);
                    model.insert(key, ());
                } else {
                    let there = model.remove(&key).is_some();
                    prop_assert_eq!(segment.remove(hash(key), is(key)).is_some(), there);
                }
                prop_assert_eq!(segment.len(), model.len());
            }
            for key in 0..300 {
                prop_assert_eq!(segment.find(hash(key), is(key)).is_some(), model.contains_key(&key));
            }
            prop_assert_eq!(segment.into_rows().count(), model.len());
        }

        /// Every row with the segment's prefix is in exactly one run. Runs are in hash order, though rows
        /// within a run are not.
        #[test]
        fn consecutive_runs_yield_each_row_once(
            bytes in prop::collection::vec(any::<u8>(), 0..400),
            removed in prop::collection::vec(any::<prop::sample::Index>(), 0..100),
            prefix_bits in prop::sample::select(vec![0_u8, 3, 12, 44, 62]),
            from in any::<u8>(),
        ) {
            let prefix = 0xa5a5_a5a5_a5a5_a5a5 & !(u64::MAX >> prefix_bits);
            // Use few bits so that home chunks are crowded, including some bits below those that select the
            // chunk.
            let hash_of_byte = |byte: u8| prefix | (u64::from(byte) << 56 | u64::from(byte)) >> prefix_bits;
            let hash = |key: u16| hash_of_byte(bytes[usize::from(key)]);
            let hash_of = |row: &Row| hash(u16::from_be_bytes(row.key().try_into().unwrap()));
            let mut segment = Segment::new(prefix_bits);
            let mut left: Vec<u16> = (0..bytes.len() as u16).collect();
            for key in &left {
                segment.insert_new(hash(*key), row(*key), hash_of);
            }
            for index in removed {
                if !left.is_empty() {
                    let key = left.swap_remove(index.index(left.len()));
                    prop_assert!(segment.remove(hash(key), is(key)).is_some());
                }
            }
            let start = hash_of_byte(from);
            let mut expected: Vec<u64> = left.iter().map(|key| hash(*key)).filter(|hash| *hash >= start).collect();
            expected.sort_unstable();
            let (mut found, mut next) = (Vec::new(), Some(start));
            while let Some(from) = next {
                let run = segment.run(from);
                let is_of_run = |hash: &u64| *hash >= from && run.end.is_none_or(|end| *hash < end);
                let mut hashes: Vec<u64> = run.rows().map(hash_of).filter(is_of_run).collect();
                hashes.sort_unstable();
                found.extend(hashes);
                prop_assert!(run.end.is_none_or(|end| end > from));
                next = run.end;
            }
            prop_assert_eq!(found, expected);
        }
    }
}
