//! Lifecycle of a local replica of an eventual partition: it loads the rows, serves them, and finally hands
//! over its last writes.
//!
//! Invariants:
//! - A replica serves only after loading from all reachable replicas, except those whose clocks are too far
//!   ahead. Until then this node forwards requests to them.
//! - Two replicas exchange rows only when each knows the other's ID, so a replica never reads from one that
//!   does not retain tombstones for it.
//! - If a partition returns to a node, the new replica loads and accepts hand-overs at once, so that two such nodes
//!   never wait for each other. It serves only after the old replica has ended, because both would otherwise have
//!   their own sum for the node's share of a counter.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use mnemon_eventual::{EventualReplica, HandOver};
use mnemon_links::NodeId;
use mnemon_platform::spawn_blocking;
use mnemon_replica::RaftReplica;
use mnemon_store::{Group, GroupId};
use mnemon_table::{Catalog, EventualPartition, PartitionReplica, TableError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::replication::{Remote, Replication, Route};
use super::{EventualReplicas, PAUSE, new_replica, reply_blocking};
use crate::network::wire::{PartitionRequest, Reply, Request, decode, encode};
use crate::replicas::groups::GroupController;
use crate::supervision::propagate_panic;

/// How long a new replica waits for unreachable replicas. Its node may not have connected to them yet.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// A partition's store has this many times fewer shards than the default. A node has many partitions, and with
/// the default their shards would not fit in the CPU cache.
const SHARD_DIVISOR: usize = 16;
const MIN_SHARDS: usize = 4;

/// This node's replica of a partition.
#[derive(Clone)]
pub(super) struct LocalPartition {
    pub(super) replica: Arc<EventualReplica>,
    /// The ids of the other replicas.
    others: Vec<u64>,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Loading,
    Serving,
    HandingOver,
}

/// The IDs of serving replicas, each with the IDs of the peers whose rows it has yet to load.
pub(super) type ServingReplicas = BTreeMap<u64, Vec<u64>>;

impl PartitionRequest {
    /// Sends the request to a node, which may be this one.
    pub(super) async fn send(
        self,
        controller: &GroupController,
        to: NodeId,
        within: Duration,
    ) -> Option<Reply> {
        let peers = &controller.peers;
        if to == peers.own() {
            return Some(self.answer(controller.eventual.get()).await);
        }
        decode(&peers.links().call(to, encode(&Request::Partition(self)), within).await.ok()?)
    }

    pub(crate) async fn answer(self, replicas: Option<&EventualReplicas>) -> Reply {
        let (group, id) = match self {
            Self::Message { group, to: id, .. } | Self::HasRows { group, id, .. } => (group, id),
            Self::Serving => {
                let serving = replicas.map(EventualReplicas::serving);
                return Reply::Ran(encode(&serving.unwrap_or_default()));
            }
        };
        let message = if let Self::Message { message, .. } = &self { &message[..] } else { &[] };
        let replicas = replicas.filter(|replicas| replicas.answers(message));
        let found = replicas.and_then(|replicas| replicas.partitions.lock().get(&(group, id)).cloned());
        let Some(own) = found.filter(|own| own.phase != Phase::HandingOver) else {
            return Reply::NoCopy;
        };
        let has_all = |id: &u64| own.others.contains(id) && !own.replica.incomplete().contains(id);
        match self {
            Self::Message { from, message, .. }
                if own.others.contains(&from) || HandOver::is_message(&message) =>
            {
                let replica = own.replica;
                let deferred = match replica.try_answer(from, message) {
                    Ok(answer) => return Reply::Ran(answer),
                    Err(deferred) => deferred,
                };
                reply_blocking(move || deferred(&replica)).await
            }
            Self::HasRows { of, .. } if own.phase == Phase::Serving && of.iter().all(has_all) => Reply::Taken,
            _ => Reply::NoCopy,
        }
    }
}

impl EventualReplicas {
    fn new_partition_replica(&self, catalog: &Catalog) -> Arc<EventualReplica> {
        let mut config = catalog.group_store(Box::new(self.clock.clone()));
        config.shards = (config.shards / SHARD_DIVISOR).max(MIN_SHARDS);
        Arc::new(new_replica(config, self.member, &self.name).for_partition())
    }

    pub(super) fn serving(&self) -> ServingReplicas {
        let unloaded = |LocalPartition { replica, others, .. }: &LocalPartition| {
            let others = others.iter().copied();
            others.filter(|id| !replica.has_loaded_from(*id) && !replica.rejects_rows_of(*id)).collect()
        };
        let partitions = self.partitions.lock();
        let serving = partitions.iter().filter(|(_, own)| own.phase == Phase::Serving);
        serving.map(|((_, id), own)| (*id, unloaded(own))).collect()
    }

    fn has_several_replicas_of(&self, group: GroupId) -> bool {
        self.partitions.lock().range((group, 0)..=(group, u64::MAX)).count() > 1
    }

    /// The number of partitions for which this node may hold the only copy of some writes.
    pub(crate) fn handing_over(&self) -> usize {
        self.partitions.lock().values().filter(|own| own.phase == Phase::HandingOver).count()
    }

    /// The number of replicas on this node that are loading or handing over.
    pub(crate) fn in_transit(&self) -> usize {
        self.partitions.lock().values().filter(|own| own.phase != Phase::Serving).count()
    }
}

impl GroupController {
    /// The replicas of a partition that are on members of the cluster, this node's included.
    pub(super) fn replicas_of(&self, partition: &EventualPartition) -> Vec<Remote> {
        let remote = |replica: &PartitionReplica| {
            let node = self.copies.node_named(&replica.node)?;
            Some(Remote { id: replica.id, node, name: replica.node.clone() })
        };
        partition.replicas.iter().filter_map(remote).collect()
    }

    /// The nodes of a group that is an eventual partition.
    pub(crate) fn nodes_of_eventual(&self, group: GroupId) -> Option<Vec<NodeId>> {
        let partition = self.catalog.directory().eventual_partition(group)?;
        Some(self.replicas_of(&partition).into_iter().map(|replica| replica.node).collect())
    }

    /// The ID of the partition's replica assigned to this node, and the other replicas. Both are empty if the
    /// partition was dropped.
    pub(super) fn own_and_others(&self, group: GroupId) -> (Option<u64>, Vec<Remote>) {
        let mut all = self
            .catalog
            .directory()
            .eventual_partition(group)
            .map(|of| self.replicas_of(&of))
            .unwrap_or_default();
        let own = all.iter().position(|replica| replica.node == self.peers.own());
        (own.map(|place| all.remove(place).id), all)
    }

    /// The group and ID of each replica assigned to this node.
    pub(super) fn assigned_replicas(&self) -> impl Iterator<Item = (GroupId, u64)> {
        let groups = self.catalog.directory().eventual_partitions().into_iter();
        groups.filter_map(|group| Some((group, self.own_and_others(group).0?)))
    }

    pub(super) fn is_loading_partitions(&self, replicas: &EventualReplicas) -> bool {
        let serves =
            |key| replicas.partitions.lock().get(&key).is_some_and(|own| own.phase == Phase::Serving);
        !self.assigned_replicas().all(serves)
    }

    /// Whether a partition has begun to serve without any other replica's rows, although one of them is running.
    pub(super) async fn has_source_to_load(&self, replicas: &EventualReplicas) -> bool {
        let (serving, mut sources) = (replicas.serving(), BTreeSet::new());
        for (group, id) in self.assigned_replicas() {
            let others = self.own_and_others(group).1;
            if serving
                .get(&id)
                .is_some_and(|unloaded| others.iter().all(|other| unloaded.contains(&other.id)))
            {
                sources.extend(others.into_iter().map(|other| other.node));
            }
        }
        self.is_any_hidden(sources.clone()).await || sources.iter().any(|node| self.peers.can_reach(*node))
    }

    /// Runs a replica for each partition assigned to this node, until the node stops.
    pub(super) async fn keep_eventual_partitions(&self, main: &Arc<RaftReplica>, route: &Route) {
        let Some(replicas) = self.eventual.get() else { return };
        let (mut tables, mut members) = (self.catalog.watch_tables(), main.status());
        let (mut tasks, mut running) = (JoinSet::new(), BTreeSet::new());
        // The replicas that existed before this task restarted. They may no longer be assigned to this node.
        let mut resumed: Vec<(GroupId, u64)> = replicas.partitions.lock().keys().copied().collect();
        loop {
            for (group, id) in std::mem::take(&mut resumed).into_iter().chain(self.assigned_replicas()) {
                if running.insert((group, id)) {
                    let (this, main) = (self.clone(), main.clone());
                    let route = Route { partition: Some((group, id)), ..route.clone() };
                    tasks.spawn(async move {
                        this.run_replica(&main, route, group, id).await.map(|()| (group, id))
                    });
                }
            }
            tokio::select! {
                _ = tables.changed() => {}
                _ = members.changed() => {}
                Some(ended) = tasks.join_next() => match propagate_panic(ended) {
                    Some(Ok(key)) => drop(running.remove(&key)),
                    Some(Err(cause)) => tracing::error!(%cause, "the replica of an eventual partition failed; restart this node"),
                    None => {}
                },
            }
        }
    }

    /// Creates or resumes one replica, and runs it until it is removed from its partition or the partition is
    /// dropped.
    async fn run_replica(
        &self,
        main: &RaftReplica,
        route: Route,
        group: GroupId,
        id: u64,
    ) -> Result<(), TableError> {
        let (mut tables, mut members) = (self.catalog.watch_tables(), main.status());
        let Some(replicas) = self.eventual.get() else { return Ok(()) };
        debug_assert!(
            replicas.is_started.load(Ordering::SeqCst),
            "a replica starts without the cluster time"
        );
        let partition = self.catalog.directory().eventual_partition(group);
        let existing = replicas.partitions.lock().get(&(group, id)).cloned();
        let (replica, mut phase) = match (existing, &partition) {
            (Some(own), _) => (own.replica, own.phase),
            (None, Some(partition)) => {
                let replica = replicas.new_partition_replica(&self.catalog);
                partition.create_in(&*replica)?;
                (replica, Phase::Loading)
            }
            (None, None) => return Ok(()),
        };
        let served: Arc<dyn Group> = replica.clone();
        let mut replication = Replication::new(route.clone(), replica.clone());
        let publish = |others: &[Remote], phase| {
            let others = others.iter().map(|other| other.id).collect();
            let own = LocalPartition { replica: replica.clone(), others, phase };
            let mut partitions = replicas.partitions.lock();
            partitions.insert((group, id), own);
            let of_group = partitions.range((group, 0)..=(group, u64::MAX));
            debug_assert!(
                of_group.filter(|(_, own)| own.phase == Phase::Serving).count() <= 1,
                "two replicas of partition {group} serve on one node"
            );
        };
        let began = Instant::now();
        // Register the replica first: a concurrent leave then either sees it, or has already paused writes
        // when the loop below checks for that.
        publish(&[], phase);
        while phase != Phase::HandingOver
            && let Some(partition) = &partition
            && let (Some(wanted), others) = self.own_and_others(group)
            && wanted == id
        {
            if phase == Phase::Loading {
                self.catalog.directory().align_eventual_partition(partition, &*replica);
            }
            replication.set_remotes(others.clone());
            let is_away =
                |other: &Remote| !self.peers.can_reach(other.node) && began.elapsed() >= CONNECT_WITHIN;
            let is_settled = |other: &Remote| {
                replica.has_loaded_from(other.id) || replica.rejects_rows_of(other.id) || is_away(other)
            };
            if phase == Phase::Loading
                && replicas.everywhere.takes_writes()
                && others.iter().all(is_settled)
                && !replicas.has_several_replicas_of(group)
            {
                self.catalog.write_directory().serve_eventual_partition(partition, &served);
                phase = Phase::Serving;
            }
            publish(&others, phase);
            tokio::select! {
                _ = tables.changed() => {}
                _ = members.changed() => {}
                () = replication.monitor() => {}
                () = sleep(PAUSE / 4), if phase == Phase::Loading => {}
            }
        }
        if phase == Phase::Serving {
            self.catalog.write_directory().remove_group(&served);
        }
        publish(&[], Phase::HandingOver);
        drop(replication);
        self.hand_writes_over(&route, group, id, &replica).await;
        replicas.partitions.lock().remove(&(group, id));
        // Freeing the rows can be slow.
        drop(spawn_blocking(move || drop((served, replica))).await);
        Ok(())
    }
}
