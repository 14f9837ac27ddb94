//! Reads for commands such as `LMOVE` inside `MULTI`, which must see the effects of the commands queued
//! before them.
//!
//! An operation is applied to the overlay at most once, and only when a later command reads its key. Planning
//! therefore takes linear time, and keys that are only written cause no conflicts.

use std::collections::HashMap;

use mnemon_store::op::SetStep;
use mnemon_store::receipts::Receipt;
use mnemon_store::{Check, Kind, Op, Overlay, Row, TableId, TableOp};
use mnemon_table::{Catalog, TableError};

use crate::command::TableKey;
use crate::session::guard;

#[derive(Default)]
pub(super) struct GuardedReads<'q> {
    overlay: Overlay,
    /// The indexes of the operations not yet applied to the overlay, by key and by the table that stores the
    /// key.
    deferred: HashMap<TableId, HashMap<Box<[u8]>, Vec<usize>>>,
    /// Number of the transaction's operations that have been applied to the overlay or deferred.
    taken: usize,
    checks: Vec<Check<'q>>,
    /// Why a row could not be read.
    failure: Option<TableError>,
    /// The time of the commit, if it has already been applied.
    applied_at_ms: Option<u64>,
}

impl<'q> GuardedReads<'q> {
    /// Reads the rows as they were before a receipt's commit.
    pub(super) fn before(receipt: &Receipt) -> Self {
        let mut reads = Self { applied_at_ms: Some(receipt.time_ms), ..Self::default() };
        for (table, key, row) in &receipt.rows {
            reads.overlay.load(*table, key, row.clone());
        }
        reads
    }

    /// The rows under these keys after `ops`, which are all operations of the transaction so far.
    pub(super) fn rows(
        &mut self,
        catalog: &Catalog,
        keys: &[TableKey<'q>],
        ops: &[TableOp<'_>],
        now_ms: u64,
    ) -> Vec<Option<Row>> {
        let now_ms = self.applied_at_ms.unwrap_or(now_ms);
        self.take_new(ops);
        self.load(catalog, keys);
        let row = |(table, key): &TableKey<'q>| {
            let origin = self.overlay.origin(table.id());
            let deferred = self.deferred.get_mut(&origin).and_then(|keys| keys.remove(&**key));
            for TableOp { op, .. } in deferred.into_iter().flatten().filter_map(|position| ops.get(position))
            {
                if self.applied_at_ms.is_some()
                    && matches!(op, Op::ChangeSet { step: SetStep::Pop { .. }, .. })
                {
                    // The commit has drawn other members.
                    self.failure = Some(TableError::Conflict);
                }
                match table.memory_budget().reserve_in_overlay(op, self.overlay.row(origin, key).flatten()) {
                    // Discard this outcome. The reply is built from the outcome of the real commit.
                    Ok(_reservation) => drop(self.overlay.apply(origin, Kind::Set, op, now_ms)),
                    Err(cause) => self.failure = Some(cause.into()),
                }
            }
            self.overlay.row(origin, key).flatten().filter(|row| !row.is_expired(now_ms)).cloned()
        };
        keys.iter().map(row).collect()
    }

    /// The commit conditions that validate these reads.
    ///
    /// # Errors
    /// The error of a row that could not be read. The transaction must then not be submitted.
    pub(super) fn into_checks(self) -> Result<Vec<Check<'q>>, TableError> {
        self.failure.map_or(Ok(self.checks), Err)
    }

    fn take_new(&mut self, ops: &[TableOp<'_>]) {
        for (position, TableOp { table, op }) in ops.iter().enumerate().skip(self.taken) {
            let origin = self.overlay.origin(*table);
            match (op, op.key()) {
                (Op::Swap { with }, _) => self.overlay.swap(*table, *with),
                (Op::Clear, _) => {
                    self.overlay.clear(origin);
                    self.deferred.remove(&origin);
                }
                (_, Some(key)) if !op.is_read() => {
                    self.deferred.entry(origin).or_default().entry(key.into()).or_default().push(position);
                }
                _ => {}
            }
        }
        self.taken = ops.len();
    }

    /// Reads the stored rows that the overlay lacks.
    fn load(&mut self, catalog: &Catalog, keys: &[TableKey<'q>]) {
        let missing = |(table, key): &TableKey<'q>| {
            let origin = guard::origin(catalog, &self.overlay, table);
            self.overlay.row(origin.id(), key).is_none().then(|| (origin.clone(), key.clone()))
        };
        let missing: Vec<_> = keys.iter().filter_map(missing).collect();
        let swapped = guard::swapped(&missing);
        let rows = match guard::rows_of(&missing) {
            Ok(rows) => rows,
            Err(error) => {
                self.failure = Some(error);
                return;
            }
        };
        self.checks.extend(guard::checks(&missing, swapped, &rows));
        for ((table, key), row) in missing.iter().zip(rows) {
            self.overlay.load(table.id(), key, row);
        }
    }
}
