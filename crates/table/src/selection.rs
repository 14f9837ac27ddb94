//! Runs a query: on the rows of a view, or on the records that other nodes have returned for it.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use mnemon_store::{IndexId, Row, StoreError};
use mnemon_term::{RecordRef, Term};

use crate::RecordScan;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::found::Output;
use crate::local::reading::{collect, find, spans_in};
use crate::local::view::View;
use crate::object::Object;
use crate::query::{Position, Query, Route, Sort};
use crate::router::remote::{Read, Reply};
use crate::schema::Schema;
use crate::search_limit;
use crate::table_version::TableVersion;

pub(crate) fn select(
    view: &mut impl View,
    table: &LocalTable,
    query: &Query,
) -> Result<Vec<Object>, TableError> {
    loop {
        let selection = Selection::new(table, query)?;
        // A query must not become too large because its index needs a rebuild.
        view.set_unlimited(selection.query.meets_stale_order(&selection.schema));
        let found = selection.read(view, table);
        view.set_unlimited(false);
        // Retry if a transformation started or ended during the read, because attributes may have changed position.
        if table.shape() == selection.shape {
            return selection.check_attributes().and(found);
        }
    }
}

/// Runs a query on the nodes that have the table.
pub(crate) async fn select_elsewhere(table: &TableVersion, query: &Query) -> Result<Vec<Object>, TableError> {
    let cause = match table.search_anywhere(request(table, query)?).await.and_then(Reply::objects) {
        Ok(found) => return complete(&table.current(), query, found),
        Err(cause) => cause,
    };
    let Some(catalog) = table.router.catalog().filter(|_| query.is_widened() && !cause.is_retryable()) else {
        return Err(cause);
    };
    // The reply may have been too large only because of records that the query does not want.
    let table = catalog.get(&table.name())?;
    let query = query.for_scan(&table.schema())?;
    let (limit, unused) = (query.max_records().unwrap_or(usize::MAX), query.unused(&table.schema()));
    let (mut scan, mut found, mut bytes) =
        (RecordScan::matching(table.clone(), query.clone()), Vec::new(), 0);
    while let Some(page) = scan.next_page().await? {
        found.extend(
            page.into_iter().map(|object| object.without(&unused)).inspect(|object| bytes += object.bytes()),
        );
        if found.len() / 2 > limit || bytes / 2 > query.page_bytes() || bytes > search_limit::max_bytes() {
            found = complete(&table, &query, found)?;
            bytes = found.iter().map(Object::bytes).sum();
        }
    }
    complete(&table, &query, found)
}

/// Like [`select`], for a result that is sent to another node.
pub(crate) fn select_trimmed(
    view: &mut impl View,
    table: &LocalTable,
    query: &Query,
) -> Result<Vec<Object>, TableError> {
    let (found, unused, mut bytes) = (select(view, table, query)?, query.unused(&table.schema()), 0);
    if unused.is_empty() {
        return Ok(found);
    }
    let trim = |object: Object| {
        let object = object.without(&unused);
        bytes += object.bytes();
        search_limit::check(bytes).map(|()| object)
    };
    found.into_iter().map(trim).collect()
}

/// The rows that a query has to examine.
pub(crate) fn route(table: &LocalTable, query: &Query) -> Result<Route, TableError> {
    let selection = Selection::new(table, query)?;
    let indexed = selection.usable_indexes(table);
    Ok(selection.query.planner(&selection.schema).with_indexes(&indexed).route(selection.query.condition()))
}

/// Keeps the rows that have a matching record.
pub(crate) fn retain_rows(table: &LocalTable, query: &Query, rows: &mut Vec<Row>) -> Result<(), TableError> {
    let selection = Selection::new(table, query)?;
    let matches = selection.matcher();
    rows.retain(|row| row.records().any(|body| matches(RecordRef::trusted(body), row.version())));
    selection.check_attributes()
}

/// The request that finds at least the records of a query on other nodes. Pass its result to [`complete`].
pub(crate) fn request(table: &TableVersion, query: &Query) -> Result<Read, TableError> {
    portable(table, query).map(Read::Select)
}

/// The query of a [`request`].
pub(crate) fn portable(table: &TableVersion, query: &Query) -> Result<Query, TableError> {
    Ok(if query.is_plain() { query.clone() } else { query.adapted_to(&table.schema())?.portable() })
}

/// Applies the parts of a query that [`request`] had to leave out, and merges the sorted records of partitions.
pub(crate) fn complete(
    table: &TableVersion,
    query: &Query,
    mut found: Vec<Object>,
) -> Result<Vec<Object>, TableError> {
    if query.is_plain() {
        return Ok(found);
    }
    let selection = Selection::new(table, query)?;
    found = table.retain_matches(query, found)?;
    if let Some(sort) = selection.query.sort() {
        let mut first = FirstRecords::new(&selection, sort);
        found.into_iter().for_each(|object| first.offer(object));
        found = first.into_sorted()?;
    }
    found.truncate(query.max_records().unwrap_or(usize::MAX));
    selection.check_attributes().map(|()| found)
}

impl TableVersion {
    /// Keeps those of the table's records that satisfy the condition of a query.
    ///
    /// # Errors
    /// Same as [`select`](Self::select).
    pub fn retain_matches(&self, query: &Query, mut records: Vec<Object>) -> Result<Vec<Object>, TableError> {
        let selection = Selection::new(self, query)?;
        let matches = selection.matcher();
        records.retain(|object| matches(object.record(), object.version()));
        selection.check_attributes().map(|()| records)
    }
}

