//! Collects the reads and writes of a script into one commit. Each command runs on an overlay of uncommitted
//! writes, so its reply is known immediately.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::{
    Applied, Check, CommitResult, Expiry, Kind, Op, OpError, Outcome, Overlay, Row, TableId, TableOp, When,
};
use mnemon_table::{Catalog, Contender, Table, TableError};
use smallvec::SmallVec;

use super::cross_group_rows::CrossGroupRows;
use super::workspace::NOT_ALLOWED;
use crate::answer::Answer;
use crate::command::{Decision, FinishMany, Plan, TableKey, Target};
use crate::error_reply;
use crate::protocol::Args;
use crate::session::origin;

const CROSS_PARTITION: Answer = Answer::error(
    "CROSSSLOT the script or SORT command used keys in different partitions; put the same hash tag, such as \
     {tag}, in each key name",
);

/// The rows that a script has read and the operations that it has yet to commit.
pub(super) struct PendingCommit {
    overlay: Overlay,
    ops: Vec<TableOp<'static>>,
    /// The commit clock of each database's last `SWAPDB`, recorded before any of its rows were read.
    swapped: SmallVec<[(TableId, u64); 1]>,
    /// The group of the database in use, and its time when the script began to use it.
    time: (Option<u32>, u64),
    /// Whether rows may come from a replica that has not caught up.
    may_be_stale: bool,
    /// A table whose rows a command needed, but that are outside the script's partition or node.
    pub(super) out_of_reach: Option<String>,
    /// Set if a command could not run, in which case the writes of the others must not be committed.
    pub(super) unavailable: Option<Box<TableError>>,
    /// Replaces the overlay in a transaction over several partitions or groups.
    pub(super) cross_group: Option<Box<CrossGroupRows>>,
}

impl PendingCommit {
    pub(super) fn new(database: &Table, now_ms: u64) -> Self {
        Self {
            overlay: Overlay::default(),
            ops: Vec::new(),
            swapped: SmallVec::new(),
            time: (database.id().slot(), now_ms),
            may_be_stale: false,
            out_of_reach: None,
            unavailable: None,
            cross_group: None,
        }
    }

    /// The time by which a database's keys expire. After `SELECT`, it may be that of another group.
    fn now_ms(&mut self, database: &Table) -> u64 {
        let group = database.id().slot();
        if group != self.time.0 {
            self.time = (group, database.now_ms());
        }
        self.time.1
    }

    /// Makes the commit validate even a single read. Needed for rows from a replica that may be stale.
    pub(super) fn validate_every_read(&mut self) {
        self.may_be_stale = true;
    }

    pub(super) fn writes(&self) -> usize {
        self.ops.len()
    }

    /// Commits if all rows that were read are unchanged and the checks in `further` pass.
    pub(super) fn submit(
        &mut self,
        catalog: &Catalog,
        contender: Option<&mut Contender>,
        further: Vec<Check<'_>>,
    ) -> CommitResult<Result<Applied, TableError>> {
        // A single read is consistent without validation.
        let unchecked = usize::from(!self.may_be_stale);
        if self.ops.is_empty() && further.is_empty() && self.overlay.checks().count() <= unchecked {
            return CommitResult::Ready(Ok(Applied::default()));
        }
        self.overlay.release_rows();
        let swapped = self.swapped.iter().map(|&(table, clock)| Check::Swapped { table, clock });
        let checks = self.overlay.checks().chain(swapped).chain(further).collect();
        let ops = std::mem::take(&mut self.ops);
        match contender {
            Some(contender) => contender.submit(checks, ops).applied(),
            None => catalog.submit(checks, ops).applied(),
        }
    }

