//! Queries, represented as data.
//!
//! A [`Query`] is a condition with a limit and a direction. A [`Pattern`] is the argument of Mnesia's
//! `match_object`. A [`Plan`] describes which rows can satisfy a condition. Invariants: a plan covers every
//! record that satisfies its condition, and untrusted input is limited in depth
//! and size before evaluation. This module does not read rows.

mod comparison;
mod condition;
mod envelope;
mod equality;
mod explain;
mod fallback;
mod key_bounds;
mod language;
mod large_numbers;
mod names;
mod operands;
mod pattern;
mod plan;
mod refinement;
mod shape;
mod sort;
mod sorted_route;
mod span;
mod synonyms;
mod translation;
mod variants;

#[doc(hidden)]
pub use comparison::{Compare, Comparison, Decoded};
pub use condition::{Condition, MAX_NESTING, MAX_NODES, Test};
pub use equality::equal;
pub use explain::{Access, Explanation};
pub(crate) use large_numbers::equal_counterpart;
#[doc(hidden)]
pub(crate) use large_numbers::may_be_misplaced;
pub use large_numbers::sort_order;
pub(crate) use operands::can_be_equal;
pub use pattern::{Pattern, Slot};
pub use plan::Plan;
pub(crate) use plan::{Planner, Route};
pub(crate) use sort::Position;
#[doc(hidden)]
pub use sort::{Sort, SortKey};
pub(crate) use sorted_route::SortedRoute;
pub(crate) use span::Spans;
pub use synonyms::Synonyms;

use std::borrow::Cow;

use mnemon_store::Kind;
use mnemon_term::{Collation, RecordRef};
use serde::{Deserialize, Serialize};

use crate::TableError;
use crate::schema::Schema;
use comparison::Comparisons;
use names::Names;
use refinement::Refinement;

/// A query on one table.
///
/// Attributes that were given by name are looked up by name each time a table runs the query. A stored query therefore tests the same
/// attributes after a transformation, or fails with `BadQuery` if one of them is gone.
///
/// ```
/// use mnemon_table::query::Query;
/// use mnemon_table::schema::{AttributeType, Schema};
/// use mnemon_term::{Record, Term};
///
/// let users = Schema::builder("users")
///     .attribute("id", AttributeType::Int)
///     .attribute("name", AttributeType::String)
///     .attribute("age", AttributeType::Int)
///     .build()?;
/// let query = Query::from_json(br#"{"age": {">=": 30, "<": 60}, "name": "Ada"}"#, &users)?.limit(10);
///
/// let record = |age: i64| Record::new(&[Term::from(1), Term::from("Ada"), Term::from(age)]);
/// assert!(query.matches(record(36)?.as_ref()));
/// assert!(!query.matches(record(60)?.as_ref()));
/// # Ok::<(), mnemon_table::TableError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Query {
    condition: Condition,
    limit: Option<usize>,
    reverse: bool,
    #[serde(default)]
    names: Names,
    #[serde(default, skip_serializing_if = "Comparisons::is_empty")]
    comparisons: Comparisons,
    /// Overrides `reverse`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sort: Option<Box<Sort>>,
    /// The positions of the attributes that the caller needs, or `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    needed: Option<Vec<u16>>,
    /// The size at which a sorted result ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    page_bytes: Option<usize>,
    #[serde(skip)]
    refinement: Option<Refinement>,
    /// The condition in the match language of which `condition` is the translation, if the query was parsed.
    #[serde(skip)]
    written: Option<Box<Condition>>,
}

impl Query {
    /// Creates a query for all records that satisfy a condition.
    ///
    /// # Errors
    /// `BadQuery` when the condition is nested deeper than [`MAX_NESTING`] or has more than [`MAX_NODES`] nodes.
    pub fn new(mut condition: Condition) -> Result<Self, TableError> {
        let names = Names::take_from(&mut condition)?;
        condition.check()?;
        Ok(Self { condition, names, ..Self::all() })
    }

    /// All records of a table.
    #[must_use]
    pub fn all() -> Self {
        let (names, comparisons, sort, needed, page_bytes, refinement, written) = Default::default();
        let (condition, limit, reverse) = (Condition::all(), None, false);
        Self { condition, limit, reverse, names, comparisons, sort, needed, page_bytes, refinement, written }
    }

    /// Parses a condition in the match language described in `docs/reference/match.md`. O(bytes × nesting).
    ///
    /// # Errors
    /// `BadQuery` for invalid JSON, an unknown attribute or operator, an operand that cannot be compared with its
    /// attribute, and the errors of [`Query::new`].
    pub fn from_json(input: &[u8], schema: &Schema) -> Result<Self, TableError> {
        Self::from_json_compared_by(input, schema, |_| None)
    }

