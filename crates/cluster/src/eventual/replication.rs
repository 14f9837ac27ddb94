//! Sends an eventual replica's writes to its peers and fetches the rows that it lacks.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use mnemon_eventual::{BatchOutcome, EventualReplica};
use mnemon_links::NodeId;
use mnemon_platform::spawn_blocking;
use mnemon_store::GroupId;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{PAUSE, SharedReplicas};
use crate::network::peers::Peers;
use crate::network::wire::{PartitionRequest, Reply, Request, decode, encode};
use crate::supervision::propagate_panic;

const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// How often replicas exchange their progress while one of them is waiting for it.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of full anti-entropy, which runs even when no rows are known to be missing.
const COMPARE_EVERY: Duration = Duration::from_secs(600);
/// Interval of the ticks at which busy partitions send their batches. A node has many partitions with few
/// writes each, so without the delay most messages would carry a single write. All partitions use the same
/// ticks, so that their messages share a write to the socket.
const TICK_MS: u64 = 20;

/// A replica on another node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Remote {
    pub(super) id: u64,
    pub(super) node: NodeId,
    pub(super) name: String,
}

/// Routes messages from one replica to its peers.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) peers: Arc<Peers>,
    pub(super) replicas: SharedReplicas,
    /// The partition's group and this replica's ID, or `None` for the unpartitioned tables.
    pub(super) partition: Option<(GroupId, u64)>,
    /// Delays a restart of replication until this route's tasks have ended, so that no peer has two senders.
    pub(super) turn: Arc<OwnedMutexGuard<()>>,
}

impl Route {
    /// Sends a message and returns the reply, or `None` if there was none.
    pub(super) async fn ask(&self, to: &Remote, message: Vec<u8>) -> Option<Vec<u8>> {
        let request = match self.partition {
            Some((group, from)) => {
                Request::Partition(PartitionRequest::Message { group, from, to: to.id, message })
            }
            None => Request::Eventual(message),
        };
        match decode(&self.peers.links().call(to.node, encode(&request), ANSWER_WITHIN).await.ok()?) {
            Some(Reply::Ran(answer)) => Some(answer),
            _ => None,
        }
    }

    /// Records that a peer has rejected writes whose timestamps are this far in the future.
    pub(super) fn record_ahead(&self, by_ms: u64) {
        if let Some(replicas) = self.replicas.get() {
            *replicas.refused.lock() = Some((Instant::now(), by_ms));
        }
    }
}

/// The replication tasks of one replica. Dropping it aborts them.
pub(super) struct Replication {
    route: Route,
    replica: Arc<EventualReplica>,
    remotes: watch::Sender<Vec<Remote>>,
    tasks: JoinSet<()>,
    senders: HashMap<Remote, AbortHandle>,
}

impl Replication {
    pub(super) fn new(route: Route, replica: Arc<EventualReplica>) -> Self {
        let (remotes, mut tasks) = (watch::Sender::default(), JoinSet::new());
        tasks.spawn(maintain(route.clone(), replica.clone(), remotes.subscribe()));
        Self { route, replica, remotes, tasks, senders: HashMap::new() }
    }

    /// Never returns. Poll it to propagate the panics of the tasks.
    pub(super) async fn monitor(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            propagate_panic(ended);
        }
        std::future::pending().await
    }

    /// Replaces the set of peer replicas.
    pub(super) fn set_remotes(&mut self, remotes: Vec<Remote>) {
        // `self.remotes` is empty after a restart, while the replica may still have peers.
        if !remotes.is_empty() && *self.remotes.borrow() == remotes {
            return;
        }
        for (gone, task) in self.senders.extract_if(|remote, _| !remotes.contains(remote)) {
            task.abort();
            // A new node with the same name inherits the ID and must not wait for the old node's reply.
            self.replica.mark_unanswered(gone.id);
        }
        self.replica.set_peers(remotes.iter().map(|remote| (remote.id, remote.name.clone())).collect());
        for remote in &remotes {
            let start =
                || self.tasks.spawn(send_writes(self.route.clone(), self.replica.clone(), remote.clone()));
            self.senders.entry(remote.clone()).or_insert_with(start);
        }
        if *self.remotes.borrow() != remotes {
            self.remotes.send_replace(remotes);
        }
    }
}

