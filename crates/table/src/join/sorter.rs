//! Sorts the rows of a join. With a limit, it holds at most twice that many rows.

use std::cmp::Ordering;

use super::batch::Batch;
use super::memory::{Memory, OVERHEAD_BYTES, record_bytes, term_bytes};
use super::page::OwnedRow;
use super::plan::Plan;
use crate::error::TableError;

pub(super) struct Sorter {
    pub(super) rows: Vec<OwnedRow>,
    pub(super) limit: usize,
}

impl Sorter {
    pub(super) fn add(&mut self, batch: &Batch, plan: &Plan, memory: &mut Memory) -> Result<(), TableError> {
        let inputs = if plan.returns_records { plan.sources.len() } else { 0 };
        for at in 0..batch.rows() {
            let records = (0..inputs).map(|input| batch.record(at, input).clone()).collect();
            let mut row = OwnedRow { records, values: Vec::with_capacity(plan.columns.len()) };
            memory.reserve(row_bytes(&row))?;
            for column in plan.columns.iter() {
                let value = batch.operand(at, column);
                memory.reserve(term_bytes(value))?;
                row.values.push(value.to_term()?);
            }
            self.rows.push(row);
            if self.rows.len() / 2 >= self.limit {
                self.rows.select_nth_unstable_by(self.limit, |one, other| compare(one, other, plan));
                memory.release(self.rows[self.limit..].iter().map(row_bytes).sum());
                self.rows.truncate(self.limit);
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self, plan: &Plan) -> Vec<OwnedRow> {
        self.rows.sort_unstable_by(|one, other| compare(one, other, plan));
        self.rows.truncate(self.limit);
        self.rows
    }
}

fn compare(one: &OwnedRow, other: &OwnedRow, plan: &Plan) -> Ordering {
    for &(column, is_descending) in &plan.order {
        let ordering = plan.columns[column].compare(one.values[column].view(), other.values[column].view());
        if ordering.is_ne() {
            return if is_descending { ordering.reverse() } else { ordering };
        }
    }
    Ordering::Equal
}

fn row_bytes(row: &OwnedRow) -> usize {
    let values: usize = row.values.iter().map(|value| term_bytes(value.view())).sum();
    OVERHEAD_BYTES + record_bytes(&row.records) + values
}
