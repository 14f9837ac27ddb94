//! Fetches the rows of a workspace whose commands use several partitions or groups.

use std::sync::Arc;

use mnemon_store::{Op, Outcome};
use mnemon_table::cross_group::{Extent, WantedRow};
use mnemon_table::{Attempt, Stop, Table};
use tokio::runtime::Handle;

use super::pending_commit::PendingCommit;
use crate::answer::Answer;
use crate::command::{Command, Context, Family, Plan, Run, Target};
use crate::protocol::Args;

pub(crate) const WHOLE_TABLE: Answer = Answer::error(
    "CROSSSLOT this command cannot be part of a transaction or script that uses partitions or several groups; run it \
     separately",
);

/// Why an attempt cannot commit. A script may ignore the error reply of the command concerned.
pub(crate) enum Interruption {
    Stopped(Stop),
    /// The reply for the client.
    Refused(Answer),
    /// A command has to wait for another node, which it may not do on this thread.
    NeedsThread,
    /// A script has exceeded the time that it has in a batch, or its reply does not fit in a receipt.
    TooLarge,
}

impl<T: Into<Stop>> From<T> for Interruption {
    fn from(stop: T) -> Self {
        Self::Stopped(stop.into())
    }
}

impl PendingCommit {
    /// Ends the attempt. Returns a reply for the current command, which the client never sees.
    pub(crate) fn interrupt(&mut self, cause: impl Into<Interruption>) -> Answer {
        self.interruption.get_or_insert_with(|| Box::new(cause.into()));
        Answer::error("ABORTED the attempt was interrupted")
    }

    /// Blocks the thread until `work` completes.
    pub(crate) fn wait<T>(
        &mut self,
        work: impl AsyncFnOnce(&mut Attempt<'static>) -> Result<T, Interruption>,
    ) -> Result<T, Answer> {
        if !self.may_block || self.interruption.is_some() {
            return Err(self.interrupt(Interruption::NeedsThread));
        }
        mnemon_platform::block_on(&Handle::current(), work(&mut self.attempt))
            .map_err(|cause| self.interrupt(cause))
    }

    pub(crate) fn fetch(&mut self, rows: &[WantedRow]) -> Result<(), Answer> {
        if !rows.iter().any(|(table, key, extent)| self.attempt.lacks(*table, key, *extent)) {
            return Ok(());
        }
        self.wait(async |attempt| Ok(attempt.fetch(rows.to_vec()).await?))
    }

    /// Does nothing for an attempt on this node's replicas.
    #[inline]
    pub(super) fn fetch_row(&mut self, table: &Arc<Table>, key: &[u8], extent: Extent) -> Result<(), Answer> {
        if !self.is_across_groups() {
            return Ok(());
        }
        let table = self.attempt.groups_mut().add_table(table).map_err(|cause| self.interrupt(cause))?;
        self.fetch(&[(table, key.to_vec(), extent)])
    }

    /// Counts or clears a table.
    pub(super) fn apply_to_whole(&mut self, table: &Arc<Table>, op: &Op<'_>) -> Result<Outcome, Answer> {
        self.wait(async |attempt| {
            let count =
                if *op == Op::Clear { attempt.clear(table).await } else { attempt.count(table).await };
            Ok(Outcome::Int(count?))
        })
    }

    /// The rows that a command is expected to use. Returns `None` for `SWAPDB` and `FLUSHALL`, which may use local
    /// databases.
    pub(crate) fn rows_of(
        &mut self,
        context: &Context<'_>,
        command: &Command,
        args: Args<'_>,
    ) -> Result<Option<Vec<WantedRow>>, Stop> {
        let (home, groups, mut rows) = (context.database, self.attempt.groups_mut(), Vec::new());
        let plan = if let Run::Data(plan) = command.run { Some(plan(context, args)) } else { None };
        let (target, ops): (_, Vec<&Op<'_>>) = match &plan {
            Some(Plan::Answered(_) | Plan::Query(_) | Plan::One(_, Op::Count | Op::Clear, _)) => {
                return Ok(Some(rows));
            }
            Some(plan) if plan.keys().contains(&None) => return Ok(None),
            Some(Plan::One(target, op, _)) => (target, vec![op]),
            Some(Plan::Many(target, ops, _)) => (target, ops.iter().map(|op| &op.op).collect()),
            Some(Plan::Across(places, _)) => {
                for (table, key) in places {
                    rows.push((groups.add_table(table)?, key.to_vec(), Extent::Small));
                }
                return Ok(Some(rows));
            }
            // A destination may be missing from the plan.
            _ => {
                let named = command.key_indexes(args).filter_map(|index| args.get(index));
                for key in named.chain(plan.iter().flat_map(Plan::keys).flatten()) {
                    rows.push((groups.add_table(home)?, key.to_vec(), Extent::Small));
                }
                return Ok(Some(rows));
            }
        };
        let handle = if let Target::Table(table) = target { table } else { home };
        let (table, extent) = (groups.add_table(handle)?, |op| match Extent::of_write(handle, op) {
            Extent::Whole if handle.is_database() && command.family != Family::Table => Extent::Small,
            extent => extent,
        });
        Ok(Some(ops.into_iter().filter_map(|op| Some((table, op.key()?.to_vec(), extent(op)))).collect()))
    }
}
