//! Mnesia- and ETS-style reads, implemented once for any [`View`].

use std::collections::HashSet;
use std::ops::Bound;

use mnemon_store::{IndexId, Kind, Row, Source, StoreError};
use mnemon_term::key::NumberKey;
use mnemon_term::{RecordRef, Term, TermRef};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use super::LocalTable;
use super::found::{Found, Output};
use super::view::{Span, View, Walk};
use crate::error::TableError;
use crate::object::{Object, first_object, objects};
use crate::query::{Comparison, Pattern, Planner, Route, Spans, Test, equal};
use crate::traversal::rows_after;

/// A key range of an `ordered_set`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyRange {
    /// The lower bound.
    pub from: Bound<Term>,
    /// The upper bound.
    pub to: Bound<Term>,
    /// At most this many records.
    pub limit: Option<usize>,
    /// Whether to return records in descending key order.
    pub reverse: bool,
}

impl Default for KeyRange {
    fn default() -> Self {
        Self { from: Bound::Unbounded, to: Bound::Unbounded, limit: None, reverse: false }
    }
}

pub(crate) fn read(
    view: &mut impl View,
    table: &LocalTable,
    key: &Term,
) -> Result<Option<Object>, TableError> {
    Ok(row(view, table, key)?.and_then(first_object))
}

pub(crate) fn lookup(
    view: &mut impl View,
    table: &LocalTable,
    key: &Term,
) -> Result<Vec<Object>, TableError> {
    Ok(row(view, table, key)?.map(|row| objects(&row)).unwrap_or_default())
}

/// Reads the row under a key. This is inlined, because an extra call keeps the CPU from prefetching the next
/// read's row.
#[inline(always)]
fn row(view: &mut impl View, table: &LocalTable, key: &Term) -> Result<Option<Row>, TableError> {
    match *key {
        // Encode integer keys in place to avoid a copy. See `NumberKey`.
        Term::Int(value) if !table.has_collated_key() => {
            view.row(table, &NumberKey::of_int(value, table.kind().keying()))
        }
        _ => view.row(table, &table.key(key)),
    }
}

/// A step of a key traversal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Step {
    First,
    Last,
    Next,
    Prev,
}

/// Returns the first, last, next or previous key. A `set` or `bag` uses scan order and, as in ETS, treats
/// backward steps as forward ones.
pub(crate) fn step(
    view: &mut impl View,
    table: &LocalTable,
    step: Step,
    key: Option<&Term>,
) -> Result<Option<Term>, TableError> {
    let reverse = matches!(step, Step::Last | Step::Prev) && table.kind() == Kind::OrderedSet;
    rows_after(view, table, key, reverse, 1)?
        .pop()
        .and_then(first_object)
        .and_then(|object| object.record().key().map(TermRef::to_term))
        .transpose()
        .map_err(Into::into)
}

pub(crate) fn range(
    view: &mut impl View,
    table: &LocalTable,
    range: &KeyRange,
) -> Result<Vec<Object>, TableError> {
    if table.kind() != Kind::OrderedSet {
        let table = table.name().to_owned();
        return Err(TableError::Unsupported {
            table,
            cause: "only an ordered_set supports key ranges; use match or select instead",
        });
    }
    let bound = |bound: &Bound<Term>| bound.as_ref().map(|term| table.key_bytes(term));
    let (from, to) = (bound(&range.from), bound(&range.to));
    let span = Span { source: Source::Rows, from, to, reverse: range.reverse };
    collect(view, table, &[span], Output { limit: range.limit, ..Output::default() }, |_, _| true)
}

/// Returns the records whose attribute equals `value`. As with keys, 1 equals 1.0 only in an `ordered_set`.
/// An atom equals the string with the same characters in every kind of table.
pub(crate) fn index_read(
    view: &mut impl View,
    table: &LocalTable,
    index: &IndexId,
    value: &Term,
) -> Result<Vec<Object>, TableError> {
    let comparison =
        Comparison::from(index.attributes().next().map(|(_, of)| of.clone()).unwrap_or_default());
    let collation = &comparison.collation;
    let spans = match collation.is_plain() {
        true => Spans::equal_to(value),
        false => Spans::collated(&Test::Eq(value.clone()), &comparison, collation),
    };
    let spans = spans_in(&Source::Index(index.clone()), spans, false);
    let numbers = table.kind().keying();
    collect(view, table, &spans, Output::default(), |record, _| {
        let found = record.get(usize::from(index.first()));
        found.is_some_and(|found| match collation.is_plain_except_for_nil() {
            true => equal(collation.resolve(found), value.view(), numbers),
            false => comparison.equal(found, value.view()),
        })
    })
}

