//! One attempt of a transaction: its read set, its buffered writes, and the resulting commit.
//!
//! `consistent` explains how its reads stay consistent.

use std::any::Any;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use mnemon_store::collection::{Bag, CollectionType as _};
use mnemon_store::{
    Cause, Check, Commit, Expiry, IndexId, Kind, Op, Overlay, Row, Seen, Snapshot, Store, TableId, TableOp,
    When,
};
use mnemon_term::RecordRef;
use smallvec::SmallVec;

use super::consistent::AttemptView;
use super::cross_group::CommitId;
use super::nested::Scopes;
use super::remote::RemoteAttempt;
use super::retry_queues::ContestedRow;
use super::serve::Mark;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::view::View as _;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Running,
    /// Data that was read has changed, so the attempt can no longer commit.
    Conflicted,
    Ended,
}

/// The row or table that caused a conflict.
pub(crate) type ConflictedOn = Option<ContestedRow>;

/// A scan in the read set.
pub(super) struct ScanRead {
    pub(super) table: TableId,
    pub(super) index: Option<IndexId>,
    pub(super) from: Bound<Box<[u8]>>,
    pub(super) to: Bound<Box<[u8]>>,
    pub(super) seen: Vec<Seen>,
}

/// The schema version of a table that the attempt has used.
pub(super) struct ReadSchema {
    pub(super) table: TableId,
    pub(super) version: u64,
    /// The table ID that stays the same across moves.
    pub(super) lasting: TableId,
    /// Whether the table was write-locked, for example by a transformation, when `version` was read. Only the
    /// holder of that lock may commit writes with such a version.
    is_write_locked: bool,
}

/// The state to roll back to if a nested transaction fails.
#[derive(Clone, Copy)]
pub(super) struct Savepoint {
    overlay: usize,
    bag_ops: usize,
}

/// The state of one attempt of a transaction.
#[derive(Default)]
pub(crate) struct Attempt {
    pub(crate) phase: Phase,
    pub(super) clock: u64,
    pub(super) overlay: Overlay,
    /// The buffered operations on `bag` tables. Other kinds of table need no such list, because the commit
    /// just writes the final row of each key.
    bag_ops: Vec<TableOp<'static>>,
    pub(super) scans: Vec<ScanRead>,
    pub(super) scanned: usize,
    /// Whether the rows of the current scan are left out of `scanned`.
    pub(super) is_unlimited: bool,
    /// The earliest expiry among the rows read.
    pub(super) first_expiry: Option<u64>,
    pub(super) schemas: SmallVec<[ReadSchema; 2]>,
    /// For each numbered database used, the commit clock at which its rows were last swapped with another's.
    /// The commit checks that this is unchanged.
    pub(super) swapped: Vec<(TableId, u64)>,
    /// The snapshot of a read-only transaction.
    pub(super) snapshot: Option<Snapshot>,
    /// The row that caused the conflict.
    pub(crate) conflicted_on: ConflictedOn,
    /// The nested transactions that are running, outermost first.
    pub(super) savepoints: Vec<Savepoint>,
    pub(super) scopes: Scopes,
    /// The tables to which transactions were prepared to write when the snapshot was opened.
    unsettled: Vec<TableId>,
    /// Whether this is one group's part of an attempt, which another [`Attempt`] coordinates.
    pub(super) is_served: bool,
    /// Set if the attempt runs on another node or in a partition. It then has no read set or writes here.
    pub(super) remote: Option<Box<RemoteAttempt>>,
    pub(super) commit_id: Option<Box<CommitId>>,
    /// The values of [`Transaction::extension`](super::Transaction::extension), one for each type.
    pub(super) extensions: Vec<Arc<dyn Any + Send + Sync>>,
}

impl Attempt {
    /// Starts a new attempt on the present state of a store.
    #[inline]
    pub(crate) fn begin(&mut self, store: &Store, read_only: bool, deadline_ms: u64) {
        // Start from a slightly stale commit clock, because every commit updates the current clock and
        // reading it would contend with them. This is safe. If the attempt reads a row newer than its clock,
        // it advances to the current clock. Any other row is unchanged since the stale clock, so it had the
        // same value when the attempt started.
        self.clock = store.recent_clock();
        if read_only {
            let pending = store.pending.read();
            (self.snapshot, self.unsettled) =
                (Some(store.snapshot(deadline_ms)), pending.tables().into_vec());
        }
    }

    /// Whether no table was used yet.
    pub(crate) fn is_unused(&self) -> bool {
        self.schemas.is_empty() && self.remote.is_none()
    }

