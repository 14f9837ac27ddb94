//! Holds the [`NodeState`] of every node, and sends this node's to the other members.
//!
//! A node sends its state after each change and each new connection, until the member acknowledges it. A received state
//! never expires. It is replaced by one with a higher sequence, or reset when a handshake shows that its node has
//! restarted. Incarnations are random, so neither a clock nor a stored counter is needed. A late message of an earlier
//! incarnation can reset the state too, which the next connection corrects.
//!
//! A record is dropped once the links neither know nor hear its node, as after its removal from the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_control::FormatLevel;
use mnemon_links::{NodeId, Peer};
use parking_lot::RwLock;

use super::level_18::{self, Announcement, Announcements};
use super::node_state::{NodeState, Phase, Reason};
use super::peers::Peers;
use super::wire::{Reply, Request, decode, encode};

const SEND_INTERVAL: Duration = Duration::from_millis(400);
const ACKNOWLEDGE_WITHIN: Duration = Duration::from_millis(500);
/// A member may finish its transactions before it acknowledges [`Phase::Closing`].
const ACKNOWLEDGE_CLOSING_WITHIN: Duration = Duration::from_secs(2);

/// This node's state, and the reasons for it.
#[derive(Default)]
struct Own {
    reasons: Vec<Reason>,
    state: NodeState,
}

impl Own {
    fn update(&mut self) {
        let sequence = self.state.sequence;
        let next = NodeState { sequence, ..NodeState::from_reasons(self.reasons.iter().copied()) };
        debug_assert!(next.phase.is_stopping() || !self.state.phase.is_stopping(), "a stop was withdrawn");
        if next != self.state {
            self.state = NodeState { sequence: sequence + 1, ..next };
        }
    }
}

/// Keeps a reason in this node's state until it is dropped. The phases of a stop remain even then.
pub(crate) struct Hold {
    own: Arc<RwLock<Own>>,
    /// `None` if the reason is permanent.
    reason: Option<Reason>,
}

impl Hold {
    /// Makes the reason permanent.
    pub(crate) fn keep(mut self) {
        self.reason = None;
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut own = self.own.write();
        if let Some(place) = own.reasons.iter().position(|held| Some(*held) == self.reason) {
            own.reasons.swap_remove(place);
            own.update();
        }
    }
}

/// What another node has reported about itself.
enum Reported {
    State(NodeState),
    Level18(Announcements),
}

/// The latest incarnation of another node.
struct Record {
    incarnation: u128,
    reported: Reported,
    /// The sequence of this node's state that it has, or is being sent.
    sent: Option<u64>,
}

impl Record {
    fn new(peer: &Peer) -> Self {
        let reported = if FormatLevel(peer.level) >= FormatLevel::SAFE_DEFAULTS {
            Reported::State(NodeState::default())
        } else {
            Reported::Level18(Announcements::default())
        };
        // It assumes the default state of a node that it has just met.
        Self { incarnation: peer.incarnation, reported, sent: Some(0) }
    }

    fn state(&self) -> NodeState {
        match &self.reported {
            Reported::State(state) => *state,
            Reported::Level18(announcements) => announcements.state(),
        }
    }
}

/// The states of all nodes.
#[derive(Default)]
pub(crate) struct NodeStates {
    own: Arc<RwLock<Own>>,
    others: RwLock<BTreeMap<NodeId, Record>>,
}

impl NodeStates {
    pub(super) fn own(&self) -> NodeState {
        self.own.read().state
    }

    pub(super) fn of_other(&self, node: NodeId) -> NodeState {
        self.others.read().get(&node).map(Record::state).unwrap_or_default()
    }

    /// The last incarnation of a node that has connected.
    pub(crate) fn incarnation_of(&self, node: NodeId) -> Option<u128> {
        self.others.read().get(&node).map(|record| record.incarnation)
    }

    /// Changes this node's state. The members receive it shortly afterwards.
    pub(crate) fn hold(&self, reason: Reason) -> Hold {
        let mut own = self.own.write();
        own.reasons.push(reason);
        own.update();
        let is_permanent = matches!(reason, Reason::Phase(phase) if phase.is_stopping());
        Hold { own: self.own.clone(), reason: (!is_permanent).then_some(reason) }
    }

    /// Whether this node is trying to leave, even if it has begun to stop meanwhile.
    pub(crate) fn is_leaving(&self) -> bool {
        self.own
            .read()
            .reasons
            .iter()
            .any(|reason| matches!(reason, Reason::Phase(phase) if phase.is_leaving()))
    }

