//! Finds the replicated tables that have no usable replica.
//!
//! The check tests the effect and not its causes: a strong group needs a leader, and an eventual partition needs a reachable node. It runs on
//! the main group's leader, which is connected to all nodes, and on every node that sees no such leader. A group's leader must
//! also apply its writes, which its own node checks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_api::{Alarm, Severity};
use mnemon_replica::{Placed, RaftReplica};
use mnemon_store::GroupId;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Health;
use crate::network::group_links::GroupCopy;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Why a group cannot serve its tables.
enum Outage {
    /// No node is assigned to it any more.
    Lost,
    /// The replicas on these nodes are down, have failed or lack a quorum.
    Unusable(Vec<String>),
    /// Its leader is on this node, and does not apply the writes that it has received.
    Stalled,
}

impl Outage {
    fn on(nodes: Vec<String>) -> Self {
        if nodes.is_empty() { Self::Lost } else { Self::Unusable(nodes) }
    }

    /// `part` is the table itself, or one of its partitions.
    fn alarm(&self, table: &str, part: &str) -> Alarm {
        let what = if part == table { table.to_owned() } else { format!("partition {part} of {table}") };
        let (text, cure) = match self {
            Self::Lost => (
                format!("{what} has lost all its replicas, so its reads and writes fail"),
                if part == table {
                    "Restore the table from a backup, or drop it with T.DROP (in Rust, `Node::drop_table`)."
                } else {
                    "Restore the partition with `mnemon ctl restore BACKUP --tables PARTITION`, or empty it with \
                 `Node::drop_table` (command: T.DROP PARTITION). The other partitions keep their rows. \
                 `mnemon check quorum` lists all lost partitions."
                },
            ),
            Self::Unusable(nodes) => (
                format!(
                    "{what} has no usable replica, so its reads and writes fail; it is placed on {}",
                    nodes.join(", ")
                ),
                "Check that these nodes are running and connected, and check their logs. Remove permanently lost nodes with \
                 `mnemon ctl forget`.",
            ),
            Self::Stalled => (
                format!("{what} has its leader on this node, but its writes do not complete"),
                "Check the disks of this node and of the table's other nodes, and the network between them.",
            ),
        };
        Alarm {
            name: "table_unavailable".to_owned(),
            subject: table.to_owned(),
            severity: Severity::Critical,
            text,
            cure: cure.to_owned(),
            ..Alarm::default()
        }
    }
}

impl Health {
    /// Updates [`Self::outages`] until the node stops.
    pub(crate) async fn watch_outages(self, main: Arc<RaftReplica>) {
        let mut backlogs = BTreeMap::new();
        loop {
            sleep(CHECK_EVERY).await;
            let earlier = std::mem::replace(&mut backlogs, self.backlogs());
            let stalled = backlogs.iter().filter(|(group, applied)| earlier.get(group) == Some(applied));
            let mut groups = BTreeMap::from_iter(stalled.map(|(group, _)| (*group, Outage::Stalled)));
            let checks_all = main.leader().is_none_or(|leader| leader == main.membership().member);
            if checks_all {
                groups.extend(self.find_outages(&main).await);
            }
            let alarms = if checks_all || !groups.is_empty() { self.alarms_for(&groups) } else { Vec::new() };
            *self.outages.lock() = alarms;
        }
    }

    /// The applied index of each group that this node leads, and that has writes to apply.
    fn backlogs(&self) -> BTreeMap<GroupId, u64> {
        let mut copies = self.copies.all();
        copies.retain(|GroupCopy { member, .. }| {
            member.leader() == Some(member.membership().member) && member.has_backlog()
        });
        copies.iter().map(|copy| (copy.links.group(), copy.member.applied())).collect()
    }

    /// The groups without a leader, and the eventual partitions without a reachable node.
    async fn find_outages(&self, main: &RaftReplica) -> BTreeMap<GroupId, Outage> {
        let mut groups = self.failing_groups(main).await;
        for group in self.catalog.directory().eventual_partitions() {
            if let Some(nodes) = self.controller.nodes_of_eventual(group)
                && !nodes.iter().any(|node| self.peers.can_reach(*node))
            {
                let nodes: Vec<u128> = nodes.iter().map(|node| node.0).collect();
                groups.insert(group, Outage::on(self.copies.names_of(&nodes)));
            }
        }
        if main.leader().is_none() {
            groups.insert(
                GroupId::MAIN,
                Outage::on(self.copies.members().into_iter().map(|member| member.name).collect()),
            );
        }
        groups
    }

    /// One alarm for each table that has rows in these groups, or a partition without a group.
    fn alarms_for(&self, groups: &BTreeMap<GroupId, Outage>) -> Vec<Alarm> {
        let mut alarms = Vec::new();
        for (group, outage) in groups {
            alarms.extend(self.whole_tables(*group).iter().map(|table| outage.alarm(table, table)));
        }
        for (table, partitioned) in self.catalog.directory().everything_partitioned() {
            alarms.extend(partitioned.names().iter().find_map(|part| {
                match self.catalog.directory().group_of(part) {
                    Some(group) => Some(groups.get(&group)?.alarm(&table, part)),
                    None => Some(Outage::Lost.alarm(&table, part)),
                }
            }));
        }
        alarms
    }

    /// The unpartitioned tables of a group.
    fn whole_tables(&self, group: GroupId) -> Vec<String> {
        if group == GroupId::MAIN {
            let is_in_main = |name: &String| {
                self.catalog.directory().replica(name).is_ok_and(|table| {
                    // All sixteen databases exist, but few are used.
                    let is_unused = table.is_database() && name != "db0" && table.recent_info().size == 0;
                    table.id().is_in(GroupId::MAIN) && !is_unused
                })
            };
            return self.catalog.directory().shared_names().into_iter().filter(is_in_main).collect();
        }
        let tables = self.catalog.directory().tables_of_group(group).into_iter();
        tables.filter(|name| !self.catalog.directory().is_partition(name)).collect()
    }

    /// The strong data groups that have tables and no leader.
    async fn failing_groups(&self, main: &RaftReplica) -> BTreeMap<GroupId, Outage> {
        let mut groups = main.groups().borrow().clone();
        groups.retain(|group, _| !self.catalog.directory().tables_of_group(*group).is_empty());
        let check = |(group, placed): (GroupId, Placed)| {
            let this = self.clone();
            async move {
                let is_usable = !placed.nodes.is_empty() && this.controller.has_leader(group, &placed).await;
                (!is_usable).then(|| (group, Outage::on(this.copies.names_of(&placed.nodes))))
            }
        };
        let checks: JoinSet<_> = groups.into_iter().map(check).collect();
        checks.join_all().await.into_iter().flatten().collect()
    }
}
