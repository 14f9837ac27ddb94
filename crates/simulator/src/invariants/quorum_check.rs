//! Stopping a node that `mnemon check quorum` allows to fail does not interrupt the service for longer than a
//! failover takes.

use std::rc::Rc;

use mnemon_http::api::{Nodes, Placement, tolerates_a_failure};

use super::{Invariant, availability};
use crate::client::http;
use crate::cluster::Cluster;
use crate::machine;
use crate::timeline;

/// How long it may take to notice a failure and elect new leaders.
const FAILOVER_MS: u64 = 10_000;

/// The result of `mnemon check quorum` on a node.
pub(crate) async fn allows_a_failure(cluster: &Cluster, via: usize) -> bool {
    let Ok(Nodes { nodes, .. }) = http::get(cluster, via, "/api/v1/nodes").await else { return false };
    let placement = http::get::<Placement>(cluster, via, "/api/v1/placement").await;
    placement.is_ok_and(|placement| tolerates_a_failure(&nodes, &placement.groups))
}

/// Checks that all tables are usable through the other nodes, unless another fault intervenes.
pub(crate) async fn check_service_continues(cluster: &Rc<Cluster>, stopped: usize) {
    let others: Vec<usize> = cluster.members().into_iter().filter(|node| *node != stopped).collect();
    // A table that is being moved or created may depend on any node.
    let placements =
        || cluster.tables.iter().map(|table| table.placements.borrow().clone()).collect::<Vec<_>>();
    let (faults, before) = (cluster.calm.faults(), placements());
    let probed = availability::probe_all(cluster, &others, timeline::now().ms + FAILOVER_MS).await;
    if let Err((index, message)) = probed
        && cluster.calm.faults() == faults
        && before[index].len() == 1
        && placements()[index] == before[index]
    {
        let message = format!("{} was allowed to fail, but then the table {message}", machine::name(stopped));
        Invariant::QuorumCheck.violated(Some(&cluster.tables[index]), message);
    }
}
