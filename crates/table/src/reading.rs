//! Mnesia- and ETS-style reads, implemented once for any [`View`].

use std::cell::Cell;
use std::collections::HashSet;
use std::ops::Bound;

use mnemon_store::{IndexId, Kind, Row, Source, StoreError};
use mnemon_term::key::NumberKey;
use mnemon_term::{RecordRef, Term, TermRef};
use serde::{Deserialize, Serialize};
use smallvec::{SmallVec, smallvec};

use crate::error::TableError;
use crate::object::{Object, first_object, objects, push_objects};
use crate::query::{Pattern, Query, Route, Spans, equal};
use crate::table_version::TableVersion;
use crate::traversal::rows_after;
use crate::view::{Span, View, Walk};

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
    table: &TableVersion,
    key: &Term,
) -> Result<Option<Object>, TableError> {
    Ok(row(view, table, key)?.and_then(first_object))
}

pub(crate) fn lookup(
    view: &mut impl View,
    table: &TableVersion,
    key: &Term,
) -> Result<Vec<Object>, TableError> {
    Ok(row(view, table, key)?.map(|row| objects(&row)).unwrap_or_default())
}

/// Reads the row under a key. This is inlined, because an extra call keeps the CPU from prefetching the next
/// read's row.
#[inline(always)]
fn row(view: &mut impl View, table: &TableVersion, key: &Term) -> Result<Option<Row>, TableError> {
    match *key {
        // Encode integer keys in place to avoid a copy. See `NumberKey`.
        Term::Int(value) => view.row(table, &NumberKey::of_int(value, table.kind().keying())),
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
    table: &TableVersion,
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
    table: &TableVersion,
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
    collect(view, table, &[span], range.limit, |_, _| true)
}

/// Returns the records whose attribute equals `value`. As with keys, 1 equals 1.0 only in an `ordered_set`.
/// An atom equals the string with the same characters in every kind of table.
pub(crate) fn index_read(
    view: &mut impl View,
    table: &TableVersion,
    index: IndexId,
    value: &Term,
) -> Result<Vec<Object>, TableError> {
    let spans = spans_in(Source::Index(index), Spans::equal_to(value), false);
    let numbers = table.kind().keying();
    collect(view, table, &spans, None, |record, _| {
        let found = record.get(usize::from(index.first()));
        found.is_some_and(|found| equal(found, value.view(), numbers))
    })
}

/// Converts `spans` to ranges over `source` (the rows or an index), in the order in which to scan them.
fn spans_in(source: Source, spans: Spans, reverse: bool) -> SmallVec<[Span; 2]> {
    let span = |(from, to)| Span { source, from, to, reverse };
    let mut spans: SmallVec<_> = spans.into_bounds().map(span).collect();
    if reverse {
        spans.reverse();
    }
    spans
}

pub(crate) fn select(
    view: &mut impl View,
    table: &TableVersion,
    query: &Query,
) -> Result<Vec<Object>, TableError> {
    loop {
        let shape = table.shape();
        let found = select_with_schema_history(view, table, query, shape % 2 == 1);
        // Retry if a transformation started or ended during the read, because attributes may have changed
        // position.
        if table.shape() == shape {
            return found;
        }
    }
}

/// Runs a query, testing each record against the schema that the record was written with.
fn select_with_schema_history(
    view: &mut impl View,
    table: &TableVersion,
    query: &Query,
    is_transforming: bool,
) -> Result<Vec<Object>, TableError> {
    let query = query.bound_to(&table.schema())?;
    // During a transformation, an index may refer to a position in either schema.
    let indexed = if is_transforming { Default::default() } else { table.copy().indexed() };
    let route = Route::choose(query.condition(), table.kind(), &indexed);
    let (since, lacks_attribute) = (table.current_schema_since(), Cell::new(false));
    let found = find(view, table, route, (query.max_records(), query.is_reverse()), |record, version| {
        if !is_transforming && (since == 0 || version > since) {
            return query.matches(record);
        }
        let bound = query.bound_to(&table.schema_of(version));
        lacks_attribute.set(lacks_attribute.get() || bound.is_err());
        bound.is_ok_and(|query| query.matches(record))
    });
    if lacks_attribute.get() { Err(TableError::Transforming(table.name())) } else { found }
}

pub(crate) fn match_object(
    view: &mut impl View,
    table: &TableVersion,
    pattern: &Pattern,
) -> Result<Vec<Object>, TableError> {
    let route = Route::choose(&pattern.to_condition(), table.kind(), &table.copy().indexed());
    // The pattern of an older program lacks the attributes that were appended since.
    let is_older = table.schema().had_arity(pattern.slots().len());
    let padded = is_older.then(|| pattern.padded_to(table.schema().arity()));
    find(view, table, route, (None, false), |record, _| padded.as_ref().unwrap_or(pattern).matches(record))
}

/// Reads the records that the access path `route` selects, and returns those for which `wanted` is true.
fn find(
    view: &mut impl View,
    table: &TableVersion,
    route: Route,
    (limit, reverse): (Option<usize>, bool),
    wanted: impl Fn(RecordRef<'_>, u64) -> bool,
) -> Result<Vec<Object>, TableError> {
    // Unordered rows are never walked backwards.
    let all = Span { reverse: reverse && table.kind() == Kind::OrderedSet, ..Span::all() };
    let spans = match route {
        Route::Keys(mut keys) => {
            // The keys are ascending, which is the row order of an ordered table.
            if all.reverse {
                keys.reverse();
            }
            return find_keys(view, table, keys, limit, wanted);
        }
        Route::Spans(source, spans) => spans_in(source, spans, reverse),
        Route::Scan => smallvec![all.clone()],
    };
    match collect(view, table, &spans, limit, &wanted) {
        // The index was dropped or is newer than the snapshot, so scan the rows instead.
        Err(TableError::Store(StoreError::NoIndex { .. })) => collect(view, table, &[all], limit, &wanted),
        answer => answer,
    }
}

fn find_keys(
    view: &mut impl View,
    table: &TableVersion,
    keys: Vec<Vec<u8>>,
    limit: Option<usize>,
    wanted: impl Fn(RecordRef<'_>, u64) -> bool,
) -> Result<Vec<Object>, TableError> {
    let limit = limit.unwrap_or(usize::MAX);
    let mut found = Vec::new();
    for key in keys {
        if found.len() >= limit {
            break;
        }
        if let Some(row) = view.row(table, &key)? {
            push_objects(&row, &mut found, &wanted);
        }
    }
    found.truncate(limit);
    Ok(found)
}

pub(crate) fn fold<A>(
    view: &mut impl View,
    table: &TableVersion,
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
fn collect(
    view: &mut impl View,
    table: &TableVersion,
    spans: &[Span],
    limit: Option<usize>,
    mut wanted: impl FnMut(RecordRef<'_>, u64) -> bool,
) -> Result<Vec<Object>, TableError> {
    let limit = limit.unwrap_or(usize::MAX);
    let mut found: Vec<Object> = Vec::new();
    // A bag's key has one index entry per value, and each entry leads to all its records, so deduplicate.
    let is_indexed = spans.iter().any(|span| span.source != Source::Rows);
    let mut met: Option<HashSet<Box<[u8]>>> = (table.kind() == Kind::Bag && is_indexed).then(HashSet::new);
    for span in spans {
        if found.len() >= limit {
            break;
        }
        // Index and range reads count as uses for eviction. A full scan does not.
        let is_sought = *span != Span { reverse: span.reverse, ..Span::all() };
        view.walk(table, span, &mut |row: &Row| {
            if met.as_mut().is_none_or(|met| met.insert(row.key().into())) {
                let known = found.len();
                push_objects(row, &mut found, &mut wanted);
                if is_sought && found.len() > known {
                    table.copy().record_access(row);
                }
            }
            if found.len() >= limit { Walk::Stop } else { Walk::On }
        })?;
    }
    found.truncate(limit);
    Ok(found)
}
