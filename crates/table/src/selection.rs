//! Runs a query: on the rows of a view, or on the records that other nodes have returned for it.

mod first_records;
mod trial;

use std::borrow::Cow;
use std::cell::Cell;
use std::sync::Arc;

use mnemon_store::{IndexId, Kind, Row, StoreError};
use mnemon_term::RecordRef;

use self::first_records::FirstRecords;
use self::trial::Trial;
use crate::RecordScan;
use crate::error::TableError;
use crate::local::found::Output;
use crate::local::reading::{collect, find, spans_in};
use crate::local::view::{View, Walk};
use crate::local::{LocalTable, union};
use crate::object::Object;
use crate::query::{Planner, Query, Route, SortedRoute};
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
pub(crate) fn route(view: &mut impl View, table: &LocalTable, query: &Query) -> Result<Route, TableError> {
    let selection = Selection::new(table, query)?;
    let (indexed, condition) = (selection.usable_indexes(table), selection.query.condition());
    let planner = selection.query.planner(&selection.schema).with_indexes(&indexed);
    let route = planner.route(condition);
    let Some(branches) = planner.branches(condition, &route) else { return Ok(route) };
    union::resolve(view, table, &branches, usize::MAX, |_| true)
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
        let (query, indexed) = (&self.query, self.usable_indexes(rows));
        let planner = query.planner(&self.schema).with_indexes(&indexed);
        let route = planner.route(query.condition());
        let branches = planner.branches(query.condition(), &route);
        let sorted = query.sorted_route(&planner, &route).filter(|_| branches.is_none());
        let narrow = Way { route, branches, sorted };
        if let Some((limit, ordered)) = query.max_records().zip(self.alternative_to(&narrow, &planner)) {
            // Trials have their own limits.
            view.set_unlimited(true);
            for budget in trial::BUDGETS.into_iter().filter(|budget| *budget > limit) {
                for way in [&narrow, &ordered] {
                    if let Some(found) = Trial::run(view, budget, |view| self.read_by(view, rows, way))? {
                        return Ok(found);
                    }
                }
            }
        }
        // A query must not become too large because its index needs a rebuild.
        view.set_unlimited(query.meets_stale_order(&self.schema));
        self.read_by(view, rows, &narrow)
    }

    /// A way that reads records in the order of the result, if `narrow` must read all that match.
    fn alternative_to(&self, narrow: &Way, planner: &Planner<'_>) -> Option<Way> {
        let is_union = narrow.branches.is_some();
        let sorted = match (self.query.sort(), &narrow.route) {
            _ if narrow.sorted.is_some() || self.query.max_records().is_none() => return None,
            (None, _) if is_union && self.schema.kind() == Kind::OrderedSet => None,
            (None, _) | (_, Route::Keys(_)) => return None,
            (Some(_), _) => Some(self.query.sorted_route(planner, &Route::Scan)?),
        };
        Some(Way { route: Route::Scan, branches: None, sorted })
    }

    fn read_by(&self, view: &mut impl View, rows: &LocalTable, way: &Way) -> Result<Vec<Object>, TableError> {
        let (query, matches) = (&self.query, self.matcher());
        let output = Output { limit: query.max_records(), reverse: query.is_reverse(), unused: &self.unused };
        let route = match &way.branches {
            Some(branches) => {
                // In a set, any matching records will do, and each has one index entry.
                let enough = output.limit.filter(|_| query.sort().is_none() && rows.kind() == Kind::Set);
                let is_wanted =
                    |row: &Row| row.records().any(|body| matches(RecordRef::trusted(body), row.version()));
                union::resolve(view, rows, branches, enough.unwrap_or(usize::MAX), is_wanted)?
            }
            None => way.route.clone(),
        };
        let Some(sort) = query.sort() else {
            return find(view, rows, route, output, matches);
        };
        let mut first = FirstRecords::new(self, sort);
        let offer = |first: &mut FirstRecords<'_>, record: RecordRef<'_>, version| {
            if matches(record, version) {
                first.offer_with(record, version, || Some(Object::own(record.to_record().ok()?, version)));
            }
        };
        if let Some(SortedRoute { source, spans, reverse, is_exact }) = &way.sorted {
            let mut spans = spans.iter().flat_map(|spans| spans_in(source, spans.clone(), *reverse));
            let read = spans.try_for_each(|span| {
                if *is_exact {
                    let found = collect(view, rows, &[span], output, &matches);
                    return found.map(|found| found.into_iter().for_each(|object| first.offer(object)));
                }
                view.walk(rows, &span, &mut |row| {
                    let record = RecordRef::trusted(row.body());
                    if first.are_all_before(record, row.version()) {
                        return Walk::Stop;
                    }
                    offer(&mut first, record, row.version());
                    Walk::On
                })
            });
            // The index was dropped or is newer than the snapshot.
            if !matches!(read, Err(TableError::Store(StoreError::NoIndex { .. }))) {
                return read.and_then(|()| first.into_sorted());
            }
        }
        find(view, rows, route, Output::default(), |record, version| {
            offer(&mut first, record, version);
            false
        })?;
        first.into_sorted()
    }
}

/// One way to read the records of a query.
struct Way {
    route: Route,
    /// Narrower routes that together cover the condition.
    branches: Option<Vec<Route>>,
    /// Spans that are read instead of the route.
    sorted: Option<SortedRoute>,
}
