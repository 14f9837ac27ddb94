//! This node's replicas of eventual tables: one for all unpartitioned tables, and one per local partition.
//!
//! Invariant: writes are timestamped with the cluster time, which the main group distributes. The replicas
//! therefore accept no write and contact no other node until that time is known or the wait for it has timed out.

mod hand_over;
mod leaving;
mod moving;
mod partitions;
mod probing;
mod replication;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon_disc::random_uuid;
use mnemon_eventual::{EventualReplica, HandOver, Repair};
use mnemon_links::NodeId;
use mnemon_platform::spawn_blocking;
use mnemon_replica::{GroupClock, Member, MemberId, RaftReplica};
use mnemon_store::{Group, GroupId, Replica as _, Store, StoreConfig};
use mnemon_table::Catalog;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use crate::network::node_state::Duty;
use crate::network::peers::Peers;
use crate::network::wire::Reply;
use crate::replicas::groups::GroupController;
use partitions::LocalPartition;
use replication::{Remote, Replication, Route};

pub(crate) use leaving::{NotReady, hand_over_after_removal};

/// Retry delay after a node fails to reply or while it is unreachable.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a starting node waits for the cluster time and the partition placement. Without a quorum it then
/// uses its local state.
const CLUSTER_TIME_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a starting node waits for the rows of all other nodes. The wait for the first complete copy has no limit.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(60);
/// How long a stopping node waits for the other nodes to confirm its last writes.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a rejection of this node's timestamps keeps the alarm active. Rejections repeat every second
/// while the cause persists.
const REJECTION_ALARM_TTL: Duration = Duration::from_secs(3);

/// Set once this node is a member.
pub(crate) type SharedReplicas = Arc<OnceLock<EventualReplicas>>;

/// This node's replicas.
pub(crate) struct EventualReplicas {
    /// This node's member ID in the main group.
    member: u64,
    name: String,
    /// The main group's clock.
    clock: Arc<GroupClock>,
    /// Whether the cluster time and the other members are known, so that replication can begin.
    is_started: AtomicBool,
    is_stopping: AtomicBool,
    /// Whether this node has requested its removal, now or before a restart. The removal may be committed
    /// even if the leave command has failed.
    has_requested_removal: AtomicBool,
    everywhere: Arc<EventualReplica>,
    /// The replicas of eventual partitions, by group number and replica ID.
    partitions: Mutex<BTreeMap<(GroupId, u64), LocalPartition>>,
    /// When a peer last rejected writes for future timestamps, and how many milliseconds ahead they were.
    refused: Mutex<Option<(Instant, u64)>>,
    /// The origin of the ticks at which all partitions send their batches.
    first_tick: OnceLock<Instant>,
    /// Locked until all tasks of one run of `replicate_eventual` have ended.
    turn: Arc<tokio::sync::Mutex<()>>,
}

fn new_replica(config: StoreConfig, member: u64, name: &str) -> EventualReplica {
    let start = random_uuid().first_chunk().copied().map_or(1, u64::from_be_bytes);
    EventualReplica::new(Store::new(config), member, name.to_owned(), start)
}

impl EventualReplicas {
    /// Creates the replica for unpartitioned tables and registers it with the catalog.
    pub(crate) fn new(
        catalog: &Catalog,
        member: u64,
        name: String,
        clock: Arc<GroupClock>,
        has_requested_removal: bool,
    ) -> Self {
        let everywhere = Arc::new(new_replica(catalog.group_store(Box::new(clock.clone())), member, &name));
        everywhere.expect_time();
        catalog.write_directory().add_eventual(everywhere.clone());
        Self {
            member,
            name,
            clock,
            is_started: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            has_requested_removal: AtomicBool::new(has_requested_removal),
            everywhere,
            partitions: Mutex::default(),
            refused: Mutex::default(),
            first_tick: OnceLock::new(),
            turn: Arc::default(),
        }
    }

    /// How many milliseconds this node's timestamps are ahead, if a peer currently rejects them.
    pub(crate) fn ahead_ms(&self) -> Option<u64> {
        self.refused.lock().filter(|(at, _)| at.elapsed() < REJECTION_ALARM_TTL).map(|(_, by_ms)| by_ms)
    }

    /// Whether to reply to a message from another replica. A stopping node must not confirm writes that it no
    /// longer applies, but its peers may still need its rows.
    fn answers(&self, message: &[u8]) -> bool {
        self.is_started.load(Ordering::SeqCst)
            && (!self.is_stopping.load(Ordering::SeqCst) || Repair::is_request(message))
    }
}

impl GroupController {
    /// Replicates this node's eventual tables, following membership and partition changes, until the node
    /// stops. After a restart, it continues with the same replicas.
    pub(crate) async fn replicate_eventual(self, main: Arc<RaftReplica>) {
        let Some(replicas) = self.eventual.get() else { return };
        let mut status = main.status();
        let turn = Arc::new(replicas.turn.clone().lock_owned().await);
        if !replicas.is_started.load(Ordering::SeqCst) {
            drop(timeout(CLUSTER_TIME_TIMEOUT, main.read()).await);
            replicas.everywhere.begin_time(main.time_ms().0);
        }
        let route =
            Route { peers: self.peers.clone(), replicas: self.eventual.clone(), partition: None, turn };
        let mut replication = Replication::new(route.clone(), replicas.everywhere.clone());
        let remote =
            |member: Member| Remote { id: member.number.0, node: NodeId(member.node), name: member.name };
        let follow_members = async {
            loop {
                let members = status.borrow_and_update().members.clone().into_iter();
                replication.set_remotes(
                    members.filter(|of| of.number != MemberId(replicas.member)).map(remote).collect(),
                );
                replicas.is_started.store(true, Ordering::SeqCst);
                tokio::select! {
                    biased;
                    () = replication.monitor() => {}
                    changed = status.changed() => if changed.is_err() {
                        return;
                    },
                }
            }
        };
        tokio::join!(follow_members, self.keep_eventual_partitions(&main, &route));
    }

