//! The hash functions that order the fields in the trie. They give the same result on every replica.
//!
//! The seeds are fixed, so an attacker can find fields whose fast hashes collide. To keep the trie from
//! degrading to a list, its deeper levels use a collision-resistant hash. Each successive 64-bit hash of a
//! field is called a *round*.

use std::cmp::Ordering;
use std::hash::{BuildHasher, Hasher};

use sha2::{Digest, Sha256};

/// Hash bits consumed by one branch of the trie.
pub(super) const BRANCH_BITS: u32 = 6;
/// The number of trie levels that one 64-bit hash (one round) provides bits for.
pub(super) const ROUND_LEVELS: u32 = 10;
/// The number of hashing rounds: one fast hash, then the four words of a SHA-256.
pub(super) const ROUNDS: u32 = 5;
/// Maximum depth of the trie. Fields that still collide at this depth have the same SHA-256.
pub(super) const LEVELS_MAX: u32 = ROUNDS * ROUND_LEVELS;
/// Selects the bits of a 64-bit hash that the trie uses. No branch uses the lowest bits.
const ROUND_MASK: u64 = !(u64::MAX >> (BRANCH_BITS * ROUND_LEVELS));

/// The hash function for fields. Tests substitute one that produces collisions.
pub(crate) trait Rank {
    /// Returns the field's hash number `round`, from 0 to 4.
    fn hash(field: &[u8], round: u32) -> u64;

    /// The bits of the field's hash in a round that determine its position.
    fn bits(field: &[u8], round: u32) -> u64 {
        Self::hash(field, round) & ROUND_MASK
    }

    /// Compares two fields whose hashes are equal in all rounds before `round`.
    fn order(one: &[u8], other: &[u8], round: u32) -> Ordering {
        let differing = (round..ROUNDS)
            .map(|round| Self::bits(one, round).cmp(&Self::bits(other, round)))
            .find(|order| order.is_ne());
        differing.unwrap_or_else(|| one.cmp(other))
    }
}

/// The production hash: a fast hash in the first round, then collision-resistant SHA-256.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FieldRank {}

impl Rank for FieldRank {
    fn hash(field: &[u8], round: u32) -> u64 {
        match round.checked_sub(1) {
            None => {
                let seeds = ahash::RandomState::with_seeds(0x6d6e_656d, 0x6f6e, 0x6861, 0x7368);
                let mut hasher = seeds.build_hasher();
                hasher.write(field);
                hasher.finish()
            }
            Some(word) => {
                let digest = Sha256::digest(field);
                let words = digest.as_chunks::<8>().0;
                words.get(word as usize).map_or(0, |bytes| u64::from_be_bytes(*bytes))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_differ_and_leave_out_bits_that_no_branch_looks_at() {
        let rounds: Vec<u64> = (0..ROUNDS).map(|round| FieldRank::bits(b"field", round)).collect();
        for (at, bits) in rounds.iter().enumerate() {
            assert_eq!(bits & 0xf, 0);
            assert!(!rounds[..at].contains(bits));
        }
        assert_eq!(FieldRank::order(b"field", b"field", 0), Ordering::Equal);
        assert_eq!(FieldRank::order(b"field", b"fielc", ROUNDS), Ordering::Greater);
    }
}
