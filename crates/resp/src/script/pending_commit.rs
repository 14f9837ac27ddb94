//! Runs the plans of a workspace's commands on one attempt, so that each reply is known immediately.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::{Op, OpError, Outcome, Row, TableOp};
use mnemon_table::cross_group::Extent;
use mnemon_table::{Attempt, Catalog, Table, TableError, Turn};

use super::fetching::Interruption;
use super::workspace::NOT_ALLOWED;
use crate::answer::Answer;
use crate::command::{Decision, FinishMany, Plan, TableKey, Target};
use crate::error_reply;
use crate::protocol::Args;

const CROSS_PARTITION: Answer = Answer::error(
    "CROSSSLOT the script or SORT command used keys in different partitions; put the same hash tag, such as \
     {tag}, in each key name",
);

/// The attempt of a workspace, with the reasons for which it must not commit.
pub(crate) struct PendingCommit {
    pub(crate) attempt: Attempt<'static>,
    /// A table whose rows a command needed, but that are outside the script's partition or node.
    pub(super) out_of_reach: Option<String>,
    /// Set if a command could not run, in which case the writes of the others must not be committed.
    pub(super) unavailable: Option<Box<TableError>>,
    /// Ends an attempt across groups.
    pub(crate) interruption: Option<Box<Interruption>>,
    /// Whether this thread may wait for rows from other nodes.
    pub(crate) may_block: bool,
}

impl PendingCommit {
    pub(crate) fn new(attempt: Attempt<'static>) -> Self {
        Self { attempt, out_of_reach: None, unavailable: None, interruption: None, may_block: false }
    }

    /// Starts an attempt on this node's replica of a database, whose time is `now_ms`.
    #[inline]
    pub(crate) fn on_replica(turn: Turn, database: &Table, now_ms: u64) -> Self {
        let mut commit = Self::new(Attempt::new(turn));
        commit.attempt.set_time(database, now_ms);
        commit
    }

    pub(crate) fn is_across_groups(&self) -> bool {
        self.attempt.groups().is_some()
    }

    /// The reply to a command whose rows cannot be used.
    #[cold]
    fn refuse(&mut self, cause: TableError) -> Answer {
        if self.is_across_groups() {
            return self.interrupt(cause);
        }
        let refusal = Answer::refused(&cause);
        if matches!(cause, TableError::OutOfMemory(_)) {
            // The earlier operations of the same command must not be committed.
            self.unavailable = Some(Box::new(cause));
        }
        refusal
    }
}

/// Adds one command to a pending commit.
pub(super) struct PlanRunner<'w> {
    pub(super) catalog: &'w Catalog,
    /// The selected database.
    pub(super) database: &'w Arc<Table>,
    /// The partition to which keys are confined.
    pub(super) partition: Option<&'w str>,
    pub(super) commit: &'w mut PendingCommit,
}

impl PlanRunner<'_> {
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
                    Ok(rows) => self.decided(home, decide(home, args, &rows), args),
                    Err(refusal) => refusal,
                }
            }
            Plan::Across(places, decide) => {
                let row = |(table, key): &TableKey<'_>| self.row(table, key);
                match places.iter().map(row).collect::<Result<Vec<_>, _>>() {
                    Ok(rows) => {
                        let table = places.iter().map(|(table, _)| table).find(|table| !table.is_database());
                        self.decided(table.unwrap_or(home), decide(&places, args, &rows), args)
                    }
                    Err(refusal) => refusal,
                }
            }
            Plan::Query(request) => {
                let listed =
                    self.commit.attempt.list(self.catalog, request.table(), |origin, overlay, expiring| {
                        request.answer_keys(origin, overlay, expiring).unwrap_or(NOT_ALLOWED)
                    });
                listed.unwrap_or_else(|error| error_reply::from_table_error(&error))
            }
        }
    }

    fn decided(&mut self, home: &Arc<Table>, decision: Decision<'_>, args: Args<'_>) -> Answer {
        match decision {
            Decision::Answered(answer) => answer,
            Decision::Refused(cause) => {
                let refusal = self.commit.refuse(TableError::clone(&cause));
                self.commit.unavailable.get_or_insert(cause);
                refusal
            }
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
            let of = match self.commit.attempt.groups() {
                _ if table == home.id() => Some(Cow::Borrowed(home)),
                Some(groups) => groups.table(table).cloned().map(Cow::Owned),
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
        self.check_partition(key)?;
        self.commit.fetch_row(table, key, Extent::Whole)?;
        self.commit.attempt.row(self.catalog, table, key).map_err(|cause| self.commit.refuse(cause))
    }

    pub(super) fn apply(
        &mut self,
        table: &Arc<Table>,
        op: Op<'_>,
    ) -> Result<Result<Outcome, OpError>, Answer> {
        match op.key() {
            Some(key) => {
                self.check_partition(key)?;
                self.commit.fetch_row(table, key, Extent::of_write(table, &op))?;
            }
            None if self.commit.is_across_groups() => return self.commit.apply_to_whole(table, &op).map(Ok),
            None => {}
        }
        self.commit.attempt.apply(self.catalog, table, op).map_err(|cause| self.commit.refuse(cause))
    }
}
