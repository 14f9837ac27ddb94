//! Sorts the records of a query as they are found.

use std::collections::BTreeMap;

use mnemon_term::{RecordRef, Term};

use super::Selection;
use crate::error::TableError;
use crate::object::Object;
use crate::query::{Position, Query, Sort};
use crate::search_limit;

/// The first records of a sorted query. It holds no more than the query's limit and page size.
pub(super) struct FirstRecords<'s> {
    selection: &'s Selection<'s>,
    sort: &'s Sort,
    after: Option<Position<'s>>,
    records: BTreeMap<Position<'s>, Object>,
    bytes: usize,
    max_bytes: usize,
}

impl<'s> FirstRecords<'s> {
    pub(super) fn new(selection: &'s Selection<'s>, sort: &'s Sort) -> Self {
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

    pub(super) fn offer(&mut self, object: Object) {
        self.offer_with(object.record(), object.version(), || Some(object.clone()));
    }

    /// Calls `keep` only if the record is among the first so far.
    pub(super) fn offer_with(
        &mut self,
        record: RecordRef<'_>,
        version: u64,
        keep: impl FnOnce() -> Option<Object>,
    ) {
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

    /// Whether there are enough records, and their first sort key precedes that of this one.
    pub(super) fn are_all_before(&self, record: RecordRef<'_>, version: u64) -> bool {
        let Selection { schema, query, .. } = self.selection;
        let is_full = query.max_records().is_some_and(|limit| self.records.len() >= limit)
            || self.bytes >= query.page_bytes();
        let position = || self.sort.position(self.sort.values(record, schema.kind()).take(1), schema);
        is_full
            && self.selection.rebound_for(version).is_none()
            && self.records.last_key_value().is_none_or(|(last, _)| position().is_past(last))
    }

    pub(super) fn into_sorted(self) -> Result<Vec<Object>, TableError> {
        search_limit::check(self.bytes).map(|()| self.records.into_values().collect())
    }
}
