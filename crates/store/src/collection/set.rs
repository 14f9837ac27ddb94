//! An unordered set of unique members, like a Redis set.

pub(crate) mod apply;
mod formats;
mod integers;
pub(crate) mod step;

use std::borrow::Cow;

use either::Either;

use super::Hash;
use super::packed::{Buffer, Packing};
use crate::decimal::{integer_text, parse_integer};
use integers::{INTEGERS_MAX, Integers};

#[derive(Clone)]
enum Form {
    Integers(Integers),
    /// The fields of a hash with empty values.
    Fields(Hash),
}

/// An unordered set.
///
/// ```
/// use mnemon_store::collection::Set;
///
/// let mut set = Set::default();
/// assert!(set.insert(b"a") && !set.insert(b"a"));
/// assert!(set.contains(b"a") && !set.contains(b"b"));
/// ```
#[derive(Clone)]
pub struct Set(Form);

impl Default for Set {
    fn default() -> Self {
        Self::unpack_integers(Buffer::default())
    }
}

impl PartialEq for Set {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().all(|member| other.contains(&member))
    }
}

impl Eq for Set {}

fn text_of<'a>(number: i64) -> Cow<'a, [u8]> {
    integer_text(number).as_bytes().to_vec().into()
}

impl std::fmt::Debug for Set {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl Set {
    #[inline]
    pub(super) fn unpack(bytes: Buffer) -> Self {
        Self(Form::Fields(Hash::unpack(bytes)))
    }

    #[inline]
    pub(super) fn unpack_integers(bytes: Buffer) -> Self {
        Self(Form::Integers(Integers(bytes)))
    }

    pub(super) fn packed(&self) -> Option<(Packing, &[u8])> {
        match &self.0 {
            Form::Integers(integers) => Some((Packing::Integers, &integers.0)),
            Form::Fields(hash) => Some((Packing::Set, hash.packed()?)),
        }
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.0 {
            Form::Integers(integers) => integers.len(),
            Form::Fields(hash) => hash.len(),
        }
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// An estimate of the bytes the set takes.
    #[must_use]
    pub fn memory(&self) -> usize {
        match &self.0 {
            Form::Integers(integers) => integers.0.len(),
            Form::Fields(hash) => hash.memory(),
        }
    }

    /// Whether this is a member. O(log n).
    #[must_use]
    pub fn contains(&self, member: &[u8]) -> bool {
        match &self.0 {
            Form::Integers(integers) => {
                parse_integer(member).and_then(|number| integers.position(number)).is_some()
            }
            Form::Fields(hash) => hash.get(member).is_some(),
        }
    }

    /// Adds a member and returns whether it is new. O(log n).
    pub fn insert(&mut self, member: &[u8]) -> bool {
        if self.contains(member) {
            return false;
        }
        match &mut self.0 {
            Form::Fields(hash) => drop(hash.insert(member, b"")),
            Form::Integers(integers)
                if integers.len() < INTEGERS_MAX
                    && let Some(number) = parse_integer(member) =>
            {
                integers.insert(number);
            }
            Form::Integers(integers) => {
                let mut hash = Hash::default();
                if integers.is_large() {
                    hash.enlarge();
                }
                for number in integers.iter() {
                    hash.insert(integer_text(number).as_bytes(), b"");
                }
                hash.insert(member, b"");
                self.0 = Form::Fields(hash);
            }
        }
        true
    }

    /// Removes a member and returns whether it existed. O(log n).
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.0 {
            Form::Integers(integers) => {
                let position = parse_integer(member).and_then(|number| integers.position(number));
                position.map(|position| integers.remove(position)).is_some()
            }
            Form::Fields(hash) => hash.remove(member),
        }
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
            let member: Box<[u8]> = self.nth(((random >> 16) % self.len() as u64) as usize)?.into();
            self.remove(&member);
            Some(member)
        };
        (0..count).map_while(|_| take()).collect()
    }

    /// Iterates over the members: in insertion order for a small set, and in hash order otherwise.
    pub fn iter(&self) -> impl Iterator<Item = Cow<'_, [u8]>> {
        match &self.0 {
            Form::Integers(integers) => Either::Left(integers.iter().map(text_of)),
            Form::Fields(hash) => Either::Right(hash.iter().map(|element| element.field().into())),
        }
    }

    /// The member at an index in iteration order. O(log n).
    #[must_use]
    pub fn nth(&self, place: usize) -> Option<Cow<'_, [u8]>> {
        match &self.0 {
            Form::Integers(integers) => integers.get(place).map(text_of),
            Form::Fields(hash) => hash.nth(place).map(|element| element.field().into()),
        }
    }

    /// Returns the members as the fields of a hash, for scans. A set of a few hundred integers has none.
    #[must_use]
    pub fn as_fields(&self) -> Option<&Hash> {
        if let Form::Fields(hash) = &self.0 { Some(hash) } else { None }
    }

    /// Whether the members are in hash order.
    #[must_use]
    pub fn is_large(&self) -> bool {
        match &self.0 {
            Form::Integers(integers) => integers.is_large(),
            Form::Fields(hash) => hash.is_large(),
        }
    }

    pub(super) fn enlarge(&mut self) {
        match &mut self.0 {
            Form::Integers(integers) => integers.enlarge(),
            Form::Fields(hash) => hash.enlarge(),
        }
    }
}

impl<M: AsRef<[u8]>> FromIterator<M> for Set {
    fn from_iter<I: IntoIterator<Item = M>>(members: I) -> Self {
        let mut set = Self::default();
        for member in members {
            set.insert(member.as_ref());
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_have_the_order_of_the_same_members_as_text() {
        for (count, factor) in [(100, -7), (300, 7_919), (300, i64::MAX / 300), (600, 3)] {
            let (mut integers, mut text) = (Set::default(), Set::unpack(Buffer::default()));
            for number in 0..count {
                let member = (number * factor).to_string();
                assert!([&mut integers, &mut text].into_iter().all(|set| set.insert(member.as_bytes())));
                if number % 10 == 9 {
                    assert_eq!(integers.take_any(1, number as u64), text.take_any(1, number as u64));
                    assert!(integers.iter().eq(text.iter()) && integers == text, "{number} times {factor}");
                }
            }
            assert_eq!(integers.as_fields().is_some(), count > INTEGERS_MAX as i64);
            assert!(!integers.contains(b"65536") && !integers.contains(b"00"));
            assert!([&mut integers, &mut text].into_iter().all(|set| set.insert(b"00")));
            assert!(integers.iter().eq(text.iter()));
        }
    }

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
