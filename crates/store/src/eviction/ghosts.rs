//! The approximate set of recently evicted rows, in about two bytes per row.
//!
//! Each row has two adjacent slots, and its fingerprint stays in one of them until another row takes the slot. The choice
//! varies, so that two rows which are evicted in turn do not displace each other forever.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

#[derive(Default)]
pub(super) struct Ghosts {
    pairs: Box<[[u16; 2]]>,
    insertions: u64,
}

impl Ghosts {
    /// Adds a row, which is remembered for about `rows` further calls. Forgets all if `rows` has changed greatly.
    pub(super) fn insert(&mut self, name: &impl Hash, rows: usize) {
        let pairs = (rows / 2).max(2);
        if !(pairs / 2..=pairs * 2).contains(&self.pairs.len()) {
            self.pairs = vec![[0; 2]; pairs].into();
        }
        self.insertions += 1;
        let (pair, fingerprint) = self.locate(name);
        self.pairs[pair][hash_of(&self.insertions) as usize % 2] = fingerprint;
    }

    pub(super) fn contains(&self, name: &impl Hash) -> bool {
        let location = (!self.pairs.is_empty()).then(|| self.locate(name));
        location.is_some_and(|(pair, fingerprint)| self.pairs[pair].contains(&fingerprint))
    }

    fn locate(&self, name: &impl Hash) -> (usize, u16) {
        let hash = hash_of(name);
        ((hash >> 16) as usize % self.pairs.len(), hash as u16 | 1)
    }
}

fn hash_of(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_rows_are_remembered_and_old_ones_are_not() {
        let mut ghosts = Ghosts::default();
        (0..10_000).for_each(|name| ghosts.insert(&name, 1_000));
        let [old, recent] =
            [0..100, 9_900..10_000].map(|names| names.filter(|name| ghosts.contains(name)).count());
        assert!(old < 3 && recent > 85, "{old} {recent}");
    }
}