    /// Records a new connection. The node may have restarted, or have dropped its record of this one.
    pub(crate) fn meet(&self, peer: &Peer) {
        self.update(peer, |record| record.sent = Some(0));
    }

    /// Records a node's state unless a higher sequence has arrived. Returns the current state.
    pub(crate) fn receive(&self, from: &Peer, state: NodeState) -> NodeState {
        self.update(from, |record| {
            if state.sequence > record.state().sequence {
                record.reported = Reported::State(state);
            }
        })
    }

    /// Like [`receive`](Self::receive), for a node of level 18.
    pub(crate) fn receive_announcement(&self, from: &Peer, announcement: Announcement) -> NodeState {
        self.update(from, |record| {
            if let Reported::Level18(announcements) = &mut record.reported {
                announcements.record(announcement);
            }
        })
    }

    fn update(&self, peer: &Peer, change: impl FnOnce(&mut Record)) -> NodeState {
        let mut others = self.others.write();
        let record = others.entry(peer.node).or_insert_with(|| Record::new(peer));
        if record.incarnation != peer.incarnation {
            *record = Record::new(peer);
        }
        change(record);
        record.state()
    }

    /// The requests that bring a node up to date. They count as delivered until [`Self::mark_undelivered`].
    fn take_requests(&self, node: NodeId, repeats: bool) -> Vec<Request> {
        let (state, mut others) = (self.own(), self.others.write());
        // In a large cluster, a member may have no connection yet, and still hold the state of an earlier incarnation.
        let Some(record) = others.get_mut(&node) else { return vec![Request::Meet] };
        let is_due = record.sent.replace(state.sequence) != Some(state.sequence) || repeats;
        match record.reported {
            Reported::State(_) => Vec::from_iter(is_due.then_some(Request::State(state))),
            Reported::Level18(_) if is_due || level_18::must_repeat(state) => level_18::requests(state),
            Reported::Level18(_) => Vec::new(),
        }
    }

    fn mark_undelivered(&self, node: NodeId) {
        if let Some(record) = self.others.write().get_mut(&node) {
            record.sent = None;
        }
    }
}

impl Peers {
    /// Enters a phase, and waits until the reachable members have acknowledged it or their time is up.
    pub(crate) async fn enter(&self, phase: Phase) -> Hold {
        let hold = self.states.hold(Reason::Phase(phase));
        self.announce_state().await;
        hold
    }

    /// Sends this node's state to all reachable members now, and waits like [`Self::enter`].
    pub(crate) async fn announce_state(&self) {
        self.send_state(true).await;
    }

    /// Keeps the members up to date, and forgets removed nodes. Runs until the node stops.
    pub(crate) async fn exchange_states(self: Arc<Self>) {
        loop {
            mnemon_platform::next_round(SEND_INTERVAL).await;
            self.forget_unlinked_nodes();
            self.send_state(false).await;
        }
    }

    fn forget_unlinked_nodes(&self) {
        let is_linked = |node| self.links().reachability_of(node).is_some() || self.links().hears(node);
        self.states.others.write().retain(|node, _| is_linked(*node));
    }

    /// Sends the state to the reachable members that lack it, or to all of them if `repeats` is set.
    async fn send_state(&self, repeats: bool) {
        let is_closing = self.states.own().phase == Phase::Closing;
        let within = if is_closing { ACKNOWLEDGE_CLOSING_WITHIN } else { ACKNOWLEDGE_WITHIN };
        let mut deliveries = Vec::new();
        for node in self.reachable_members() {
            for request in self.states.take_requests(node, repeats) {
                let delivery = Delivery { states: &self.states, node, is_acknowledged: false };
                deliveries.push(self.deliver(delivery, request, within));
            }
        }
        join_all(deliveries).await;
    }

    async fn deliver(&self, mut delivery: Delivery<'_>, request: Request, within: Duration) {
        let reply = self.links().call(delivery.node, encode(&request), within).await;
        delivery.is_acknowledged =
            matches!(reply.ok().as_deref().and_then(decode), Some(Reply::Taken | Reply::Member));
    }
}

/// A request in flight. The state is sent again if the request fails, or if its task is cancelled.
struct Delivery<'s> {
    states: &'s NodeStates,
    node: NodeId,
    is_acknowledged: bool,
}

impl Drop for Delivery<'_> {
    fn drop(&mut self) {
        if !self.is_acknowledged {
            self.states.mark_undelivered(self.node);
        }
    }
}

#[cfg(test)]
mod tests;
