//! Without faults, a graceful restart or a change of the layout fails no request on the other nodes.

use super::Invariant;
use crate::client::{Failure, NOT_CONNECTED};
use crate::cluster::Cluster;
use crate::machine;
use crate::scenario::{Placement, Storage};
use crate::tables::Table;
use crate::workloads::Workload;

/// The kinds of operation that clients must not notice.
pub(crate) const GRACEFUL_KINDS: &[&str] = &[
    "place",
    "partition",
    "add-copy",
    "drop-copy",
    "move-copy",
    "storage",
    "join",
    "leave",
    "rolling-restart",
];

/// Checks a request that has failed on a node that was serving throughout.
pub(crate) fn check(
    cluster: &Cluster,
    table: &Table,
    node: usize,
    (workload, began_ms): (Workload, u64),
    failure: &Failure,
) {
    let scenario = &cluster.scenario;
    let kinds = || scenario.operations.iter().map(|planned| planned.operation.kind());
    let is_graceful = scenario.faults.is_empty() && kinds().all(|kind| GRACEFUL_KINDS.contains(&kind));
    let has_restarts = kinds().any(|kind| kind == "rolling-restart");
    let must_serve =
        |table: &Table| table.is_served_by(node) && (!has_restarts || survives_restarts(cluster, table));
    let is_covered = if matches!(workload, Workload::Bank | Workload::Locks | Workload::Pipelines) {
        cluster.tables.iter().all(must_serve)
    } else {
        must_serve(table)
    };
    // Clients that compete for a row abort each other, and a client's connection may predate its node's restart.
    let is_expected = matches!(failure.code.as_str(), "EXECABORT" | "CONFLICT" | NOT_CONNECTED);
    // A table that a program creates at its start has no index for tickets.
    let lacks_index = failure.code == "NOINDEX" && scenario.settings.create_at_start;
    // The holder of an explicit lock stops with its node, unlike an Erlang client, and others then wait for its lease.
    let may_wait_for_lease = scenario.workloads.contains(&Workload::Locks)
        && (has_restarts || kinds().any(|kind| kind == "leave"));
    // A bank's commit lists the rows that it has searched, which a small message may not hold.
    let is_too_large = failure.code == "TOOLARGE"
        && scenario.settings.max_message_bytes.is_some()
        && matches!(workload, Workload::Bank | Workload::Locks);
    if is_graceful && is_covered && !is_expected && !lacks_index && !may_wait_for_lease && !is_too_large {
        let message = format!(
            "{workload:?} via {}, begun at {began_ms} ms, has failed: {failure}",
            machine::name(node)
        );
        Invariant::Continuity.violated(Some(table), message);
    }
}

fn survives_restarts(cluster: &Cluster, table: &Table) -> bool {
    let staying = cluster.members().into_iter().filter(|node| !cluster.nodes[*node].may_leave.get()).count();
    let leaving = cluster.members().len() - staying;
    let survives = |of: &Placement| {
        of.replicas(staying) >= 2 + leaving || of.storage == Storage::Ram && of.partitions.is_some()
    };
    staying >= 3 && table.placements.borrow().iter().all(survives)
}
