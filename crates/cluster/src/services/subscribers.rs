//! Relays published messages, and replicates each node's subscriber counts, so that `PUBLISH` and `PUBSUB` can
//! report totals without a request.
//!
//! One task per receiving node sends numbered reports, one at a time. Report 0 replaces all counts of the
//! sender, and each later one holds the counts that have changed. A receiver rejects a report that does not
//! follow the last one it has. After a rejection or any other failure, the sender starts again at 0.
//!
//! A node with subscribers reports at least every [`REFRESH_INTERVAL`]. Its counts are removed when it is found
//! to have stopped, or after [`EXPIRE_AFTER`] without a report. A node without subscribers sends nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use mnemon_channels::{Audience as _, Channels, Kind, Relay};
use mnemon_links::{BoxFuture, Class, NodeId, Reachability};
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use tokio::sync::{Notify, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout};

use crate::cluster::CHECK_INTERVAL;
use crate::network::peers::Peers;
use crate::network::wire::{PUBLISHED, Reply, Report, Request, decode, encode};
use crate::supervision::propagate_panic;

const REFRESH_INTERVAL: Duration = Duration::from_millis(500);
const EXPIRE_AFTER: Duration = Duration::from_secs(3);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long a client's confirmation waits for a node that is connected but does not reply.
const CONFIRM_WITHIN: Duration = Duration::from_millis(250);

/// Longer names are not reported. With [`REPORT_NAMES`], this keeps a report below the size limit of links.
const MAX_NAME_BYTES: usize = 64 << 10;
/// Maximum number of names in one report.
const REPORT_NAMES: usize = 512;
const BACKLOG_BYTES: usize = 4 << 20;

/// A channel or pattern.
type Topic = (Kind, Arc<[u8]>);

/// A pub/sub message from a client.
#[derive(Serialize, Deserialize)]
struct Published<'a> {
    is_shard: bool,
    #[serde(with = "serde_bytes")]
    channel: &'a [u8],
    #[serde(with = "serde_bytes")]
    text: &'a [u8],
}

/// Work for the task that reports to one node.
#[derive(Default)]
struct Backlog {
    changed: BTreeSet<Topic>,
    /// The bytes of all changes. Above [`BACKLOG_BYTES`], they are discarded and all counts are sent instead.
    bytes: usize,
    /// Dropped once the changes have been sent, or that has failed.
    confirmations: Vec<oneshot::Sender<()>>,
}

/// The queue of a task that reports to one node.
#[derive(Default)]
struct Reporter {
    backlog: Mutex<Backlog>,
    filled: Notify,
}

impl Backlog {
    fn add(&mut self, topic: Topic) {
        self.bytes += size_of::<Topic>() + topic.1.len();
        if self.has_overflowed() {
            self.changed.clear();
        } else {
            self.changed.insert(topic);
        }
    }

    fn has_overflowed(&self) -> bool {
        self.bytes > BACKLOG_BYTES
    }
}

/// The state of the exchange with each other node.
#[derive(Default)]
struct Subscribers {
    reporters: RwLock<BTreeMap<NodeId, Arc<Reporter>>>,
    /// The number and arrival time of each node's last report. Locked while the remote counts change.
    received: Mutex<BTreeMap<NodeId, (u64, Instant)>>,
}

impl Subscribers {
    /// Schedules a report of the current number of subscribers to `name`.
    pub(crate) fn changed(&self, kind: Kind, name: &[u8]) {
        let name: Arc<[u8]> = name.into();
        for reporter in self.reporters.read().values() {
            reporter.backlog.lock().add((kind, name.clone()));
            reporter.filled.notify_one();
        }
    }

    /// Waits until the reachable nodes have all earlier changes, for at most [`CONFIRM_WITHIN`].
    pub(crate) fn reported(&self) -> BoxFuture<'static, ()> {
        let mut confirmations = Vec::new();
        for reporter in self.reporters.read().values() {
            let (sender, confirmation) = oneshot::channel();
            reporter.backlog.lock().confirmations.push(sender);
            reporter.filled.notify_one();
            confirmations.push(confirmation);
        }
        Box::pin(async move {
            let all = async {
                for confirmation in confirmations {
                    let _ = confirmation.await;
                }
            };
            let _ = timeout(CONFIRM_WITHIN, all).await;
        })
    }

    /// Applies a report. Returns `false` if an earlier report is missing.
    fn accept(&self, channels: &Channels, from: NodeId, report: &Report) -> bool {
        let mut received = self.received.lock();
        if report.number.checked_sub(1).is_some_and(|n| received.get(&from).is_none_or(|last| last.0 != n)) {
            return false;
        }
        received.insert(from, (report.number, Instant::now()));
        let counts = report.counts.iter().filter_map(|(kind, name, count)| {
            Some((*Kind::ALL.get(usize::from(*kind))?, name.as_slice(), *count))
        });
        channels.remote().update(from.0, report.number == 0, counts);
        true
    }

    /// Removes the counts of nodes that have stopped or no longer report.
    fn expire(&self, channels: &Channels, is_stopped: impl Fn(NodeId) -> bool) {
        self.received.lock().retain(|node, (_, arrived)| {
            let is_current = arrived.elapsed() < EXPIRE_AFTER && !is_stopped(*node);
            if !is_current {
                channels.remote().forget(node.0);
            }
            is_current
        });
    }
}

