//! Access plans: the smallest part of a table that contains all records satisfying a condition.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use mnemon_store::{IndexId, Kind, Source};
use mnemon_term::Collation;

use super::comparison::Comparisons;
use super::key_bounds::KeyBounds;
use super::span::Spans;
use super::{Condition, MAX_NESTING};
use crate::schema::Schema;

/// The part of a table to search. It contains all matching records and possibly others, so the caller must
/// test each record.
///
/// Bounds are never inverted. An unsatisfiable condition gets an empty `Keys` plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Plan {
    /// The row with this encoded key.
    Key(Vec<u8>),
    /// The rows with these encoded keys, which are sorted and unique.
    Keys(Vec<Vec<u8>>),
    /// The rows of an `ordered_set` between two encoded keys.
    KeyRange {
        /// The lower bound.
        from: Bound<Vec<u8>>,
        /// The upper bound.
        to: Bound<Vec<u8>>,
    },
    /// The entries of an index between two positions. A `bag` row is visited once for each distinct value
    /// that its records have in that range.
    Index {
        /// The position of the index's first attribute.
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
    /// Chooses the plan for a condition on a table of this kind whose usable indexes are `indexed`. The key
    /// is at position 0.
    ///
    /// In order of preference: key equality, a key range with two bounds (in an `ordered_set`), an index
    /// lookup of one value, a key range with one bound, an index range with two bounds or one, and a full
    /// scan. O(size of the condition × log keys).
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
        let indexed = Vec::from_iter(indexed.iter().copied().map(IndexId::on));
        Self::of(Planner::plain(kind, &indexed).route(condition))
    }

    pub(crate) fn of(route: Route) -> Self {
        match route {
            Route::Keys(mut keys) => match keys.pop() {
                Some(key) if keys.is_empty() => Self::Key(key),
                last => {
                    keys.extend(last);
                    Self::Keys(keys)
                }
            },
            Route::Spans(source, spans) => match (source, spans.hull().into_bounds().next()) {
                (Source::Rows, Some((from, to))) => Self::KeyRange { from, to },
                (Source::Index(index), Some((from, to))) => {
                    Self::Index { attribute: index.first(), from, to }
                }
                (_, None) => Self::Keys(Vec::new()),
            },
            Route::Scan => Self::Scan,
        }
    }
}

/// Like a [`Plan`], but with several ranges instead of one, because an atom and the equal string sort far
/// apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// The rows with these encoded keys, which are sorted and unique.
    Keys(Vec<Vec<u8>>),
    /// Ranges of the keys of an `ordered_set`, or of an index.
    Spans(Source, Spans),
    /// All rows.
    Scan,
}

/// Ranks a candidate route; lower is better. `None` for unbounded spans.
fn rank(place: u16, spans: &Spans) -> Option<(u8, usize)> {
    let values = spans.points().filter(|_| place != 0);
    Some(match (place, spans.bounded(), values) {
        (_, (false, false), _) => return None,
        (0, (true, true), _) => (0, 0),
        // An atom and the equal string occupy two positions, but count as one value.
        (_, (true, true), Some(values)) => (1, values.div_ceil(2)),
        (0, ..) => (2, 0),
        (_, (true, true), None) => (3, 0),
        _ => (4, 0),
    })
}

/// Chooses the routes through one table.
#[derive(Clone, Copy)]
pub(crate) struct Planner<'p> {
    pub(super) kind: Kind,
    /// The source of the collations, if there are any.
    pub(super) schema: Option<&'p Schema>,
    pub(super) indexed: &'p [IndexId],
    pub(super) comparisons: &'p Comparisons,
}

impl<'p> Planner<'p> {
    /// For a table without collations.
    fn plain(kind: Kind, indexed: &'p [IndexId]) -> Self {
        Self { kind, schema: None, indexed, comparisons: Comparisons::NONE }
    }

    /// For conditions in the standard order, and all indexes of the schema.
    pub(crate) fn of(schema: &'p Schema) -> Self {
        Self { schema: Some(schema), ..Self::plain(schema.kind(), schema.index_ids()) }
    }

