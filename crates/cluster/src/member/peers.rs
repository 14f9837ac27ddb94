//! Tracks the reachability of the other nodes and relays pub/sub messages to them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use mnemon_channels::{Audience as _, Channels, Kind};
use mnemon_control::FormatLevel;
use mnemon_derive::ThreadSafe;
use mnemon_distribution::{Cluster as Processes, DownReason};
#[cfg(feature = "http")]
use mnemon_http::MonitoredNode;
use mnemon_links::{Class, Links, NodeId, Peer, Reachability};
use mnemon_replica::Member;
#[cfg(feature = "resp")]
use mnemon_resp::Host;
use mnemon_table::Catalog;
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

use super::addresses::lacks_ip;
#[cfg(feature = "resp")]
use super::client_ports::ClientPorts;
use super::copies::Copies;
use super::departures::Departures;
use super::discovering::Beacon;
use super::eventual::EventualReplicas;
use super::group_links::{MAIN, MemberMap};
use super::introductions::{INTRODUCTION, Introductions};
use super::read_hints::{READ_HINTS, receive_read_hints};
use super::service::{decode, encode};
use super::sightings::{FailureDetector, GOSSIP_MESSAGE, NodeLiveness};
use super::statistics::Traffic;
use super::stopping::FORWARDED_MAX;
use super::subscribers::Subscribers;

/// The last byte of a message gives its type: a Raft message (preceded by the group number), [`Published`],
/// a process message, gossip or read hints.
pub(super) const CONSENSUS: u8 = 1;
const PUBLISHED: u8 = 2;
/// The type byte of a message between processes.
pub(super) const PROCESSES: u8 = 3;

/// Startup grace period for a node that has never connected.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

/// How long a stopping node may still appear connected after the first of its connections has closed.
const CLOSES_WITHIN: Duration = Duration::from_millis(200);

/// A pub/sub message from a client.
#[derive(Serialize, Deserialize)]
struct Published<'a> {
    is_shard: bool,
    #[serde(with = "serde_bytes")]
    channel: &'a [u8],
    #[serde(with = "serde_bytes")]
    text: &'a [u8],
}

/// A member that cannot be reached.
#[derive(Clone, Copy, Debug)]
pub(super) struct Absence {
    pub(super) since: Instant,
    /// `None` until an attempt to connect has failed.
    pub(super) reason: Option<DownReason>,
    /// Whether it has been connected at any time since this node started.
    pub(super) was_connected: bool,
    /// Whether it has announced its shutdown, so that its memory is certainly lost.
    pub(super) has_shut_down: bool,
}

impl Absence {
    /// Whether the node does not respond. It may still be running.
    pub(super) fn is_silent(&self) -> bool {
        self.reason == Some(DownReason::Silent)
    }

    /// Whether the node refuses connections and has none to this node. It has probably stopped.
    pub(super) fn is_stopped(&self) -> bool {
        self.reason == Some(DownReason::Stopped)
    }
}

