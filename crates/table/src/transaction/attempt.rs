//! One attempt of a transaction: the rows that it has read, its buffered writes, and the resulting commit.
//!
//! Its rows come from one of two sources: this node's replica (`replica_reads.rs`), which needs no wait, or any groups
//! (`cross_group/groups.rs`). Closures write whole records (`records.rs`). Commands write operations (`commands.rs`).
//!
//! Invariant: nothing is written before `committing.rs` submits the commit, and that commit checks every stored row on
//! which the attempt's results depend.

mod calls;
mod commands;
mod committing;
mod fetching;
mod listings;
mod records;

use std::collections::BTreeSet;

use mnemon_store::{Check, Commit, Overlay, TableId, TableOp};

use super::cross_group::{CommitId, Groups};
use super::replica_reads::ReplicaReads;
use super::retry::{Again, Rejection, Stop};
use super::turn::{Turn, UsedRows};
use crate::error::TableError;
use commands::Commands;
use records::Savepoint;

pub use calls::CallStart;
pub use committing::Committing;
pub use fetching::Effects;
pub(super) use records::Records;

/// The state of one attempt of a transaction. Its operations may borrow for `'a`.
#[derive(Default)]
pub struct Attempt<'a> {
    pub(super) turn: Turn,
    pub(super) overlay: Overlay,
    /// The operations of commands, and a closure's operations on bags.
    ops: Vec<TableOp<'a>>,
    /// Whether the commit must also write the final rows of the overlay, which no operation describes.
    has_final_rows: bool,
    /// The nested transactions that are running, outermost first.
    savepoints: Vec<Savepoint>,
    commands: Commands,
    pub(super) replica: ReplicaReads,
    /// Replaces `replica` as the source of the rows.
    pub(super) groups: Option<Box<Groups>>,
    /// Set once the attempt can no longer commit.
    pub(super) again: Option<Again>,
    pub(super) commit_id: Option<Box<CommitId>>,
}

impl<'a> Attempt<'a> {
    /// Starts an attempt on this node's replicas.
    #[inline]
    #[must_use]
    pub fn new(turn: Turn) -> Self {
        Self { turn, ..Self::default() }
    }

    /// Ends the attempt without a result, so that the same work can start again in another way.
    #[must_use]
    pub fn into_turn(self) -> Turn {
        self.turn
    }

    /// Ends an attempt that cannot commit.
    #[cold]
    pub fn reject(&mut self, stop: Stop) -> Rejection {
        let used = self.used_rows(&self.ops);
        std::mem::take(&mut self.turn).reject(stop, used)
    }

    /// Records that a row or table has changed, and returns the error that a closure passes on.
    #[cold]
    pub(super) fn mark_conflict(&mut self, table: TableId, key: Option<&[u8]>) -> TableError {
        self.again = Some(Again::Conflict(Some((table, key.map(Into::into)))));
        TableError::Conflict
    }

    /// The operations that commands have added.
    #[must_use]
    pub fn ops(&self) -> &[TableOp<'a>] {
        &self.ops
    }

    /// Like [`ops`](Self::ops), for commands that need no attempt after all.
    #[must_use]
    pub fn into_ops(self) -> Vec<TableOp<'a>> {
        self.ops
    }

    /// Whether the commit has any operation.
    #[inline]
    #[must_use]
    pub fn has_ops(&self) -> bool {
        !self.ops.is_empty() || self.has_final_rows && self.overlay.writes().next().is_some()
    }

    /// Whether an attempt of commands on this node's replicas has anything to write or to validate.
    #[inline]
    #[must_use]
    pub fn needs_commit(&self) -> bool {
        // A single read is consistent without validation.
        let unchecked = usize::from(!self.replica.may_be_stale);
        self.has_ops() || !self.replica.listings.is_empty() || self.overlay.checks().count() > unchecked
    }

    /// Whether the attempt depends on any stored row.
    #[must_use]
    pub fn has_reads(&self) -> bool {
        self.overlay.checks().next().is_some() || self.replica.whole_tables().next().is_some()
    }

    /// The rows that the attempt has read or written, and the tables that it has scanned. `ops` are its operations.
    fn used_rows(&self, ops: &[TableOp<'_>]) -> UsedRows {
        let entries = self.overlay.entries().iter().map(|entry| (entry.table, Some(entry.key())));
        let rows = entries.chain(ops.iter().filter(|op| !op.op.is_read()).map(|op| (op.table, op.op.key())));
        if let Some(groups) = &self.groups {
            return UsedRows { here: Vec::new(), fetched: groups.row_locks(rows) };
        }
        let rows = rows.chain(self.replica.whole_tables().map(|table| (table, None)));
        UsedRows { here: rows.map(|(table, key)| (table, key.map(Box::from))).collect(), fetched: Vec::new() }
    }

    /// Like `used_rows`. An explicit lock also excludes the operations that only read.
    fn rows_of(&self, commit: &Commit<'_>) -> UsedRows {
        let mut used = self.used_rows(&commit.ops);
        let reads = commit.ops.iter().filter(|op| op.op.is_read() && commit.lock_check().is_some());
        used.here.extend(reads.map(|op| (op.table, op.op.key().map(Box::from))));
        used
    }

    /// The conditions on this node's replicas that must still hold when the writes are applied.
    pub(super) fn checks(&self) -> Vec<Check<'_>> {
        let ReplicaReads { schemas, swapped, scans, listings, .. } = &self.replica;
        let mut checks = Vec::with_capacity(schemas.len() + swapped.len() + self.overlay.entries().len() + 1);
        for noted in schemas {
            checks.push(Check::Schema { table: noted.table, version: noted.version });
        }
        for &(table, clock) in swapped {
            checks.push(Check::Swapped { table, clock });
        }
        for check in self.overlay.checks() {
            checks.push(check);
        }
        for scan in scans {
            checks.push(scan.check());
        }
        for listing in listings {
            checks.push(Check::Listing { table: listing.table, clock: listing.clock });
        }
        checks
    }

    /// All writes. A closure's writes are in the order in which their keys were first used.
    pub(super) fn writes(&self) -> Vec<TableOp<'_>> {
        if !self.has_final_rows {
            return self.ops.clone();
        }
        let mut ops = Vec::with_capacity(self.overlay.entries().len());
        for (entry, row) in self.overlay.writes() {
            ops.push(TableOp { table: entry.table, op: records::op_for(entry.key(), row) });
        }
        if !self.ops.is_empty() {
            let bags = BTreeSet::from_iter(self.ops.iter().map(|op| op.table));
            ops.retain(|op| !bags.contains(&op.table));
            ops.extend_from_slice(&self.ops);
            ops.sort_by_cached_key(|TableOp { table, op }| self.overlay.position(*table, op.key()?));
        }
        ops
    }

    /// Encodes the writes to those keys of a table that `is_wanted` selects, for a replica that must see them in a search.
    pub(super) fn encode_writes(
        &self,
        table: TableId,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<u8>, TableError> {
        let is_wanted = |write: &&TableOp<'_>| write.table == table && write.op.key().is_none_or(&is_wanted);
        let rows = self.has_final_rows.then(|| self.writes());
        let ops = rows.as_deref().unwrap_or(&self.ops).iter().filter(is_wanted).cloned().collect();
        Ok(Commit { ops, ..Commit::default() }.encode()?)
    }
}
