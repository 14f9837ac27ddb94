//! Access plans: the least part of a table in which all records that fulfil a condition are.

use std::ops::Bound;

use mnemon_store::Kind;

use crate::query::key_bounds::KeyBounds;
use crate::query::span::Spans;
use crate::query::{Condition, MAX_NESTING};

/// Where records are to be looked for. It holds all that fulfil the condition and may hold others: the caller that reads by
/// it checks each record again.
///
/// Bounds are never inverted: a condition that nothing can fulfil has the plan `Keys` of no keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// The row of these key bytes.
    Key(Vec<u8>),
    /// The rows of these key bytes, ascending and each once.
    Keys(Vec<Vec<u8>>),
    /// The rows of an `ordered_set` between two key bytes.
    KeyRange {
        /// The lower bound.
        from: Bound<Vec<u8>>,
        /// The upper bound.
        to: Bound<Vec<u8>>,
    },
    /// The entries of an index between two positions. A row of a `bag` is met once for each different value that its
    /// objects have between them.
    Index {
        /// The place of the indexed attribute.
        attribute: u16,
        /// The lower bound.
        from: Bound<Vec<u8>>,
        /// The upper bound.
        to: Bound<Vec<u8>>,
    },
    /// All rows.
    Scan,
}

impl Plan {
    /// The plan for a condition on a table of this kind with these complete indexes; its key is at place 0.
    ///
    /// Equality of the key is preferred, then a key range with two bounds (of an `ordered_set`), an index with one
    /// value, a key range with one bound, an index range with two bounds or with one, and at last a scan.
    /// O(size of the condition × log keys).
    ///
    /// ```
    /// use mnemon_store::Kind;
    /// use mnemon_table::query::{Condition, Plan, Test};
    /// use mnemon_term::Term;
    ///
    /// let age = Condition::On(2, Test::Ge(Term::from(30)));
    /// assert!(matches!(Plan::choose(&age, Kind::Set, &[2]), Plan::Index { attribute: 2, .. }));
    /// assert_eq!(Plan::choose(&age, Kind::Set, &[]), Plan::Scan);
    ///
    /// // 1 and 1.0 are two keys of a set.
    /// let one = Condition::On(0, Test::Eq(Term::from(1)));
    /// assert!(matches!(Plan::choose(&one, Kind::Set, &[]), Plan::Keys(keys) if keys.len() == 2));
    /// assert!(matches!(Plan::choose(&one, Kind::OrderedSet, &[]), Plan::Key(_)));
    /// ```
    #[must_use]
    pub fn choose(condition: &Condition, kind: Kind, indexed: &[u16]) -> Self {
        match Route::choose(condition, kind, indexed) {
            Route::Keys(mut keys) => match keys.pop() {
                Some(key) if keys.is_empty() => Self::Key(key),
                last => {
                    keys.extend(last);
                    Self::Keys(keys)
                }
            },
            Route::Spans(place, spans) => match spans.hull().into_bounds().next() {
                Some((from, to)) if place == 0 => Self::KeyRange { from, to },
                Some((from, to)) => Self::Index { attribute: place, from, to },
                None => Self::Keys(Vec::new()),
            },
            Route::Scan => Self::Scan,
        }
    }
}

/// What a [`Plan`] says with one range, as several: an atom and the text that equals it are far from each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The rows of these key bytes, ascending and each once.
    Keys(Vec<Vec<u8>>),
    /// The positions by the attribute at this place: keys of an `ordered_set` for the key, else entries of its index.
    Spans(u16, Spans),
    /// All rows.
    Scan,
}

impl Route {
    pub(crate) fn choose(condition: &Condition, kind: Kind, indexed: &[u16]) -> Self {
        let Some(key_bounds) = (Planner { kind, indexed }).key_bounds(condition, 1) else {
            return Self::Keys(Vec::new());
        };
        if let Some(mut keys) = key_bounds.keys {
            // The key has spans only where its order is that of the key bytes.
            if let Some(spans) = key_bounds.spans.get(&0) {
                keys.retain(|key| spans.contains(key));
            }
            return Self::Keys(keys.into_iter().collect());
        }
        let ranked = key_bounds
            .spans
            .into_iter()
            .filter_map(|(place, spans)| Some((rank(place, &spans)?, place, spans)));
        match ranked.min_by_key(|(rank, place, _)| (*rank, *place)) {
            Some((_, place, spans)) => Self::Spans(place, spans),
            None => Self::Scan,
        }
    }
}

/// The lower, the better; none for spans without bounds.
fn rank(place: u16, spans: &Spans) -> Option<(u8, usize)> {
    let values = spans.points().filter(|_| place != 0);
    Some(match (place, spans.bounded(), values) {
        (_, (false, false), _) => return None,
        (0, (true, true), _) => (0, 0),
        // A name is one value at two places.
        (_, (true, true), Some(values)) => (1, values.div_ceil(2)),
        (0, ..) => (2, 0),
        (_, (true, true), None) => (3, 0),
        _ => (4, 0),
    })
}

struct Planner<'p> {
    kind: Kind,
    indexed: &'p [u16],
}

impl Planner<'_> {
    /// How far a condition reaches; `None` when no record can fulfil it.
    fn key_bounds(&self, condition: &Condition, level: usize) -> Option<KeyBounds> {
        if level > MAX_NESTING {
            return Some(KeyBounds::default());
        }
        match condition {
            Condition::On(place, test) => {
                let ordered =
                    if *place == 0 { self.kind == Kind::OrderedSet } else { self.indexed.contains(place) };
                KeyBounds::of(*place, test, self.kind.keying(), ordered)
            }
            Condition::And(conditions) => {
                conditions.iter().try_fold(KeyBounds::default(), |key_bounds, condition| {
                    key_bounds.meet(self.key_bounds(condition, level + 1)?)
                })
            }
            Condition::Or(conditions) => conditions
                .iter()
                .filter_map(|condition| self.key_bounds(condition, level + 1))
                .reduce(KeyBounds::join),
            Condition::Not(_) => Some(KeyBounds::default()),
        }
    }
}

#[cfg(test)]
mod tests;
