//! Runs a command such as `MGET` or `MSET` as one read or commit, if its keys are in several partitions of one local group.
//! A read of several groups also bypasses the router.

use std::sync::Arc;

use mnemon_store::{CommitResult, Op, Outcome, TableOp};
use mnemon_table::{Catalog, Partitioned, Table};

use super::{is_rejected_by_move, retry_if_moved};
use crate::answer::Answer;
use crate::command::{Command, Family, FinishMany, Plan, Run, Target};
use crate::executor::plans::settling::settle_many;
use crate::executor::{Execution, Executor, Lookups};
use crate::protocol::{Args, ArgsBuf};
use crate::routing::partitioning;

impl Executor {
    /// Returns `None` if the router must run the command.
    pub(super) fn run_in_one_group(
        &mut self,
        command: &'static Command,
        args: Args<'_>,
    ) -> Option<Execution> {
        let (Run::Data(plan), host) = (command.run, self.host.clone()) else { return None };
        let catalog = &host.catalog;
        if command.family == Family::Table || self.speaks_cluster() || catalog.has_moving_tables() {
            return None;
        }
        let of = partitioning(catalog, command, args, self.number)
            .filter(|of| catalog.is_in_cluster() && !catalog.router().lacks_lease(of))?;
        let Plan::Many(Target::Database, mut ops, finish) = plan(&self.context(), args) else {
            return None;
        };
        let only_gets = ops.iter().all(|op| matches!(op.op, Op::Get { .. }));
        let Some(replicas) = assign_partitions(catalog, &of, &mut ops) else {
            return only_gets.then(|| self.read_across_groups((command, args), of, &ops, finish));
        };
        let result = if ops.iter().all(|op| op.op.is_read()) {
            match self.freshness.catch_up(replicas.first().filter(|first| !first.has_prepared_writes())?) {
                Some(Execution::Done(answer)) if is_rejected_by_move(&answer) => return None,
                Some(behind) => return Some(behind),
                None => {}
            }
            let read = catalog.read_here(ops, self.freshness.allows_stale_reads);
            if !have_stayed(&replicas) {
                return None;
            }
            if let CommitResult::Ready(Ok(applied)) = &read {
                self.lookups.note_all(&applied.outcomes);
            }
            read
        } else {
            catalog.submit(Vec::new(), ops)
        };
        match settle_many(self.database.clone(), args, result, finish) {
            Execution::Done(answer) if is_rejected_by_move(&answer) => None,
            Execution::Later(answering) => Some(retry_if_moved(answering, self.routed(command, args))),
            done => Some(done),
        }
    }

    fn read_across_groups(
        &self,
        (command, args): (&'static Command, Args<'_>),
        of: Arc<Partitioned>,
        gets: &[TableOp<'_>],
        finish: FinishMany,
    ) -> Execution {
        let keys = ArgsBuf::from_iter(gets.iter().filter_map(|get| get.op.key()));
        let (host, database, routed) = (self.host.clone(), self.database.clone(), self.routed(command, args));
        Execution::Later(Box::pin(async move {
            let keys = Vec::from_iter(keys.as_args());
            let rows = match host.catalog.read_partitions(&of, &keys).await {
                Ok(Some(rows)) => rows,
                Ok(None) => return routed.run().await,
                Err(cause) => return Answer::refused(&cause),
            };
            let mut lookups = Lookups::default();
            rows.iter().for_each(|row| lookups.note(row.is_some()));
            host.stats.count_routed(&mut lookups);
            finish(&database, routed.args(), &mut rows.into_iter().map(|row| Ok(Outcome::Row(row))))
        }))
    }
}

/// Addresses each operation to this node's replica of its key's partition, and returns those replicas. Returns `None`
/// unless they are all usable and in one Raft group.
pub(crate) fn assign_partitions(
    catalog: &Catalog,
    of: &Partitioned,
    ops: &mut [TableOp<'_>],
) -> Option<Vec<Arc<Table>>> {
    let (directory, mut replicas) = (catalog.directory(), Vec::<Arc<Table>>::with_capacity(ops.len()));
    for op in ops {
        let replica = directory.partition_here(&of.names()[of.of_key(op.op.key()?)])?;
        let is_usable =
            replica.check_open().is_ok() && !replica.answers_at_once() && !replica.may_have_moved();
        if !is_usable || replicas.first().is_some_and(|first| first.id().slot() != replica.id().slot()) {
            return None;
        }
        op.table = replica.id();
        replicas.push(replica);
    }
    Some(replicas)
}

/// Whether no table was fenced or moved. Call this after a read, which may otherwise have returned stale rows.
pub(crate) fn have_stayed(replicas: &[Arc<Table>]) -> bool {
    !replicas.iter().any(|replica| replica.may_have_left())
}
