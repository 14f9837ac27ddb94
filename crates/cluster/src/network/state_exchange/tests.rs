//! Exchanges states over real local links.

use std::sync::Weak;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon_links::{BoxFuture, Handler, Links, LinksConfig};
use mnemon_replica::{Links as _, Member, MemberId};
use mnemon_store::GroupId;

use super::*;
use crate::network::group_links::GroupLinks;
use crate::network::node_state::{Duty, Goal};

const LEAVING: Phase = Phase::Draining(Goal::Leave);

struct Receiver {
    peers: Weak<Peers>,
    /// The number of states that it will still lose.
    losses: AtomicUsize,
}

impl Handler for Receiver {
    fn receive(&self, _: &Peer, _: Vec<u8>) {}

    fn answer(&self, from: Peer, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>> {
        let reply = match (self.peers.upgrade(), decode(&request)) {
            (Some(_), Some(Request::State(_))) if self.losses.load(Ordering::SeqCst) > 0 => {
                self.losses.fetch_sub(1, Ordering::SeqCst);
                Reply::Later(String::new())
            }
            (Some(peers), Some(Request::State(state))) => {
                peers.states.receive(&from, state);
                Reply::Taken
            }
            _ => Reply::Member,
        };
        Box::pin(std::future::ready(encode(&reply)))
    }

    fn met(&self, peer: &Peer) {
        self.peers.upgrade().inspect(|peers| peers.states.meet(peer));
    }

    fn lost(&self, _: NodeId) {}
}

async fn start(node: u128, losses: usize) -> Arc<Peers> {
    let (listen, node) = (([127, 0, 0, 1], 0).into(), NodeId(node));
    let links =
        Links::bind(LinksConfig { listen, node, name: node.to_string(), secret: None }).await.unwrap();
    let peers = Arc::new(Peers::new(links, node, None).with_highest_level(FormatLevel::NEWEST));
    peers.links().serve(Arc::new(Receiver { peers: Arc::downgrade(&peers), losses: losses.into() }));
    peers
}

fn set_members(all: &[&Arc<Peers>]) {
    let member = |peers: &&Arc<Peers>| Member {
        number: MemberId(peers.own().0 as u64),
        node: peers.own().0,
        name: peers.own().to_string(),
        address: peers.links().local_addr().to_string(),
    };
    let members = Vec::from_iter(all.iter().map(member));
    all.iter().for_each(|peers| GroupLinks::new(peers, GroupId::MAIN).members_changed(&members));
}

/// Lets `sender` send what is due until the condition holds.
async fn until(sender: &Peers, is_so: impl Fn() -> bool) {
    let mut next = tokio::time::interval(Duration::from_millis(5));
    let sending = async {
        while !is_so() {
            sender.forget_unlinked_nodes();
            sender.send_state(false).await;
            next.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), sending).await.unwrap();
}

#[tokio::test]
async fn a_state_reaches_a_later_member_despite_losses_and_again_after_its_restart() {
    let one = start(1, 0).await;
    let leaving = one.enter(LEAVING).await;
    for losses in [2, 0] {
        let two = start(2, losses).await;
        set_members(&[&one, &two]);
        until(&one, || two.state_of(one.own()).phase == LEAVING).await;
        two.links().shutdown().await;
    }
    drop(leaving);
    assert_eq!(one.states.own(), NodeState { sequence: 2, ..NodeState::default() });
}

#[tokio::test]
async fn a_stop_is_remembered_until_the_node_restarts_or_is_removed() {
    let (one, two) = (start(1, 0).await, start(2, 0).await);
    set_members(&[&one, &two]);
    two.enter(Phase::Draining(Goal::Stop)).await;
    until(&two, || one.is_stopping(NodeId(2))).await;
    two.links().shutdown().await;
    until(&one, || !one.can_reach(NodeId(2))).await;
    assert!(one.is_going(NodeId(2)) && !one.is_stopping(NodeId(2)));

    let two = start(2, 0).await;
    set_members(&[&one, &two]);
    until(&one, || one.may(NodeId(2), Duty::Placement)).await;

    two.links().shutdown().await;
    one.follow_members(&[], [NodeId(2)].iter());
    until(&one, || one.states.others.read().is_empty()).await;
}

#[test]
fn the_highest_sequence_of_an_incarnation_wins() {
    let (address, level) = (([127, 0, 0, 1], 1).into(), FormatLevel::NEWEST.0);
    let peer = |incarnation| Peer { node: NodeId(2), name: String::new(), address, incarnation, level };
    let state = |sequence, phase| NodeState { sequence, phase, ..NodeState::default() };
    let states = NodeStates::default();
    states.receive(&peer(7), state(2, Phase::Serving));
    assert_eq!(states.receive(&peer(7), state(1, LEAVING)).phase, Phase::Serving);
    assert_eq!(states.receive(&peer(3), state(1, LEAVING)).phase, LEAVING);
    states.meet(&peer(3));
    assert_eq!(states.of_other(NodeId(2)).phase, LEAVING);
}

#[test]
fn a_reason_applies_until_its_last_hold_is_dropped() {
    let states = NodeStates::default();
    let (first, second) = (states.hold(Reason::Phase(LEAVING)), states.hold(Reason::Phase(LEAVING)));
    drop(first);
    assert_eq!(states.own().phase, LEAVING);
    drop(states.hold(Reason::Phase(Phase::Closing)));
    assert!(states.is_leaving());
    drop(second);
    assert_eq!((states.own().phase, states.is_leaving()), (Phase::Closing, false));
}
