//! Table placement for callers: chooses the nodes for a table and sends requests to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_control::{AttemptId, JobLog};
use mnemon_links::NodeId;
use mnemon_replica::{GroupStorage, Member, Placed};
use mnemon_store::{Group as _, GroupId, Replica as _, StoreError};
use mnemon_table::router::{Router, Transport as _};
use mnemon_table::schema::{Placement, Schema, Storage};
use mnemon_table::{ClusterView as _, GroupAllocator, GroupPlace, Placing, TableError};
use tokio::time::{Instant, sleep, timeout};

use super::node_choice::{chosen, group_storage, replica_storage};
use super::quorum;
use crate::network::group_links::GroupCopy;
use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::groups::GroupController;

/// Timeout for a new group to start on its nodes.
const SETTLE_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for creating a table on another node.
const CREATE_WITHIN: Duration = Duration::from_secs(30);
/// Timeout for a forwarded command. A node failure is detected sooner.
pub(crate) const RUN_WITHIN: Duration = Duration::from_secs(600);
/// Maximum number of attempts to move a group; creating a table cancels an attempt. After that, the table's
/// rows are copied to another group instead.
const MOVE_ATTEMPTS: usize = 5;
/// How often a table chooses its group.
const PLACEMENT_ATTEMPTS: usize = 3;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// This node's view of the groups that are placed on specific nodes.
pub(crate) struct ClusterTables {
    pub(crate) controller: GroupController,
}

impl ClusterTables {
    pub(crate) fn members(&self) -> Vec<Member> {
        self.controller.copies.members()
    }

    pub(crate) fn placed(&self) -> BTreeMap<GroupId, Placed> {
        let main = self.controller.copies.get(GroupId::MAIN);
        main.map(|main| main.member.groups().borrow().clone()).unwrap_or_default()
    }

    /// The main group, once this node has its current members and groups. A starting node has none, or outdated ones.
    async fn current_main(&self, table: &str) -> Result<GroupCopy, TableError> {
        let loading = || TableError::Loading { table: table.to_owned(), percent: 0 };
        let main = self.controller.copies.get(GroupId::MAIN).ok_or_else(loading)?;
        main.member.read().await?;
        Ok(main)
    }

    /// Finds or creates the group for a placement, and waits for its replicas.
    async fn form_group(
        &self,
        table: &str,
        placement: &Placement,
        storage: Storage,
    ) -> Result<GroupPlace, TableError> {
        let (main, controller) = (self.current_main(table).await?.member, &self.controller);
        let (mut placed, own) = (self.placed(), controller.peers.own().0);
        placed.retain(|_, placed| placed.storage == GroupStorage::Uniform(replica_storage(storage)));
        let (nodes, copies) = chosen(
            placement,
            &self.members(),
            &placed,
            |node| controller.peers.is_working(NodeId(node)),
            own,
        )?;
        let storage = group_storage(placement, &nodes, storage);
        let number = main.make_group(nodes.clone(), copies, storage.clone(), controller.group_slots).await?;
        let check_exists =
            || main.groups().borrow().get(&number).map(drop).ok_or(StoreError::NoGroup(number));
        // A group that moves before its founding is recorded would be founded again, without its rows.
        let mut groups = main.groups();
        let is_founded =
            |groups: &BTreeMap<GroupId, Placed>| groups.get(&number).is_none_or(|placed| placed.is_founded);
        if timeout(SETTLE_WITHIN, groups.wait_for(is_founded)).await.is_err() {
            let cause =
                "the first node in the table's placement does not respond; start it, or choose other nodes";
            return Err(StoreError::NoQuorum(cause.to_owned()).into());
        }
        check_exists()?;
        if !nodes.contains(&own) {
            return Ok(GroupPlace { number, here: None });
        }
        let here = async {
            let cause = "timed out waiting for the table's nodes to form a replica group; retry";
            let copy =
                wait_for_replicas(controller, number, &Placed { nodes, storage, ..Placed::default() }).await;
            let replica = copy.ok_or_else(|| StoreError::NoQuorum(cause.to_owned()))?.member;
            replica.read().await.map(|()| replica)
        };
        let here = here.await;
        check_exists()?;
        Ok(GroupPlace { number, here: Some(here?) })
    }

    /// The reachable nodes of a group, excluding this node.
    pub(crate) fn reachable(&self, group: GroupId) -> Vec<NodeId> {
        self.replicas(group).into_iter().filter(|node| *node != self.own_node()).map(NodeId).collect()
    }

    /// Fails unless at least `needed` of a group's new nodes can be reached.
    fn check_reachable(&self, new_nodes: &[u128], needed: usize) -> Result<(), StoreError> {
        let mut absent = new_nodes.to_vec();
        absent.retain(|node| !self.controller.peers.can_reach(NodeId(*node)));
        if new_nodes.len() - absent.len() >= needed {
            return Ok(());
        }
        let names = self.controller.copies.names_of(&absent).join(", ");
        Err(StoreError::NoQuorum(format!("too few of the table's new nodes can be reached; start {names}")))
    }