    /// Fails if the attempt has conflicted or ended.
    #[inline]
    pub(super) fn check_running(&self) -> Result<(), TableError> {
        match self.phase {
            Phase::Running => Ok(()),
            Phase::Conflicted => Err(TableError::Conflict),
            Phase::Ended => Err(TableError::NoTransaction),
        }
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Adds the table's schema to the read set.
    pub(crate) fn record_schema_read(&mut self, table: &LocalTable) -> Result<(), TableError> {
        let version = table.schema_version();
        match self.schemas.iter().find(|noted| noted.table == table.id()) {
            Some(noted) if noted.version != version => Err(self.mark_conflict(table.id(), None)),
            Some(_) => Ok(()),
            // The table was used before its rows moved, so the buffered writes target the old location.
            None if self.schemas.iter().any(|noted| noted.lasting == table.lasting_id()) => {
                Err(self.mark_conflict(table.id(), None))
            }
            None if self.unsettled.contains(&table.id()) => Err(self.mark_conflict(table.id(), None)),
            None => {
                // Read the write-lock flag after the schema version. `Store::set_schema_version` locks the
                // table before it sets the version, so this order cannot see the lock's version but miss the
                // lock.
                let (is_write_locked, lasting) = (table.is_write_locked(), table.lasting_id());
                self.schemas.push(ReadSchema { table: table.id(), version, lasting, is_write_locked });
                if table.is_database() {
                    self.swapped.push((table.id(), table.copy().swapped()));
                }
                Ok(())
            }
        }
    }

    pub(super) fn record_expiry(&mut self, row: &Row) {
        if let Some(at_ms) = row.expires_at() {
            self.first_expiry = Some(self.first_expiry.map_or(at_ms, |first| first.min(at_ms)));
        }
    }

    pub(crate) fn mark_conflict(&mut self, table: TableId, key: Option<&[u8]>) -> TableError {
        self.phase = Phase::Conflicted;
        self.conflicted_on = Some((table, key.map(Into::into)));
        TableError::Conflict
    }

    /// Begins a nested transaction, and returns the number of those that enclose it.
    pub(crate) fn savepoint(&mut self) -> usize {
        if let Some(remote) = &mut self.remote {
            remote.marks.push(Mark::Begin);
        }
        self.savepoints.push(Savepoint { overlay: self.overlay.savepoint(), bag_ops: self.bag_ops.len() });
        self.savepoints.len() - 1
    }

    /// Ends the nested transactions beyond `depth`, and rolls back their writes if `rolls_back` is set.
    pub(crate) fn leave(&mut self, depth: usize, rolls_back: bool) {
        if let Some(remote) = &mut self.remote {
            remote.marks.push(Mark::End { depth, rolls_back });
        }
        for savepoint in self.savepoints.drain(depth.min(self.savepoints.len())..).rev() {
            self.overlay.close_savepoint(savepoint.overlay, rolls_back);
            if rolls_back {
                self.bag_ops.truncate(savepoint.bag_ops);
            }
        }
    }

    pub(crate) fn write(
        &mut self,
        table: &LocalTable,
        key: &[u8],
        record: RecordRef<'_>,
        expires_at: Option<u64>,
    ) -> Result<(), TableError> {
        let body = record.as_bytes();
        if table.kind() != Kind::Bag {
            self.overlay.write(table.id(), key, Some(Row::bytes(0, expires_at, key, body)));
            return Ok(());
        }
        let row = self.row(table, key)?;
        self.overlay.load(table.id(), key, row);
        self.change_bag(table.id(), put_op(key, body, expires_at));
        Ok(())
    }

    pub(crate) fn delete(&mut self, table: &LocalTable, key: &[u8]) {
        if table.kind() == Kind::Bag {
            self.change_bag(table.id(), delete_op(key));
        } else {
            self.overlay.write(table.id(), key, None);
        }
    }

    pub(crate) fn delete_object(
        &mut self,
        table: &LocalTable,
        key: &[u8],
        record: RecordRef<'_>,
    ) -> Result<(), TableError> {
        let row = self.row(table, key)?;
        let body = record.as_bytes();
        if table.kind() != Kind::Bag {
            if row.is_some_and(|row| row.body() == body) {
                self.delete(table, key);
            }
            return Ok(());
        }
        let bag = row.as_ref().and_then(|row| Bag::of(row.as_collection()?));
        if bag.is_some_and(|bag| bag.contains(body)) {
            self.overlay.load(table.id(), key, row);
            self.change_bag(table.id(), Op::DeleteObject { key: key.into(), body: body.into() });
        }
        Ok(())
    }

    /// Returns the row under a key as the attempt sees it, and adds the key to the read set.
    pub(crate) fn row(&mut self, table: &LocalTable, key: &[u8]) -> Result<Option<Row>, TableError> {
        AttemptView { store: table.store(), attempt: self }.row(table, key)
    }

    fn change_bag(&mut self, table: TableId, op: Op<'_>) {
        // Passing time 0 disables expiry in this call. Expiry is handled separately: the attempt conflicts if
        // a row that it read expires.
        if self.overlay.apply(table, Kind::Bag, &op, 0).is_ok() {
            self.bag_ops.push(TableOp { table, op: op.into_owned() });
        }
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.overlay.writes().next().is_some()
    }

    /// The rows that the attempt writes.
    pub(super) fn written(&self) -> Vec<(TableId, Option<&[u8]>)> {
        self.overlay.writes().map(|(entry, _)| (entry.table, Some(entry.key()))).collect()
    }

    /// The rows that the attempt has read or written, and the tables that it has scanned.
    pub(super) fn touched(&self) -> Vec<ContestedRow> {
        if self.is_read_only() {
            return self.schemas.iter().map(|noted| (noted.table, None)).collect();
        }
        let rows = self.overlay.entries().iter().map(|entry| (entry.table, Some(Box::from(entry.key()))));
        rows.chain(self.scans.iter().map(|scan| (scan.table, None))).collect()
    }

    /// Whether the attempt writes to a table that was write-locked when the attempt first used it.
    pub(crate) fn writes_to_locked_table(&self) -> bool {
        let mut sealed = self.schemas.iter().filter(|noted| noted.is_write_locked);
        sealed.any(|noted| self.overlay.writes().any(|(entry, _)| entry.table == noted.table))
    }

    /// Builds the commit that validates the attempt's reads and applies its writes.
    pub(crate) fn commit(&self) -> Commit<'_> {
        Commit { checks: self.checks(), ops: self.ops(), ..Commit::default() }
    }