    /// Like [`from_json`](Self::from_json), but the comparisons that `of` returns replace the schema's collations.
    ///
    /// # Errors
    /// Same as `from_json`.
    #[doc(hidden)]
    pub fn from_json_compared_by(
        input: &[u8],
        schema: &Schema,
        of: impl Fn(u16) -> Option<Comparison>,
    ) -> Result<Self, TableError> {
        let mut query = Self::new(language::parse(input, schema)?)?;
        query.names = Names::from_schema(&mut query.condition, schema);
        query.written = Some(Box::new(query.condition.clone()));
        query.compared_by(schema, |place| of(place).or_else(|| Some(schema.collation(place).clone().into())))
    }

    /// Replaces the comparisons of the attributes at the positions of `schema` for which `of` returns one.
    ///
    /// # Errors
    /// `BadQuery` if the schema lacks an attribute of the query, or a parsed operand does not fit its comparison.
    #[doc(hidden)]
    pub fn compared_by(
        mut self,
        schema: &Schema,
        of: impl Fn(u16) -> Option<Comparison>,
    ) -> Result<Self, TableError> {
        self.bind(schema)?;
        for place in (0..=u16::MAX).take(schema.arity()) {
            let is_tested = self.condition.tests(place);
            let orders_results =
                schema.is_sorted_by(place) && (place > 0 || schema.kind() == Kind::OrderedSet);
            let Some(comparison) = (is_tested || orders_results).then(|| of(place)).flatten() else {
                continue;
            };
            let is_stale = orders_results && !comparison.is_order_of(schema.collation(place));
            // Conditions on an optional number exclude `None` themselves, so they need no collation.
            let is_standard = comparison.is_plain()
                || comparison.is_order_of(&Collation::Nullable) && !(is_stale && place == 0);
            self.comparisons.0.retain(|(known, _)| *known != place);
            if (is_tested || is_stale) && !is_standard {
                self.names.add(place, schema);
                self.comparisons.0.push((place, comparison));
            }
        }
        if let Some(written) = &self.written {
            self.condition = translation::translate(written, schema, &self.comparisons)?;
        }
        Ok(self)
    }

    /// Whether the query has a comparison of its own for the attribute at this position.
    #[doc(hidden)]
    #[must_use]
    pub fn has_comparison(&self, place: u16) -> bool {
        self.comparisons.get(place).is_some()
    }

    /// Sorts the records by attributes at positions of `schema`.
    ///
    /// # Errors
    /// `BadQuery` if the schema lacks an attribute of the query.
    #[doc(hidden)]
    pub fn sorted_by(mut self, schema: &Schema, sort: Sort) -> Result<Self, TableError> {
        self.bind(schema)?;
        sort.keys.iter().for_each(|key| self.names.add(key.place, schema));
        Ok(Self { sort: Some(Box::new(sort)), ..self })
    }

    /// Whether it is evident that every record matches.
    #[doc(hidden)]
    #[must_use]
    pub fn is_unconditional(&self) -> bool {
        fn is_true(condition: &Condition) -> bool {
            matches!(condition, Condition::And(parts) if parts.iter().all(is_true))
        }
        self.refinement.is_none() && is_true(&self.condition)
    }

    pub(crate) fn sort(&self) -> Option<&Sort> {
        self.sort.as_deref()
    }

    /// The records that match all queries, whose limits and orders are ignored.
    pub(crate) fn intersection(queries: &[Self], schema: &Schema) -> Result<Self, TableError> {
        Condition::And(queries.iter().map(|query| query.as_written().clone()).collect()).check()?;
        let (mut conditions, mut comparisons) = (Vec::new(), Vec::new());
        for query in queries {
            let query = query.bound_to(schema)?.into_owned();
            comparisons
                .extend(query.comparisons.0.into_iter().filter(|(place, _)| query.condition.tests(*place)));
            conditions.push(query.condition);
        }
        // The first comparison of an attribute applies, so it must be the most general one.
        comparisons.sort_by_key(|(_, comparison)| comparison.decoded_equality().is_none());
        Ok(Self {
            condition: Condition::And(conditions),
            comparisons: Comparisons(comparisons),
            ..Self::all()
        })
    }

    /// The records whose attribute passes one test.
    pub(crate) fn on(place: u16, test: Test, comparison: &Comparison) -> Result<Self, TableError> {
        let comparisons = Vec::from_iter((!comparison.is_plain()).then(|| (place, comparison.clone())));
        Ok(Self { comparisons: Comparisons(comparisons), ..Self::new(Condition::On(place, test))? })
    }

    /// Limits the number of records returned.
    #[must_use]
    pub fn limit(mut self, limit: impl Into<Option<usize>>) -> Self {
        self.limit = limit.into();
        self
    }

