//! Runs the plan of a single command on this node's rows.

pub(super) mod cached_clock;
pub(super) mod freshness;
pub(super) mod guard;
mod lookahead;
pub(super) mod lookups;
pub(super) mod receipts;
mod replicated_tables;
pub(super) mod settling;

use std::sync::Arc;

use mnemon_store::{CommitResult, Op, Outcome, Row};
use mnemon_table::{Table, epoch_checks};

use super::{Execution, Executor};
use crate::answer::Answer;
use crate::command::{Plan, Target};
use crate::error_reply;
use crate::protocol::Args;
use guard::Decider;
use settling::{settle_many, settle_one};

impl Executor {
    /// Records whether a plan accesses tables that must be synced to disk before the reply is sent.
    #[inline]
    fn touch(&mut self, plan: &Plan<'_>) {
        self.touched |= match plan {
            Plan::Answered(_) => false,
            Plan::One(Target::Database, ..) | Plan::Many(Target::Database, ..) => self.database.is_synced(),
            Plan::Read(..) | Plan::Guarded(..) => self.database.is_synced(),
            Plan::One(Target::Table(table), ..) | Plan::Many(Target::Table(table), ..) => table.is_synced(),
            // Assume that these plans need a sync. Their tables are not checked, because an unnecessary wait is cheap.
            Plan::Across(..) | Plan::Query(_) => true,
        };
    }

    /// Runs a plan outside a transaction. `epoch` is the schema epoch in which it was built.
    #[inline]
    pub(super) fn run(&mut self, plan: Plan<'_>, args: Args<'_>, epoch: u64) -> Execution {
        self.touch(&plan);
        let plan = if self.host.catalog.has_groups() || self.commits_asynchronously {
            match self.run_strongly_consistent(plan, args, epoch) {
                Ok(execution) => return execution,
                Err(plan) => plan,
            }
        } else {
            plan
        };
        match plan {
            // A read is a direct lookup in the local rows, and needs neither a commit nor the current time.
            Plan::One(Target::Database, Op::Get { key }, finish) => {
                self.read_row(&key, |database, row| finish(database, args, Ok(Outcome::Row(row))))
            }
            Plan::One(Target::Database, op, finish) => {
                let result = match self.database.local() {
                    Ok(rows) => rows.submit_at(self.cached_clock.now_ms(&self.database), &op).applied(),
                    Err(error) => CommitResult::Ready(Err(error)),
                };
                match result {
                    CommitResult::Ready(Ok(outcome)) => {
                        Execution::Done(finish(&self.database, args, outcome))
                    }
                    other => settle_one(self.database.clone(), args, other, finish),
                }
            }
            Plan::Answered(answer) => Execution::Done(answer),
            Plan::One(Target::Table(table), op, finish) => {
                let result = match table.local() {
                    Ok(rows) => rows.submit_prepared(epoch, self.cached_clock.now_ms(&table), &op),
                    Err(error) => CommitResult::Ready(Err(error)),
                };
                settle_one(table, args, result, finish)
            }
            Plan::Many(target, ops, finish) => {
                let result = self.host.catalog.submit(epoch_checks(epoch, &ops), ops).applied();
                if let CommitResult::Ready(Ok(applied)) = &result {
                    self.lookups.note_all(&applied.outcomes);
                }
                settle_many(self.table_of(target), args, result, finish)
            }
            Plan::Read(key, finish) => self.read_row(key, |_, row| finish(row)),
            Plan::Guarded(keys, decide) => {
                let places = guard::places(&self.database, keys);
                self.run_guarded(&places, Decider::Here(decide), args)
            }
            Plan::Across(places, decide) => self.run_guarded(&places, Decider::Across(decide), args),
            Plan::Query(request) if let Some(answer) = request.at_once() => Execution::Done(answer),
            Plan::Query(request) => Execution::Later(request.start(&self.host)),
        }
    }

    /// Looks up a key of the selected database, and counts the lookup.
    #[inline]
    fn read_row(&mut self, key: &[u8], finish: impl FnOnce(&Table, Option<Row>) -> Answer) -> Execution {
        Execution::Done(match self.database.local().and_then(|rows| rows.get(key)) {
            Ok(row) => {
                self.lookups.note(row.is_some());
                finish(&self.database, row)
            }
            Err(error) => error_reply::from_table_error(&error),
        })
    }

    fn table_of(&self, target: Target) -> Arc<Table> {
        match target {
            Target::Database => self.database.clone(),
            Target::Table(table) => table,
        }
    }
}
