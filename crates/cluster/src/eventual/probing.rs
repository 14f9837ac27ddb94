//! Finds the replicas of eventual tables that have their rows.
//!
//! A listed replica may still be loading. Even one that serves may be empty, if it started while its peers were
//! unreachable.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;
use mnemon_replica::MemberId;
use mnemon_store::GroupId;

use super::partitions::ServingReplicas;
use super::replication::Remote;
use crate::network::wire::{PartitionRequest, Reply, decode};
use crate::replicas::groups::GroupController;

/// How long a node may take to report its replicas.
const REPORT_WITHIN: Duration = Duration::from_secs(1);

impl GroupController {
    /// The IDs of the replicas that serve, and that have loaded the rows of all replicas that this node can reach.
    pub(crate) async fn loaded_eventual_replicas(&self) -> BTreeSet<u64> {
        let groups = self.catalog.directory().eventual_partitions().into_iter();
        let (reachable, nodes): (BTreeSet<u64>, BTreeSet<u128>) = groups
            .filter_map(|group| self.catalog.directory().eventual_partition(group))
            .flat_map(|partition| self.replicas_of(&partition))
            .filter(|replica| self.peers.can_reach(replica.node))
            .map(|replica| (replica.id, replica.node.0))
            .unzip();
        let reports = join_all(nodes.into_iter().map(|node| self.serving_on(NodeId(node)))).await;
        let serving = reports.into_iter().flatten().flatten();
        let loaded = serving.filter(|(_, unloaded)| !unloaded.iter().any(|id| reachable.contains(id)));
        loaded.map(|(id, _)| id).collect()
    }

    /// For each replica on this node whose rows no other running node has loaded, the nodes that should have them.
    pub(crate) async fn sole_eventual_replicas(&self) -> Vec<Vec<NodeId>> {
        let Some(replicas) = self.eventual.get() else { return Vec::new() };
        let serving = replicas.serving();
        let own = self.assigned_replicas().filter(|(_, id)| serving.contains_key(id));
        let mut own = Vec::from_iter(own.map(|(group, id)| (id, self.own_and_others(group).1)));
        let nodes = own.iter().flat_map(|(_, others)| others).map(|other| other.node);
        let nodes = BTreeSet::from_iter(nodes.filter(|node| self.can_confirm(*node)));
        let reports = join_all(Vec::from_iter(nodes.into_iter().map(|node| self.serving_on(node)))).await;
        let theirs = ServingReplicas::from_iter(reports.into_iter().flatten().flatten());
        own.retain(|(id, others)| {
            others.iter().all(|other| theirs.get(&other.id).is_none_or(|unloaded| unloaded.contains(id)))
        });
        let mut sole =
            Vec::from_iter(own.iter().map(|(_, others)| others.iter().map(|other| other.node).collect()));
        let (available, absent) = self.available_and_absent(replicas);
        if replicas.everywhere.is_used() && self.members_missing_rows(replicas).await.len() == available.len()
        {
            sole.push(available.iter().chain(&absent).map(|member| NodeId(member.node)).collect());
        }
        sole
    }

    /// The tables and partitions that this node serves without having loaded the rows of any other replica.
    pub(crate) fn unloaded_eventual_tables(&self) -> Vec<String> {
        let Some(replicas) = self.eventual.get() else { return Vec::new() };
        let (serving, members) = (replicas.serving(), self.peers.members.all());
        let is_unloaded = |(group, id): &(GroupId, u64)| {
            let others = self.own_and_others(*group).1;
            serving.get(id).is_some_and(|unloaded| {
                !others.is_empty() && others.iter().all(|other| unloaded.contains(&other.id))
            })
        };
        let partitions = self.assigned_replicas().filter(is_unloaded);
        let mut tables =
            Vec::from_iter(partitions.flat_map(|(group, _)| self.catalog.directory().tables_of_group(group)));
        let is_absent = |(number, node): (&MemberId, &NodeId)| {
            !replicas.everywhere.has_loaded_from(number.0) && !self.peers.can_reach(*node)
        };
        if !members.is_empty() && members.iter().all(is_absent) {
            tables.extend(self.catalog.directory().tables_of_group(GroupId::EVENTUAL));
        }
        tables
    }

    /// Whether the `present` replicas have all started without any other's rows, which an absent node may still have.
    pub(super) async fn has_rows_only_on(&self, absent: &[Remote], present: &[Remote]) -> bool {
        let is_silent =
            |of: &Remote| self.peers.absence(of.node).is_some_and(|absence| !absence.is_stopped());
        if present.is_empty() || !absent.iter().any(is_silent) {
            return false;
        }
        for replica in present {
            let unloaded =
                self.serving_on(replica.node).await.and_then(|mut serving| serving.remove(&replica.id));
            let mut others = absent.iter().chain(present).filter(|other| other.id != replica.id);
            if !unloaded.is_some_and(|unloaded| others.all(|other| unloaded.contains(&other.id))) {
                return false;
            }
        }
        true
    }

    async fn serving_on(&self, node: NodeId) -> Option<ServingReplicas> {
        match PartitionRequest::Serving.send(self, node, REPORT_WITHIN).await? {
            Reply::Ran(report) => decode(&report),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<ServingReplicas>("serving_replicas");
    }
}