/// The other nodes.
#[derive(ThreadSafe)]
pub(crate) struct Peers {
    /// The highest format level that this node announces.
    pub(super) highest_level: FormatLevel,
    links: Links,
    own: NodeId,
    /// Replaces `own` if the node has given up its membership at startup.
    renewed: OnceLock<NodeId>,
    /// Multicast discovery. `None` if the node has no secret.
    pub(super) beacon: Option<Beacon>,
    /// The members of the main group.
    pub(super) members: Arc<MemberMap>,
    pub(super) introductions: Introductions,
    /// Members to which there is no connection.
    absent: RwLock<HashMap<NodeId, Absence>>,
    /// Nodes that have been connected since startup.
    met: Mutex<BTreeSet<NodeId>>,
    /// The absent nodes that had announced their shutdown, with the time at which their first connection closed.
    shut_down: Mutex<BTreeMap<NodeId, Instant>>,
    runtime: Handle,
    /// Whether this node has caught up since startup. Until then it admits no new members.
    pub(super) has_joined: AtomicBool,
    /// Whether this node is a cluster member, even if its main replica is not open yet.
    pub(super) has_cluster: AtomicBool,
    pub(super) channels: OnceLock<Arc<Channels>>,
    /// The RESP host, which runs forwarded commands.
    #[cfg(feature = "resp")]
    pub(super) clients: OnceLock<Weak<Host>>,
    /// The local processes that other nodes can call.
    processes: OnceLock<Processes>,
    /// Nodes that have announced that they are leaving without a job.
    pub(super) leaving: Departures,
    /// Nodes that have asked to be relieved of their partitions.
    pub(super) overloaded: Departures,
    pub(super) traffic: Traffic,
    /// A leave holds a receiver from its last check of this node's tables until it ends. Meanwhile, no table may
    /// enter a group that is only on this node.
    pub(super) own_removal: watch::Sender<()>,
    /// Each request forwarded by another node holds one permit while it runs.
    pub(super) forwarded: Semaphore,
    pub(super) stopping: Departures,
    /// The stopping nodes that are about to close their replicas.
    pub(super) closing: Departures,
    /// The nodes whose disks have stalled, now or in the last few seconds.
    pub(super) stalled: Departures<6>,
    #[cfg(feature = "resp")]
    pub(super) client_ports: ClientPorts,
    pub(super) subscribers: Subscribers,
    /// Gossiped states of the nodes to which this node has no connection.
    pub(super) sightings: FailureDetector,
    /// Set when this node is a member.
    pub(super) eventual: OnceLock<EventualReplicas>,
    /// Serves other nodes' metrics requests and receives their alarms.
    #[cfg(feature = "http")]
    pub(super) monitored: OnceLock<Weak<dyn MonitoredNode>>,
    /// The start commands reported by the other nodes.
    pub(super) starts: Mutex<HashMap<NodeId, String>>,
    /// The digest of each node's users, including this node's. `None` for a node without users to compare.
    pub(super) user_digests: Mutex<HashMap<NodeId, Option<String>>>,
}

impl Peers {
    /// Must be called inside a tokio runtime.
    pub(super) fn new(links: Links, own: NodeId, beacon: Option<Beacon>) -> Self {
        Self {
            highest_level: FormatLevel::NEWEST,
            links,
            own,
            renewed: OnceLock::new(),
            beacon,
            members: Arc::default(),
            introductions: Introductions::default(),
            absent: RwLock::default(),
            met: Mutex::default(),
            shut_down: Mutex::default(),
            runtime: Handle::current(),
            has_joined: AtomicBool::new(false),
            has_cluster: AtomicBool::new(false),
            channels: OnceLock::new(),
            #[cfg(feature = "resp")]
            clients: OnceLock::new(),
            processes: OnceLock::new(),
            leaving: Departures::default(),
            overloaded: Departures::default(),
            traffic: Traffic::default(),
            own_removal: watch::channel(()).0,
            forwarded: Semaphore::new(FORWARDED_MAX as usize),
            stopping: Departures::default(),
            closing: Departures::default(),
            stalled: Departures::default(),
            #[cfg(feature = "resp")]
            client_ports: ClientPorts::default(),
            subscribers: Subscribers::default(),
            sightings: FailureDetector::default(),
            eventual: OnceLock::new(),
            #[cfg(feature = "http")]
            monitored: OnceLock::new(),
            starts: Mutex::default(),
            user_digests: Mutex::default(),
        }
    }

    pub(super) fn with_highest_level(self, highest_level: FormatLevel) -> Self {
        self.links().set_levels(FormatLevel::OLDEST.0, highest_level.0);
        Self { highest_level, ..self }
    }

    pub(super) fn links(&self) -> &Links {
        &self.links
    }

    pub(super) fn own(&self) -> NodeId {
        self.renewed.get().copied().unwrap_or(self.own)
    }

    /// Changes this node's ID. This is possible once, before the main group's replica starts.
    pub(super) fn renew(&self, node: NodeId) {
        self.links.change_node(*self.renewed.get_or_init(|| node));
    }

    /// Must be called from a thread outside the runtime.
    pub(super) fn block_on<F: Future>(&self, future: F) -> F::Output {
        mnemon_platform::block_on(&self.runtime, future)
    }

