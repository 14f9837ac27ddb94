//! Tracks the reachability of the other nodes.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_derive::ThreadSafe;
use mnemon_distribution::DownReason;
use mnemon_links::{Links, NodeId, Reachability};
use mnemon_replica::{LogExtent, LogMemory, Member, MemberId};
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::addresses::lacks_ip;
use super::discovering::Beacon;
use super::group_links::MemberMap;
use super::introductions::Introductions;
use super::node_state::{Duty, NodeState};
use super::sightings::{FailureDetector, NodeLiveness};
use super::state_exchange::NodeStates;
use super::wire::{Request, encode};
use crate::front_ends::ClientServer;
use crate::health::damage::DamageReports;

/// Startup grace period for a node that has never connected.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

/// A member that cannot be reached.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Absence {
    pub(crate) since: Instant,
    /// `None` until an attempt to connect has failed.
    pub(crate) reason: Option<DownReason>,
    /// Whether it has been connected at any time since this node started.
    pub(crate) was_connected: bool,
    /// Whether it has announced its shutdown, so that its memory is certainly lost.
    pub(crate) has_shut_down: bool,
}

impl Absence {
    /// Whether the node does not respond. It may still be running.
    pub(crate) fn is_silent(&self) -> bool {
        self.reason == Some(DownReason::Silent)
    }

    /// Whether the node refuses connections and has none to this node. It has probably stopped.
    pub(crate) fn is_stopped(&self) -> bool {
        self.reason == Some(DownReason::Stopped)
    }
}

/// The other nodes.
#[derive(ThreadSafe)]
pub(crate) struct Peers {
    /// The highest format level that this node announces.
    pub(crate) highest_level: FormatLevel,
    links: Links,
    own: NodeId,
    /// Replaces `own` if the node has given up its membership at startup.
    renewed: OnceLock<NodeId>,
    /// Multicast discovery. `None` if the node has no secret.
    pub(crate) beacon: Option<Beacon>,
    /// The members of the main group.
    pub(crate) members: Arc<MemberMap>,
    pub(crate) introductions: Introductions,
    /// The memory of the entries that this node's replicas retain for the other nodes.
    pub(crate) log_memory: Arc<LogMemory>,
    /// The server that runs the commands of other nodes.
    pub(crate) clients: OnceLock<Weak<dyn ClientServer>>,
    /// Members to which there is no connection.
    absent: RwLock<HashMap<NodeId, Absence>>,
    /// Nodes that have been connected since startup.
    met: Mutex<BTreeSet<NodeId>>,
    runtime: Handle,
    /// Whether this node has caught up since startup. Until then it admits no new members.
    pub(crate) has_joined: AtomicBool,
    /// Whether this node is a cluster member, even if its main replica is not open yet.
    pub(crate) has_cluster: AtomicBool,
    /// The main group's log as this node found it, until another member has been asked whether it is outdated.
    pub(crate) unconfirmed_log: Mutex<Option<LogExtent>>,
    /// Whether the main group's log has ended with an incomplete record at this start.
    pub(crate) had_torn_log: AtomicBool,
    pub(crate) damage: DamageReports,
    pub(crate) states: NodeStates,
    /// Gossiped states of the nodes to which this node has no connection.
    pub(crate) sightings: FailureDetector,
}

impl Peers {
    /// Must be called inside a tokio runtime.
    pub(crate) fn new(links: Links, own: NodeId, beacon: Option<Beacon>) -> Self {
        Self {
            highest_level: FormatLevel::NEWEST,
            links,
            own,
            renewed: OnceLock::new(),
            beacon,
            members: Arc::default(),
            introductions: Introductions::default(),
            clients: OnceLock::new(),
            log_memory: Arc::default(),
            absent: RwLock::default(),
            met: Mutex::default(),
            runtime: Handle::current(),
            has_joined: AtomicBool::new(false),
            has_cluster: AtomicBool::new(false),
            unconfirmed_log: Mutex::default(),
            had_torn_log: AtomicBool::new(false),
            damage: DamageReports::default(),
            states: NodeStates::default(),
            sightings: FailureDetector::default(),
        }
    }

    pub(crate) fn with_highest_level(self, highest_level: FormatLevel) -> Self {
        self.links().set_levels(FormatLevel::OLDEST.0, highest_level.0);
        Self { highest_level, ..self }
    }

    pub(crate) fn links(&self) -> &Links {
        &self.links
    }