/// One run of a query. Each record is tested against the schema that it was written with.
struct Selection<'s> {
    table: &'s TableVersion,
    shape: u32,
    schema: Arc<Schema>,
    /// The clock after which records were written with `schema`.
    since: u64,
    query: Cow<'s, Query>,
    /// The positions of the attributes that may be left out.
    unused: Vec<u16>,
    /// Set when a record lacks an attribute of the query.
    lacks_attribute: Cell<bool>,
}

impl<'s> Selection<'s> {
    fn new(table: &'s TableVersion, query: &'s Query) -> Result<Self, TableError> {
        let (shape, schema) = (table.shape(), Arc::clone(&table.schema()));
        let (query, since) = (query.adapted_to(&schema)?, table.current_schema_since());
        let unused = query.unused(&schema);
        Ok(Self { table, shape, schema, since, query, unused, lacks_attribute: Cell::new(false) })
    }

    fn is_transforming(&self) -> bool {
        self.shape % 2 == 1
    }

    /// The query for a record whose attributes are at other positions.
    #[inline]
    fn rebound_for(&self, version: u64) -> Option<Query> {
        if !self.is_transforming() && (self.since == 0 || version > self.since) {
            return None;
        }
        match self.query.bound_to(&self.table.schema_of(version)) {
            Ok(Cow::Owned(query)) => return Some(query),
            Ok(Cow::Borrowed(_)) => {}
            Err(_) => self.lacks_attribute.set(true),
        }
        None
    }

    fn check_attributes(&self) -> Result<(), TableError> {
        if self.lacks_attribute.get() { Err(TableError::Transforming(self.table.name())) } else { Ok(()) }
    }

    fn matcher(&self) -> impl Fn(RecordRef<'_>, u64) -> bool {
        let matches = self.query.matcher();
        move |record, version| {
            self.rebound_for(version).map_or_else(|| matches(record), |query| query.matches(record))
        }
    }

    fn usable_indexes(&self, rows: &LocalTable) -> Vec<IndexId> {
        // During a transformation, an index may refer to a position in either schema.
        if self.is_transforming() { Vec::new() } else { rows.copy().indexed() }
    }

    fn read(&self, view: &mut impl View, rows: &LocalTable) -> Result<Vec<Object>, TableError> {
        let indexed = self.usable_indexes(rows);
        let (query, matches) = (&self.query, self.matcher());
        let planner = query.planner(&self.schema).with_indexes(&indexed);
        let route = planner.route(query.condition());
        let output = Output { limit: query.max_records(), reverse: query.is_reverse(), unused: &self.unused };
        let Some(sort) = query.sort() else {
            return find(view, rows, route, output, matches);
        };
        let mut first = FirstRecords::new(self, sort);
        if let Some((source, spans)) = planner.sorted_route(query.condition(), sort, &route) {
            let read = spans_in(&source, spans, sort.ends_descending()).into_iter().try_for_each(|span| {
                let found = collect(view, rows, &[span], output, &matches);
                found.map(|found| found.into_iter().for_each(|object| first.offer(object)))
            });
            // The index was dropped or is newer than the snapshot.
            if !matches!(read, Err(TableError::Store(StoreError::NoIndex { .. }))) {
                return read.and_then(|()| first.into_sorted());
            }
        }
        find(view, rows, route, Output::default(), |record, version| {
            if matches(record, version) {
                first.offer_with(record, version, || Some(Object::own(record.to_record().ok()?, version)));
            }
            false
        })?;
        first.into_sorted()
    }
}

/// The first records of a sorted query. It holds no more than the query's limit and page size.
struct FirstRecords<'s> {
    selection: &'s Selection<'s>,
    sort: &'s Sort,
    after: Option<Position<'s>>,
    records: BTreeMap<Position<'s>, Object>,
    bytes: usize,
    max_bytes: usize,
}

impl<'s> FirstRecords<'s> {
    fn new(selection: &'s Selection<'s>, sort: &'s Sort) -> Self {
        let after = (!sort.after.is_empty())
            .then(|| sort.position(sort.after.iter().map(Term::view), &selection.schema));
        Self {
            selection,
            sort,
            after,
            records: BTreeMap::new(),
            bytes: 0,
            max_bytes: search_limit::max_bytes(),
        }
    }

    fn offer(&mut self, object: Object) {
        self.offer_with(object.record(), object.version(), || Some(object.clone()));
    }

    /// Calls `keep` only if the record is among the first so far.
    fn offer_with(&mut self, record: RecordRef<'_>, version: u64, keep: impl FnOnce() -> Option<Object>) {
        if self.bytes > self.max_bytes {
            return;
        }
        let (Selection { schema, query, unused, .. }, rebound) =
            (self.selection, self.selection.rebound_for(version));
        let values =
            rebound.as_ref().and_then(Query::sort).unwrap_or(self.sort).values(record, schema.kind());
        let (position, limit) =
            (self.sort.position(values, schema), query.max_records().unwrap_or(usize::MAX));
        let fits = self.records.len() < limit && self.bytes < query.page_bytes()
            || self.records.last_key_value().is_some_and(|(last, _)| position < *last);
        if fits
            && self.after.as_ref().is_none_or(|after| position > *after)
            && let Some(object) = keep()
        {
            let object = object.without(unused);
            self.bytes += object.bytes();
            self.bytes -= self.records.insert(position, object).map_or(0, |replaced| replaced.bytes());
            while let Some((_, last)) = self.records.last_key_value()
                && (self.records.len() > limit || self.bytes - last.bytes() >= query.page_bytes())
            {
                self.bytes -= last.bytes();
                self.records.pop_last();
            }
        }
    }

    fn into_sorted(self) -> Result<Vec<Object>, TableError> {
        search_limit::check(self.bytes).map(|()| self.records.into_values().collect())
    }
}