/// Relays pub/sub messages between this node and its peers.
pub(crate) struct PubSub {
    peers: Arc<Peers>,
    pub(crate) channels: OnceLock<Arc<Channels>>,
    subscribers: Subscribers,
}

impl PubSub {
    pub(super) fn new(peers: &Arc<Peers>) -> Self {
        Self { peers: peers.clone(), channels: OnceLock::new(), subscribers: Subscribers::default() }
    }

    /// Sends what a client has published to the subscribers of the other nodes.
    fn send_published(&self, is_shard: bool, channel: &[u8], text: &[u8]) {
        let nodes = self.peers.members.all();
        if nodes.is_empty() {
            return;
        }
        let mut message = encode(&Published { is_shard, channel, text });
        message.push(PUBLISHED);
        for node in nodes.values() {
            // Subscribers on an unreachable node miss the message, like disconnected Redis subscribers.
            self.peers.links().send(*node, Class::Bulk, message.clone());
        }
    }

    /// Delivers what a client of another node has published.
    pub(super) fn deliver(&self, message: &[u8]) {
        if let Some((channels, Published { is_shard, channel, text })) =
            self.channels.get().zip(decode(message))
        {
            channels.deliver(if is_shard { Kind::Shard } else { Kind::Channel }, channel, text);
        }
    }
}

impl Relay for PubSub {
    fn publish(&self, is_shard: bool, channel: &[u8], text: &[u8]) {
        self.send_published(is_shard, channel, text);
    }

    fn subscribers_changed(&self, kind: Kind, name: &[u8]) {
        self.subscribers.changed(kind, name);
    }

    fn subscribers_reported(&self) -> BoxFuture<'static, ()> {
        self.subscribers.reported()
    }
}

/// Handles a report from another node.
pub(crate) fn receive(relay: &PubSub, from: NodeId, report: &Report) -> Reply {
    match relay.channels.get().cloned().filter(|_| relay.peers.members.number_of(from).is_some()) {
        Some(channels) if relay.subscribers.accept(&channels, from, report) => Reply::Taken,
        Some(_) => Reply::Refused("an earlier report of subscriber counts is missing".to_owned()),
        None => Reply::Later("the node is still starting, or the sender is not a member".to_owned()),
    }
}

/// Runs one reporting task per member, and expires received counts, until the node stops.
pub(crate) async fn exchange(weak: Weak<PubSub>) {
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<NodeId, AbortHandle>::new());
    while let Some(relay) = weak.upgrade() {
        let members: BTreeSet<NodeId> = relay.peers.members.all().into_values().collect();
        running.extract_if(.., |node, _| !members.contains(node)).for_each(|(_, task)| task.abort());
        relay.subscribers.reporters.write().retain(|node, _| members.contains(node));
        for node in members {
            running.entry(node).or_insert_with(|| {
                let reporter = Arc::<Reporter>::default();
                relay.subscribers.reporters.write().insert(node, reporter.clone());
                tasks.spawn(report_to(weak.clone(), node, reporter))
            });
        }
        while let Some(ended) = tasks.try_join_next() {
            propagate_panic(ended);
        }
        if let Some(channels) = relay.channels.get().cloned() {
            let is_stopped = |node| relay.peers.links().reachability_of(node) == Some(Reachability::Stopped);
            relay.subscribers.expire(&channels, is_stopped);
        }
        drop(relay);
        mnemon_platform::next_round(CHECK_INTERVAL).await;
    }
}

/// Reports to one node.
async fn report_to(weak: Weak<PubSub>, node: NodeId, reporter: Arc<Reporter>) {
    let mut number = 0;
    loop {
        let Some(relay) = weak.upgrade() else { return };
        let Some(channels) = relay.channels.get().cloned() else { return };
        let backlog = std::mem::take(&mut *reporter.backlog.lock());
        let has_subscribers = !channels.is_empty();
        if has_subscribers || backlog.bytes > 0 {
            let receiver = Receiver { peers: &relay.peers, channels: &channels, node };
            number =
                receiver.update(if backlog.has_overflowed() { 0 } else { number }, backlog.changed).await;
        }
        drop((backlog.confirmations, channels, relay));
        if has_subscribers {
            drop(timeout(REFRESH_INTERVAL, reporter.filled.notified()).await);
        } else {
            reporter.filled.notified().await;
        }
    }
}

