//! The rows of a workspace whose commands use several partitions or groups. Missing rows are fetched on demand.

use std::sync::Arc;

use mnemon_store::{Op, OpError, Outcome, Row, TableId};
use mnemon_table::cross_group::{CrossGroupAttempt, Extent};
use mnemon_table::{Table, TableError};
use tokio::runtime::Handle;

use super::pending_commit::replaces;
use crate::answer::Answer;
use crate::command::{Command, Context, Family, Plan, Run, Target};
use crate::protocol::Args;

pub(crate) const WHOLE_TABLE: Answer = Answer::error(
    "CROSSSLOT this command cannot be part of a transaction or script that uses partitions or several groups; run it \
     separately",
);

/// Keys by table, each with the extent to which its row is needed.
pub(crate) type WantedRows = Vec<(TableId, Vec<u8>, Extent)>;

/// Why an attempt cannot commit. A script may ignore the error reply of the command concerned.
pub(crate) enum Interruption {
    Failed(TableError),
    /// The reply for the client.
    Refused(Answer),
    /// A command has to wait for another node, which it may not do on this thread.
    NeedsThread,
    /// A script has exceeded the time that it has in a batch, or its reply does not fit in a receipt.
    TooLarge,
}

impl From<TableError> for Interruption {
    fn from(error: TableError) -> Self {
        Self::Failed(error)
    }
}

pub(crate) struct CrossGroupRows {
    pub(crate) attempt: CrossGroupAttempt,
    pub(crate) interruption: Option<Interruption>,
    pub(crate) may_block: bool,
}

impl CrossGroupRows {
    pub(crate) fn new(attempt: CrossGroupAttempt, may_block: bool) -> Box<Self> {
        Box::new(Self { attempt, interruption: None, may_block })
    }

    /// Ends the attempt. Returns a reply for the current command, which the client never sees.
    pub(crate) fn interrupt(&mut self, cause: impl Into<Interruption>) -> Answer {
        self.interruption.get_or_insert(cause.into());
        Answer::error("ABORTED the attempt was interrupted")
    }

    /// Blocks the thread until `work` completes.
    pub(crate) fn wait<T>(
        &mut self,
        work: impl AsyncFnOnce(&mut CrossGroupAttempt) -> Result<T, Interruption>,
    ) -> Result<T, Answer> {
        if !self.may_block || self.interruption.is_some() {
            return Err(self.interrupt(Interruption::NeedsThread));
        }
        mnemon_platform::block_on(&Handle::current(), work(&mut self.attempt))
            .map_err(|cause| self.interrupt(cause))
    }

    pub(crate) fn fetch(&mut self, rows: &WantedRows) -> Result<(), Answer> {
        if rows.iter().all(|(table, key, extent)| self.attempt.has(*table, key, *extent)) {
            return Ok(());
        }
        self.wait(async |attempt| Ok(attempt.fetch(rows.clone()).await?))
    }

    fn load(&mut self, table: &Arc<Table>, key: &[u8], extent: Extent) -> Result<TableId, Answer> {
        let table = self.attempt.add_table(table).map_err(|cause| self.interrupt(cause))?;
        self.fetch(&vec![(table, key.to_vec(), extent)]).map(|()| table)
    }

    pub(super) fn row(&mut self, table: &Arc<Table>, key: &[u8]) -> Result<Option<Row>, Answer> {
        let table = self.load(table, key, Extent::Whole)?;
        Ok(self.attempt.row(table, key))
    }

    pub(super) fn apply(
        &mut self,
        table: &Arc<Table>,
        op: Op<'_>,
    ) -> Result<Result<Outcome, OpError>, Answer> {
        let Some(key) = op.key() else {
            return self.wait(async |attempt| {
                let table = attempt.use_whole(table).await?;
                let count = attempt.count(table).await?;
                if op == Op::Clear {
                    attempt.clear(table);
                }
                Ok(Ok(Outcome::Int(count)))
            });
        };
        if op.is_read() {
            return Ok(Ok(Outcome::Row(self.row(table, key)?)));
        }
        let extent = if table.is_database() && replaces(&op) { Extent::Location } else { Extent::Whole };
        let id = self.load(table, key, extent)?;
        let row = if extent == Extent::Whole { self.attempt.row(id, key) } else { None };
        let reserved = table.memory_budget().reserve_in_overlay(&op, row.as_ref());
        let _reservation = reserved.map_err(|cause| self.interrupt(TableError::from(cause)))?;
        // A row that is still referenced cannot be changed in place.
        drop(row);
        Ok(self.attempt.write(id, op, extent))
    }

    /// The rows that a command is expected to use. Returns `None` for `SWAPDB` and `FLUSHALL`, which may use local
    /// databases.
    pub(crate) fn rows_of(
        &mut self,
        context: &Context<'_>,
        command: &Command,
        args: Args<'_>,
    ) -> Result<Option<WantedRows>, TableError> {
        let (home, mut rows) = (context.database, Vec::new());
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
                    rows.push((self.attempt.add_table(table)?, key.to_vec(), Extent::Small));
                }
                return Ok(Some(rows));
            }
            // A destination may be missing from the plan.
            _ => {
                let named = command.key_indexes(args).filter_map(|index| args.get(index));
                for key in named.chain(plan.iter().flat_map(Plan::keys).flatten()) {
                    rows.push((self.attempt.add_table(home)?, key.to_vec(), Extent::Small));
                }
                return Ok(Some(rows));
            }
        };
        let table = self.attempt.add_table(if let Target::Table(table) = target { table } else { home })?;
        let extent = |op| match command.family {
            Family::Table => Extent::Whole,
            _ if replaces(op) => Extent::Location,
            _ => Extent::Small,
        };
        Ok(Some(ops.into_iter().filter_map(|op| Some((table, op.key()?.to_vec(), extent(op)))).collect()))
    }
}
