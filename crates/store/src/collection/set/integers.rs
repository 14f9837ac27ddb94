//! The members of a set that are all integers, in two, four or eight bytes each.
//!
//! Invariant: they have the order that the fields of a [`Hash`](super::Hash) would have. A logged `SPOP` selects members
//! by their position, so the form of a set must not affect its order.

use crate::collection::hash::SMALL_FIELDS;
use crate::collection::packed::{Buffer, resize_range};
use crate::collection::pages::{FieldRank, Rank};
use crate::decimal::integer_text;

/// The maximum number of members (Redis: `set-max-intset-entries`).
pub(super) const INTEGERS_MAX: usize = 512;
/// Set in the first byte if the members are in hash order. The other bits are the width of a member.
const LARGE: u8 = 0x80;

/// A byte for the width and the order, followed by the members in little-endian form.
#[derive(Clone, Default)]
pub(super) struct Integers(pub(super) Buffer);

fn width_of(number: i64) -> usize {
    match () {
        () if i16::try_from(number).is_ok() => 2,
        () if i32::try_from(number).is_ok() => 4,
        () => 8,
    }
}

fn decode(bytes: &[u8]) -> i64 {
    let mut word = [0; 8];
    word[8 - bytes.len()..].copy_from_slice(bytes);
    i64::from_le_bytes(word) >> (64 - 8 * bytes.len())
}

fn hash_order(one: i64, other: i64) -> std::cmp::Ordering {
    FieldRank::order(integer_text(one).as_bytes(), integer_text(other).as_bytes(), 0)
}

fn find<const WIDTH: usize>(members: &[u8], number: i64) -> Option<usize> {
    let sought = *number.to_le_bytes().first_chunk::<WIDTH>()?;
    members.as_chunks::<WIDTH>().0.iter().position(|member| *member == sought)
}

impl Integers {
    fn new(members: &[i64], is_large: bool) -> Self {
        let width = members.iter().copied().map(width_of).max().unwrap_or(2);
        let head = width as u8 | if is_large { LARGE } else { 0 };
        let members = members.iter().flat_map(|member| member.to_le_bytes().into_iter().take(width));
        Self(Buffer::Owned(std::iter::once(head).chain(members).collect()))
    }

    /// The width of a member, and the bytes of all.
    fn split(&self) -> (usize, &[u8]) {
        self.0.split_first().map_or((2, &[]), |(head, members)| (usize::from(head & !LARGE), members))
    }

    pub(super) fn is_large(&self) -> bool {
        self.0.first().is_some_and(|head| head & LARGE != 0)
    }

    pub(super) fn len(&self) -> usize {
        let (width, members) = self.split();
        members.len() / width
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = i64> {
        let (width, members) = self.split();
        members.chunks_exact(width).map(decode)
    }

    pub(super) fn get(&self, position: usize) -> Option<i64> {
        let (width, members) = self.split();
        members.chunks_exact(width).nth(position).map(decode)
    }

    pub(super) fn position(&self, number: i64) -> Option<usize> {
        match self.split() {
            (width, _) if width < width_of(number) => None,
            (2, members) => find::<2>(members, number),
            (4, members) => find::<4>(members, number),
            (_, members) => find::<8>(members, number),
        }
    }

    /// Adds a number that is not a member.
    pub(super) fn insert(&mut self, number: i64) {
        if self.len() == SMALL_FIELDS {
            self.enlarge();
        }
        let (mut position, mut end) = (if self.is_large() { 0 } else { self.len() }, self.len());
        while position < end {
            let middle = position.midpoint(end);
            let is_before = self.get(middle).is_some_and(|member| hash_order(member, number).is_lt());
            if is_before { position = middle + 1 } else { end = middle }
        }
        let (width, members) = self.split();
        if members.is_empty() || width < width_of(number) {
            let mut members = Vec::from_iter(self.iter());
            members.insert(position, number);
            *self = Self::new(&members, self.is_large());
        } else {
            let at = 1 + position * width;
            self.0.change(|bytes| {
                resize_range(bytes, at..at, width).copy_from_slice(&number.to_le_bytes()[..width])
            });
        }
    }

    pub(super) fn remove(&mut self, position: usize) {
        let (width, _) = self.split();
        self.0.change(|bytes| drop(bytes.drain(1 + position * width..1 + (position + 1) * width)));
    }

    /// Changes to hash order, regardless of the size.
    pub(super) fn enlarge(&mut self) {
        if !self.is_large() {
            let mut members = Vec::from_iter(self.iter());
            members.sort_unstable_by(|one, other| hash_order(*one, *other));
            *self = Self::new(&members, true);
        }
    }
}