/// A node that receives this node's counts.
struct Receiver<'p> {
    peers: &'p Peers,
    channels: &'p Channels,
    node: NodeId,
}

impl Receiver<'_> {
    /// Brings the node up to date, starting with report `number`. Returns the number of the next report.
    async fn update(&self, number: u64, changed: BTreeSet<Topic>) -> u64 {
        if !self.peers.can_reach(self.node) {
            return 0;
        }
        if number > 0
            && let Some(next) = self.send(number, changed.into_iter().collect()).await
        {
            return next;
        }
        let mut all: Vec<Topic> = Vec::new();
        for kind in Kind::ALL {
            all.extend(self.channels.names(kind, None).into_iter().map(|name| (kind, Arc::from(name))));
        }
        self.send(0, all).await.unwrap_or(0)
    }

    /// Sends the current counts of `topics` in one or more reports. Returns the number of the next report, or
    /// `None` after a failure.
    async fn send(&self, mut number: u64, mut topics: Vec<Topic>) -> Option<u64> {
        topics.retain(|(_, name)| name.len() <= MAX_NAME_BYTES);
        loop {
            let mut counts = Vec::new();
            for (kind, name) in topics.split_off(topics.len().saturating_sub(REPORT_NAMES)) {
                let count = self.channels.listeners(kind, &name);
                counts.push((kind as u8, ByteBuf::from(name.to_vec()), count));
            }
            let request = encode(&Request::Subscribers(Report { number, counts }));
            let reply = self.peers.links().call(self.node, request, ANSWER_WITHIN).await.ok()?;
            if !matches!(decode(&reply), Some(Reply::Taken)) {
                return None;
            }
            number += 1;
            if topics.is_empty() {
                return Some(number);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_testkit::formats::pin_postcard;

    use super::*;
    use crate::network::introductions::INTRODUCTION;
    use crate::network::sightings::GOSSIP_MESSAGE;
    use crate::network::wire::{CONSENSUS, PROCESSES};
    use crate::services::read_hints::READ_HINTS;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Published<'_>>("published");
        assert_eq!(
            [CONSENSUS, PUBLISHED, PROCESSES, GOSSIP_MESSAGE, READ_HINTS, INTRODUCTION],
            [1, 2, 3, 4, 5, 6]
        );
    }

    const NODE: NodeId = NodeId(2);

    #[tokio::test(start_paused = true)]
    async fn counts_follow_consecutive_reports_and_expire() {
        let channels = Channels::default();
        let subscribers = Subscribers::default();
        let accept = |number, name: &str| {
            let counts = vec![(Kind::Channel as u8, ByteBuf::from(name.as_bytes().to_vec()), 1)];
            subscribers.accept(&channels, NODE, &Report { number, counts })
        };
        let count = |name: &str| channels.remote().listeners(Kind::Channel, name.as_bytes());

        assert!(!accept(1, "a"), "this node has restarted");
        assert!(accept(0, "a") && accept(1, "b") && !accept(3, "c"));
        assert_eq!(["a", "b", "c"].map(count), [1, 1, 0]);
        assert!(accept(0, "c"), "the sender has restarted");
        subscribers.expire(&channels, |_| false);
        assert_eq!(["a", "b", "c"].map(count), [0, 0, 1]);

        tokio::time::advance(EXPIRE_AFTER).await;
        subscribers.expire(&channels, |_| false);
        assert_eq!(count("c"), 0);
        assert!(!accept(1, "c") && accept(0, "c"));
        subscribers.expire(&channels, |node| node == NODE);
        assert_eq!(count("c"), 0);
    }

    #[test]
    fn the_changes_that_wait_for_a_silent_node_are_bounded_in_bytes() {
        let mut backlog = Backlog::default();
        for byte in 0..100 {
            backlog.add((Kind::Channel, vec![byte; MAX_NAME_BYTES].into()));
            assert!(backlog.changed.len() * MAX_NAME_BYTES <= BACKLOG_BYTES);
        }
        assert!(backlog.has_overflowed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_waits_a_limited_time_for_a_silent_node() {
        let (subscribers, began) = (Subscribers::default(), Instant::now());
        let reporter = Arc::<Reporter>::default();
        subscribers.reporters.write().insert(NODE, reporter.clone());
        let reported = subscribers.reported();
        reporter.backlog.lock().confirmations.clear();
        reported.await;
        assert_eq!(began.elapsed(), Duration::ZERO);
        subscribers.reported().await;
        assert!((CONFIRM_WITHIN..REFRESH_INTERVAL).contains(&began.elapsed()));
    }
}
