//! Finds the replicas of eventual partitions that have their partition's rows.
//!
//! A listed replica may still be loading. Even one that serves may be empty, if it started while its peers were
//! unreachable.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;

use super::partitions::{PartitionRequest, ServingReplicas};
use crate::member::groups::GroupController;
use crate::member::service::{Reply, decode};

/// How long a node may take to report its replicas.
const REPORT_WITHIN: Duration = Duration::from_secs(1);

impl GroupController {
    /// The IDs of the replicas that serve, and that have loaded the rows of all replicas that this node can reach.
    pub(in crate::member) async fn loaded_eventual_replicas(&self) -> BTreeSet<u64> {
        let groups = self.catalog.eventual_partitions().into_iter();
        let (reachable, nodes): (BTreeSet<u64>, BTreeSet<u128>) = groups
            .filter_map(|group| self.catalog.eventual_partition(group))
            .flat_map(|partition| self.replicas_of(&partition))
            .filter(|replica| self.peers.can_reach(replica.node))
            .map(|replica| (replica.id, replica.node.0))
            .unzip();
        let reports = join_all(nodes.into_iter().map(|node| self.serving_on(NodeId(node)))).await;
        let serving = reports.into_iter().flatten().flatten();
        let loaded = serving.filter(|(_, unloaded)| !unloaded.iter().any(|id| reachable.contains(id)));
        loaded.map(|(id, _)| id).collect()
    }

    async fn serving_on(&self, node: NodeId) -> Option<ServingReplicas> {
        match PartitionRequest::Serving.send(&self.peers, node, REPORT_WITHIN).await? {
            Reply::Ran(report) => decode(&report),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_sim::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<ServingReplicas>("serving_replicas");
    }
}