/// Converts `spans` to ranges over `source` (the rows or an index), in the order in which to scan them.
pub(crate) fn spans_in(source: &Source, spans: Spans, reverse: bool) -> SmallVec<Span, 2> {
    let span = |(from, to)| Span { source: source.clone(), from, to, reverse };
    let mut spans: SmallVec<_, _> = spans.into_bounds().map(span).collect();
    if reverse {
        spans.reverse();
    }
    spans
}

pub(crate) fn match_object(
    view: &mut impl View,
    table: &LocalTable,
    pattern: &Pattern,
) -> Result<Vec<Object>, TableError> {
    let route =
        Planner::of(&table.schema()).with_indexes(&table.copy().indexed()).route(&pattern.to_condition());
    // The pattern of an older program lacks the attributes that were appended since.
    let is_older = table.schema().had_arity(pattern.slots().len());
    let padded = is_older.then(|| pattern.padded_to(table.schema().arity()));
    find(view, table, route, Output::default(), |record, _| {
        padded.as_ref().unwrap_or(pattern).matches(record)
    })
}

/// Reads the records that the access path `route` selects, and returns those for which `wanted` is true.
pub(crate) fn find(
    view: &mut impl View,
    table: &LocalTable,
    route: Route,
    output @ Output { reverse, .. }: Output<'_>,
    mut wanted: impl FnMut(RecordRef<'_>, u64) -> bool,
) -> Result<Vec<Object>, TableError> {
    // Unordered rows are never walked backwards.
    let all = Span { reverse: reverse && table.kind() == Kind::OrderedSet, ..Span::all() };
    let spans = match route {
        Route::Keys(mut keys) => {
            // The keys are ascending, which is the row order of an ordered table.
            if all.reverse {
                keys.reverse();
            }
            return find_keys(view, table, keys, output, wanted);
        }
        Route::Spans(source, spans) => spans_in(&source, spans, reverse),
        Route::Scan => SmallVec::from([all.clone()]),
    };
    match collect(view, table, &spans, output, &mut wanted) {
        // The index was dropped or is newer than the snapshot, so scan the rows instead.
        Err(TableError::Store(StoreError::NoIndex { .. })) => {
            collect(view, table, &[all], output, &mut wanted)
        }
        answer => answer,
    }
}

fn find_keys(
    view: &mut impl View,
    table: &LocalTable,
    keys: Vec<Vec<u8>>,
    output: Output<'_>,
    mut wanted: impl FnMut(RecordRef<'_>, u64) -> bool,
) -> Result<Vec<Object>, TableError> {
    let mut found = Found::new(table, output);
    for key in keys {
        if found.is_full() {
            break;
        }
        if let Some(row) = view.row(table, &key)? {
            found.add(&row, &mut wanted);
        }
    }
    found.finish()
}

pub(crate) fn fold<A>(
    view: &mut impl View,
    table: &LocalTable,
    start: A,
    mut step: impl FnMut(A, &Object) -> A,
) -> Result<A, TableError> {
    let mut sum = Some(start);
    view.walk(table, &Span::all(), &mut |row| {
        for object in objects(row) {
            sum = sum.take().map(|so_far| step(so_far, &object));
        }
        Walk::On
    })?;
    Ok(sum.expect("every step puts the accumulator back"))
}

/// Collects the records for which `wanted` holds from spans of one source, in span order.
pub(crate) fn collect(
    view: &mut impl View,
    table: &LocalTable,
    spans: &[Span],
    output: Output<'_>,
    mut wanted: impl FnMut(RecordRef<'_>, u64) -> bool,
) -> Result<Vec<Object>, TableError> {
    let (mut found, mut seen) = (Found::new(table, output), SeenKeys::of(table, spans));
    for span in spans {
        if found.is_full() {
            break;
        }
        let is_sought = span.is_sought();
        view.walk(table, span, &mut |row: &Row| {
            if seen.is_new(row) && found.add(row, &mut wanted) && is_sought {
                table.copy().record_access(row);
            }
            if found.is_full() { Walk::Stop } else { Walk::On }
        })?;
    }
    found.finish()
}

/// The rows that a walk has visited, if it can visit one twice. A bag's key has one index entry per value, and each
/// entry leads to all its records.
pub(super) struct SeenKeys(Option<HashSet<Box<[u8]>>>);

impl SeenKeys {
    pub(super) fn of(table: &LocalTable, spans: &[Span]) -> Self {
        let is_indexed = spans.iter().any(|span| span.source != Source::Rows);
        Self((table.kind() == Kind::Bag && is_indexed).then(HashSet::new))
    }

    pub(super) fn is_new(&mut self, row: &Row) -> bool {
        self.0.as_mut().is_none_or(|keys| keys.insert(row.key().into()))
    }
}
