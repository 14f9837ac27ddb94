//! A hash index over a list that the caller owns, so that values stay in their encoded records.

use std::hash::{BuildHasher as _, Hash as _, Hasher, RandomState};

use mnemon_term::TermRef;

/// The end of a chain.
const END: usize = usize::MAX;

/// Entries are numbered in the order of their insertion.
pub(super) struct Buckets {
    state: ahash::RandomState,
    /// The newest entry of each bucket. The length is a power of two.
    heads: Vec<usize>,
    /// The hash of each entry, and the next entry of its bucket.
    entries: Vec<(u64, usize)>,
}

impl Default for Buckets {
    fn default() -> Self {
        Self::with_capacity(0)
    }
}

impl Buckets {
    pub(super) fn with_capacity(entries: usize) -> Self {
        // A secret seed prevents deliberate collisions. The order of the results does not depend on it.
        let [a, b, c, d] = [0_u8, 1, 2, 3].map(|part| RandomState::new().hash_one(part));
        Self {
            state: ahash::RandomState::with_seeds(a, b, c, d),
            heads: vec![END; (2 * entries).next_power_of_two()],
            entries: Vec::with_capacity(entries),
        }
    }

    pub(super) fn hash_with(&self, write: impl FnOnce(&mut ahash::AHasher)) -> u64 {
        let mut hasher = self.state.build_hasher();
        write(&mut hasher);
        hasher.finish()
    }

    pub(super) fn push(&mut self, hash: u64) {
        let mut unlinked = self.entries.len();
        self.entries.push((hash, END));
        if 2 * self.entries.len() > self.heads.len() {
            self.heads = vec![END; (2 * self.heads.len()).max(16)];
            unlinked = 0;
        }
        let mask = self.heads.len() - 1;
        for (entry, (hash, next)) in self.entries.iter_mut().enumerate().skip(unlinked) {
            *next = std::mem::replace(&mut self.heads[*hash as usize & mask], entry);
        }
    }

    /// The newest entry with this hash.
    pub(super) fn first(&self, hash: u64) -> Option<usize> {
        self.seek(hash, self.heads[hash as usize & (self.heads.len() - 1)])
    }

    /// The next older entry with the hash of `entry`.
    pub(super) fn after(&self, entry: usize) -> Option<usize> {
        let (hash, next) = self.entries[entry];
        self.seek(hash, next)
    }

    /// The newest entry with this hash for which `is_wanted` holds.
    pub(super) fn find(&self, hash: u64, is_wanted: impl Fn(usize) -> bool) -> Option<usize> {
        std::iter::successors(self.first(hash), |entry| self.after(*entry)).find(|entry| is_wanted(*entry))
    }

    fn seek(&self, hash: u64, mut entry: usize) -> Option<usize> {
        loop {
            let (found, next) = *self.entries.get(entry)?;
            if found == hash {
                return Some(entry);
            }
            entry = next;
        }
    }
}

/// Hashes a value, so that values which are `==` in the match language have the same hash.
pub(super) fn feed(value: TermRef<'_>, hasher: &mut impl Hasher) {
    match value {
        TermRef::Int(int) => hasher.write_i64(int),
        TermRef::Float(float) if float as i64 as f64 == float => hasher.write_i64(float as i64),
        TermRef::Float(float) => hasher.write_u64(float.to_bits()),
        TermRef::Atom(_) if let Some(large) = value.as_large_int() => {
            feed(TermRef::Float(large as f64), hasher)
        }
        TermRef::Atom(name) => name.as_bytes().hash(hasher),
        TermRef::Binary(bytes) => bytes.hash(hasher),
        TermRef::Tuple(elements) | TermRef::List(elements) => {
            hasher.write_usize(elements.len());
            for element in elements {
                feed(element, hasher);
            }
        }
        TermRef::Map(pairs) => {
            hasher.write_usize(pairs.len());
            for (key, value) in pairs {
                feed(key, hasher);
                feed(value, hasher);
            }
        }
    }
}
