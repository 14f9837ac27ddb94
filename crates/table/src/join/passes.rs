//! Reads the first table in the order of the result, so that a limit, `min` or `max` ends the read.

use mnemon_term::{Collation, Term, TermRef};

use super::Function;
use super::batch::{Batch, attribute};
use super::plan::{Column, Place, Plan, Source};
use super::reader::Context;
use crate::error::TableError;
use crate::object::Object;
use crate::query::{Query, Sort, SortKey, Test, may_be_misplaced};

/// Each page has four times as many records as the previous one, up to this number.
const PAGE_RECORDS_MAX: usize = 16_384;

/// One sorted read of the first table.
#[derive(Clone)]
pub(super) struct Pass {
    filter: Query,
    sort: Sort,
    /// The sort keys that are ordered as for clients, which an index only approximates.
    untyped: Vec<u16>,
    /// The column whose extreme is wanted. Rows in which it is `nil` do not count.
    extreme: Option<Column>,
    /// The number of joined rows that are still needed, or `None` if the pass must read all records.
    needed: Option<usize>,
    page_records: usize,
}

/// The passes that together find every row of the result, or none if the first table must be read whole.
pub(super) fn passes_of(plan: &Plan, limit: Option<usize>) -> Vec<Pass> {
    let source = &plan.sources[0];
    if plan.is_grouped {
        let passes = plan.columns.iter().map(|column| Pass::for_extreme(source, column));
        return passes.collect::<Option<_>>().unwrap_or_default();
    }
    let keys = plan
        .order
        .iter()
        .map(|(at, is_descending)| Some((plan.columns[*at].place.as_ref()?, *is_descending)));
    let keys = keys.collect::<Option<Vec<_>>>().filter(|keys| !keys.is_empty());
    Vec::from_iter(
        keys.zip(limit).and_then(|(keys, limit)| Pass::new(source, source.filter.clone(), &keys, limit)),
    )
}

impl Pass {
    fn new(source: &Source, filter: Query, keys: &[(&Place, bool)], needed: usize) -> Option<Self> {
        let key = |(place, is_descending): &(&Place, bool)| {
            let comparison = if place.has_own_order {
                place.typing.comparison.clone()
            } else {
                Collation::Nullable.into()
            };
            (place.input == 0).then_some(SortKey {
                place: place.attribute,
                comparison,
                is_descending: *is_descending,
            })
        };
        let sort = Sort { keys: keys.iter().map(key).collect::<Option<_>>()?, after: Vec::new() };
        let untyped =
            keys.iter().filter(|(place, _)| !place.has_own_order).map(|(place, _)| place.attribute).collect();
        let page_records = needed.clamp(1, PAGE_RECORDS_MAX);
        let pass = Self { filter, sort, untyped, extreme: None, needed: Some(needed), page_records };
        let query = pass.query(source).ok()?;
        // Other nodes would ignore the limit of a query that they cannot evaluate.
        (query.can_stop_early(&source.schema) && !(source.table.is_remote() && query.is_widened()))
            .then_some(pass)
    }

    fn for_extreme(source: &Source, column: &Column) -> Option<Self> {
        let is_descending = match column.function? {
            Function::Min => false,
            Function::Max => true,
            Function::Count | Function::Sum | Function::Avg => return None,
        };
        let place = column.place.as_ref().filter(|place| place.input == 0)?;
        let exists = Query::on(place.attribute, Test::Exists(true), &place.typing.comparison).ok()?;
        let filter = Query::intersection(&[source.filter.clone(), exists], &source.schema).ok()?;
        Some(Self {
            extreme: Some(column.clone()),
            ..Self::new(source, filter, &[(place, is_descending)], 1)?
        })
    }

    /// The query for the next page.
    pub(super) fn query(&self, source: &Source) -> Result<Query, TableError> {
        self.filter.clone().limit(self.page_records).sorted_by(&source.schema, self.sort.clone())
    }

    /// Records rows that have passed all stages.
    pub(super) fn count(&mut self, batch: &Batch) {
        let counts =
            |row: &usize| self.extreme.as_ref().is_none_or(|column| !batch.operand(*row, column).is_nil());
        self.needed =
            self.needed.map(|needed| needed.saturating_sub((0..batch.rows()).filter(counts).count()));
    }

    /// Reads the next records, or none at the end. The rows of the previous ones must have been counted.
    pub(super) async fn next_page(
        &mut self,
        source: &Source,
        context: &Context,
    ) -> Result<Vec<Object>, TableError> {
        if self.needed == Some(0) || self.page_records == 0 {
            return Ok(Vec::new());
        }
        let max_bytes = context.memory.piece_bytes().max(1);
        let page = context.select(source, &self.query(source)?.in_pages_of(max_bytes)).await?;
        let is_full =
            page.len() >= self.page_records || page.iter().map(Object::bytes).sum::<usize>() >= max_bytes;
        self.page_records = if is_full { (4 * self.page_records).min(PAGE_RECORDS_MAX) } else { 0 };
        if let Some(last) = page.last() {
            let values = self.sort.values(last.record(), source.schema.kind());
            self.sort.after = values.map(TermRef::to_term).collect::<Result<Vec<Term>, _>>()?;
        }
        if page
            .iter()
            .any(|record| self.untyped.iter().any(|place| may_be_misplaced(attribute(record, *place))))
        {
            self.needed = None;
        }
        source.admit(page)
    }
}
