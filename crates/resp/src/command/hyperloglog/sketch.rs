//! The registers of a HyperLogLog, in Redis's string format.
//!
//! The 16-byte header has `HYLL`, the encoding, three unused bytes, and a cached count. The count is little-endian,
//! and stale if its top bit is set. The dense encoding packs 6-bit registers, starting at the lowest bit of each
//! byte. The sparse encoding is a sequence of runs that cover all registers:
//!
//! | Bits | Run |
//! |---|---|
//! | `00nnnnnn` | n + 1 empty registers |
//! | `01nnnnnn nnnnnnnn` | n + 1 empty registers |
//! | `1rrrrrnn` | n + 1 registers with rank r + 1 |

use std::borrow::Cow;

use super::REGISTERS;
use super::estimate::Histogram;

const MAGIC: &[u8] = b"HYLL";
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const HEADER_BYTES: usize = 16;
const DENSE_BYTES: usize = REGISTERS * 6 / 8;
/// The bytes of eight dense registers, which are processed together.
const WORD_BYTES: usize = 6;
const STALE_COUNT: i64 = i64::MIN;
/// The size above which a value becomes dense: the default of `hll-sparse-max-bytes` in Redis.
const MAX_SPARSE_BYTES: usize = 3_000;
const MAX_SPARSE_RANK: u8 = 32;

/// A string with a valid header.
pub(super) struct Encoded<'a> {
    is_dense: bool,
    count: i64,
    payload: &'a [u8],
}

impl<'a> Encoded<'a> {
    /// Returns `None` if the string is not a HyperLogLog.
    pub(super) fn parse(value: &'a [u8]) -> Option<Self> {
        let (&[encoding, ..], rest) = value.strip_prefix(MAGIC)?.split_first_chunk::<4>()?;
        let (count, payload) = rest.split_first_chunk::<8>()?;
        let count = i64::from_le_bytes(*count);
        let is_dense = encoding == DENSE && payload.len() == DENSE_BYTES;
        (is_dense || encoding == SPARSE).then_some(Self { is_dense, count, payload })
    }

    /// The count that Redis has cached, unless it is stale.
    pub(super) fn cached_count(&self) -> Option<i64> {
        (self.count >= 0).then_some(self.count)
    }

    /// Returns `None` if the runs cover too few or too many registers.
    pub(super) fn decode(&self) -> Option<Sketch<'a>> {
        if self.is_dense {
            return Some(Sketch::Dense(Cow::Borrowed(self.payload)));
        }
        let (mut used, mut start) = (Vec::new(), 0);
        let mut bytes = self.payload.iter().copied();
        while let Some(byte) = bytes.next() {
            let (rank, repeats) = match byte {
                0..0x40 => (0, usize::from(byte)),
                0x40..0x80 => (0, usize::from(u16::from_be_bytes([byte & 0x3f, bytes.next()?]))),
                _ => (((byte >> 2) & 0x1f) + 1, usize::from(byte & 3)),
            };
            let end = start + repeats + 1;
            if end > REGISTERS {
                return None;
            }
            if rank > 0 {
                used.extend((start..end).map(|index| (index, rank)));
            }
            start = end;
        }
        (start == REGISTERS).then_some(Sketch::Sparse(used))
    }
}

/// The highest rank that each register has seen.
pub(super) enum Sketch<'a> {
    /// The index and rank of each register that is not empty, in index order.
    Sparse(Vec<(usize, u8)>),
    /// The payload of the dense encoding, which is copied on the first change.
    Dense(Cow<'a, [u8]>),
}

impl Default for Sketch<'_> {
    fn default() -> Self {
        Self::Sparse(Vec::new())
    }
}