    /// Whether to return records in descending order. Applies only to ordered tables and indexes.
    #[must_use]
    pub fn reverse(mut self, reverse: bool) -> Self {
        self.reverse = reverse;
        self
    }

    /// The condition as the caller gave it. The limits on conditions apply to this form.
    #[doc(hidden)]
    #[must_use]
    pub fn as_written(&self) -> &Condition {
        self.written.as_deref().unwrap_or(&self.condition)
    }

    /// The condition that records must satisfy. That of a parsed query includes tests of the values' types.
    #[must_use]
    pub fn condition(&self) -> &Condition {
        &self.condition
    }

    /// The maximum number of records to return.
    #[must_use]
    pub fn max_records(&self) -> Option<usize> {
        self.limit
    }

    /// Whether records are returned in descending order.
    #[must_use]
    pub fn is_reverse(&self) -> bool {
        self.reverse
    }

    /// Whether a record satisfies the condition. O(nodes × bytes).
    #[must_use]
    pub fn matches(&self, record: RecordRef<'_>) -> bool {
        self.matcher()(record)
    }

    /// Like [`matches`](Self::matches), but faster for many records.
    #[doc(hidden)]
    pub fn matcher(&self) -> impl Fn(RecordRef<'_>) -> bool {
        let mut prepared = (!self.comparisons.is_empty()).then(|| self.condition.clone());
        if let Some(prepared) = &mut prepared {
            prepared.visit(|part| {
                if let Condition::On(place, test) = part {
                    *test = self.comparisons.of(*place).prepare(test);
                }
            });
        }
        move |record| {
            let holds = match &prepared {
                None => self.condition.matches(record),
                Some(prepared) => prepared.holds(&|place, test| {
                    record
                        .get(place.into())
                        .is_some_and(|value| self.comparisons.of(place).passes(test, value))
                }),
            };
            holds && self.refinement.as_ref().is_none_or(|refinement| refinement.accepts(record))
        }
    }

    /// Returns the query with its named attributes bound to their positions in `schema`. Allocates only if
    /// one has moved.
    ///
    /// # Errors
    /// `BadQuery` if the schema lacks one of them.
    #[doc(hidden)]
    pub fn bound_to(&self, schema: &Schema) -> Result<Cow<'_, Self>, TableError> {
        if self.names.fit(schema) {
            return Ok(Cow::Borrowed(self));
        }
        let mut query = self.clone();
        query.bind(schema)?;
        Ok(Cow::Owned(query))
    }

    fn bind(&mut self, schema: &Schema) -> Result<(), TableError> {
        if self.names.fit(schema) {
            return Ok(());
        }
        let relocate = self.names.rebind(schema)?;
        for condition in [&mut self.condition].into_iter().chain(self.written.as_deref_mut()) {
            condition.visit(|part| {
                if let Condition::On(place, _) = part {
                    relocate(place);
                }
            });
        }
        self.comparisons.0.iter_mut().for_each(|(place, _)| relocate(place));
        self.sort.iter_mut().flat_map(|sort| &mut sort.keys).for_each(|key| relocate(&mut key.place));
        Ok(())
    }

    /// The planner for a schema to which the query is bound.
    pub(crate) fn planner<'p>(&'p self, schema: &'p Schema) -> Planner<'p> {
        Planner { comparisons: &self.comparisons, ..Planner::of(schema) }
    }

    /// The route that the indexes of a schema allow, to which the query is bound.
    pub(crate) fn route(&self, schema: &Schema) -> Route {
        self.planner(schema).route(&self.condition)
    }

    /// Chooses the access plan for a table of this kind whose usable indexes are `indexed`.
    #[must_use]
    pub fn plan(&self, kind: Kind, indexed: &[u16]) -> Plan {
        Plan::choose(&self.condition, kind, indexed)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_term::{Record, Term};

    use super::*;

    #[test]
    fn a_query_refuses_conditions_past_the_limits() {
        let mut deep = Condition::all();
        for _ in 0..MAX_NESTING - 1 {
            deep = Condition::Not(Box::new(deep));
        }
        assert!(Query::new(deep.clone()).is_ok());
        assert!(matches!(Query::new(Condition::Not(Box::new(deep))), Err(TableError::BadQuery(_))));
    }

    #[test]
    fn a_query_of_all_matches_every_record() {
        let record = Record::new(&[Term::from(1)]).unwrap();
        let query = Query::all().limit(3).reverse(true);
        assert!(query.matches(record.as_ref()));
        assert_eq!((query.max_records(), query.is_reverse()), (Some(3), true));
        assert_eq!(query.plan(Kind::OrderedSet, &[1]), Plan::Scan);
    }
}
