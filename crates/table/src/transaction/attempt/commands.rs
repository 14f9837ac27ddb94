//! The reads and writes of commands. Their rows are read at different times, so they are known to be consistent only
//! once the attempt has committed.
//!
//! An operation is either applied to the overlay at once, which gives its outcome, or *deferred*. A deferred operation
//! is applied only if a later command reads its key, so a key that is only written causes no conflict.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use mnemon_store::call::UnappliedRows;
use mnemon_store::op::SetStep;
use mnemon_store::receipts::Receipt;
use mnemon_store::{GroupSlot, Op, OpError, Outcome, Overlay, Row, TableId, TableOp};

use super::Attempt;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::table::Table;
use crate::transaction::cross_group::Extent;

/// Positions in the attempt's operations, by key.
type Positions = HashMap<Box<[u8]>, Vec<usize>>;

#[derive(Default)]
pub(super) struct Commands {
    /// The deferred operations, by the table that stores their key.
    deferred: BTreeMap<TableId, Positions>,
    /// The number of operations that have been applied, or entered in `deferred`.
    taken: usize,
    pub(super) time: Time,
    /// On a leader, the rows that replace the stored ones.
    pub(super) unapplied: Option<Arc<UnappliedRows>>,
    /// Whether the commit must return the state before it.
    pub(super) needs_before: bool,
}

/// The time by which rows expire in the overlay.
#[derive(Clone, Copy, Default)]
pub(super) enum Time {
    #[default]
    Unread,
    /// That of a group, when the commands began to use it.
    OfGroup(Option<GroupSlot>, u64),
    /// That of the cluster, for all tables.
    OfCluster(u64),
    /// That of a commit that has already been applied.
    OfReceipt(u64),
    /// That of the entry that a leader is building. Stored rows expire by it too.
    OfEntry(u64),
}

impl Commands {
    pub(super) fn at(time: Time) -> Self {
        Self { time, ..Self::default() }
    }

    fn now_ms(&mut self, table: &Table) -> u64 {
        let group = table.id().slot();
        match self.time {
            Time::OfGroup(known, now_ms) if known == group => now_ms,
            Time::OfCluster(now_ms) | Time::OfReceipt(now_ms) | Time::OfEntry(now_ms) => now_ms,
            Time::Unread | Time::OfGroup(..) => {
                let now_ms = table.now_ms();
                self.time = Time::OfGroup(group, now_ms);
                now_ms
            }
        }
    }

    pub(super) fn count_deferred(&self, table: TableId, key: &[u8]) -> usize {
        self.deferred.get(&table).and_then(|keys| keys.get(key)).map_or(0, Vec::len)
    }

    #[inline]
    fn take_deferred(&mut self, table: TableId, key: &[u8]) -> Option<Vec<usize>> {
        self.deferred.get_mut(&table)?.remove(key)
    }
}

impl<'a> Attempt<'a> {
    /// Starts an attempt on the rows as they were before a receipt's commit, to rebuild its reply. It then
    /// [has reads](Self::has_reads) only if it needs other rows.
    #[must_use]
    pub fn before(receipt: &Receipt) -> Self {
        let mut attempt =
            Self { commands: Commands::at(Time::OfReceipt(receipt.time_ms)), ..Self::default() };
        for (table, key, row) in &receipt.rows {
            attempt.overlay.write(*table, key, row.clone().filter(|row| !row.is_expired(receipt.time_ms)));
        }
        attempt
    }

    /// Sets the current time of a table's group, which saves reading it.
    #[inline]
    pub fn set_time(&mut self, table: &Table, now_ms: u64) {
        self.commands.time = Time::OfGroup(table.id().slot(), now_ms);
    }

    /// Makes the commit validate even a single read, because the replica may not have caught up.
    #[inline]
    pub fn validate_every_read(&mut self) {
        self.replica.may_be_stale = true;
    }

    /// Makes the commit return the state around it, for [`Search::run_in_commit`](crate::Search::run_in_commit). Drop
    /// that promptly, because it holds a snapshot. It covers the groups of the operations only.
    pub fn keep_state_before(&mut self) {
        self.commands.needs_before = true;
    }

    /// The database that stores the rows of `table`. It differs from `table` if the attempt has swapped them.
    #[inline]
    pub(super) fn origin<'t>(&self, catalog: &'t Catalog, table: &'t Arc<Table>) -> &'t Arc<Table> {
        let origin = self.overlay.origin(table.id());
        if origin == table.id() { table } else { catalog.database_of(origin).unwrap_or(table) }
    }

    /// Adds operations whose outcomes are taken from the commit.
    #[inline]
    pub fn defer(&mut self, ops: impl IntoIterator<Item = TableOp<'a>>) {
        self.ops.extend(ops);
    }