    /// Waits until the tasks that [`Self::replicate_eventual`] has spawned have ended. Call it after that task has.
    pub(crate) async fn eventual_stopped(&self) {
        if let Some(replicas) = self.eventual.get() {
            drop(replicas.turn.lock().await);
        }
    }

    /// Whether a node can confirm writes: it is reachable and not stopping.
    fn can_confirm(&self, node: NodeId) -> bool {
        self.peers.may(node, Duty::Votes)
    }

    /// Waits until the other nodes, including any that have just started and not yet replied, have this
    /// node's last writes. Called during shutdown, after the clients have disconnected. Returns whether no row is
    /// lost with this node.
    pub(crate) async fn flush_eventual(&self) -> bool {
        let Some(replicas) = self.eventual.get() else { return false };
        replicas.is_stopping.store(true, Ordering::SeqCst);
        // An embedding program may still hold table handles.
        replicas.everywhere.stop_writes();
        let partitions = replicas.partitions.lock().clone();
        // From now on forwarded requests are refused, and their senders retry on another node.
        for LocalPartition { replica, .. } in partitions.values() {
            self.catalog.write_directory().remove_group(&(replica.clone() as Arc<dyn Group>));
            replica.refuse_writes();
        }
        let everywhere = &replicas.everywhere;
        let is_awaited = |node: NodeId| self.can_confirm(node);
        let lags_in = |((group, _), own): (&(GroupId, u64), &LocalPartition)| {
            let lagging = own.replica.lagging();
            self.own_and_others(*group).1.iter().any(|of| lagging.contains(&of.id) && is_awaited(of.node))
        };
        let lags_everywhere = || {
            let nodes = everywhere.lagging().into_iter();
            everywhere.is_used()
                && nodes.filter_map(|number| self.peers.members.node_of(MemberId(number))).any(is_awaited)
        };
        let until = Instant::now() + CONFIRM_TIMEOUT;
        while lags_everywhere() || partitions.iter().any(lags_in) {
            if Instant::now() >= until {
                tracing::warn!(
                    "stopping before all other nodes have confirmed this node's last writes to eventual \
                     tables"
                );
                break;
            }
            sleep(PAUSE / 20).await;
        }
        if !everywhere.lagging().is_empty() || !replicas.is_started.load(Ordering::SeqCst) {
            // After a failed leave, the members may have removed this node without its noticing.
            let members = self.copies.members();
            drop(timeout(CONFIRM_TIMEOUT, hand_over_after_removal(&self.peers, replicas, &members)).await);
        }
        // A stopped node loads all rows at its next start, so only running nodes must have confirmed the writes.
        let is_exempt = |node: NodeId| self.peers.is_stopping(node) || self.peers.is_going(node);
        let is_confirmed = |((group, _), own): (&(GroupId, u64), &LocalPartition)| {
            let lagging = own.replica.lagging();
            self.own_and_others(*group).1.iter().all(|of| !lagging.contains(&of.id) || is_exempt(of.node))
        };
        let mut lagging = everywhere
            .lagging()
            .into_iter()
            .filter_map(|number| self.peers.members.node_of(MemberId(number)));
        (!everywhere.is_used() || lagging.all(is_exempt))
            && partitions.iter().all(is_confirmed)
            && replicas.handing_over() == 0
            && self.sole_eventual_replicas().await.is_empty()
    }

    /// Waits until this node has the rows of all running members whose clocks are not too far ahead.
    pub(crate) async fn eventual_caught_up(&self) {
        let Some(replicas) = self.eventual.get() else { return };
        let (everywhere, until) = (&replicas.everywhere, Instant::now() + CATCH_UP_WITHIN);
        let is_source =
            |number: &u64| self.peers.is_connected(MemberId(*number)) && !everywhere.rejects_rows_of(*number);
        let lacks_rows = || {
            let has_copy =
                self.peers.members.all().into_keys().any(|number| everywhere.has_loaded_from(number.0));
            everywhere.is_used()
                && everywhere.incomplete().iter().any(is_source)
                && (!has_copy || Instant::now() < until)
        };
        while !replicas.is_started.load(Ordering::SeqCst)
            || lacks_rows()
            || self.is_loading_partitions(replicas)
            || self.has_source_to_load(replicas).await
        {
            sleep(PAUSE / 4).await;
        }
    }
}

/// Handles another node's message about the unpartitioned eventual tables.
pub(crate) async fn answer(
    peers: &Peers,
    replicas: Option<&EventualReplicas>,
    from: NodeId,
    message: Vec<u8>,
) -> Reply {
    let replicas = replicas.filter(|replicas| replicas.answers(&message));
    // A node that has left has no member ID, so its hand-over uses 0, which no member has.
    let number =
        peers.members.number_of(from).or_else(|| HandOver::is_message(&message).then_some(MemberId::NONE));
    match number.zip(replicas) {
        Some((number, replicas)) => {
            let replica = replicas.everywhere.clone();
            reply_blocking(move || replica.answer(number.0, &message)).await
        }
        None => Reply::Later("the node is still starting".to_owned()),
    }
}

/// Computes a replica's reply on a blocking thread, because it may require a full scan.
async fn reply_blocking(answer: impl FnOnce() -> Vec<u8> + Send + 'static) -> Reply {
    match spawn_blocking(answer).await {
        Ok(answer) => Reply::Ran(answer),
        Err(stopped) => Reply::Refused(stopped.to_string()),
    }
}