    /// The row at a key, from the overlay if present and otherwise from `origin`.
    fn load(&mut self, origin: &Table, key: &[u8]) -> Result<Option<&Row>, Answer> {
        let table = origin.id();
        if self.overlay.row(table, key).is_none() {
            let origin = origin.local().map_err(|error| error_reply::from_table_error(&error))?;
            if self.swapped.iter().all(|(known, _)| *known != table) {
                self.swapped.push((table, origin.swapped()));
            }
            // The log delays the validation until a prepared transaction is resolved.
            self.may_be_stale |= origin.is_locked_by_writer(Some(key));

            let row = origin.row(key).map_err(|error| error_reply::from_table_error(&error))?;
            self.overlay.load(table, key, row);
        }
        Ok(self.overlay.row(table, key).flatten())
    }
}

/// Adds one command to a pending commit.
pub(super) struct Executor<'w> {
    pub(super) catalog: &'w Catalog,
    /// The selected database.
    pub(super) database: &'w Arc<Table>,
    /// The partition to which keys are confined.
    pub(super) partition: Option<&'w str>,
    pub(super) commit: &'w mut PendingCommit,
}

impl Executor<'_> {
    pub(super) fn run_plan(&mut self, plan: Plan<'_>, args: Args<'_>) -> Answer {
        let home = self.database;
        let table_of = |target| match target {
            Target::Database => Cow::Borrowed(home),
            Target::Table(table) => Cow::Owned(table),
        };
        match plan {
            Plan::Answered(answer) => answer,
            Plan::One(target, op, finish) => {
                let table = table_of(target);
                match self.apply(&table, op) {
                    Ok(outcome) => finish(&table, args, outcome),
                    Err(refusal) => refusal,
                }
            }
            Plan::Many(target, ops, finish) => self.apply_all(&table_of(target), ops, args, finish),
            Plan::Read(key, finish) => match self.row(home, key) {
                Ok(row) => finish(row),
                Err(refusal) => refusal,
            },
            Plan::Guarded(keys, decide) => {
                let rows = keys.into_iter().map(|key| self.row(home, key)).collect::<Result<Vec<_>, _>>();
                match rows {
                    Ok(rows) => self.decided(decide(home, args, &rows), args),
                    Err(refusal) => refusal,
                }
            }
            Plan::Across(places, decide) => {
                let row = |(table, key): &TableKey<'_>| self.row(table, key);
                match places.iter().map(row).collect::<Result<Vec<_>, _>>() {
                    Ok(rows) => self.decided(decide(&places, args, &rows), args),
                    Err(refusal) => refusal,
                }
            }
            Plan::Query(request) => {
                let origin = origin(self.catalog, &self.commit.overlay, request.table());
                if let Err(error) = origin.check_open() {
                    return error_reply::from_table_error(&error);
                }
                request.answer_keys(origin, &self.commit.overlay).unwrap_or(NOT_ALLOWED)
            }
        }
    }

    fn decided(&mut self, decision: Decision<'_>, args: Args<'_>) -> Answer {
        let home = self.database;
        match decision {
            Decision::Answered(answer) => answer,
            Decision::Commit(ops, finish) => {
                let table = home.id();
                let ops = ops.into_iter().map(|op| TableOp { table, op }).collect();
                self.apply_all(home, ops, args, finish)
            }
            Decision::CommitAcross(ops, finish) => self.apply_all(home, ops, args, finish),
        }
    }

    fn apply_all(
        &mut self,
        home: &Arc<Table>,
        ops: Vec<TableOp<'_>>,
        args: Args<'_>,
        finish: FinishMany,
    ) -> Answer {
        // Check all keys first, because a rejected command must not leave some of its writes in the commit.
        let mut keys = ops.iter().filter_map(|TableOp { op, .. }| op.key());
        if let Err(refusal) = keys.try_for_each(|key| self.check_partition(key)) {
            return refusal;
        }
        let mut outcomes = Vec::with_capacity(ops.len());
        for TableOp { table, op } in ops {
            let of = match &self.commit.cross_group {
                _ if table == home.id() => Some(Cow::Borrowed(home)),
                Some(rows) => rows.attempt.table(table).cloned().map(Cow::Owned),
                None => self.catalog.database_of(table).map(Cow::Borrowed),
            };
            let Some(of) = of else { return NOT_ALLOWED };
            match self.apply(&of, op) {
                Ok(outcome) => outcomes.push(outcome),
                Err(refusal) => return refusal,
            }
        }
        finish(home, args, &mut outcomes.into_iter())
    }

    /// Rejects a key from another partition.
    fn check_partition(&mut self, key: &[u8]) -> Result<(), Answer> {
        let Some(partition) = self.partition else { return Ok(()) };
        let of = self
            .catalog
            .directory()
            .whole_of(partition)
            .and_then(|database| self.catalog.directory().partitions_of(database));
        // The layout may have changed while the script was running.
        let of = of.ok_or_else(|| Answer::refused(&TableError::Transforming(partition.to_owned())))?;
        let is_here = of.names().get(of.of_key(key)).is_some_and(|name| **name == *partition);
        if !is_here {
            self.commit.out_of_reach = Some(partition.to_owned());
            return Err(CROSS_PARTITION);
        }
        Ok(())
    }

    /// The row at a key, including the effects of the commands so far.
    pub(super) fn row(&mut self, table: &Arc<Table>, key: &[u8]) -> Result<Option<Row>, Answer> {
        if let Some(rows) = &mut self.commit.cross_group {
            return rows.row(table, key);
        }
        self.check_partition(key)?;
        let origin = origin(self.catalog, &self.commit.overlay, table);
        Ok(self.commit.load(origin, key)?.cloned())
    }

    pub(super) fn apply(
        &mut self,
        table: &Arc<Table>,
        op: Op<'_>,
    ) -> Result<Result<Outcome, OpError>, Answer> {
        if let Some(rows) = &mut self.commit.cross_group {
            return rows.apply(table, op);
        }
        // Read the ID first. If the rows move after this, the commit names the old ones and is rejected.
        let target = table.id();
        let origin = origin(self.catalog, &self.commit.overlay, table);
        let id = origin.id();
        origin.check_open().map_err(|error| error_reply::from_table_error(&error))?;
        let size = |overlay| {
            origin
                .local()
                .and_then(|rows| rows.size_with(overlay))
                .map_err(|error| error_reply::from_table_error(&error))
        };
        let _reservation;
        let outcome = match &op {
            Op::Get { key } => Ok(Outcome::Row(self.row(table, key)?)),
            Op::Count => Ok(Outcome::Int(size(&self.commit.overlay)?)),
            Op::Clear => {
                let count = size(&self.commit.overlay)?;
                self.commit.overlay.clear(id);
                Ok(Outcome::Int(count))
            }
            Op::Swap { with } => {
                self.commit.overlay.swap(table.id(), *with);
                Ok(Outcome::Changed(true))
            }
            _ => {
                let key = op.key().ok_or(NOT_ALLOWED)?;
                self.check_partition(key)?;
                let row = if replaces(&op) { None } else { self.commit.load(origin, key)? };
                _reservation = table.memory_budget().reserve_in_overlay(&op, row).map_err(|cause| {
                    let cause = TableError::from(cause);
                    let refusal = Answer::refused(&cause);
                    // The earlier operations of the same command must not be committed.
                    self.commit.unavailable = Some(Box::new(cause));
                    refusal
                })?;
                let now_ms = self.commit.now_ms(table);
                self.commit.overlay.apply(id, Kind::Set, &op, now_ms)
            }
        };
        if outcome.is_ok() && !op.is_read() {
            self.commit.ops.push(TableOp { table: target, op: op.into_owned() });
        }
        Ok(outcome)
    }
}

/// Whether an operation is a blind write, independent of the existing row.
pub(super) fn replaces(op: &Op<'_>) -> bool {
    match op {
        Op::Put { when, over_bytes_only, expiry, .. } => {
            *when == When::Always && !over_bytes_only && *expiry != Expiry::Keep
        }
        Op::PutCollection { expiry, .. } => *expiry != Expiry::Keep,
        _ => false,
    }
}
