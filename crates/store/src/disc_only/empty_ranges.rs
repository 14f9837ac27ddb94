//! A cache of key ranges (gaps) that scans have found empty, so that later scans skip the same tombstones.
//!
//! Invariant: a gap contains no row. Scans add gaps while holding the row lock, and a write removes its key
//! from any gap before it releases that lock. Forgetting a gap only makes a scan slower.

use std::collections::BTreeMap;
use std::ops::Bound;

use parking_lot::Mutex;

use crate::rows::{Position, Span};

/// The minimum number of consecutive tombstones for which an empty range is recorded. One seek in the tree
/// costs about as much as reading this many entries.
pub(crate) const MIN_TOMBSTONES_PER_GAP: usize = 64;
/// Maximum number of gaps per map.
const MAX_RANGES: usize = 256;

/// The known empty ranges of a map, from inclusive start to exclusive end. They neither overlap nor touch.
#[derive(Debug, Default)]
pub(crate) struct EmptyRanges(Mutex<BTreeMap<Position, Position>>);

impl EmptyRanges {
    /// Records that `from..to` contains no row.
    pub(crate) fn add(&self, mut from: Position, mut to: Position) {
        if from >= to {
            return;
        }
        let mut gaps = self.0.lock();
        if let Some((before, end)) = gaps.range(..=from.clone()).next_back()
            && *end >= from
        {
            to = to.max(end.clone());
            from = before.clone();
        }
        while let Some((next, end)) = gaps.range(from.clone()..=to.clone()).next() {
            let next = next.clone();
            to = to.max(end.clone());
            gaps.remove(&next);
        }
        insert(&mut gaps, from, to);
    }

    /// Removes `key` from the empty range that contains it, because a row is being written there.
    pub(crate) fn fill(&self, key: &[u8]) {
        let mut gaps = self.0.lock();
        let before = gaps.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        let Some((from, to)) = before.filter(|(_, to)| &***to > key) else { return };
        let (from, to) = (from.clone(), to.clone());
        gaps.remove(&from);
        let behind = after(key);
        if &*from < key {
            insert(&mut gaps, from, Position::from(key));
        }
        if behind < to {
            insert(&mut gaps, behind, to);
        }
    }

    /// Whether a known empty range starts at `position`.
    pub(crate) fn begins_at(&self, position: &[u8]) -> bool {
        self.0.lock().contains_key(position)
    }

