//! Asks the other members about nodes that this node cannot reach. A node that any member hears is running.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use mnemon_links::NodeId;

use crate::network::wire::{Reply, Request, decode, encode};
use crate::replicas::groups::GroupController;

const REPLY_WITHIN: Duration = Duration::from_secs(1);

impl GroupController {
    /// Whether one of these nodes is running, although this node cannot reach it.
    pub(crate) async fn is_any_hidden(&self, mut nodes: BTreeSet<NodeId>) -> bool {
        let (peers, links) = (&self.peers, self.peers.links());
        nodes.retain(|node| !peers.can_reach(*node));
        if nodes.is_empty() {
            return false;
        }
        if nodes.iter().any(|node| links.hears(*node)) {
            return true;
        }
        let request = encode(&Request::Hears(nodes.into_iter().map(|node| node.0).collect()));
        let members = peers.reachable_members().into_iter();
        let calls = Vec::from_iter(members.map(|node| links.call(node, request.clone(), REPLY_WITHIN)));
        join_all(calls).await.iter().flatten().any(|reply| matches!(decode(reply), Some(Reply::Heard(true))))
    }
}
