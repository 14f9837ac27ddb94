//! Rewrites a query whose comparisons the table's sort order, or the node that has its rows, does not support.

use std::borrow::Cow;

use mnemon_store::{Kind, Source};

use super::{Condition, Query, Route, Sort, SortKey, Test};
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
        let comparison = |place| {
            query.comparisons.get(place).cloned().unwrap_or_else(|| schema.collation(place).clone().into())
        };
        let rebuilt = schema.with_collations(|place| comparison(place).collation);
        let mut collated = Self::clone(&query);
        collated.comparisons.0.iter_mut().for_each(|(_, comparison)| comparison.decoded = None);
        let order = |route| match route {
            Route::Spans(Source::Index(index), _) => Vec::from_iter(index.positions()),
            _ => Vec::from_iter((schema.kind() == Kind::OrderedSet).then_some(0)),
        };
        let (places, fixed) =
            (order(collated.route(&rebuilt)), query.planner(schema).fixed(&query.condition));
        let is_in_order = |place: &u16| {
            *place > 0 && fixed.contains(place) || comparison(*place).is_order_of(schema.collation(*place))
        };
        if places.is_empty() || order(query.route(schema)) == places && places.iter().all(is_in_order) {
            return Ok(query);
        }
        let key = |place| SortKey { place, comparison: comparison(place), is_descending: query.reverse };
        let sort = Sort { keys: places.into_iter().map(key).collect(), after: Vec::new() };
        query.into_owned().sorted_by(schema, sort).map(Cow::Owned)
    }

    /// Whether the query has neither comparisons nor a sort order.
    pub(crate) fn is_plain(&self) -> bool {
        self.comparisons.is_empty() && self.sort.is_none()
    }

    /// Returns a query that another node can run, and that finds at least the records of this one.
    pub(crate) fn portable(&self, knows_collations: bool) -> Self {
        let mut portable = self.clone();
        let mut is_exact = self.relax(&mut portable.condition, true, knows_collations);
        if portable.condition.check().is_err() {
            (portable.condition, is_exact) = (Condition::all(), false);
        }
        portable.comparisons.0.retain(|(_, of)| knows_collations && !of.collation.is_plain());
        portable.comparisons.0.iter_mut().for_each(|(_, of)| of.decoded = None);
        let can_sort =
            |sort: &Sort| knows_collations && sort.keys.iter().all(|key| key.comparison.decoded.is_none());
        if !(is_exact && self.sort().is_none_or(can_sort)) {
            (portable.sort, portable.limit) = (None, None);
        }
        portable
    }

    /// Replaces the tests that the other node cannot evaluate with the constant `unknown`. Returns whether there were none.
    fn relax(&self, condition: &mut Condition, unknown: bool, knows_collations: bool) -> bool {
        let (comparison, test) = match condition {
            Condition::On(place, test) => (self.comparisons.of(*place), test),
            Condition::Not(part) => return self.relax(part, !unknown, knows_collations),
            Condition::And(parts) | Condition::Or(parts) => {
                let results = parts.iter_mut().map(|part| self.relax(part, unknown, knows_collations));
                return results.filter(|is_exact| !is_exact).count() == 0;
            }
        };
        let is_standard = !test.is_ordering() && !comparison.collation.has_synonyms();
        if comparison.decoded_for(test).is_none()
            && (knows_collations || comparison.is_plain() || is_standard)
        {
            return true;
        }
        if let Some(synonyms) = comparison.synonyms(test) {
            *test = Test::In(synonyms);
            return true;
        }
        *condition = if unknown { Condition::all() } else { Condition::Or(Vec::new()) };
        false
    }
}