    /// The conditions that must still hold when the writes are applied.
    fn checks(&self) -> Vec<Check<'_>> {
        let entries = self.overlay.entries();
        let mut checks = Vec::with_capacity(self.schemas.len() + entries.len() + self.scans.len());
        for ReadSchema { table, version, .. } in &self.schemas {
            checks.push(Check::Schema { table: *table, version: *version });
        }
        for (table, clock) in &self.swapped {
            checks.push(Check::Swapped { table: *table, clock: *clock });
        }
        for check in self.overlay.checks() {
            checks.push(check);
        }
        for ScanRead { table, index, from, to, seen } in &self.scans {
            let (from, to, seen) = (from.clone(), to.clone(), seen.clone());
            checks.push(Check::Scan { table: *table, index: index.clone(), from, to, seen });
        }
        checks
    }

    /// The writes, in the order their keys were first touched.
    fn ops(&self) -> Vec<TableOp<'_>> {
        let mut ops = Vec::with_capacity(self.overlay.entries().len());
        for (entry, row) in self.overlay.writes() {
            ops.push(TableOp { table: entry.table, op: op_for(entry.key(), row) });
        }
        if !self.bag_ops.is_empty() {
            self.substitute_bag_ops(&mut ops);
        }
        ops
    }

    /// Replaces whole-row writes to bags with the operations that produced them.
    fn substitute_bag_ops(&self, ops: &mut Vec<TableOp<'_>>) {
        let bags: BTreeSet<TableId> = self.bag_ops.iter().map(|op| op.table).collect();
        ops.retain(|op| !bags.contains(&op.table));
        ops.extend_from_slice(&self.bag_ops);
        ops.sort_by_cached_key(|TableOp { table, op }| self.overlay.position(*table, op.key()?));
    }
}

/// The operation that gives a key this row, or deletes it.
#[inline]
pub(super) fn op_for<'a>(key: &'a [u8], row: Option<&'a Row>) -> Op<'a> {
    row.map_or_else(|| delete_op(key), |row| put_op(key, row.body(), row.expires_at()))
}

fn put_op<'a>(key: &'a [u8], body: &'a [u8], expires_at: Option<u64>) -> Op<'a> {
    let expiry = expires_at.map_or(Expiry::Never, Expiry::At);
    Op::Put { key: key.into(), body: body.into(), expiry, when: When::Always, over_bytes_only: false }
}

fn delete_op(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}
