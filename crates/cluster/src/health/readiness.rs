//! The replicas that a starting node still lacks.
//!
//! A node is not ready until it has every replica that was assigned to it at startup and that another node (a
//! source) can send, however long the transfer takes. Otherwise a rolling restart would stop the last node
//! that has the rows. A replica without a source does not keep the node from serving its other tables, but
//! counts again when a source returns. Replicas that are placed on the node later do not count.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_api::Alarm;
use mnemon_links::NodeId;
use mnemon_replica::{Placed, RaftReplica};
use mnemon_store::{GroupId, Replica as _};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Health;
use super::conditions::table_list;
use crate::replicas::losses::whole_tables;

const CHECK_EVERY: Duration = Duration::from_millis(50);
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// How long a group must be without a source before the node stops waiting for it. Covers connecting and an election.
const SOURCE_WITHIN: Duration = Duration::from_secs(10);

/// The groups whose replicas are missing, and whether the node waits for each.
pub(crate) type MissingReplicas = watch::Sender<BTreeMap<GroupId, bool>>;

impl Health {
    /// Waits until this node has every replica that has a source.
    pub(crate) async fn caught_up(&self, main: &RaftReplica) {
        let (own, mut groups) = (self.peers.own().0, main.groups());
        let until_leaving = async {
            while !self.controller.is_leaving(NodeId(own)) {
                sleep(CHECK_EVERY).await;
            }
        };
        // After an abandoned leave, `reinstate_after_leave` first assigns this node to its groups again. It
        // does not while the node is leaving, which may have begun during this startup.
        tokio::select! {
            biased;
            _ = groups.wait_for(|groups| !groups.values().any(|placed| placed.needs(own))) => {}
            () = until_leaving => {}
            _ = main.ended() => {}
        }
        let mut wanted = main.groups().borrow().clone();
        wanted.retain(|_, placed| placed.is_founded && placed.nodes.contains(&own));
        self.missing.send_replace(wanted.into_keys().map(|group| (group, true)).collect());
        let mut missing = self.missing.subscribe();
        tokio::select! {
            _ = missing.wait_for(|missing| !missing.values().any(|is_awaited| *is_awaited)) => {}
            _ = main.ended() => {}
        }
    }

    /// Why the node is not ready, if it waits for replicas.
    pub(super) fn awaited_replicas(&self) -> Option<String> {
        let count = self.missing.borrow().values().filter(|is_awaited| **is_awaited).count();
        (count > 0)
            .then(|| format!("the node is receiving tables from other nodes; replicas missing: {count}"))
    }

    /// The alarm for the tables that a ready node has stopped waiting for.
    pub(super) fn missing_rows_alarm(&self) -> Option<Alarm> {
        let mut groups = self.missing.borrow().clone();
        groups.retain(|_, is_awaited| !*is_awaited);
        let strong = groups.into_keys().flat_map(|group| self.catalog.directory().tables_of_group(group));
        let tables = Vec::from_iter(whole_tables(
            &self.catalog,
            strong.chain(self.controller.unloaded_eventual_tables()),
        ));
        (!tables.is_empty()).then(|| Alarm {
            name: "missing_rows".to_owned(),
            subject: self.copies.names_of(&[self.peers.own().0]).concat(),
            text: format!(
                "this node serves without the current rows of {}, because no running node can send them",
                table_list(&tables)
            ),
            cure: "Start or reconnect the other nodes of these tables.".to_owned(),
            ..Alarm::default()
        })
    }

    /// Tracks the replicas that [`Self::caught_up`] has listed until they are complete.
    pub(crate) async fn track_missing_replicas(self, main: Arc<RaftReplica>) {
        let mut missing = self.missing.subscribe();
        let groups: Vec<GroupId> = match missing.wait_for(|missing| !missing.is_empty()).await {
            Ok(missing) => missing.keys().copied().collect(),
            Err(_) => return,
        };
        let tasks = groups.into_iter().map(|group| self.clone().track_replica(main.clone(), group));
        tasks.collect::<JoinSet<()>>().join_all().await;
    }

    async fn track_replica(self, main: Arc<RaftReplica>, group: GroupId) {
        let (mut probed_at, mut source_at, mut was_awaited) = (Instant::now(), Instant::now(), true);
        loop {
            let placed = main.groups().borrow().get(&group).cloned();
            let Some(placed) = placed.filter(|placed| placed.nodes.contains(&self.peers.own().0)) else {
                break;
            };
            if self.has_finished_loading(group, &placed).await {
                break;
            }
            if probed_at.elapsed() >= PROBE_EVERY {
                // A node that is cut off from the cluster cannot see whether there is a source.
                if main.leader().is_none() || self.has_source(group, &placed).await {
                    source_at = Instant::now();
                }
                probed_at = Instant::now();
                let is_awaited = source_at.elapsed() < SOURCE_WITHIN;
                if std::mem::replace(&mut was_awaited, is_awaited) && !is_awaited {
                    let tables = self.catalog.directory().tables_of_group(group).join(", ");
                    tracing::warn!(
                        group = group.0,
                        tables,
                        "no other node can send these tables; this node starts serving without its \
                         replicas of them"
                    );
                }
                self.missing.send_modify(|missing| missing.extend([(group, is_awaited)]));
            }
            sleep(if was_awaited { CHECK_EVERY } else { PROBE_EVERY }).await;
        }
        self.missing.send_modify(|missing| missing.retain(|other, _| *other != group));
    }

    /// Whether the node can stop waiting for this replica: it has all committed entries, and its final
    /// role. Also true for a failed disk replica, which is not loaded again.
    async fn has_finished_loading(&self, group: GroupId, placed: &Placed) -> bool {
        if self.copies.unreadable.read().contains(&group) {
            return true;
        }
        let Some(copy) = self.copies.get(group) else { return false };
        if copy.member.closed().is_some() {
            return !placed.is_in_ram();
        }
        let (status, own) = (copy.member.status(), copy.member.membership().member);
        let is_settled = || {
            let now = status.borrow();
            now.leader.is_some()
                && now.address_of(own).is_some()
                && !placed.is_left_behind(own, &now.voters)
                && placed.is_settled(self.peers.own().0, &now)
        };
        // Check the status again after the read, because it may have been outdated.
        is_settled() && copy.member.read().await.is_ok() && is_settled()
    }

    /// Whether the group has a leader that can send the rows, is able to recover without help, or has a node that
    /// only other members reach.
    async fn has_source(&self, group: GroupId, placed: &Placed) -> bool {
        let mut holders = placed.registry.replicas.values().map(|replica| NodeId(replica.node));
        placed.is_in_ram() && holders.all(|node| self.peers.can_reach(node))
            || self.controller.has_leader(group, placed).await
            || self.controller.is_any_hidden(placed.voting_nodes().into_iter().map(NodeId).collect()).await
    }
}
