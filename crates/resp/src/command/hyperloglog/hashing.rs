//! Maps an element to a register. The hash function and its seed are part of the stored format.

use super::{INDEX_BITS, RANK_BITS, REGISTERS};

const SEED: u64 = 0xadc8_3b19;
const MULTIPLIER: u64 = 0xc6a4_a793_5bd1_e995;

/// The index of an element's register, and its rank: the position of the lowest set bit in the rest of the hash.
pub(super) fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur_64a(element);
    let zeros = (hash >> INDEX_BITS).trailing_zeros().min(RANK_BITS as u32);
    (hash as usize % REGISTERS, zeros as u8 + 1)
}

/// Austin Appleby's MurmurHash64A, on little-endian words.
fn murmur_64a(bytes: &[u8]) -> u64 {
    let scale = |word: u64| word.wrapping_mul(MULTIPLIER);
    let fold = |word: u64| word ^ (word >> 47);
    let (words, tail) = bytes.as_chunks::<8>();
    let mut hash = SEED ^ scale(bytes.len() as u64);
    for word in words {
        hash = scale(hash ^ scale(fold(scale(u64::from_le_bytes(*word)))));
    }
    if !tail.is_empty() {
        let mut word = [0; 8];
        word[..tail.len()].copy_from_slice(tail);
        hash = scale(hash ^ u64::from_le_bytes(word));
    }
    fold(scale(fold(hash)))
}