impl Sketch<'_> {
    /// Raises a register to at least `rank`, which is positive. Returns whether it has changed.
    pub(super) fn raise(&mut self, index: usize, rank: u8) -> bool {
        match self {
            Self::Dense(packed) => {
                if rank_at(packed, index) >= rank {
                    return false;
                }
                set_rank(packed.to_mut(), index, rank);
            }
            Self::Sparse(used) => {
                match used.binary_search_by_key(&index, |register| register.0) {
                    Ok(at) if used[at].1 >= rank => return false,
                    Ok(at) => used[at].1 = rank,
                    Err(at) => used.insert(at, (index, rank)),
                }
                // The length limit bounds the cost of insertions. A register takes about a byte or more.
                if rank > MAX_SPARSE_RANK || used.len() > MAX_SPARSE_BYTES {
                    *self = Self::Dense(Cow::Owned(pack(used)));
                }
            }
        }
        true
    }

    /// Adds the elements of `other`. The result is dense if either sketch is.
    pub(super) fn merge(&mut self, other: &Self) {
        if let (Self::Sparse(used), Self::Dense(_)) = (&*self, other) {
            *self = Self::Dense(Cow::Owned(pack(used)));
        }
        if let (Self::Dense(own), Self::Dense(other)) = (&mut *self, other) {
            for (own, other) in own.to_mut().as_chunks_mut().0.iter_mut().zip(other.as_chunks().0) {
                let highest = highest_ranks(word_of(own), word_of(other));
                own.copy_from_slice(&highest.to_le_bytes()[..WORD_BYTES]);
            }
            return;
        }
        other.for_each_used(|index, rank| {
            self.raise(index, rank);
        });
    }

    pub(super) fn histogram(&self) -> Histogram {
        let mut histogram: Histogram = [0; 64];
        if let Self::Dense(packed) = self {
            for word in packed.as_chunks().0.iter().map(word_of) {
                (0..WORD_BYTES * 8 / 6).for_each(|at| histogram[(word >> (6 * at) & 0x3f) as usize] += 1);
            }
            return histogram;
        }
        self.for_each_used(|_, rank| histogram[usize::from(rank)] += 1);
        histogram[0] = REGISTERS as u32 - histogram.iter().sum::<u32>();
        histogram
    }

    /// The string to store. Its cached count is stale.
    pub(super) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Dense(packed) => with_header(DENSE, packed),
            Self::Sparse(used) => match runs(used) {
                payload if HEADER_BYTES + payload.len() <= MAX_SPARSE_BYTES => with_header(SPARSE, &payload),
                _ => with_header(DENSE, &pack(used)),
            },
        }
    }

    fn for_each_used(&self, mut visit: impl FnMut(usize, u8)) {
        match self {
            Self::Sparse(used) => used.iter().for_each(|&(index, rank)| visit(index, rank)),
            Self::Dense(packed) => (0..REGISTERS)
                .map(|index| (index, rank_at(packed, index)))
                .filter(|(_, rank)| *rank > 0)
                .for_each(|(index, rank)| visit(index, rank)),
        }
    }
}

fn with_header(encoding: u8, payload: &[u8]) -> Vec<u8> {
    [MAGIC, &[encoding, 0, 0, 0][..], &STALE_COUNT.to_le_bytes()[..], payload].concat()
}

fn word_of(&[a, b, c, d, e, f]: &[u8; WORD_BYTES]) -> u64 {
    u64::from_le_bytes([a, b, c, d, e, f, 0, 0])
}

/// The higher rank in each of the eight registers of two words.
fn highest_ranks(one: u64, other: u64) -> u64 {
    /// The lowest bit of every second register.
    const ONES: u64 = 0x001_001_001_001;
    let half = |shift: u32| {
        let [one, other] = [one, other].map(|word| (word >> shift) & (ONES * 0x3f));
        // The bit above a register is borrowed if the other rank is higher.
        let is_highest = ((((one | ONES << 6) - other) >> 6) & ONES) * 0x3f;
        (one & is_highest | other & !is_highest) << shift
    };
    half(0) | half(6)
}

/// Four registers share three bytes. Returns the offset of those bytes, their value, and the register's shift.
fn locate(packed: &[u8], index: usize) -> (usize, u32, usize) {
    let at = index / 4 * 3;
    (at, u32::from_le_bytes([packed[at], packed[at + 1], packed[at + 2], 0]), index % 4 * 6)
}

fn rank_at(packed: &[u8], index: usize) -> u8 {
    let (_, word, shift) = locate(packed, index);
    ((word >> shift) & 0x3f) as u8
}

fn set_rank(packed: &mut [u8], index: usize, rank: u8) {
    let (at, word, shift) = locate(packed, index);
    let word = (word & !(0x3f_u32 << shift)) | (u32::from(rank) << shift);
    packed[at..at + 3].copy_from_slice(&word.to_le_bytes()[..3]);
}

/// The payload of the dense encoding.
fn pack(used: &[(usize, u8)]) -> Vec<u8> {
    let mut packed = vec![0; DENSE_BYTES];
    for &(index, rank) in used {
        set_rank(&mut packed, index, rank);
    }
    packed
}

/// The payload of the sparse encoding.
fn runs(used: &[(usize, u8)]) -> Vec<u8> {
    let (mut payload, mut covered) = (Vec::new(), 0);
    for run in used.chunk_by(|one, next| (one.0 + 1, one.1) == *next).flat_map(|equal| equal.chunks(4)) {
        let (index, rank) = run[0];
        push_empty_run(&mut payload, index - covered);
        payload.push(0x80 | ((rank - 1) << 2) | (run.len() as u8 - 1));
        covered = index + run.len();
    }
    push_empty_run(&mut payload, REGISTERS - covered);
    payload
}

fn push_empty_run(payload: &mut Vec<u8>, len: usize) {
    match len {
        0 => {}
        1..=64 => payload.push(len as u8 - 1),
        _ => payload.extend_from_slice(&(0x4000_u16 | (len as u16 - 1)).to_be_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rank_that_no_run_can_hold_makes_the_sketch_dense() {
        let mut sketch = Sketch::default();
        for (rank, payload_bytes) in [(32, 4), (33, DENSE_BYTES)] {
            assert!((REGISTERS - 5..REGISTERS).all(|index| sketch.raise(index, rank)));
            let value = sketch.encode();
            assert_eq!(value.len(), HEADER_BYTES + payload_bytes);
            assert_eq!(Encoded::parse(&value).unwrap().decode().unwrap().histogram()[usize::from(rank)], 5);
        }
    }
}
