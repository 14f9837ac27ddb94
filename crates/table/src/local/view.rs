//! The state that a read sees: the present, a snapshot or a transaction. Queries are implemented once against
//! this abstraction.

use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use mnemon_store::{Row, Scan, Snapshot, Source, Store, TableReplica};

use super::LocalTable;
use crate::cancellation;
use crate::error::TableError;

/// A walk begins with a small page, because a limit often ends it there.
const FIRST_PAGE_ROWS: usize = 12;

/// A part of a table to walk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) source: Source,
    pub(crate) from: Bound<Vec<u8>>,
    pub(crate) to: Bound<Vec<u8>>,
    pub(crate) reverse: bool,
}

impl Span {
    pub(crate) fn all() -> Self {
        Self { source: Source::Rows, from: Bound::Unbounded, to: Bound::Unbounded, reverse: false }
    }

    /// Whether its rows count as used for eviction. Those of a full scan do not.
    pub(crate) fn is_sought(&self) -> bool {
        *self != Self { reverse: self.reverse, ..Self::all() }
    }

    pub(crate) fn contains(&self, position: &[u8]) -> bool {
        let bounds = (self.from.as_ref().map(Vec::as_slice), self.to.as_ref().map(Vec::as_slice));
        // The type is explicit because the `bytes` crate adds comparisons with `[u8]`, which breaks
        // inference.
        RangeBounds::<[u8]>::contains(&bounds, position)
    }

    pub(crate) fn scan(&self) -> Scan {
        let (from, to) = (self.from.as_ref().map(Vec::as_slice), self.to.as_ref().map(Vec::as_slice));
        Scan::new(self.source.clone(), from, to, self.reverse)
    }
}

/// Whether to continue a walk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Walk {
    On,
    Stop,
}

/// A state of the tables that reads can run against.
pub(crate) trait View {
    /// Exempts the following walks from any limit on their number of rows, or ends that exemption.
    fn set_unlimited(&mut self, _is_unlimited: bool) {}

    /// The row under these key bytes.
    fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError>;

    /// Visits the rows of a span in its order.
    fn walk(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Row) -> Walk,
    ) -> Result<(), TableError>;
}

/// The current state, with each row as it is when it is read. Used by the `dirty_*` operations.
pub(crate) struct CurrentView<'a>(pub(crate) &'a Store);

/// The state at a snapshot.
pub(crate) struct SnapshotView<'a> {
    pub(crate) store: &'a Store,
    pub(crate) snapshot: &'a Snapshot,
    /// Another table's rows, to read in place of this table's. Set when reading partway through a commit that
    /// swapped the two tables.
    pub(crate) instead: Option<Arc<TableReplica>>,
}

impl<'a> SnapshotView<'a> {
    pub(crate) fn new(store: &'a Store, snapshot: &'a Snapshot) -> Self {
        Self { store, snapshot, instead: None }
    }

    fn copy<'c>(&'c self, table: &'c LocalTable) -> &'c TableReplica {
        self.instead.as_ref().unwrap_or(table.copy())
    }
}

impl View for CurrentView<'_> {
    #[inline]
    fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError> {
        self.0.read(table.copy(), key).map_err(|refused| table.explain(refused))
    }

    fn walk(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Row) -> Walk,
    ) -> Result<(), TableError> {
        walk_pages(self.0, table, table.copy(), span.scan(), None, visit)
    }
}

impl View for SnapshotView<'_> {
    fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError> {
        self.store.get_at(self.copy(table), key, self.snapshot).map_err(|refused| table.explain(refused))
    }

    fn walk(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Row) -> Walk,
    ) -> Result<(), TableError> {
        walk_pages(self.store, table, self.copy(table), span.scan(), Some(self.snapshot), visit)
    }
}

/// Visits the rows of a scan until the visitor stops it.
pub(crate) fn walk_pages(
    store: &Store,
    table: &LocalTable,
    copy: &TableReplica,
    mut scan: Scan,
    at: Option<&Snapshot>,
    visit: &mut dyn FnMut(&Row) -> Walk,
) -> Result<(), TableError> {
    let mut page_rows = FIRST_PAGE_ROWS;
    loop {
        scan = scan.at_most(page_rows);
        let page = scan.next_page(store, copy, at).map_err(|refused| table.explain(refused))?;
        if page.is_none_or(|page| page.rows.iter().any(|row| visit(row) == Walk::Stop)) {
            return Ok(());
        }
        cancellation::check()?;
        page_rows = page_rows.saturating_mul(4);
    }
}