    /// The row under a key, after the operations so far. In an attempt across groups, it must have been fetched.
    ///
    /// # Errors
    /// `Loading`, `Damaged`, `OutOfMemory`; `Transforming` or `Conflict` if the rows have moved.
    pub fn row(
        &mut self,
        catalog: &Catalog,
        table: &Arc<Table>,
        key: &[u8],
    ) -> Result<Option<Row>, TableError> {
        self.take_new_ops();
        let origin = self.origin(catalog, table);
        let id = self.load(origin, key)?;
        Ok(self.overlay.row(id, key).flatten().cloned())
    }

    /// Adds an operation and returns its outcome. In an attempt across groups, it must have a key.
    ///
    /// # Errors
    /// Same as [`row`](Self::row).
    pub fn apply(
        &mut self,
        catalog: &Catalog,
        table: &Arc<Table>,
        op: Op<'_>,
    ) -> Result<Result<Outcome, OpError>, TableError> {
        self.take_new_ops();
        // Read the ID first. If the rows move after this, the commit names the old ones and is rejected.
        let (target, origin) = (table.id(), self.origin(catalog, table));
        if self.groups.is_none() {
            origin.check_open()?;
        }
        let outcome = match (&op, op.key()) {
            (Op::Get { key }, _) => Ok(Outcome::Row(self.row(catalog, table, key)?)),
            (Op::Count, _) => {
                let count =
                    self.list(catalog, table, |origin, overlay, _| origin.local()?.size_with(overlay))?;
                Ok(Outcome::Int(count?))
            }
            // `FLUSHDB` does not return this count, so it is no read.
            (Op::Clear, _) => Ok(Outcome::Int(origin.local()?.size_with(&self.overlay)?)),
            (Op::Swap { .. }, _) => Ok(Outcome::Changed(true)),
            (_, None) => Err(OpError::WrongType),
            (_, Some(key)) => {
                let id = if Extent::of_write(origin, &op) == Extent::Location {
                    self.commands.take_deferred(origin.id(), key);
                    origin.id()
                } else {
                    self.load(origin, key)?
                };
                apply(&mut self.overlay, (origin, id), &op, self.commands.now_ms(table))?
            }
        };
        if outcome.is_ok() && !op.is_read() {
            let has_key = op.key().is_some();
            self.ops.push(TableOp { table: target, op: op.into_owned() });
            self.commands.taken += usize::from(has_key);
            self.take_new_ops();
        }
        Ok(outcome)
    }

    /// Applies the new operations on whole tables, and defers the others.
    #[inline]
    pub(super) fn take_new_ops(&mut self) {
        while let Some(TableOp { table, op }) = self.ops.get(self.commands.taken) {
            let (origin, Commands { deferred, taken, .. }) =
                (self.overlay.origin(*table), &mut self.commands);
            match (op, op.key()) {
                (Op::Swap { with }, _) => self.overlay.swap(*table, *with),
                (Op::Clear, _) => {
                    self.overlay.clear(origin);
                    deferred.remove(&origin);
                }
                (_, Some(key)) if !op.is_read() => {
                    deferred.entry(origin).or_default().entry(key.into()).or_default().push(*taken);
                }
                _ => {}
            }
            *taken += 1;
        }
    }

    /// Brings the current row of a key into the overlay, and returns the ID under which it is there.
    fn load(&mut self, table: &Table, key: &[u8]) -> Result<TableId, TableError> {
        let id = table.id();
        if self.overlay.row(id, key).is_none() {
            let row = match &mut self.groups {
                Some(groups) => groups.take_row(id, key).ok_or(TableError::Conflict)?,
                None if let Time::OfEntry(time_ms) = self.commands.time => {
                    match self.commands.unapplied.as_ref().and_then(|rows| rows.row(id, key, time_ms)) {
                        Some(row) => row,
                        None => table.local()?.get_at_time(key, time_ms)?,
                    }
                }
                None => self.replica.read_unchecked(table.local()?, key)?,
            };
            self.overlay.load(id, key, row);
        }
        for position in self.commands.take_deferred(id, key).into_iter().flatten() {
            let op = &self.ops[position].op;
            let is_random = matches!(op, Op::ChangeSet { step: SetStep::Pop { .. }, .. });
            if is_random && matches!(self.commands.time, Time::OfReceipt(_)) {
                // The commit has drawn other members.
                return Err(TableError::Conflict);
            }
            drop(apply(&mut self.overlay, (table, id), op, self.commands.now_ms(table))?);
        }
        Ok(id)
    }
}

/// Applies an operation to a row of the overlay, if there is memory for that.
#[inline]
fn apply(
    overlay: &mut Overlay,
    (table, id): (&Table, TableId),
    op: &Op<'_>,
    now_ms: u64,
) -> Result<Result<Outcome, OpError>, TableError> {
    let row = op.key().and_then(|key| overlay.row(id, key)?);
    let _reservation = table.memory_budget().reserve_in_overlay(op, row)?;
    Ok(overlay.apply(id, table.kind(), op, now_ms))
}
