//! Repairs a placement that names a node which is no longer a member.
//!
//! A removal reassigns the node's replicas. A placement that was planned before the removal can still be committed
//! after it, and its group would wait for that node forever. The log cannot reject such an entry, because earlier
//! versions have applied it.

use mnemon_replica::RaftReplica;
use mnemon_store::{Replica as _, StoreError};

/// Reassigns the replicas of one such node, if this node leads the main group.
pub(super) async fn vacate_removed_node(main: &RaftReplica) -> Result<(), StoreError> {
    if removed_node(main).is_none() {
        return Ok(());
    }
    main.read().await?;
    // The node cannot return, because node IDs are not reused.
    let Some(node) = removed_node(main) else { return Ok(()) };
    tracing::warn!("a replica was assigned to a node that had just been removed; reassigning it");
    main.vacate_removed_node(node).await.map(drop)
}

/// A leader publishes a new member before any placement that names it, so the placements are read first. A follower
/// that installs a snapshot does not keep this order.
fn removed_node(main: &RaftReplica) -> Option<u128> {
    let is_leader = || main.leader() == Some(main.membership().member);
    if !is_leader() {
        return None;
    }
    let assigned = Vec::from_iter(main.groups().borrow().values().flat_map(|placed| placed.nodes.clone()));
    let members = main.status().borrow().members.clone();
    assigned
        .into_iter()
        .find(|node| members.iter().all(|member| member.node != *node))
        .filter(|_| is_leader())
}