    /// Fails if a group has none of its `new_nodes` any more, as after its return to its sources.
    fn check_still_moving(&self, group: GroupId, new_nodes: &[u128]) -> Result<(), StoreError> {
        if self.controller.nodes_of(group).unwrap_or_default().iter().any(|node| new_nodes.contains(node)) {
            return Ok(());
        }
        Err(StoreError::NoQuorum("the table's new nodes have left the cluster, or are leaving it".to_owned()))
    }

    /// Sends a change of a table to each node in turn, until one runs it. Returns `None` if none has.
    async fn delegate(
        &self,
        nodes: Vec<NodeId>,
        table: &str,
        request: &Request,
        within: Duration,
    ) -> Option<Result<(), TableError>> {
        for node in nodes {
            match self.controller.peers.links().call(node, encode(request), within).await {
                Ok(reply) => {
                    if let Some(outcome) = outcome_of(&reply, self.controller.catalog.router(), table) {
                        return Some(outcome);
                    }
                }
                Err(cause) if cause.is_outcome_unknown() => {
                    return Some(Err(StoreError::OutcomeUnknown(cause.to_string()).into()));
                }
                Err(_) => {}
            }
        }
        None
    }

    pub(crate) fn refusal(&self, group: GroupId) -> String {
        if self.controller.nodes_of(group).is_none() {
            // The table has just been partitioned, or this node has not seen its group yet.
            return "the table is moving to other nodes; retry".to_owned();
        }
        if let Some(damage) = self.controller.peers.damage.describe(group) {
            return damage;
        }
        let nodes = self.nodes(group);
        if nodes.is_empty() {
            return "all nodes that had the table or partition are permanently gone, and its rows are lost; find \
                 its name with `mnemon ctl alarms`, and drop it with `Node::drop_table` (command: T.DROP) or restore \
                 it from a backup"
                .to_owned();
        }
        if self.controller.nodes_of(group) == Some(vec![self.controller.peers.own().0]) {
            return "this node has the only replica, but cannot serve it now; check that the node can reach a \
                 majority of the cluster"
                .to_owned();
        }
        format!(
            "none of the nodes that have the table can be reached: {}; start one of them or check the \
             network",
            nodes.join(", ")
        )
    }
}

/// The result of a table change on another node. Returns `None` if that node was not ready to run it.
fn outcome_of(reply: &[u8], router: &Router, table: &str) -> Option<Result<(), TableError>> {
    Some(match decode(reply) {
        Some(Reply::Later(_)) => return None,
        Some(Reply::Taken) => Ok(()),
        Some(Reply::Failed(error)) => Err(router.restore_error(error, table)),
        Some(Reply::Refused(cause)) => Err(TableError::Elsewhere(cause)),
        _ => Err(StoreError::OutcomeUnknown("unexpected reply from the other node".to_owned()).into()),
    })
}

