//! Rewrites a query whose comparisons the table's sort order, or the node that has its rows, does not support.

use std::borrow::Cow;

use mnemon_store::{Kind, Source};

use super::{Comparison, Condition, Query, Route, Sort, SortKey, Test};
use crate::error::TableError;
use crate::schema::Schema;

impl Query {
    /// Whether the key or an index is sorted otherwise than the query compares its attribute.
    pub(crate) fn meets_stale_order(&self, schema: &Schema) -> bool {
        let sort_keys = self.sort.iter().flat_map(|sort| &sort.keys).map(|key| (key.place, &key.comparison));
        let mut compared = self.comparisons.0.iter().map(|(place, of)| (*place, of)).chain(sort_keys);
        compared.any(|(place, of)| schema.is_sorted_by(place) && !of.is_order_of(schema.collation(place)))
    }

    /// Binds the query to a schema. Callers rely on getting records in the order of the key or index that a query uses.
    /// If that has a stale order, the result sorts them.
    pub(crate) fn adapted_to(&self, schema: &Schema) -> Result<Cow<'_, Self>, TableError> {
        let query = self.bound_to(schema)?;
        if query.sort.is_some() || !query.meets_stale_order(schema) {
            return Ok(query);
        }
        let comparison = |place| query.comparison_in(schema, place);
        let rebuilt = schema.with_collations(|place| comparison(place).collation);
        let mut collated = Self::clone(&query);
        collated.comparisons.0.iter_mut().for_each(|(_, comparison)| comparison.decoded = None);
        let (places, fixed) = (collated.route_order(&rebuilt), query.planner(schema).fixed(&query.condition));
        let is_in_order = |place: &u16| {
            *place > 0 && fixed.contains(place) || comparison(*place).is_order_of(schema.collation(*place))
        };
        if places.is_empty() || query.route_order(schema) == places && places.iter().all(is_in_order) {
            return Ok(query);
        }
        query.sorted_by_places(schema, places).map(Cow::Owned)
    }

    /// Returns a query that gives this one's result from the table's records in any order.
    pub(crate) fn for_scan(&self, schema: &Schema) -> Result<Self, TableError> {
        let query = self.adapted_to(schema)?;
        if query.sort.is_some() {
            return Ok(query.into_owned());
        }
        query.sorted_by_places(schema, query.route_order(schema))
    }

    fn comparison_in(&self, schema: &Schema, place: u16) -> Comparison {
        self.comparisons.get(place).cloned().unwrap_or_else(|| schema.collation(place).clone().into())
    }

    /// The attributes in whose order the query's route has the records.
    fn route_order(&self, schema: &Schema) -> Vec<u16> {
        match self.route(schema) {
            Route::Spans(Source::Index(index), _) => Vec::from_iter(index.positions()),
            _ => Vec::from_iter((schema.kind() == Kind::OrderedSet).then_some(0)),
        }
    }

    fn sorted_by_places(&self, schema: &Schema, places: Vec<u16>) -> Result<Self, TableError> {
        let key = |place| SortKey {
            place,
            comparison: self.comparison_in(schema, place),
            is_descending: self.reverse,
        };
        self.clone()
            .sorted_by(schema, Sort { keys: places.into_iter().map(key).collect(), after: Vec::new() })
    }

    /// Whether the query has only a condition, a limit and a direction.
    pub(crate) fn is_plain(&self) -> bool {
        self.comparisons.is_empty()
            && self.sort.is_none()
            && self.needed.is_none()
            && self.refinement.is_none()
    }

    /// Whether the [`portable`](Self::portable) query may find more records than this one.
    pub(crate) fn is_widened(&self) -> bool {
        let sorted = self.sort.iter().flat_map(|sort| &sort.keys).map(|key| &key.comparison);
        let mut all = self.comparisons.0.iter().map(|(_, of)| of).chain(sorted);
        self.refinement.is_some() || all.any(|of| of.decoded.is_some())
    }

    /// Returns a query that another node can run, and that finds at least the records of this one.
    pub(crate) fn portable(&self) -> Self {
        let mut portable = self.clone();
        let mut is_exact = self.relax(&mut portable.condition, true);
        is_exact &= portable.refinement.take().is_none();
        // The translation of a parsed condition may already exceed the limits.
        if portable.condition.check().is_err() && self.condition.check().is_ok() {
            (portable.condition, is_exact) = (Condition::all(), false);
        }
        portable.comparisons.0.retain(|(_, of)| !of.collation.is_plain());
        portable.comparisons.0.iter_mut().for_each(|(_, of)| of.decoded = None);
        let can_sort = |sort: &Sort| sort.keys.iter().all(|key| key.comparison.decoded.is_none());
        if !(is_exact && self.sort().is_none_or(can_sort)) {
            // The caller needs the attributes that it sorts by or tests again.
            if portable.sort.take().is_some() || !self.comparisons.is_empty() {
                portable.needed = None;
            }
            (portable.limit, portable.page_bytes) = (None, None);
        }
        portable
    }

    /// Replaces each test that the other node cannot evaluate with one that is `unknown` in doubt. Returns whether there
    /// were none.
    fn relax(&self, condition: &mut Condition, unknown: bool) -> bool {
        let (place, comparison, test) = match condition {
            Condition::On(place, test) => (*place, self.comparisons.of(*place), test),
            Condition::Not(part) => return self.relax(part, !unknown),
            Condition::And(parts) | Condition::Or(parts) => {
                let results = parts.iter_mut().map(|part| self.relax(part, unknown));
                return results.filter(|is_exact| !is_exact).count() == 0;
            }
        };
        if comparison.decoded_for(test).is_none() {
            return true;
        }
        if let Some(synonyms) = comparison.synonyms(test) {
            *test = Test::In(synonyms);
            return true;
        }
        *condition = if unknown {
            comparison.envelope(place, test).unwrap_or_else(Condition::all)
        } else {
            Condition::Or(Vec::new())
        };
        false
    }
}
