//! Moves an eventual partition to other nodes. Runs on the main group's leader.
//!
//! Invariant: a replica is removed only after the remaining replicas have its rows, or when its node is lost.

use std::time::Duration;

use mnemon_links::NodeId;
use mnemon_store::{GroupId, Replica as _};
use mnemon_table::EventualPartition;
use tokio::time::{Instant, sleep};

use super::PAUSE;
use super::replication::Remote;
use crate::network::wire::{PartitionRequest, Reply};
use crate::replicas::groups::GroupController;

/// How long one attempt waits for new replicas. They continue loading after the timeout.
const LOAD_WITHIN: Duration = Duration::from_secs(60);

impl GroupController {
    /// Places a partition on exactly `nodes`. Does not wait for nodes for which `is_lost` returns true.
    pub(crate) async fn move_eventual(
        &self,
        group: GroupId,
        nodes: &[String],
        is_lost: impl Fn(NodeId) -> bool,
    ) -> Result<(), String> {
        let current =
            || self.catalog.directory().eventual_partition(group).ok_or("the partition was dropped");
        let before = current()?;
        let (lost, present): (Vec<Remote>, Vec<Remote>) =
            self.replicas_of(&before).into_iter().partition(|replica| is_lost(replica.node));
        if self.has_rows_only_on(&lost, &present).await {
            return Err("only an unreachable node may have the rows; wait for it, or remove it".to_owned());
        }
        let present: Vec<String> = present.into_iter().map(|replica| replica.name).collect();
        let new = nodes.iter().filter(|node| !present.contains(node));
        self.place_on(&before, &present.iter().chain(new).cloned().collect::<Vec<_>>()).await?;
        let between = current()?;
        let (mut staying, going): (Vec<Remote>, Vec<Remote>) =
            self.replicas_of(&between).into_iter().partition(|replica| nodes.contains(&replica.name));
        staying.retain(|replica| self.peers.can_reach(replica.node));
        if staying.is_empty() {
            return Err("none of the target nodes is reachable".to_owned());
        }
        let until = Instant::now() + LOAD_WITHIN;
        for replica in &staying {
            while !self.has_rows(group, replica, &going).await {
                let is_any_away = going.iter().chain([replica]).any(|of| !self.peers.can_reach(of.node));
                if is_any_away || Instant::now() >= until || current()?.replicas != between.replicas {
                    return Err(format!("node {} is still loading the partition", replica.name));
                }
                sleep(PAUSE / 4).await;
            }
        }
        // Another node may have become leader and chosen a different placement.
        let main = self.copies.get(GroupId::MAIN).ok_or("this node is stopping")?.member;
        main.read().await.map_err(|cause| cause.to_string())?;
        if main.leader() != Some(main.membership().member) || current()?.replicas != between.replicas {
            return Err("another node has taken over the move".to_owned());
        }
        self.place_on(&between, nodes).await
    }

    async fn place_on(&self, partition: &EventualPartition, nodes: &[String]) -> Result<(), String> {
        if partition.replicas.iter().map(|replica| &replica.node).eq(nodes) {
            return Ok(());
        }
        debug_assert!(!nodes.is_empty(), "an eventual partition would lose all its replicas");
        self.catalog
            .admin()
            .place_eventual_partition(partition, nodes)
            .await
            .map_err(|cause| cause.to_string())
    }

    async fn has_rows(&self, group: GroupId, replica: &Remote, of: &[Remote]) -> bool {
        let of = of.iter().map(|other| other.id).collect();
        let request = PartitionRequest::HasRows { group, id: replica.id, of };
        matches!(request.send(self, replica.node, LOAD_WITHIN).await, Some(Reply::Taken))
    }
}
