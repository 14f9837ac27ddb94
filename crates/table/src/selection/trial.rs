//! Chooses between two ways to answer a query with a limit, by trying both.
//!
//! One way reads the records that the condition selects, and is short if few match. The other reads records in the order
//! of the result, and is short if many match. Without statistics, only a trial tells which is the case.

use mnemon_store::Row;

use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::view::{Span, View, Walk};

/// The rows that each way may visit, in successive trials.
pub(super) const BUDGETS: [usize; 4] = [32, 256, 2_048, 16_384];

/// A view whose walks end early once they have visited a number of rows.
pub(super) struct Trial<'v, V> {
    view: &'v mut V,
    rows_left: usize,
}

impl<'v, V: View> Trial<'v, V> {
    /// Returns the result of `read`, unless that has used up its budget.
    pub(super) fn run<T>(
        view: &'v mut V,
        budget: usize,
        read: impl FnOnce(&mut Self) -> Result<T, TableError>,
    ) -> Result<Option<T>, TableError> {
        let mut trial = Self { view, rows_left: budget };
        let found = read(&mut trial)?;
        Ok((trial.rows_left > 0).then_some(found))
    }
}

impl<V: View> View for Trial<'_, V> {
    fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError> {
        if self.rows_left == 0 { Ok(None) } else { self.view.row(table, key) }
    }

    fn walk(
        &mut self,
        table: &LocalTable,
        span: &Span,
        visit: &mut dyn FnMut(&Row) -> Walk,
    ) -> Result<(), TableError> {
        if self.rows_left == 0 {
            return Ok(());
        }
        self.view.walk(table, span, &mut |row| {
            self.rows_left = self.rows_left.saturating_sub(1);
            if self.rows_left == 0 { Walk::Stop } else { visit(row) }
        })
    }
}