/// Waits for a limited time until all reachable nodes have a replica. Returns this node's replica. Without one,
/// only a node that is assigned one waits.
async fn wait_for_replicas(
    controller: &GroupController,
    group: GroupId,
    placed: &Placed,
) -> Option<GroupCopy> {
    let (until, nodes) = (Instant::now() + SETTLE_WITHIN, &placed.nodes);
    loop {
        let copy = controller.copies.get(group);
        let is_settled = copy.as_ref().map_or(!nodes.contains(&controller.peers.own().0), |copy| {
            let now = copy.member.status().borrow().clone();
            nodes
                .iter()
                .all(|node| placed.is_settled(*node, &now) || !controller.peers.can_reach(NodeId(*node)))
        });
        if is_settled || Instant::now() >= until || controller.nodes_of(group).is_none() {
            return copy;
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl GroupAllocator for ClusterTables {
    fn store_default_copies(&self, placement: &Placement) -> Placing<()> {
        let (main, placement) = (self.controller.copies.get(GroupId::MAIN), placement.to_string());
        Box::pin(async move {
            let main = main.ok_or(StoreError::Closed)?.member;
            main.set_default_copies(placement).await?;
            // The caller may create a table on another node next.
            main.copied(None, Some(SETTLE_WITHIN)).await;
            Ok(())
        })
    }

    fn group(&self, table: &str, placement: &Placement, storage: Storage) -> Placing<GroupPlace> {
        let this = Self { controller: self.controller.clone() };
        let (table, placement) = (table.to_owned(), placement.clone());
        Box::pin(async move {
            let mut attempts = 1..PLACEMENT_ATTEMPTS;
            loop {
                match this.form_group(&table, &placement, storage).await {
                    // An unused group was retired just after it had been chosen.
                    Err(TableError::Store(StoreError::NoGroup(_))) if attempts.next().is_some() => {}
                    formed => return formed,
                }
            }
        })
    }

    fn create(&self, group: GroupId, schema: Schema) -> Placing<()> {
        let this = Self { controller: self.controller.clone() };
        Box::pin(async move {
            let encoded =
                serde_json::to_vec(&schema).map_err(|cause| TableError::BadSchema(cause.to_string()))?;
            let request = Request::CreateTable(encoded);
            let outcome = this.delegate(this.reachable(group), schema.name(), &request, CREATE_WITHIN).await;
            outcome.unwrap_or_else(|| Err(StoreError::NoQuorum(this.refusal(group)).into()))
        })
    }

    fn move_group(
        &self,
        attempt: AttemptId,
        group: GroupId,
        table: &str,
        placement: &Placement,
    ) -> Placing<bool> {
        let this = Self { controller: self.controller.clone() };
        let (table, placement) = (table.to_owned(), placement.clone());
        Box::pin(async move {
            let (main, controller) = (this.current_main(&table).await?, &this.controller);
            let (mut others, own) = (this.placed(), controller.peers.own().0);
            let Some(now) = others.remove(&group) else {
                return Err(TableError::Loading { table, percent: 0 });
            };
            others.retain(|_, placed| placed.storage == now.storage);
            let can_reach = |node| controller.peers.can_reach(NodeId(node));
            let (nodes, copies) = chosen(&placement, &this.members(), &others, can_reach, own)?;
            // The balancer may have to replace the absent nodes of a partition one at a time.
            let is_partition = controller.catalog.directory().is_partition(&table);
            this.check_reachable(&nodes, if is_partition { 1 } else { nodes.len() / 2 + 1 })?;
            // List the nodes that already have the rows first. They need no transfer.
            let stays = |node: &u128| now.nodes.contains(node);
            let (mut kept, new): (Vec<u128>, Vec<u128>) = nodes.into_iter().partition(stays);
            kept.extend(new);
            for _ in 0..MOVE_ATTEMPTS {
                // Do not move a group that holds another table, which would lose its requested placement.
                let as_of = main.member.position();
                if controller.catalog.directory().shares_group(&table, group)? {
                    break;
                }
                match main.member.place_group_as_of(attempt, group, kept.clone(), copies, as_of).await {
                    Ok(_) => {
                        wait_for_replicas(controller, group, &Placed { nodes: kept.clone(), ..now }).await;
                        this.check_still_moving(group, &kept)?;
                        return Ok(true);
                    }
                    Err(StoreError::Cancelled) => {}
                    Err(StoreError::Exists(_)) => break,
                    Err(cause) => return Err(cause.into()),
                }
            }
            Ok(false)
        })
    }

    fn await_founders(&self) -> Placing<()> {
        let controller = self.controller.clone();
        Box::pin(async move {
            timeout(controller.timing.request_timeout, controller.founders_joined()).await.map_err(|_| {
                let cause =
                    "the table needs nodes that have not joined the new cluster yet; start them and retry";
                StoreError::NoQuorum(cause.to_owned()).into()
            })
        })
    }

    fn await_rows(&self, group: GroupId) -> Placing<()> {
        let this = Self { controller: self.controller.clone() };
        Box::pin(async move {
            let new_nodes = this.controller.nodes_of(group).unwrap_or_default();
            loop {
                this.check_still_moving(group, &new_nodes)?;
                let placed = this.placed().remove(&group).unwrap_or_default();
                let voters = placed.voting_nodes();
                let quorum = voters.len() / 2 + 1;
                this.check_reachable(&voters, quorum)?;
                if this.controller.current_replicas(group, &placed).await.len() >= quorum {
                    return Ok(());
                }
                sleep(POLL_INTERVAL).await;
            }
        })
    }

    fn await_quorum(&self, group: GroupId) -> Placing<()> {
        let (controller, placed) =
            (self.controller.clone(), self.placed().remove(&group).unwrap_or_default());
        Box::pin(async move { Ok(quorum::await_writes(&controller, group, &placed.voting_nodes()).await?) })
    }

    fn job_log(&self) -> Option<Arc<dyn JobLog>> {
        Some(self.controller.copies.get(GroupId::MAIN)?.member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_on_another_node_fails_with_its_own_error() {
        let router = Router::default();
        for error in [
            TableError::TableExists("t".to_owned()),
            TableError::Transforming("t".to_owned()),
            StoreError::NoQuorum("n2 is down".to_owned()).into(),
            StoreError::OutcomeUnknown("the leader has changed".to_owned()).into(),
        ] {
            let reply = encode(&Reply::Failed(error.clone().into()));
            assert_eq!(outcome_of(&reply, &router, "t"), Some(Err(error)));
        }
        assert_eq!(outcome_of(&encode(&Reply::Later(String::new())), &router, "t"), None);
        assert!(matches!(outcome_of(&[], &router, "t"), Some(Err(TableError::OutcomeUnknown(_)))));
    }
}