    pub(crate) fn own(&self) -> NodeId {
        self.renewed.get().copied().unwrap_or(self.own)
    }

    /// Changes this node's ID. This is possible once, before the main group's replica starts.
    pub(crate) fn renew(&self, node: NodeId) {
        self.links.change_node(*self.renewed.get_or_init(|| node));
    }

    /// Must be called from a thread outside the runtime.
    pub(super) fn block_on<F: Future>(&self, future: F) -> F::Output {
        mnemon_platform::block_on(&self.runtime, future)
    }

    /// Whether `node` is this node, is connected, or is believed to be reachable on demand.
    pub(crate) fn can_reach(&self, node: NodeId) -> bool {
        node == self.own()
            || match self.links.reachability_of(node) {
                Some(Reachability::Connected) => true,
                Some(Reachability::Unused) => self.sightings.of(node) == NodeLiveness::Present,
                Some(Reachability::Connecting | Reachability::Stopped | Reachability::Silent) | None => false,
            }
    }

    /// The other members that can be reached.
    pub(crate) fn reachable_members(&self) -> Vec<NodeId> {
        self.members.all().into_values().filter(|node| self.can_reach(*node)).collect()
    }

    /// Sends a request to all reachable members, and waits for their replies.
    pub(crate) async fn broadcast(&self, request: &Request, within: Duration) {
        let members = self.reachable_members().into_iter();
        join_all(Vec::from_iter(members.map(|node| self.links.call(node, encode(request), within)))).await;
    }

    /// A node's last known state. It outlasts the connection, so an absent node may have a later one.
    pub(crate) fn state_of(&self, node: NodeId) -> NodeState {
        if node == self.own() { self.states.own() } else { self.states.of_other(node) }
    }

    /// A node's state, if it can be reached.
    pub(crate) fn current_state(&self, node: NodeId) -> Option<NodeState> {
        self.can_reach(node).then(|| self.state_of(node))
    }

    /// Whether a node can be reached, and its state permits a duty.
    pub(crate) fn may(&self, node: NodeId, duty: Duty) -> bool {
        self.current_state(node).is_some_and(|state| state.permits(duty))
    }

    /// Whether a node can be reached, and its disk has not stalled.
    pub(crate) fn is_working(&self, node: NodeId) -> bool {
        self.current_state(node).is_some_and(|state| !state.is_stalled)
    }

    /// Whether a node can be reached, but its disk has stalled.
    pub(crate) fn is_stalled(&self, node: NodeId) -> bool {
        self.current_state(node).is_some_and(|state| state.is_stalled)
    }

    /// Whether a node can be reached, but has begun to stop.
    pub(crate) fn is_stopping(&self, node: NodeId) -> bool {
        self.current_state(node).is_some_and(|state| state.phase.is_stopping())
    }

    /// Whether a node is known to have stopped, or to be closing its replicas.
    pub(crate) fn is_going(&self, node: NodeId) -> bool {
        let state = self.state_of(node);
        let has_stopped = state.phase.is_stopping() || self.absence(node).is_some_and(|of| of.is_stopped());
        !state.permits(Duty::Transactions) || has_stopped && !self.can_reach(node)
    }

    /// Updates reachability and keeps connections to `partners` (`None`: all nodes). Call it several times
    /// per second.
    pub(crate) fn check_reachability(&self, partners: Option<BTreeSet<NodeId>>) {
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
                    reason == Some(DownReason::Stopped) && self.state_of(node).phase.is_stopping();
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
        drop((absent, met));
        if !are_all_connected {
            self.broadcast_gossip(&news, &reached);
        }
    }

    /// The members that were unreachable at the last check, by main group member ID.
    pub(crate) fn absent(&self) -> HashMap<MemberId, Absence> {
        let absent = self.absent.read();
        let members = self.members.all().into_iter();
        members.filter_map(|(number, node)| Some((number, *absent.get(&node)?))).collect()
    }

    /// The node's absence, if it was unreachable at the last check.
    pub(crate) fn absence(&self, node: NodeId) -> Option<Absence> {
        self.absent.read().get(&node).copied()
    }

    /// Whether a member can be reached.
    pub(crate) fn is_connected(&self, number: MemberId) -> bool {
        self.members.node_of(number).is_some_and(|node| self.can_reach(node))
    }

    /// Records the members' addresses and forgets the nodes in `gone`.
    pub(crate) fn follow_members<'n>(&self, members: &[Member], gone: impl Iterator<Item = &'n NodeId>) {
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
        }
    }
}