    /// Whether `node` is this node, is connected, or is believed to be reachable on demand.
    pub(super) fn can_reach(&self, node: NodeId) -> bool {
        node == self.own()
            || match self.links.reachability_of(node) {
                Some(Reachability::Connected) => true,
                Some(Reachability::Unused) => self.sightings.of(node) == NodeLiveness::Present,
                Some(Reachability::Connecting | Reachability::Stopped | Reachability::Silent) | None => false,
            }
    }

    /// Whether a node can be reached, and its disk has not stalled.
    pub(super) fn is_working(&self, node: NodeId) -> bool {
        self.can_reach(node) && !self.stalled.has(node)
    }

    /// Whether work should go to other nodes if possible.
    pub(super) fn is_avoided(&self, node: NodeId) -> bool {
        self.stopping.has(node) || self.stalled.has(node) || self.shut_down.lock().contains_key(&node)
    }

    /// Whether a node is known to have stopped, or to be closing its replicas.
    pub(super) fn is_going(&self, node: NodeId) -> bool {
        let has_stopped =
            self.absence(node).is_some_and(|of| of.is_stopped()) || self.shut_down.lock().contains_key(&node);
        self.closing.has(node) || has_stopped && !self.can_reach(node)
    }

    /// Lets the processes of this node and of the others call each other.
    pub(super) fn connect_processes(&self, processes: Processes) {
        let _ = self.processes.set(processes);
    }

    pub(super) fn processes(&self) -> Option<&Processes> {
        self.processes.get()
    }

    /// Dispatches a message. Only an introduction is accepted from a node that is not a known member.
    pub(super) fn receive(
        &self,
        copies: &Copies,
        catalog: &Weak<Catalog>,
        from: &Peer,
        mut message: Vec<u8>,
    ) {
        let is_member = self.members.number_of(from.node).is_some();
        match message.pop() {
            Some(INTRODUCTION) if !is_member => self.receive_introduction(copies, from.node, &message),
            _ if !is_member => {}
            Some(CONSENSUS) => {
                let Some((rest, group)) = message.split_last_chunk() else { return };
                let Some((frame, number)) = rest.split_last_chunk() else { return };
                if let Some(copy) = copies.get(u32::from_le_bytes(*group)) {
                    let number = u64::from_le_bytes(*number);
                    if copy.links.group() == MAIN {
                        self.introductions.record_received(number);
                    }
                    copy.links.numbers().meet(number, from.node);
                    copy.member.receive(number, frame);
                }
            }
            Some(PUBLISHED) => {
                if let Some((channels, Published { is_shard, channel, text })) =
                    self.channels.get().zip(decode(&message))
                {
                    channels.deliver(if is_shard { Kind::Shard } else { Kind::Channel }, channel, text);
                }
            }
            Some(PROCESSES) => {
                if let Some(processes) = self.processes() {
                    processes.receive(&from.name, &message);
                }
            }
            Some(GOSSIP_MESSAGE) => self.receive_gossip(from.node, &message),
            Some(READ_HINTS) => {
                if let Some(catalog) = catalog.upgrade() {
                    receive_read_hints(&catalog, &message);
                }
            }
            // Ignore introductions from known members, and message types of newer versions.
            _ => {}
        }
    }