/// Waits for the next tick that this node's partitions share.
async fn next_tick(route: &Route) {
    let now = Instant::now();
    let first = route.replicas.get().map_or(now, |replicas| *replicas.first_tick.get_or_init(|| now));
    let ticks = now.saturating_duration_since(first).as_millis() as u64 / TICK_MS + 1;
    sleep_until(first + Duration::from_millis(ticks * TICK_MS)).await;
}

/// The next message for a peer, if any. A partition's batches are usually small enough to build in this task.
async fn next_message(
    route: &Route,
    replica: &Arc<EventualReplica>,
    to: u64,
    is_due: bool,
) -> Option<Vec<u8>> {
    if route.partition.is_some()
        && let Ok(message) = replica.try_next_message_for(to, is_due)
    {
        return message;
    }
    let (replica, turn) = (replica.clone(), route.turn.clone());
    let message = spawn_blocking(move || {
        // Aborting the sender does not stop this thread.
        let _turn = turn;
        replica.next_message_for(to, is_due)
    });
    propagate_panic(message.await).flatten()
}

/// Sends local writes to one peer. Runs until aborted.
async fn send_writes(route: Route, replica: Arc<EventualReplica>, to: Remote) {
    // An earlier sender may have been aborted while it waited for a reply.
    replica.abandon_batch(to.id);
    let mut last_sent_at = Instant::now();
    loop {
        let news = replica.writes_notified();
        tokio::pin!(news);
        news.as_mut().enable();
        if !replica.is_used() {
            news.await;
            continue;
        }
        if !route.peers.can_reach(to.node) {
            sleep(PAUSE).await;
            continue;
        }
        let is_due = last_sent_at.elapsed() >= PROGRESS_INTERVAL;
        let Some(message) = next_message(&route, &replica, to.id, is_due).await else {
            drop(timeout(PROGRESS_INTERVAL, news).await);
            continue;
        };
        last_sent_at = Instant::now();
        let answer = replica.exchange(message, |request| route.ask(&to, request)).await;
        match answer.map(|answer| replica.process_reply(to.id, &answer)) {
            Some(BatchOutcome::Taken) if route.partition.is_some() => next_tick(&route).await,
            Some(BatchOutcome::Taken) => {}
            Some(BatchOutcome::Ahead(by_ms)) => {
                route.record_ahead(by_ms);
                sleep(PROGRESS_INTERVAL).await;
            }
            _ => {
                replica.mark_unanswered(to.id);
                sleep(PAUSE).await;
            }
        }
    }
}

/// Fetches missing rows, and purges tombstones that all replicas have seen.
async fn maintain(route: Route, replica: Arc<EventualReplica>, mut remotes: watch::Receiver<Vec<Remote>>) {
    let (mut forgot_at, mut compared_at) = (Instant::now(), Instant::now());
    loop {
        let is_complete = route.partition.is_some() && replica.incomplete().is_empty();
        if let Ok(Err(_)) =
            timeout(if is_complete { PROGRESS_INTERVAL } else { PAUSE }, remotes.changed()).await
        {
            return;
        }
        if !replica.is_used() {
            continue;
        }
        if compared_at.elapsed() >= COMPARE_EVERY {
            compared_at = Instant::now();
            replica.compare_with_all();
        }
        let (incomplete, all) = (replica.incomplete(), remotes.borrow().clone());
        for from in all.iter().filter(|of| incomplete.contains(&of.id) && route.peers.can_reach(of.node)) {
            repair(&route, &replica, from).await;
        }
        if forgot_at.elapsed() >= PROGRESS_INTERVAL {
            forgot_at = Instant::now();
            let replica = replica.clone();
            propagate_panic(spawn_blocking(move || replica.forget()).await);
        }
    }
}

/// Runs anti-entropy: fetches the rows that `from` has and this replica lacks.
async fn repair(route: &Route, replica: &Arc<EventualReplica>, from: &Remote) {
    let mut repair = replica.repair_from(from.id);
    while let Some(request) = repair.request() {
        let Some(answer) = replica.exchange(request, |request| route.ask(from, request)).await else {
            return;
        };
        let replica = replica.clone();
        let taken = spawn_blocking(move || {
            let is_fine = repair.take(&replica, &answer);
            (repair, is_fine)
        });
        match propagate_panic(taken.await) {
            Some((next, true)) => repair = next,
            _ => return,
        }
    }
}