    pub(crate) fn with_indexes(self, indexed: &'p [IndexId]) -> Self {
        Self { indexed, ..self }
    }

    pub(super) fn collation(&self, place: u16) -> &'p Collation {
        self.schema.map_or(&Collation::Plain, |schema| schema.collation(place))
    }

    /// While an index is rebuilt, the store has it in two orders.
    pub(super) fn usable_indexes(&self) -> impl Iterator<Item = &IndexId> {
        self.indexed.iter().filter(|index| index.attributes().all(|(place, of)| of == self.collation(place)))
    }

    pub(crate) fn route(&self, condition: &Condition) -> Route {
        let Some(key_bounds) = self.key_bounds(condition, 1) else {
            return Route::Keys(Vec::new());
        };
        if let Some(mut keys) = key_bounds.keys {
            // Position 0 (the key) has ranges only in an `ordered_set`.
            if let Some(spans) = key_bounds.spans.get(&0) {
                keys.retain(|key| spans.contains(key));
            }
            return Route::Keys(keys.into_iter().collect());
        }
        let spans = &key_bounds.spans;
        // Index 0 stands for the key. Ties go to the lower ID, so that all partitions return the same order.
        let key = IndexId::on(0);
        let ranked = self.usable_indexes().chain([&key]).filter_map(|index| {
            let first = spans.get(&index.first())?;
            let (class, values) = rank(index.first(), first)?;
            let (spans, attributes) =
                first.followed_by(index.positions().skip(1).map_while(|at| spans.get(&at)));
            Some(((class, Reverse(attributes), values, index), spans))
        });
        match ranked.min_by_key(|(rank, _)| *rank) {
            Some(((.., index), spans)) if index.first() == 0 => Route::Spans(Source::Rows, spans),
            Some(((.., index), spans)) => Route::Spans(Source::Index(index.clone()), spans),
            None => Route::Scan,
        }
    }

    /// The indexed attributes that a condition limits to single values.
    pub(super) fn fixed(&self, condition: &Condition) -> Vec<u16> {
        let spans = self.bounds(condition).unwrap_or_default();
        spans.into_iter().filter_map(|(place, spans)| spans.points().map(|_| place)).collect()
    }

    /// If `route` is a scan, finds an `or` each of whose conditions has a narrower route, and returns those.
    pub(crate) fn branches(&self, condition: &Condition, route: &Route) -> Option<Vec<Route>> {
        if *route == Route::Scan { self.narrow_routes(condition) } else { None }
    }

    /// Routes that together cover a condition, none of which is a scan.
    fn narrow_routes(&self, condition: &Condition) -> Option<Vec<Route>> {
        let of_part = |part| match self.route(part) {
            Route::Scan => self.narrow_routes(part),
            route => Some(vec![route]),
        };
        match condition {
            Condition::Or(parts) => Some(parts.iter().map(of_part).collect::<Option<Vec<_>>>()?.concat()),
            Condition::And(parts) => parts.iter().find_map(|part| self.narrow_routes(part)),
            Condition::On(..) | Condition::Not(_) => None,
        }
    }

    /// The possible values of the sorted attributes, or `None` if the condition is unsatisfiable.
    pub(super) fn bounds(&self, condition: &Condition) -> Option<BTreeMap<u16, Spans>> {
        Some(self.key_bounds(condition, 1)?.spans)
    }

    /// The bounds of a condition, or `None` if it is unsatisfiable.
    fn key_bounds(&self, condition: &Condition, level: usize) -> Option<KeyBounds> {
        if level > MAX_NESTING {
            return Some(KeyBounds::default());
        }
        match condition {
            Condition::On(place, test)
                if self.collation(*place).is_plain()
                    && let Some(envelope) = self.comparisons.of(*place).envelope(*place, test) =>
            {
                Self { comparisons: Comparisons::NONE, ..*self }.key_bounds(&envelope, level)
            }
            Condition::On(place, test) => {
                let ordered = if *place == 0 {
                    self.kind == Kind::OrderedSet
                } else {
                    self.indexed.iter().any(|index| index.positions().any(|at| at == *place))
                };
                KeyBounds::of(*place, test, self, ordered)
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
