//! The rows that a join returns.

use std::sync::Arc;

use mnemon_term::{Term, TermRef};

use super::MAX_TABLES;
use super::batch::Batch;
use super::plan::Column;
use crate::object::Object;

/// Consecutive rows of a join.
#[derive(Debug)]
pub struct Page {
    pub(super) rows: Rows,
    pub(super) columns: Arc<[Column]>,
    /// The position of each input of the join in a row.
    pub(super) positions: [usize; MAX_TABLES],
}

#[derive(Debug)]
pub(super) enum Rows {
    Streamed(Batch),
    Collected(Vec<OwnedRow>),
}

/// A row that outlives its batch.
#[derive(Debug)]
pub(super) struct OwnedRow {
    pub(super) records: Vec<Object>,
    pub(super) values: Vec<Term>,
}

/// One row of a [`Page`].
#[derive(Clone, Copy, Debug)]
pub struct Row<'p> {
    page: &'p Page,
    at: usize,
}

impl Page {
    /// The rows, in order.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = Row<'_>> {
        let count = match &self.rows {
            Rows::Streamed(batch) => batch.rows(),
            Rows::Collected(rows) => rows.len(),
        };
        (0..count).map(move |at| Row { page: self, at })
    }
}

impl<'p> Row<'p> {
    /// The value of a column.
    ///
    /// # Panics
    /// If the join has no such column.
    #[must_use]
    pub fn value(self, column: usize) -> TermRef<'p> {
        match &self.page.rows {
            Rows::Streamed(batch) => batch.operand(self.at, &self.page.columns[column]),
            Rows::Collected(rows) => rows[self.at].values[column].view(),
        }
    }

    /// Calls `read` with the value of a column, in the form that its Rust type has without `#[serde(with)]`.
    ///
    /// # Panics
    /// If the join has no such column.
    pub fn with_loaded<R>(self, column: usize, read: impl FnOnce(TermRef<'_>) -> R) -> R {
        let (columns, value) = (&self.page.columns, self.value(column));
        // The minimum of no values is `nil`, even if the attribute has a default.
        match columns[column].typing().filter(|_| !value.is_nil() || columns[column].function.is_none()) {
            Some(typing) => typing.with_loaded(value, read),
            None => read(value),
        }
    }

    /// The record of one table. Only a join without columns returns records.
    ///
    /// # Panics
    /// If the row has no such record.
    #[must_use]
    pub fn record(self, input: usize) -> &'p Object {
        let input = self.page.positions[input];
        match &self.page.rows {
            Rows::Streamed(batch) => batch.record(self.at, input),
            Rows::Collected(rows) => &rows[self.at].records[input],
        }
    }
}
