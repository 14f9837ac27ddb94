//! Computes aggregates for each group of rows. The columns without an aggregate are a group's key.

use std::cmp::Ordering;
use std::sync::Arc;

use mnemon_term::{Term, TermRef};

use super::Function;
use super::batch::Batch;
use super::buckets::Buckets;
use super::memory::{Memory, OVERHEAD_BYTES, term_bytes};
use super::page::OwnedRow;
use super::plan::Column;
use crate::error::TableError;
use crate::schema::shortened;

pub(super) struct Groups {
    columns: Arc<[Column]>,
    buckets: Buckets,
    groups: Vec<Vec<Accumulator>>,
}

/// The state of one column of one group.
#[derive(Clone, Default)]
struct Accumulator {
    /// The key, the minimum or the maximum.
    value: Option<Term>,
    count: i64,
    /// Integers are added separately, so that their sum is exact.
    ints: i128,
    floats: Option<f64>,
}

impl Groups {
    pub(super) fn new(columns: Arc<[Column]>) -> Self {
        Self { columns, buckets: Buckets::default(), groups: Vec::new() }
    }

    pub(super) fn add(&mut self, batch: &Batch, memory: &mut Memory) -> Result<(), TableError> {
        let columns = &*self.columns;
        let keys = columns.iter().enumerate().filter(|(_, column)| column.function.is_none());
        let keys = Vec::from_iter(keys.filter_map(|(at, column)| Some((at, column.typing()?))));
        for row in 0..batch.rows() {
            let operand = |at: usize| batch.operand(row, &columns[at]);
            let hash = self
                .buckets
                .hash_with(|hasher| keys.iter().for_each(|(at, of)| of.hash(operand(*at), hasher)));
            let known = self.buckets.find(hash, |group| {
                keys.iter().all(|(at, of)| of.comparison.equal(self.groups[group][*at].view(), operand(*at)))
            });
            let group = known.unwrap_or(self.groups.len());
            if known.is_none() {
                memory.reserve(OVERHEAD_BYTES + columns.len() * size_of::<Accumulator>())?;
                self.buckets.push(hash);
                self.groups.push(vec![Accumulator::default(); columns.len()]);
            }
            for (at, accumulator) in self.groups[group].iter_mut().enumerate() {
                accumulator.add(&columns[at], operand(at), memory)?;
            }
        }
        Ok(())
    }

    /// Returns one row per group. Without a key, there is one group even if there were no rows.
    pub(super) fn finish(self) -> Result<Vec<OwnedRow>, TableError> {
        let Self { columns, mut groups, .. } = self;
        if groups.is_empty() && columns.iter().all(|column| column.function.is_some()) {
            groups.push(vec![Accumulator::default(); columns.len()]);
        }
        let mut rows = Vec::with_capacity(groups.len());
        for group in groups {
            let values =
                group.into_iter().zip(columns.iter()).map(|(state, column)| state.finish(column.function));
            rows.push(OwnedRow { records: Vec::new(), values: values.collect::<Result<_, _>>()? });
        }
        Ok(rows)
    }
}

impl Accumulator {
    fn view(&self) -> TermRef<'_> {
        self.value.as_ref().map_or(TermRef::NIL, Term::view)
    }

    fn add(&mut self, column: &Column, value: TermRef<'_>, memory: &mut Memory) -> Result<(), TableError> {
        if value.is_nil() {
            return Ok(());
        }
        self.count += 1;
        let better = match column.function {
            Some(Function::Count) => return Ok(()),
            Some(Function::Sum | Function::Avg) => return self.add_number(value),
            Some(Function::Min) => Some(Ordering::Less),
            Some(Function::Max) => Some(Ordering::Greater),
            None => None,
        };
        if self.value.is_none() || better.is_some_and(|better| column.compare(value, self.view()) == better) {
            memory.reserve(term_bytes(value))?;
            if let Some(old) = self.value.replace(value.to_term()?) {
                memory.release(term_bytes(old.view()));
            }
        }
        Ok(())
    }

    fn add_number(&mut self, value: TermRef<'_>) -> Result<(), TableError> {
        match (value, value.as_large_int()) {
            (TermRef::Float(float), _) => self.floats = Some(self.floats.unwrap_or(0.0) + float),
            (TermRef::Int(int), _) => self.ints = self.ints.checked_add(int.into()).ok_or_else(overflow)?,
            (_, Some(large)) => self.ints = self.ints.checked_add_unsigned(large).ok_or_else(overflow)?,
            (_, None) => {
                let found = shortened(value);
                return Err(TableError::BadQuery(format!("sum and avg require numbers, found {found}")));
            }
        }
        Ok(())
    }

    fn finish(self, function: Option<Function>) -> Result<Term, TableError> {
        let sum = self.ints as f64 + self.floats.unwrap_or(0.0);
        let value = match function {
            Some(Function::Count) => Some(Term::Int(self.count)),
            Some(Function::Sum) if self.floats.is_some() => Term::float(sum).ok(),
            Some(Function::Sum) if self.ints >= 0 => Some(Term::unsigned(self.ints.unsigned_abs())),
            Some(Function::Sum) => i64::try_from(self.ints).ok().map(Term::Int),
            Some(Function::Avg) if self.count > 0 => Term::float(sum / self.count as f64).ok(),
            _ => Some(self.value.unwrap_or_else(Term::nil)),
        };
        value.ok_or_else(overflow)
    }
}

fn overflow() -> TableError {
    TableError::BadQuery("a sum is out of range; aggregate fewer records".to_owned())
}
