//! Runs a command such as `MGET` or `MSET` as one read or commit, if its keys are in several partitions of one local group.

use std::sync::Arc;

use mnemon_store::{CommitResult, TableOp};
use mnemon_table::{Catalog, Partitioned, Table};

use super::routing::{is_rejected_by_move, retry_if_moved};
use super::{Client, Execution, context, settle_many};
use crate::command::{Command, Family, Plan, Run, Target};
use crate::protocol::Args;
use crate::routing::partitioning;

/// Returns `None` if the router must run the command.
pub(super) fn run(client: &mut Client, command: &'static Command, args: Args<'_>) -> Option<Execution> {
    let (Run::Data(plan), host) = (command.run, client.host.clone()) else { return None };
    let catalog = &host.catalog;
    if command.family == Family::Table || client.speaks_cluster || catalog.has_moving_tables() {
        return None;
    }
    let of = partitioning(catalog, command, args, client.number)
        .filter(|of| catalog.is_in_cluster() && !catalog.router().lacks_lease(of))?;
    let Plan::Many(Target::Database, mut ops, finish) = plan(&context(&host, &client.database), args) else {
        return None;
    };
    let replicas = assign_partitions(catalog, &of, &mut ops)?;
    let result = if ops.iter().all(|op| op.op.is_read()) {
        match client.catch_up(replicas.first().filter(|first| !first.has_prepared_writes())?) {
            Some(Execution::Done(answer)) if is_rejected_by_move(&answer) => return None,
            Some(behind) => return Some(behind),
            None => {}
        }
        let read = catalog.read_here(ops, client.allows_stale_reads);
        if !have_stayed(&replicas) {
            return None;
        }
        if let CommitResult::Ready(Ok(applied)) = &read {
            client.lookups.note_all(&applied.outcomes);
        }
        read
    } else {
        catalog.submit(Vec::new(), ops)
    };
    match settle_many(client.database.clone(), args, result, finish) {
        Execution::Done(answer) if is_rejected_by_move(&answer) => None,
        Execution::Later(answering) => Some(retry_if_moved(answering, client.routed(command, args))),
        done => Some(done),
    }
}

/// Addresses each operation to this node's replica of its key's partition, and returns those replicas. Returns `None`
/// unless they are all usable and in one Raft group.
pub(super) fn assign_partitions(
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
pub(super) fn have_stayed(replicas: &[Arc<Table>]) -> bool {
    !replicas.iter().any(|replica| replica.may_have_moved() || replica.is_remote() || replica.is_superseded())
}