    /// Updates reachability and keeps connections to `partners` (`None`: all nodes). Call it several times
    /// per second.
    pub(super) fn check_reachability(&self, partners: Option<BTreeSet<NodeId>>) {
        let are_all_connected = partners.is_none();
        self.links.keep(partners);
        let (mut news, mut reached) = (Vec::new(), Vec::new());
        let reachability: HashMap<NodeId, Reachability> = self.links.reachability().into_iter().collect();
        let (mut absent, mut met) = (self.absent.write(), self.met.lock());
        let since = |node: &NodeId| absent.get(node).map_or_else(Instant::now, |known| known.since);
        *absent = self
            .members
            .all()
            .into_values()
            .filter_map(|node| {
                let reachability = match *reachability.get(&node)? {
                    Reachability::Stopped if self.links.hears(node) => Reachability::Silent,
                    other => other,
                };
                let is_missing = matches!(reachability, Reachability::Stopped | Reachability::Silent);
                if is_missing && since(&node).elapsed() >= STARTUP_GRACE {
                    self.sightings.miss(node);
                }
                news.extend(self.sightings.note(node, reachability));
                let reason = match reachability {
                    Reachability::Connected => {
                        if met.insert(node) || absent.contains_key(&node) {
                            reached.push(node);
                        }
                        return None;
                    }
                    Reachability::Connecting => None,
                    Reachability::Silent => Some(DownReason::Silent),
                    Reachability::Stopped => Some(DownReason::Stopped),
                    Reachability::Unused => match self.sightings.of(node) {
                        NodeLiveness::Present => return None,
                        NodeLiveness::Silent => Some(DownReason::Silent),
                        NodeLiveness::Stopped => Some(DownReason::Stopped),
                    },
                };
                let has_shut_down =
                    reason == Some(DownReason::Stopped) && self.shut_down.lock().contains_key(&node);
                Some((
                    node,
                    Absence {
                        since: since(&node),
                        reason,
                        has_shut_down,
                        was_connected: met.contains(&node),
                    },
                ))
            })
            .collect();
        self.shut_down.lock().retain(|node, at| absent.contains_key(node) || at.elapsed() < CLOSES_WITHIN);
        drop((absent, met));
        if !are_all_connected {
            self.broadcast_gossip(&news, &reached);
        }
    }

    /// Records that a connection to a node has closed.
    pub(super) fn note_disconnection(&self, node: NodeId) {
        if self.stopping.has(node) {
            self.shut_down.lock().insert(node, Instant::now());
        }
        self.stopping.remove(node);
        self.closing.remove(node);
        self.stalled.remove(node);
    }

    /// The members that were unreachable at the last check, by main group member ID.
    pub(super) fn absent(&self) -> HashMap<u64, Absence> {
        let absent = self.absent.read();
        let members = self.members.all().into_iter();
        members.filter_map(|(number, node)| Some((number, *absent.get(&node)?))).collect()
    }

    /// The node's absence, if it was unreachable at the last check.
    pub(super) fn absence(&self, node: NodeId) -> Option<Absence> {
        self.absent.read().get(&node).copied()
    }

    /// Whether a member can be reached.
    pub(super) fn is_connected(&self, number: u64) -> bool {
        self.members.node_of(number).is_some_and(|node| self.can_reach(node))
    }

    /// Records the members' addresses and forgets the nodes in `gone`.
    pub(super) fn follow_members<'n>(&self, members: &[Member], gone: impl Iterator<Item = &'n NodeId>) {
        self.introductions.set_members(members);
        self.links
            .set_members(members.iter().map(|of| (NodeId(of.node), of.name.clone(), of.address.clone())));
        for member in members.iter().filter(|member| NodeId(member.node) != self.own()) {
            let node = NodeId(member.node);
            // An address without an IP is valid only on its own machine, so prefer one that is already known.
            if !lacks_ip(&member.address) || self.links.reachability_of(node).is_none() {
                self.links.know(node, &member.address);
            }
        }
        for node in gone {
            self.links.forget(*node);
            self.sightings.forget(*node);
            self.met.lock().remove(node);
            self.starts.lock().remove(node);
            self.user_digests.lock().remove(node);
        }
    }
}

impl Peers {
    /// Sends what a client has published to the subscribers of the other nodes.
    pub(super) fn send_published(&self, is_shard: bool, channel: &[u8], text: &[u8]) {
        let nodes = self.members.all();
        if nodes.is_empty() {
            return;
        }
        let mut message = encode(&Published { is_shard, channel, text });
        message.push(PUBLISHED);
        for node in nodes.values() {
            // Subscribers on an unreachable node miss the message, like disconnected Redis subscribers.
            self.links.send(*node, Class::Bulk, message.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use mnemon_sim::formats::pin_postcard;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        pin_postcard::<Published<'_>>("published");
        assert_eq!(
            [CONSENSUS, PUBLISHED, PROCESSES, GOSSIP_MESSAGE, READ_HINTS, INTRODUCTION],
            [1, 2, 3, 4, 5, 6]
        );
    }
}
