//! Mistakes with a node's data directory, after which the node rejoins as a new member unless that would lose rows.

use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use super::membership::{can_lose_a_node, is_told_to_forget, until_ready};
use super::{Done, skipped};
use crate::cluster::{Cluster, POLL};
use crate::faults::Fault;
use crate::node::CLUSTER_DIRECTORY;
use crate::scenario::{Copies, Placement, PlannedFault, Target};
use crate::timeline;

/// How long a node runs between the copy of its directory and its restart from that copy.
const COPY_AGE: Duration = Duration::from_secs(2);

/// How long a node is refused before the operator notices that its volume is missing.
const UNMOUNTED_FOR_MS: u64 = 8_000;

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

/// Falls back to an ordinary replacement like [`wipe`]. The node's local tables are lost in either case.
pub(super) async fn revert(cluster: &Cluster, position: usize) -> Done {
    let node = cluster.member(position);
    let disk = &cluster.nodes[node].machine.disk;
    cluster.coordinator.set(node);
    cluster.terminate(node).await;
    // The node restarts only in the next tick.
    let older = disk.copy(Path::new(CLUSTER_DIRECTORY));
    until_ready(cluster, node).await;
    sleep(COPY_AGE).await;
    if !cluster.is_at_rest() || !cluster.is_member(node) || !can_lose_a_node(cluster) {
        return skipped("the cluster cannot lose a node");
    }
    // The node refuses to rejoin if it has the only replica of a table.
    let is_on_all = |placement: &Placement| placement.copies == Copies::All && placement.partitions.is_none();
    let is_replicated = cluster.scenario.operations.len() == 1
        && cluster.tables.iter().all(|table| table.placements.borrow().iter().all(is_on_all));
    cluster.nodes[node].may_refuse.set(!is_replicated);
    cluster.replace(node);
    if are_peers_reachable(cluster) {
        disk.restore(older);
    }
    until_ready(cluster, node).await;
    cluster.nodes[node].may_refuse.set(false);
    Ok(())
}

/// A disk table whose only replica is on the volume must keep its rows.
pub(super) async fn unmount(cluster: &Cluster, position: usize) -> Done {
    if !can_lose_a_node(cluster) {
        return skipped("the cluster is too small");
    }
    let node = cluster.member(position);
    let state = &cluster.nodes[node];
    cluster.coordinator.set(node);
    let (volume, until_ms) = (cluster.unmount(node), timeline::now().ms + UNMOUNTED_FOR_MS);
    while cluster.is_member(node) && !cluster.is_ready(node) {
        sleep(POLL).await;
        let is_noticed = timeline::now().ms > until_ms && !cluster.calm.is_fault_active();
        if is_noticed && is_told_to_forget(cluster, node).await {
            cluster.kill(node);
            state.machine.disk.wipe();
            state.machine.disk.restore(volume);
            // The cluster may have admitted the empty node just now.
            state.may_refuse.set(true);
            break;
        }
    }
    state.is_unmounted.set(false);
    until_ready(cluster, node).await;
    state.may_refuse.set(false);
    Ok(())
}
