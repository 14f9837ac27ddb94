//! Joined rows, stored as positions in shared lists of records, so that joining copies no record.

use std::sync::Arc;

use mnemon_term::TermRef;

use super::plan::{Column, Place};
use crate::object::Object;

/// The number of rows at which a batch is complete.
pub(super) const BATCH_ROWS: usize = 512;

#[derive(Debug, Default)]
pub(super) struct Batch {
    /// One list for each table that has been joined so far.
    pub(super) records: Vec<Arc<[Object]>>,
    /// For each row, one position in each list.
    pub(super) positions: Vec<usize>,
}

impl Batch {
    pub(super) fn new(records: Vec<Object>) -> Self {
        Self { positions: (0..records.len()).collect(), records: vec![records.into()] }
    }

    pub(super) fn rows(&self) -> usize {
        self.positions.len() / self.records.len().max(1)
    }

    pub(super) fn positions_of(&self, row: usize) -> &[usize] {
        &self.positions[row * self.records.len()..][..self.records.len()]
    }

    pub(super) fn record(&self, row: usize, input: usize) -> &Object {
        &self.records[input][self.positions_of(row)[input]]
    }

    pub(super) fn value(&self, row: usize, place: &Place) -> TermRef<'_> {
        attribute(self.record(row, place.input), place.attribute)
    }

    /// The value that a row contributes to a column.
    pub(super) fn operand<'b>(&'b self, row: usize, column: &'b Column) -> TermRef<'b> {
        let value = |place: &'b Place| place.typing.comparison.collation.resolve(self.value(row, place));
        column.place.as_ref().map_or(TermRef::Int(1), value)
    }
}

pub(super) fn attribute(object: &Object, place: u16) -> TermRef<'_> {
    object.record().get(usize::from(place)).unwrap_or(TermRef::NIL)
}
