//! Commands on strongly consistent tables. Reads see every write already acknowledged to any client on any
//! node. Writes are pipelined: the next is submitted before the previous reply arrives.
//!
//! Invariants: writes are applied in command order. A command that reads rows, depends on them, writes to another
//! group, or may have to yield to a transaction therefore waits for all earlier replies.

use std::sync::Arc;

use mnemon_store::{Check, CommitResult, Op, Outcome, Precondition, TableId};
use mnemon_table::{LocalTable, Submitted, Table, epoch_checks};

use super::settling::{settle_many, settle_one, settle_pending};
use crate::command::{Command, Plan, Run, Target};
use crate::error_reply;
use crate::executor::{Execution, Executor, InFlight, Origin};
use crate::protocol::Args;

impl Executor {
    /// Submits a write-only command if its group can order it after the commits in flight. Otherwise does nothing.
    pub(crate) fn propose(&mut self, command: &Command, args: Args<'_>) -> Option<Execution> {
        let Run::Data(plan) = command.run else { return None };
        let Some(InFlight::Commits { first, .. }) = self.in_flight else { return None };
        let context = self.context();
        let (plan, epoch) = (plan(&context, args), context.schema_epoch.get());
        if self.strongly_consistent_table(&plan).is_none() || reads_rows(&plan) {
            return None;
        }
        let table = self.first_written(&plan)?;
        if table != first {
            if table.slot() != first.slot() || !self.host.catalog.can_order_across_tables() {
                return None;
            }
            self.in_flight = Some(InFlight::Commits { first, spans_tables: true });
        }
        self.submit(plan, args, epoch).ok()
    }

    /// The table of a plan's first operation.
    fn first_written(&self, plan: &Plan<'_>) -> Option<TableId> {
        match plan {
            Plan::One(target, ..) => Some(self.table_ref(target).id()),
            Plan::Many(_, ops, _) => ops.first().map(|op| op.table),
            _ => None,
        }
    }

    /// Runs a plan on a strongly consistent table. Returns the plan if it should take the ordinary local
    /// path, once the replica has caught up.
    pub(crate) fn run_strongly_consistent<'a>(
        &mut self,
        plan: Plan<'a>,
        args: Args<'_>,
        epoch: u64,
    ) -> Result<Execution, Plan<'a>> {
        if let Some(call) = self.tracked()
            && !reads_rows(&plan)
        {
            return self.submit_tracked(call, plan, args);
        }
        let Some(table) = self.strongly_consistent_table(&plan) else { return Err(plan) };
        if !reads_rows(&plan) {
            return self.submit(plan, args, epoch);
        }
        let table = table.clone();
        let behind = match &plan {
            Plan::Across(places, _) => {
                places.iter().find_map(|(table, key)| self.freshness.await_rows(table, || vec![Some(key)]))
            }
            _ => self.freshness.await_rows(&table, || plan.keys()),
        };
        if let Some(execution) = behind {
            return Ok(execution);
        }
        match plan {
            Plan::One(Target::Table(table), Op::Get { key }, finish) => {
                Ok(Execution::Done(match table.local().and_then(|rows| rows.row(&key)) {
                    Ok(row) => finish(&table, args, Ok(Outcome::Row(row))),
                    Err(error) => error_reply::from_table_error(&error),
                }))
            }
            Plan::One(target, Op::Count, finish) => {
                let table = self.table_ref(&target);
                Ok(Execution::Done(match table.local().and_then(LocalTable::try_size) {
                    Ok(size) => {
                        finish(table, args, Ok(Outcome::Int(i64::try_from(size).unwrap_or(i64::MAX))))
                    }
                    Err(error) => error_reply::from_table_error(&error),
                }))
            }
            Plan::Many(target, ops, finish) => {
                let read = self.host.catalog.read_here(ops, self.freshness.allows_stale_reads);
                if let CommitResult::Ready(Ok(applied)) = &read {
                    self.lookups.note_all(&applied.outcomes);
                }
                Ok(settle_many(self.table_of(target), args, read, finish))
            }
            other => Err(other),
        }
    }

    /// Submits writes behind those in flight. Returns the plan unsubmitted if it may have to wait for a
    /// transaction that has priority on its rows.
    fn submit<'a>(&mut self, plan: Plan<'a>, args: Args<'_>, epoch: u64) -> Result<Execution, Plan<'a>> {
        // Only a client sends commands without awaiting its earlier ones.
        let pipeline = match (&self.origin, self.in_flight) {
            (Origin::Client(id), Some(InFlight::Commits { spans_tables: true, .. })) => {
                id | Precondition::ACROSS_TABLES
            }
            (Origin::Client(id), _) => *id,
            _ => 0,
        };
        let first = self.first_written(&plan);
        let execution = match plan {
            Plan::One(target, op, finish) => {
                let table = match &target {
                    Target::Database => &self.database,
                    Target::Table(table) => table,
                };
                let now_ms = self.cached_clock.now_ms(table);
                let submitted = match table.local() {
                    Ok(rows) => rows.submit_in_order(
                        Precondition { pipeline, ..Precondition::of_epoch(epoch) },
                        now_ms,
                        &op,
                    ),
                    Err(error) => Some(Submitted::Done(Err(error))),
                };
                match submitted {
                    Some(Submitted::Pending(pending)) => {
                        settle_pending(self.table_of(target), args, pending, finish)
                    }
                    Some(Submitted::Done(result)) => {
                        settle_one(self.table_of(target), args, CommitResult::Ready(result), finish)
                    }
                    None => return Err(Plan::One(target, op, finish)),
                }
            }
            Plan::Many(target, ops, finish) => {
                let table = self.table_ref(&target).clone();
                let mut checks = epoch_checks(epoch, &ops);
                checks.push(Check::Pipeline { table: table.id(), id: pipeline });
                match self.host.catalog.submit_in_order(checks, ops.clone()) {
                    Some(result) => settle_many(table, args, result, finish),
                    None => return Err(Plan::Many(target, ops, finish)),
                }
            }
            other => return Err(other),
        };
        if let (None, Some(first), Execution::Later(_)) = (self.in_flight, first, &execution) {
            self.freshness.enter(first.slot());
            self.in_flight = Some(InFlight::Commits { first, spans_tables: false });
        }
        Ok(execution)
    }

    fn table_ref<'t>(&'t self, target: &'t Target) -> &'t Arc<Table> {
        match target {
            Target::Database => &self.database,
            Target::Table(table) => table,
        }
    }

    /// A strongly consistent table that the plan accesses, if any.
    fn strongly_consistent_table<'t>(&'t self, plan: &'t Plan<'_>) -> Option<&'t Arc<Table>> {
        let table = match plan {
            Plan::Answered(_) => return None,
            Plan::One(target, ..) | Plan::Many(target, ..) => self.table_ref(target),
            Plan::Read(..) | Plan::Guarded(..) => &self.database,
            Plan::Across(places, _) => {
                places.iter().map(|(table, _)| table).find(|table| !table.answers_at_once())?
            }
            Plan::Query(request) => request.table(),
        };
        (!table.answers_at_once()).then_some(table)
    }
}

/// Whether a plan reads rows before anything is submitted.
fn reads_rows(plan: &Plan<'_>) -> bool {
    match plan {
        Plan::Answered(_) => false,
        Plan::One(_, op, _) => op.is_read(),
        Plan::Many(_, ops, _) => ops.iter().all(|op| op.op.is_read()),
        Plan::Read(..) | Plan::Guarded(..) | Plan::Across(..) | Plan::Query(_) => true,
    }
}
