//! Address changes. A node that restarts at a new address announces it directly until the cluster commits it.

use std::sync::Arc;
use std::time::Duration;

use mnemon_cluster::NodeId;
use mnemon_replica::RaftReplica;

use super::discovering::resolved;
use super::joining::ANSWER_WITHIN;
use super::peers::Peers;
use super::service::{Reply, Request, decode, encode};

/// Interval between announcements.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(500);

/// The state needed to announce this node's address.
#[derive(Clone)]
pub(super) struct Moving {
    pub(super) peers: Arc<Peers>,
    /// The join entries, used to find the other nodes.
    pub(super) join: Vec<String>,
    pub(super) address: String,
}

impl Moving {
    /// Repeatedly announces this node's address to the other nodes.
    pub(super) async fn announce_address(&self) {
        let (links, here) = (self.peers.links(), encode(&Request::Here(self.address.clone())));
        loop {
            let mut found = Vec::new();
            for node in self.peers.members.all().into_values().filter(|node| self.peers.can_reach(*node)) {
                found.extend(links.call(node, here.clone(), ANSWER_WITHIN).await);
            }
            for address in resolved(&self.peers, &self.join).await.addresses {
                if let Ok((peer, reply)) = links.call_address(&address, here.clone(), ANSWER_WITHIN).await {
                    links.know(peer.node, &address);
                    found.push(reply);
                }
            }
            // Other nodes may have changed their addresses too.
            for reply in found {
                let Some(Reply::Found(others)) = decode(&reply) else { continue };
                for (node, address) in others {
                    if !self.peers.can_reach(NodeId(node)) {
                        links.know(NodeId(node), &address);
                    }
                }
            }
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    /// Commits this node's new address. The quorum may need this node, so announcements continue until then.
    pub(super) async fn agree(self, member: Arc<RaftReplica>) {
        let (mut status, own) = (member.status(), member.membership().member);
        let propose = async {
            while let Err(cause) = member.move_to(self.address.clone()).await {
                tracing::warn!(address = self.address, %cause, "cannot record this node's new address in the cluster; retrying");
                tokio::time::sleep(ANNOUNCE_INTERVAL).await;
            }
        };
        tokio::select! {
            () = propose => {}
            () = self.announce_address() => {}
            _ = member.ended() => {}
            _ = status.wait_for(|now| now.address_of(own) == Some(&self.address)) => {}
        }
    }
}
