//! The approximate set of recently evicted rows, in about two bytes per row.
//!
//! Each row has one slot, in which its fingerprint stays until another row takes the slot.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

#[derive(Default)]
pub(super) struct Ghosts(Box<[u16]>);

impl Ghosts {
    /// Adds a row, which is remembered for about `rows` further calls. Forgets all if `rows` has changed greatly.
    pub(super) fn insert(&mut self, name: &impl Hash, rows: usize) {
        let slots = rows.max(4);
        if !(slots / 2..=slots * 2).contains(&self.0.len()) {
            self.0 = vec![0; slots].into();
        }
        let (slot, fingerprint) = self.locate(name);
        self.0[slot] = fingerprint;
    }

    pub(super) fn contains(&self, name: &impl Hash) -> bool {
        let location = (!self.0.is_empty()).then(|| self.locate(name));
        location.is_some_and(|(slot, fingerprint)| self.0[slot] == fingerprint)
    }

    fn locate(&self, name: &impl Hash) -> (usize, u16) {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(name);
        ((hash >> 16) as usize % self.0.len(), hash as u16 | 1)
    }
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
