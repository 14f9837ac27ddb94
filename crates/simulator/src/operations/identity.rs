//! Mistakes with a node's data directory, after which the node must rejoin as a new member.

use super::membership::{can_lose_a_node, until_ready};
use super::{Done, skipped};
use crate::cluster::Cluster;
use crate::faults::Fault;
use crate::scenario::{PlannedFault, Target};

/// Whether a starting node is certain to reach its former peers. If not, it cannot detect the mistake in time, and
/// the guarantees do not apply.
fn are_peers_reachable(cluster: &Cluster) -> bool {
    let is_harmless = |planned: &PlannedFault| match planned.fault {
        Fault::ClockJump { .. } => true,
        Fault::Kill | Fault::Terminate => matches!(planned.target, Target::Coordinator),
        _ => false,
    };
    let faults = &cluster.scenario.faults;
    faults.len() <= 1 && faults.iter().all(is_harmless)
}

/// Falls back to an ordinary replacement if a fault could hide the cluster from the node.
pub(super) async fn wipe(cluster: &Cluster, position: usize) -> Done {
    if !can_lose_a_node(cluster) {
        return skipped("the cluster is too small");
    }
    let node = cluster.member(position);
    cluster.coordinator.set(node);
    cluster.replace(node);
    if are_peers_reachable(cluster) {
        cluster.clear_seeds(node);
    }
    until_ready(cluster, node).await;
    Ok(())
}
