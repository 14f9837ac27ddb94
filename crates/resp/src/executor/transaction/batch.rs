//! Runs a *batch*: consecutive commands of a pipeline whose rows are in one group. They share one read barrier or commit.
//!
//! The reply is an array of theirs. After an error, none has had an effect, unless the outcome is unknown.

use std::sync::Arc;

use mnemon_store::{Applied, CommitResult};
use mnemon_table::router::{Destination, Location};
use mnemon_table::{Table, TableError, epoch_checks};

use super::Queue;
use super::exec::answer_all;
use super::planner::{PlannedReply, Planner};
use crate::answer::Answer;
use crate::command::{Run, ambiguity, find, pop_size};
use crate::executor::routing::one_group::{assign_partitions, have_stayed};
use crate::executor::{Lookups, PendingReply, TrackedCall};
use crate::protocol::ArgsBuf;
use crate::routing::Caller;

/// The internal command that precedes the commands of a batch.
pub(crate) const BATCH: &[u8] = b"pipeline|batch";

/// Makes the sender route each command separately. Clients never receive this error.
const UNFIT: Answer = Answer::error("ERR these commands cannot share a batch");

/// A batch on the node that has its rows.
pub(crate) struct Batch<'c> {
    pub(crate) caller: &'c Caller,
    /// The table or partition of the first command.
    pub(crate) to: &'c Destination,
    pub(crate) only_reads: bool,
    pub(crate) tracked: Option<TrackedCall>,
}

impl Batch<'_> {
    /// `replica` is this node's replica of the destination.
    pub(crate) fn run(self, replica: Arc<Table>, commands: &[ArgsBuf]) -> PendingReply {
        let queued = |args: &ArgsBuf| {
            let command =
                find(args.as_args().name()).filter(|command| command.takes(args.as_args().len()))?;
            matches!(command.run, Run::Data(_)).then(|| (command, args.clone()))
        };
        let commands: Option<Vec<_>> = commands.iter().map(queued).collect();
        let (caller, to, Self { only_reads, tracked, .. }) = (self.caller.clone(), self.to.clone(), self);
        Box::pin(async move {
            let Some(commands) = commands else { return UNFIT };
            let queue = Queue { commands, ..Queue::default() };
            let answer = async {
                if only_reads {
                    replica.catch_up().await?;
                }
                let batch = Batch { caller: &caller, to: &to, only_reads, tracked };
                let Some((pieces, is_read, submitted)) = batch.submit(&replica, &queue)? else {
                    return Ok(UNFIT);
                };
                let (applied, mut lookups) = (submitted.await?, Lookups::default());
                if replica.is_database() {
                    let reads = applied.outcomes.chunks(1).zip(is_read).filter(|(_, is_read)| *is_read);
                    reads.for_each(|(outcome, _)| lookups.note_all(outcome));
                    caller.host.stats.count_routed(&mut lookups);
                }
                Ok(answer_all(&queue, pieces, applied))
            };
            answer.await.unwrap_or_else(|cause: TableError| Answer::refused(&cause))
        })
    }

    /// Returns `None` if the commands have to run one by one, for example because some partitions have moved.
    fn submit(&self, replica: &Arc<Table>, queue: &Queue) -> Result<Option<Started>, TableError> {
        let (host, catalog) = (&self.caller.host, &self.caller.host.catalog);
        let is_current = matches!(catalog.directory().locate(self.to), Location::Here { table, .. } if table.id() == replica.id());
        if !is_current || !self.only_reads && host.is_over_memory() {
            return Ok(None);
        }
        replica.check_open()?;
        let mut commands = queue.with_databases(self.caller.database);
        if !self.only_reads
            && commands.any(|(command, args, of)| pop_size::must_run_alone(host, command, args, of))
        {
            return Ok(None);
        }
        let database = if replica.is_database() { replica } else { catalog.database(self.caller.database) };
        let (epoch, planner) = (catalog.schema_epoch(), Planner { host, database, tracked: self.tracked });
        let Some((pieces, mut ops)) = planner.plan_without_rows(queue) else { return Ok(None) };
        if pieces
            .iter()
            .any(|piece| matches!(piece, PlannedReply::Answered(answer) if ambiguity::is_refusal(answer)))
        {
            return Ok(None);
        }
        let tables = match catalog
            .partitioned(self.caller.database)
            .filter(|_| replica.is_database() && self.to.is_partition())
        {
            Some(of) => assign_partitions(catalog, &of, &mut ops),
            None => Some(pieces.iter().filter_map(PlannedReply::table).chain([replica]).cloned().collect()),
        };
        let is_in_group = |table: &Arc<Table>| table.id().slot() == replica.id().slot();
        let Some(tables) = tables.filter(|tables| tables.iter().all(is_in_group)) else { return Ok(None) };
        let is_read = Vec::from_iter(ops.iter().map(|op| op.op.is_read()));
        let submitted = if ops.is_empty() {
            CommitResult::Ready(Ok(Applied::default()))
        } else if !self.only_reads {
            let mut checks = epoch_checks(epoch, &ops);
            checks.extend(self.tracked.map(TrackedCall::check));
            catalog.submit(checks, ops).applied()
        } else {
            let read = ops.iter().all(|op| op.op.is_read()).then(|| catalog.read_here(ops, false));
            let Some(read) = read.filter(|_| have_stayed(&tables)) else { return Ok(None) };
            read
        };
        Ok(Some((pieces, is_read, submitted)))
    }
}

/// The planned replies, whether each operation is a read, and the result of the operations.
type Started = (Vec<PlannedReply>, Vec<bool>, CommitResult<Result<Applied, TableError>>);
