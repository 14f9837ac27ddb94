//! An unordered set of unique members, like a Redis set.

pub(crate) mod apply;
mod formats;
pub(crate) mod step;

use super::Hash;

/// An unordered set, stored as the fields of a hash with empty values.
///
/// ```
/// use mnemon_store::collection::Set;
///
/// let mut set = Set::default();
/// assert!(set.insert(b"a") && !set.insert(b"a"));
/// assert!(set.contains(b"a") && !set.contains(b"b"));
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Set(Hash);

impl std::fmt::Debug for Set {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl Set {
    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// An estimate of the bytes the set takes.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.0.memory()
    }

    /// Whether this is a member. O(log n).
    #[must_use]
    pub fn contains(&self, member: &[u8]) -> bool {
        self.0.get(member).is_some()
    }

    /// Adds a member and returns whether it is new. O(log n).
    pub fn insert(&mut self, member: &[u8]) -> bool {
        !self.contains(member) && self.0.insert(member, b"")
    }

    /// Removes a member and returns whether it existed. O(log n).
    pub fn remove(&mut self, member: &[u8]) -> bool {
        self.0.remove(member)
    }

    /// Removes and returns `count` members, chosen pseudorandomly from `seed`. O(k log n).
    pub fn take_any(&mut self, count: usize, seed: u64) -> Vec<Box<[u8]>> {
        if count >= self.len() {
            return std::mem::take(self).iter().map(Box::from).collect();
        }
        let mut random = seed;
        let mut take = || {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            // The low bits of a linear congruential generator have a short period.
            let member: Box<[u8]> = self.0.draw(random >> 16)?.field().into();
            self.remove(&member);
            Some(member)
        };
        (0..count).map_while(|_| take()).collect()
    }

    /// Iterates over the members: in insertion order for a small set, and in hash order otherwise.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|element| element.field())
    }

    /// Returns the members as the fields of a hash, for scans and random sampling.
    #[must_use]
    pub fn as_fields(&self) -> &Hash {
        &self.0
    }

    pub(super) fn enlarge(&mut self) {
        self.0.enlarge();
    }
}

impl<'a> FromIterator<&'a [u8]> for Set {
    fn from_iter<I: IntoIterator<Item = &'a [u8]>>(members: I) -> Self {
        let mut set = Self::default();
        for member in members {
            set.insert(member);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_taken_at_random_and_once() {
        for len in [50_u32, 5_000] {
            let members: Vec<[u8; 4]> = (0..len).map(u32::to_be_bytes).collect();
            let all: Set = members.iter().map(|member| &member[..]).collect();
            let taken = |seed| {
                let mut set = all.clone();
                let taken = set.take_any(20, seed);
                assert_eq!((set.len(), taken.len()), (all.len() - 20, 20));
                assert!(taken.iter().all(|member| all.contains(member) && !set.contains(member)));
                taken
            };
            assert_eq!(taken(7), taken(7), "copies take the same");
            assert_ne!(taken(7), taken(8));
            assert_eq!(all.clone().take_any(usize::MAX, 1).len(), all.len());
        }
    }
}
