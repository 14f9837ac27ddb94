//! Translates the searches of a typed handle, so that they compare values as the Rust type does.
//!
//! A table whose key or index is not sorted in that order is searched with a query instead, which scans and sorts.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Bound;

use mnemon_table::join::StoredForm;
use mnemon_table::query::{Comparison, Condition, Pattern, Query, Slot, Sort, SortKey, Test};
use mnemon_table::schema::{Kind, Schema};
use mnemon_table::{KeyRange, Object, TableError as Error};
use mnemon_term::Term;
use serde::Serialize;
use tokio::time::Instant;

use crate::{Table, Transaction, codec, keys};

pub(crate) enum Search<'s> {
    Range(KeyRange),
    Index(&'s str, Term),
    Match(&'s Pattern),
    /// The results of a query that also match a pattern.
    SelectAndMatch(Cow<'s, Query>, Pattern),
    Select(Cow<'s, Query>),
}

impl<'s> Search<'s> {
    pub(crate) fn range<T>(table: &Table<T>, range: crate::KeyRange) -> Result<Self, Error> {
        let form = table.keys().form.filter(|_| !range.is_stored_form);
        Self::range_in_form(table, range.bounds()?, form)
    }

    /// A range whose bounds are first converted to `form`.
    pub(crate) fn range_in_form<T>(
        table: &Table<T>,
        mut range: KeyRange,
        form: Option<StoredForm>,
    ) -> Result<Self, Error> {
        if let Some(form) = form {
            let convert = |bound: Bound<Term>, outward| match bound.as_ref().map(|key| form.round(key.view()))
            {
                Bound::Included(Some((key, Ordering::Equal))) => Bound::Included(key),
                Bound::Included(Some((key, rounding))) | Bound::Excluded(Some((key, rounding))) => {
                    if rounding.is_eq() || rounding == outward {
                        Bound::Excluded(key)
                    } else {
                        Bound::Included(key)
                    }
                }
                _ => bound,
            };
            (range.from, range.to) =
                (convert(range.from, Ordering::Less), convert(range.to, Ordering::Greater));
        }
        let Some(comparison) = stale_key_order(table) else { return Ok(Self::Range(range)) };
        Self::sorted_range(table, range, comparison, None)
    }

    /// A range of a table with a [`stale_key_order`], optionally from the record after the one with a stored key.
    pub(crate) fn sorted_range<T>(
        table: &Table<T>,
        range: KeyRange,
        comparison: Comparison,
        after: Option<Term>,
    ) -> Result<Self, Error> {
        let (schema, none) = (table.schema(), Term::nil());
        // Unlike a condition, a range treats `None` as the lowest key.
        let has_none = (range.from == Bound::Unbounded || range.from.as_ref() == Bound::Included(&none))
            && range.to.as_ref() != Bound::Excluded(&none);
        let test = |bound, included: fn(Term) -> Test, excluded: fn(Term) -> Test| match bound {
            Bound::Included(key) => Condition::On(0, included(key)),
            Bound::Excluded(key) => Condition::On(0, excluded(key)),
            Bound::Unbounded => Condition::On(0, Test::Exists(true)),
        };
        let mut cases = vec![Condition::And(vec![
            test(range.from, Test::Ge, Test::Gt),
            test(range.to, Test::Le, Test::Lt),
        ])];
        cases.extend(has_none.then_some(Condition::On(0, Test::Exists(false))));
        let query = Query::new(Condition::Or(cases))?
            .compared_by(&schema, |place| (place == 0).then(|| comparison.clone()))?;
        let sort = Sort {
            keys: vec![SortKey { place: 0, comparison, is_descending: range.reverse }],
            after: after.map(|key| vec![key; 2]).unwrap_or_default(),
        };
        Ok(Self::Select(Cow::Owned(query.limit(range.limit).sorted_by(&schema, sort)?)))
    }

    pub(crate) fn index<T, V: Serialize + ?Sized>(
        table: &Table<T>,
        attribute: &'s str,
        value: &V,
    ) -> Result<Self, Error> {
        let (schema, value) = (table.untyped().schema(), codec::term(value)?);
        let (layout, place) = (table.layout_if_collated(&schema), schema.place_of(attribute));
        let indexed = layout.as_ref().zip(place.filter(|place| schema.indexes().contains(place)));
        let Some((field, place)) = indexed.and_then(|(layout, place)| Some((layout.field_at(place)?, place)))
        else {
            return Ok(Self::Index(attribute, value));
        };
        let value = keys::stored(value, field.typing.form.filter(|_| !keys::is_stored_form::<V>()));
        let equality = field.comparison_in(&schema, place).for_operand(value.view());
        if equality.is_order_of(schema.collation(place)) {
            return Ok(Self::Index(attribute, value));
        }
        let query = Query::new(Condition::named(place, Test::Eq(value), attribute))?;
        Self::select(
            table,
            Cow::Owned(query.compared_by(&schema, |of| (of == place).then(|| equality.clone()))?),
        )
    }

    /// A pattern compares stored terms, so a query tests the values that can be stored in several ways.
    pub(crate) fn pattern<T>(table: &Table<T>, pattern: &'s Pattern) -> Result<Self, Error> {
        let (schema, mut slots) = (table.untyped().schema(), pattern.slots().to_vec());
        let fits = (schema.required_arity()..=schema.arity()).contains(&slots.len());
        let Some(layout) = table.layout_if_collated(&schema).filter(|_| fits) else {
            return Ok(Self::Match(pattern));
        };
        let equality = |place: u16| match pattern.slots().get(usize::from(place))? {
            Slot::Is(value) => {
                Some(layout.field_at(place)?.comparison_in(&schema, place).for_operand(value.view()))
            }
            _ => None,
        };
        let has_synonyms =
            |of: Comparison| of.collation.has_synonyms() || of.decoded.is_some_and(|of| of.decides_equality);
        for (place, slot) in (0..).zip(&mut slots) {
            if equality(place).is_some_and(has_synonyms) {
                *slot = Slot::Any;
            }
        }
        if slots == pattern.slots() {
            return Ok(Self::Match(pattern));
        }
        slots.resize(schema.arity(), Slot::Any);
        let query = Query::new(pattern.to_condition())?.compared_by(&schema, equality)?;
        Ok(Self::SelectAndMatch(Cow::Owned(query), Pattern::new(slots)?))
    }

    pub(crate) fn select<T>(table: &Table<T>, query: Cow<'s, Query>) -> Result<Self, Error> {
        with_comparisons(table, query).map(Self::Select)
    }

    pub(crate) fn limit(&self) -> Option<usize> {
        match self {
            Self::Range(range) => range.limit,
            Self::Select(query) => query.max_records(),
            Self::Index(..) | Self::Match(_) | Self::SelectAndMatch(..) => None,
        }
    }

    pub(crate) fn with_limit(self, limit: Option<usize>) -> Self {
        match self {
            Self::Range(range) => Self::Range(KeyRange { limit, ..range }),
            Self::Select(query) => Self::Select(Cow::Owned(query.into_owned().limit(limit))),
            unlimited => unlimited,
        }
    }

    /// Runs the search in a transaction, or else on a snapshot.
    pub(crate) async fn run(
        &self,
        table: &mnemon_table::Table,
        within: Option<&Transaction>,
    ) -> Result<Vec<Object>, Error> {
        let began = self.query().map(|_| Instant::now());
        let found = match (self, within.map(Transaction::untyped)) {
            (Self::Range(range), None) => table.range(range).await,
            (Self::Index(attribute, value), None) => table.index_read(attribute, value).await,
            (Self::Match(pattern), None) => table.match_object(pattern).await,
            (Self::Select(query) | Self::SelectAndMatch(query, _), None) => table.select(query).await,
            (Self::Range(range), Some(within)) => within.range(table, range).await,
            (Self::Index(attribute, value), Some(within)) => within.index_read(table, attribute, value).await,
            (Self::Match(pattern), Some(within)) => within.match_object(table, pattern).await,
            (Self::Select(query) | Self::SelectAndMatch(query, _), Some(within)) => {
                within.select(table, query).await
            }
        };
        if let Some((query, began)) = self.query().zip(began) {
            table.diagnostics().record_query(table, query, began);
        }
        found.map(|found| self.matching(found))
    }

    fn query(&self) -> Option<&Query> {
        if let Self::Select(query) | Self::SelectAndMatch(query, _) = self { Some(query) } else { None }
    }

    pub(crate) fn run_dirty(&self, table: &mnemon_table::Table) -> Result<Vec<Object>, Error> {
        let found = table.with_current_replica(|| match self {
            Self::Range(range) => table.local()?.dirty_range(range),
            Self::Index(attribute, value) => table.local()?.dirty_index_read(attribute, value),
            Self::Match(pattern) => table.local()?.dirty_match_object(pattern),
            Self::Select(query) | Self::SelectAndMatch(query, _) => table.local()?.dirty_select(query),
        });
        found.map(|found| self.matching(found))
    }

    fn matching(&self, mut found: Vec<Object>) -> Vec<Object> {
        if let Self::SelectAndMatch(_, pattern) = self {
            found.retain(|object| pattern.matches(object.record()));
        }
        found
    }
}

/// Adds the comparisons of the type's fields, unless the query has its own.
pub(crate) fn with_comparisons<'q, T>(
    table: &Table<T>,
    query: Cow<'q, Query>,
) -> Result<Cow<'q, Query>, Error> {
    let schema = table.untyped().schema();
    let Some(layout) = table.layout_if_collated(&schema) else { return Ok(query) };
    let bound = query.bound_to(&schema)?;
    let added = |place| {
        Some(layout.field_at(place).filter(|_| !bound.has_comparison(place))?.comparison_in(&schema, place))
    };
    Query::clone(&bound).compared_by(&schema, added).map(Cow::Owned)
}

/// The order of the keys of an `ordered_set` whose rows are stored in another order.
pub(crate) fn stale_key_order<T>(table: &Table<T>) -> Option<Comparison> {
    let (schema, key): (&Schema, _) = (&table.untyped().schema(), table.key_field()?);
    let is_stale = schema.kind() == Kind::OrderedSet
        && (key.typing.comparison.decoded.is_some() || !key.is_served_by(schema.collation(0)));
    is_stale.then(|| key.comparison_in(schema, 0))
}
