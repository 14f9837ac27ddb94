//! Streams of a table's records, which are read page by page. Each ends after an error.

use std::borrow::Cow;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt as _, TryStreamExt as _};
use mnemon_table::query::{Comparison, Query, Sort, SortKey};
use mnemon_table::schema::Schema;
use mnemon_table::{Object, RecordScan, Table, TableError as Error};
use mnemon_term::{Term, TermRef};

use crate::search::Search;
use crate::{Transaction, budget, spans};

/// The size of a page that the key or an index has in the right order.
const PRESORTED_PAGE: usize = 512;
/// The size of a page for which all matching records must be read.
const SCANNED_PAGE: usize = 32_768;
/// The bytes at which any page ends.
const PAGE_BYTES: usize = 32 << 20;

pub(crate) type Objects = BoxStream<'static, Result<Object, Error>>;

pub(crate) fn flatten(pages: impl Stream<Item = Result<Vec<Object>, Error>> + Send + 'static) -> Objects {
    pages.map_ok(|page| stream::iter(page).map(Ok)).try_flatten().boxed()
}

/// The matching records of one state of the table.
pub(crate) fn scan(table: Arc<Table>, query: Query) -> Objects {
    let next = |mut scan: RecordScan| async {
        budget::consume().await;
        Ok(spans::slow("stream", None, scan.next_page()).await?.map(|page| (page, scan)))
    };
    flatten(stream::try_unfold(RecordScan::matching(table, query), next))
}

/// A query with a sort order, which can be resumed after any record.
pub(crate) struct SortedQuery {
    pub(crate) table: Arc<Table>,
    /// The schema to which the positions in `sort` refer.
    pub(crate) schema: Arc<Schema>,
    pub(crate) query: Query,
    pub(crate) sort: Sort,
}

impl SortedQuery {
    pub(crate) fn to_query(&self) -> Result<Query, Error> {
        self.query.clone().sorted_by(&self.schema, self.sort.clone())
    }

    /// The value of [`Sort::after`] that resumes after a record.
    pub(crate) fn position_of(&self, object: &Object) -> Result<Vec<Term>, Error> {
        let written_with = self.table.schema_of(object.version());
        if written_with.attributes().iter().zip(self.schema.attributes()).any(|(one, other)| one != other) {
            return Err(Error::Transforming(self.table.name()));
        }
        Ok(self
            .sort
            .values(object.record(), self.schema.kind())
            .map(TermRef::to_term)
            .collect::<Result<_, _>>()?)
    }

    /// Reads each page with a query of its own.
    pub(crate) fn into_stream(self, within: Option<Transaction>) -> Objects {
        let next = |state: Option<(Self, Option<Transaction>)>| async {
            let Some((mut rest, within)) = state else { return Ok(None) };
            budget::consume().await;
            let query = rest.to_query()?;
            let size = if query.is_presorted(&rest.schema) { PRESORTED_PAGE } else { SCANNED_PAGE };
            let page = Search::Select(Cow::Owned(query.limit(size).in_pages_of(PAGE_BYTES)))
                .run(&rest.table, within.as_ref())
                .await?;
            let is_full = page.len() >= size || page.iter().map(Object::bytes).sum::<usize>() >= PAGE_BYTES;
            let Some(last) = page.last().filter(|_| is_full) else { return Ok(Some((page, None))) };
            rest.sort.after = rest.position_of(last)?;
            Ok(Some((page, Some((rest, within)))))
        };
        flatten(stream::try_unfold(Some((self, within)), next))
    }
}

/// All records of a table whose rows are not stored in the order of its keys.
pub(crate) fn in_key_order(table: Arc<Table>, comparison: Comparison) -> Objects {
    let schema = Arc::clone(&table.schema());
    // Such a table may not fit in memory.
    if schema.has_disc_only_replica() {
        let sort =
            Sort { keys: vec![SortKey { place: 0, comparison, is_descending: false }], after: Vec::new() };
        return SortedQuery { table, schema, query: Query::all(), sort }.into_stream(None);
    }
    flatten(stream::once(async move {
        let mut all: Vec<Object> = scan(table, Query::all()).try_collect().await?;
        sort_by_key(&mut all, &comparison);
        Ok(all)
    }))
}

pub(crate) fn sort_by_key(objects: &mut [Object], comparison: &Comparison) {
    fn key(object: &Object) -> TermRef<'_> {
        object.record().key().unwrap_or(TermRef::NIL)
    }
    match comparison.decoded {
        None => objects.sort_by_cached_key(|object| comparison.collation.sort_bytes(key(object))),
        Some(_) => objects.sort_by(|one, other| comparison.compare(key(one), key(other))),
    }
}
