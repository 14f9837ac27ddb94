//! Joins batches of rows with one further table.
//!
//! Both methods probe a hash table. A hash join fills it once. A lookup join refills it with each piece of the records
//! that a batch may match. Probing pauses after each output batch, so a row may have any number of matches.

use std::sync::Arc;

use mnemon_term::{Term, TermRef};

use super::batch::{BATCH_ROWS, Batch, attribute};
use super::buckets::Buckets;
use super::lookups::Lookups;
use super::memory::{Memory, record_bytes};
use super::plan::{Method, Place, Source};
use super::reader::Context;
use crate::error::TableError;
use crate::object::Object;

/// The assumed cost of one lookup, in scanned rows.
pub(super) const LOOKUP_COST: u64 = 8;
/// A lookup join that switches to a hash join may use one of this many parts of the available memory.
const MEMORY_PARTS: usize = 4;

#[derive(Default)]
pub(super) struct Stage {
    records: Arc<[Object]>,
    buckets: Buckets,
    /// Whether `records` holds every record that passes the filter.
    is_complete: bool,
    /// The number of values that were looked up.
    lookups: u64,
    /// The records that the input may match and that have not been in `records` yet.
    unread: Lookups,
    /// The cost of reading the whole table, once it is known. `u64::MAX` if the table does not fit.
    scan_cost: Option<u64>,
    input: Batch,
    /// The input row to probe next.
    row: usize,
    /// For each input row, the next record that has its hash.
    candidates: Vec<Option<usize>>,
}

impl Stage {
    pub(super) fn has_input(&self) -> bool {
        self.row < self.input.rows() || !self.unread.is_finished()
    }

    /// Accepts the next batch.
    pub(super) async fn feed(
        &mut self,
        input: Batch,
        source: &Source,
        context: &mut Context,
    ) -> Result<(), TableError> {
        self.input = input;
        if !self.is_complete {
            self.release_records(context);
            let Some(all) = self.read_all_if_cheaper(source, context).await? else {
                let (own, other) = &source.on[0];
                let values = distinct_values(&self.input, own, other)?;
                self.lookups += values.len() as u64;
                (self.unread, self.row) = (Lookups::new(values), self.input.rows());
                return Ok(());
            };
            self.is_complete = true;
            self.set_records(all, source);
        }
        self.begin_probing(source);
        Ok(())
    }

    /// Returns the next joined rows, which may be none.
    pub(super) async fn next_batch(
        &mut self,
        source: &Source,
        context: &mut Context,
    ) -> Result<Batch, TableError> {
        if self.row == self.input.rows() {
            self.release_records(context);
            let piece = self.unread.next_piece(source, context).await?;
            self.set_records(piece, source);
            self.begin_probing(source);
        }
        Ok(self.probe(source))
    }

    fn release_records(&mut self, context: &mut Context) {
        context.memory.release(record_bytes(&std::mem::take(&mut self.records)));
    }

    fn set_records(&mut self, mut records: Vec<Object>, source: &Source) {
        // Buckets return the newest entry first.
        records.reverse();
        self.buckets = index(&records, source);
        self.records = records.into();
    }

    fn begin_probing(&mut self, source: &Source) {
        let hash_of = |row| {
            self.buckets.hash_with(|hasher| {
                for (own, other) in &source.on {
                    own.typing.with_value_of(&other.typing, self.input.value(row, other), |value| {
                        own.typing.hash(value, hasher)
                    });
                }
            })
        };
        // Separate short loops let the processor overlap the cache misses of several rows.
        let hashes: Vec<u64> = (0..self.input.rows()).map(hash_of).collect();
        self.candidates = hashes.into_iter().map(|hash| self.buckets.first(hash)).collect();
        self.row = 0;
    }

    async fn read_all_if_cheaper(
        &mut self,
        source: &Source,
        context: &mut Context,
    ) -> Result<Option<Vec<Object>>, TableError> {
        if source.step.method == Method::Hash {
            return source.read_all(context).await.map(Some);
        }
        // A scan would make a transaction conflict with every writer of the table.
        if context.transaction.is_some() || self.lookups < BATCH_ROWS as u64 {
            return Ok(None);
        }
        if self.scan_cost.is_none() {
            self.scan_cost = Some(source.table.count_rows().await?);
        }
        if Some(self.lookups * LOOKUP_COST) < self.scan_cost {
            return Ok(None);
        }
        self.scan_cost = Some(u64::MAX);
        let mut trial = Context {
            transaction: None,
            pinned: context.pinned.clone(),
            memory: Memory::new(context.memory.available() / MEMORY_PARTS),
        };
        match source.read_all(&mut trial).await {
            Ok(all) => {
                context.memory.reserve(record_bytes(&all))?;
                Ok(Some(all))
            }
            Err(TableError::JoinTooLarge(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn probe(&mut self, source: &Source) -> Batch {
        let mut pairs = Vec::with_capacity(BATCH_ROWS);
        while pairs.len() < BATCH_ROWS
            && let Some(candidate) = self.candidates.get_mut(self.row)
        {
            if let Some(entry) = *candidate {
                self.records[entry].prefetch();
                pairs.push((self.row, entry));
                *candidate = self.buckets.after(entry);
            }
            self.row += usize::from(candidate.is_none());
        }
        let input = &self.input;
        let mut records = input.records.clone();
        records.push(self.records.clone());
        let mut positions = Vec::with_capacity(pairs.len() * records.len());
        for (row, entry) in pairs {
            let record = &self.records[entry];
            let holds = |(own, other): &(Place, Place)| {
                let equals =
                    |value: TermRef<'_>| own.typing.comparison.equal(attribute(record, own.attribute), value);
                own.typing.with_value_of(&other.typing, input.value(row, other), equals) == Some(true)
            };
            if source.on.iter().all(holds) {
                positions.extend_from_slice(input.positions_of(row));
                positions.push(entry);
            }
        }
        if !self.has_input() {
            self.input = Batch::default();
        }
        Batch { records, positions }
    }
}

fn index(records: &[Object], source: &Source) -> Buckets {
    let mut buckets = Buckets::with_capacity(records.len());
    for record in records {
        let hash = buckets.hash_with(|hasher| {
            source.on.iter().for_each(|(own, _)| own.typing.hash(attribute(record, own.attribute), hasher));
        });
        buckets.push(hash);
    }
    buckets
}

/// The distinct values of the attribute `other`, in the form of the attribute `own`.
fn distinct_values(batch: &Batch, own: &Place, other: &Place) -> Result<Vec<Term>, TableError> {
    let (mut buckets, mut values) = (Buckets::with_capacity(batch.rows()), Vec::<Term>::new());
    let mut add = |value: TermRef<'_>| {
        let hash = buckets.hash_with(|hasher| own.typing.hash(value, hasher));
        if buckets.find(hash, |entry| own.typing.comparison.equal(values[entry].view(), value)).is_none() {
            buckets.push(hash);
            values.push(value.to_term()?);
        }
        Ok::<_, TableError>(())
    };
    for row in 0..batch.rows() {
        own.typing.with_value_of(&other.typing, batch.value(row, other), &mut add).transpose()?;
    }
    Ok(values)
}
