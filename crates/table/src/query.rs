//! Queries, represented as data.
//!
//! A [`Query`] is a condition with a limit and a direction. A [`Pattern`] is the argument of Mnesia's
//! `match_object`. A [`Plan`] describes which rows can satisfy a condition. Invariants: a plan covers every
//! record that satisfies its condition, evaluation does not allocate, and untrusted input is limited in depth
//! and size before evaluation. This module does not read rows.

mod condition;
mod equality;
mod explain;
mod key_bounds;
mod language;
mod names;
mod pattern;
mod plan;
mod span;
mod variants;

pub use condition::{Condition, MAX_NESTING, MAX_NODES, Test};
pub use equality::equal;
pub use explain::{Access, Explanation};
pub use pattern::{Pattern, Slot};
pub use plan::Plan;
pub(crate) use plan::Route;
pub(crate) use span::{MAX_SPANS, Spans};

use std::borrow::Cow;

use mnemon_store::Kind;
use mnemon_term::RecordRef;
use serde::{Deserialize, Serialize};

use crate::TableError;
use crate::schema::Schema;
use names::Names;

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
}

impl Query {
    /// Creates a query for all records that satisfy a condition.
    ///
    /// # Errors
    /// `BadQuery` when the condition is nested deeper than [`MAX_NESTING`] or has more than [`MAX_NODES`] nodes.
    pub fn new(mut condition: Condition) -> Result<Self, TableError> {
        let names = Names::take_from(&mut condition)?;
        condition.check()?;
        Ok(Self { condition, limit: None, reverse: false, names })
    }

    /// All records of a table.
    #[must_use]
    pub fn all() -> Self {
        Self { condition: Condition::all(), limit: None, reverse: false, names: Names::default() }
    }

    /// Parses a condition in the match language described in `docs/match.md`. O(bytes × nesting).
    ///
    /// # Errors
    /// `BadQuery` for invalid JSON, an unknown attribute or operator, an invalid operand, and the errors of
    /// [`Query::new`].
    pub fn from_json(input: &[u8], schema: &Schema) -> Result<Self, TableError> {
        let mut query = Self::new(language::parse(input, schema)?)?;
        query.names = Names::from_schema(&mut query.condition, schema);
        Ok(query)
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

    /// The condition that records must satisfy.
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

    /// Whether a record satisfies the condition. O(nodes × bytes); allocates nothing.
    #[must_use]
    pub fn matches(&self, record: RecordRef<'_>) -> bool {
        self.condition.matches(record)
    }

    /// Returns the query with its named attributes bound to their positions in `schema`. Allocates only if
    /// one has moved.
    ///
    /// # Errors
    /// `BadQuery` if the schema lacks one of them.
    pub(crate) fn bound_to(&self, schema: &Schema) -> Result<Cow<'_, Self>, TableError> {
        if self.names.fit(schema) {
            return Ok(Cow::Borrowed(self));
        }
        let mut query = self.clone();
        query.names.rebind(&mut query.condition, schema)?;
        Ok(Cow::Owned(query))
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
