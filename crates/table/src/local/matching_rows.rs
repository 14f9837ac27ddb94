//! Reads the rows of a snapshot that match a query, a page at a time. It uses the key or an index as a query does, and
//! ignores the query's limit and order.

use std::collections::VecDeque;

use mnemon_store::{Row, Scan, Snapshot, StoreError};

use super::LocalTable;
use super::reading::{SeenKeys, spans_in};
use super::view::{SnapshotView, Span};
use crate::error::TableError;
use crate::query::{Query, Route};
use crate::selection;

/// A page of rows that are read by key ends at either of these.
const PAGE_KEYS: usize = 256;
const PAGE_BYTES: usize = 1 << 20;

pub(crate) struct MatchingRows {
    query: Query,
    keys: VecDeque<Vec<u8>>,
    /// The scans that remain, and whether the rows of each count as used.
    scans: VecDeque<(Scan, bool)>,
    seen: SeenKeys,
    /// Whether a page was read.
    has_begun: bool,
}

impl MatchingRows {
    pub(crate) fn new(table: &LocalTable, at: &Snapshot, query: Query) -> Result<Self, TableError> {
        let (keys, spans) = match selection::route(&mut SnapshotView::new(table.store(), at), table, &query)?
        {
            Route::Keys(keys) => (keys, Vec::new()),
            Route::Spans(source, spans) => (Vec::new(), spans_in(&source, spans, false).into_vec()),
            Route::Scan => (Vec::new(), vec![Span::all()]),
        };
        let scans = spans.iter().map(|span| (span.scan(), span.is_sought())).collect();
        Ok(Self { query, keys: keys.into(), scans, seen: SeenKeys::of(table, &spans), has_begun: false })
    }

    /// The next rows that have a matching record, which may be none, or `None` at the end.
    pub(crate) fn next_page(
        &mut self,
        table: &LocalTable,
        at: &Snapshot,
    ) -> Result<Option<Vec<Row>>, TableError> {
        let Some((mut rows, is_sought)) = self.read(table, at).map_err(|cause| table.explain(cause))? else {
            return Ok(None);
        };
        rows.retain(|row| self.seen.is_new(row));
        selection::retain_rows(table, &self.query, &mut rows)?;
        rows.iter().filter(|_| is_sought).for_each(|row| table.copy().record_access(row));
        Ok(Some(rows))
    }

    fn read(&mut self, table: &LocalTable, at: &Snapshot) -> Result<Option<(Vec<Row>, bool)>, StoreError> {
        if !self.keys.is_empty() {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            while rows.len() < PAGE_KEYS
                && bytes < PAGE_BYTES
                && let Some(key) = self.keys.pop_front()
            {
                let row = table.store().get_at(table.copy(), &key, at)?;
                bytes += row.as_ref().map_or(0, Row::memory);
                rows.extend(row);
            }
            return Ok(Some((rows, false)));
        }
        while let Some((scan, is_sought)) = self.scans.front_mut() {
            match scan.next_page(table.store(), table.copy(), Some(at)) {
                Ok(Some(page)) => {
                    self.has_begun = true;
                    return Ok(Some((page.rows, *is_sought)));
                }
                Ok(None) => drop(self.scans.pop_front()),
                // The index was dropped or is newer than the snapshot.
                Err(StoreError::NoIndex { .. }) if !self.has_begun => {
                    (self.scans, self.seen) = ([(Scan::all(), false)].into(), SeenKeys::of(table, &[]));
                }
                Err(StoreError::NoIndex { .. }) => {
                    return Err(StoreError::SnapshotExpired("an index was dropped while it was read"));
                }
                Err(cause) => return Err(cause),
            }
        }
        Ok(None)
    }
}
