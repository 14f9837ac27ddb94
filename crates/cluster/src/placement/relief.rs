//! Moves work away from this node while it remains a member.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::health::status::ClusterStatus;
use crate::network::node_state::Reason;
use crate::replicas::failover::hand_over;

impl ClusterStatus {
    /// Makes other nodes the leaders of all groups that have another voter.
    pub async fn hand_over_leadership(&self) -> Result<(), String> {
        *self.controller.services.leaders.handed_over_at.write() = Some(Instant::now());
        let mut kept = 0;
        for copy in self.copies.all().iter().filter(|copy| copy.member.status().borrow().voters.len() > 1) {
            hand_over(copy).await;
            kept += usize::from(copy.member.leader() == Some(copy.member.membership().member));
        }
        if kept == 0 { Ok(()) } else { Err(format!("no other node has taken over {kept} of the groups yet")) }
    }

    /// Checks that the other nodes can hold all copies of every partition. The leader checks this again for each move.
    pub fn check_can_shed(&self) -> Result<(), String> {
        let tables = self.catalog.directory().everything_partitioned();
        let copies = tables.iter().map(|(_, of)| usize::from(of.partition_layout.copies)).max();
        let copies = copies.ok_or("the cluster has no partitioned tables")?;
        match self.nodes().iter().filter(|node| !node.is_this && node.state == "up").count() {
            others if others < copies => {
                Err(format!("a table has {copies} copies, but only {others} other nodes are up"))
            }
            _ => Ok(()),
        }
    }

    /// Asks the leader to place all partitions on other nodes for a time.
    pub async fn shed_partitions(&self, time: Duration) {
        let _overloaded = self.peers.states.hold(Reason::Overloaded);
        sleep(time).await;
    }
}