    /// Passes the parts of `span` that lie outside all gaps to `read`, in scan order, until it returns
    /// `false`.
    pub(crate) fn between<E>(
        &self,
        span: Span<'_>,
        mut read: impl FnMut(Span<'_>) -> Result<bool, E>,
    ) -> Result<(), E> {
        let mut from: Bound<Position> = span.from.map(Position::from);
        let mut to: Bound<Position> = span.to.map(Position::from);
        loop {
            let rest = Span { from: borrowed(&from), to: borrowed(&to), reverse: span.reverse };
            if rest.is_empty() {
                return Ok(());
            }
            let Some((start, end)) = self.next(rest) else { return read(rest).map(drop) };
            let part = if span.reverse {
                Span { from: Bound::Included(&end), ..rest }
            } else {
                Span { to: Bound::Excluded(&start), ..rest }
            };
            if !part.is_empty() && !read(part)? {
                return Ok(());
            }
            if span.reverse {
                to = Bound::Excluded(start);
            } else {
                from = Bound::Included(end);
            }
        }
    }

    /// Returns the first gap that a scan of `span` reaches.
    fn next(&self, span: Span<'_>) -> Option<(Position, Position)> {
        let gaps = self.0.lock();
        if gaps.is_empty() {
            return None;
        }
        let (from, to) = (lower(span.from), upper(span.to));
        let is_before_end = |start: &Position| to.as_ref().is_none_or(|to| start < to);
        let found = if span.reverse {
            let before = to.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            gaps.range::<Position, _>((Bound::Unbounded, before)).next_back().filter(|(_, end)| **end > from)
        } else {
            let around = gaps.range(..=from.clone()).next_back().filter(|(_, end)| **end > from);
            around.or_else(|| gaps.range(from.clone()..).next().filter(|(start, _)| is_before_end(start)))
        };
        found.map(|(start, end)| (start.clone(), end.clone()))
    }
}

fn insert(gaps: &mut BTreeMap<Position, Position>, from: Position, to: Position) {
    if gaps.len() >= MAX_RANGES {
        // Dropping all cached ranges is cheap: later scans quickly record the useful ones again.
        gaps.clear();
    }
    gaps.insert(from, to);
}

/// The first position after a key.
pub(crate) fn after(key: &[u8]) -> Position {
    let mut behind = Position::from(key);
    behind.push(0);
    behind
}

/// The first position within a bound.
pub(crate) fn lower(from: Bound<&[u8]>) -> Position {
    match from {
        Bound::Included(key) => Position::from(key),
        Bound::Excluded(key) => after(key),
        Bound::Unbounded => Position::new(),
    }
}

/// The first position beyond a bound.
pub(crate) fn upper(to: Bound<&[u8]>) -> Option<Position> {
    match to {
        Bound::Included(key) => Some(after(key)),
        Bound::Excluded(key) => Some(Position::from(key)),
        Bound::Unbounded => None,
    }
}

fn borrowed(bound: &Bound<Position>) -> Bound<&[u8]> {
    bound.as_ref().map(|position| &**position)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn bound() -> impl Strategy<Value = Bound<u8>> {
        prop_oneof![
            Just(Bound::Unbounded),
            any::<u8>().prop_map(Bound::Included),
            any::<u8>().prop_map(Bound::Excluded)
        ]
    }

    proptest! {
        /// With single-byte keys: every key outside the gaps is visited once and in order, and no written key
        /// is in a gap.
        #[test]
        fn scans_visit_every_key_outside_the_gaps(
            steps in prop::collection::vec((any::<bool>(), any::<u8>(), any::<u8>()), 0..60),
            from in bound(),
            to in bound(),
            reverse in any::<bool>(),
        ) {
            let gaps = EmptyRanges::default();
            let mut empty = [false; 256];
            for (adds, one, other) in steps {
                if adds {
                    gaps.add(Position::from([one]), Position::from([other]));
                    empty[usize::from(one)..usize::from(other).max(usize::from(one))].fill(true);
                } else {
                    gaps.fill(&[one]);
                    empty[usize::from(one)] = false;
                }
            }
            let (from, to) = (from.map(|key| [key]), to.map(|key| [key]));
            let span = Span {
                from: from.as_ref().map(|key| &key[..]),
                to: to.as_ref().map(|key| &key[..]),
                reverse,
            };
            let within = |span: Span<'_>| {
                let mut keys: Vec<u8> = (0..=255).filter(|key| span.contains(&[*key])).collect();
                if reverse {
                    keys.reverse();
                }
                keys
            };
            let mut shown = Vec::new();
            gaps.between(span, |part| {
                shown.extend(within(part));
                Ok::<_, ()>(true)
            }).unwrap();
            let mut expected = if span.is_empty() { Vec::new() } else { within(span) };
            expected.retain(|key| !empty[usize::from(*key)]);
            prop_assert_eq!(shown, expected);
        }
    }

    #[test]
    fn gaps_that_touch_become_one_and_few_are_remembered() {
        let gaps = EmptyRanges::default();
        let key = |number: u32| Position::from(number.to_be_bytes());
        gaps.add(key(1), key(5));
        gaps.add(key(7), key(9));
        gaps.add(key(5), key(7));
        assert_eq!(gaps.0.lock().len(), 1);
        (0..10_000).for_each(|number| gaps.add(key(10 + 2 * number), key(11 + 2 * number)));
        assert!(gaps.0.lock().len() <= MAX_RANGES);
    }
}
