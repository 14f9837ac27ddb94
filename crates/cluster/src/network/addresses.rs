//! The addresses at which nodes dial each other.
//!
//! A node that restarts at a new address announces it directly until the cluster commits it. A node that listens
//! on all interfaces and advertises no address does not know its IP. It uses the one that other members see.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mnemon_links::{NodeId, Peer, replace_unspecified_ip};
use mnemon_replica::RaftReplica;

use super::discovering::resolved;
use super::peers::Peers;
use super::wire::{Reply, Request, decode, encode};
use crate::membership::joining::ANSWER_WITHIN;

/// Interval between announcements.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(500);

/// Whether the IP of an address is unspecified, as in `0.0.0.0:7101`.
pub(super) fn lacks_ip(address: &str) -> bool {
    address.parse().is_ok_and(|address: SocketAddr| address.ip().is_unspecified())
}

/// Handles another node's announcement.
pub(crate) fn receive_address(peers: &Peers, from: &Peer, address: String) -> Reply {
    let address = replace_unspecified_ip(address, from.address);
    if peers.members.number_of(from.node).is_some() {
        peers.links().know(from.node, &address);
    }
    let others = peers.links().found().into_iter().filter(|(node, _)| *node != from.node);
    Reply::Found(others.chain([(from.node, address)]).map(|(node, address)| (node.0, address)).collect())
}

/// The nodes and addresses in the reply to an announcement.
fn found_in(reply: &[u8]) -> Vec<(u128, String)> {
    match decode(reply) {
        Some(Reply::Found(found)) => found,
        _ => Vec::new(),
    }
}

/// Announces this node's address.
#[derive(Clone)]
pub(crate) struct Announcer {
    pub(crate) peers: Arc<Peers>,
    /// The join entries, used to find the other nodes.
    pub(crate) join: Vec<String>,
    pub(crate) address: String,
}

impl Announcer {
    /// Repeatedly announces this node's address to the other nodes.
    pub(crate) async fn announce(&self) {
        let links = self.peers.links();
        loop {
            let mut found = self.announce_to_members().await;
            for address in resolved(&self.peers, &self.join).await.addresses {
                if let Ok((peer, reply)) = links.call_address(&address, self.request(), ANSWER_WITHIN).await {
                    links.know(peer.node, &address);
                    found.extend(found_in(&reply));
                }
            }
            // Other nodes may have changed their addresses too.
            for (node, address) in found {
                if !self.peers.can_reach(NodeId(node)) && !lacks_ip(&address) {
                    links.know(NodeId(node), &address);
                }
            }
            mnemon_platform::next_round(ANNOUNCE_INTERVAL).await;
        }
    }

    fn request(&self) -> Vec<u8> {
        encode(&Request::Here(self.address.clone()))
    }

    /// Announces the address to the reachable members, and returns the addresses that they have found.
    async fn announce_to_members(&self) -> Vec<(u128, String)> {
        let mut found = Vec::new();
        for node in self.peers.members.all().into_values().filter(|node| self.peers.can_reach(*node)) {
            if let Ok(reply) = self.peers.links().call(node, self.request(), ANSWER_WITHIN).await {
                found.extend(found_in(&reply));
            }
        }
        found
    }

    /// Commits this node's address, unless the cluster already has it.
    pub(crate) async fn record(mut self, member: &RaftReplica) {
        let recorded = member.status().borrow().address_of(member.membership().member).cloned();
        let Some(recorded) = recorded.filter(|recorded| *recorded != self.address || lacks_ip(recorded))
        else {
            return;
        };
        if lacks_ip(&self.address) {
            self.address = self.seen_address(&recorded).await;
        }
        if self.address != recorded {
            self.commit(member).await;
        }
    }

    /// Waits until another member reports this node's address. Members on different networks may report
    /// different ones, so `recorded` is preferred.
    async fn seen_address(&self, recorded: &str) -> String {
        loop {
            let found = self.announce_to_members().await.into_iter();
            let seen = found.filter(|(node, _)| *node == self.peers.own().0).map(|(_, address)| address);
            if let Some(address) = seen.max_by_key(|address| address == recorded) {
                return address;
            }
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    /// Commits this node's new address. The quorum may need this node, so announcements continue until then.
    async fn commit(&self, member: &RaftReplica) {
        let (mut status, own) = (member.status(), member.membership().member);
        let propose = async {
            while let Err(cause) = member.move_to(self.address.clone()).await {
                tracing::warn!(address = self.address, %cause, "cannot record this node's new address in the cluster; retrying");
                tokio::time::sleep(ANNOUNCE_INTERVAL).await;
            }
        };
        tokio::select! {
            () = propose => {}
            () = self.announce() => {}
            _ = status.wait_for(|now| now.address_of(own) == Some(&self.address)) => {}
        }
    }
}
