//! Carries calls and messages between processes on different nodes.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_channels::{Audience as _, Kind};
use mnemon_distribution::{BoxFuture, DownReason, Error, Network, NodeEvent};
use mnemon_links::{Class, ClusterError, NodeId};
use mnemon_replica::Member;

use super::Services;
use crate::network::peers::{Absence, Peers};
use crate::network::wire::{PROCESSES, Reply, Request, decode, encode};
use crate::replicas::copies::Copies;

/// The pub/sub channel for node up, down and leaving events.
const NODE_EVENTS: &[u8] = b"__mnemon__:nodes";

/// The cluster links, addressed by node name.
pub(crate) struct ProcessNetwork {
    pub(crate) peers: Weak<Peers>,
    pub(crate) copies: Weak<Copies>,
}

impl ProcessNetwork {
    /// Looks up a reachable member by name.
    fn find(&self, name: &str) -> Result<(Arc<Peers>, NodeId), Error> {
        let none = |cause: &str| Error::NoConnection { node: name.to_owned(), cause: cause.to_owned() };
        let peers = self.peers.upgrade().ok_or_else(|| none("this node is stopping"))?;
        let members = self.copies.upgrade().map(|copies| copies.members()).unwrap_or_default();
        if members.is_empty() {
            return Err(none("this node is not in the cluster yet"));
        }
        let Some(node) = members.iter().find(|member| member.name == name) else {
            let mut nodes: Vec<String> = members.into_iter().map(|member| member.name).collect();
            nodes.sort();
            return Err(Error::NoNode { node: name.to_owned(), nodes: nodes.join(", ") });
        };
        let node = NodeId(node.node);
        match peers.absence(node) {
            None => Ok((peers, node)),
            Some(Absence { reason: Some(DownReason::Stopped), .. }) => Err(none("the node is not running")),
            Some(_) => Err(none("the node does not respond")),
        }
    }
}

impl Network for ProcessNetwork {
    fn request(&self, name: &str, request: Vec<u8>, within: Duration) -> BoxFuture<Result<Vec<u8>, Error>> {
        let (found, name) = (self.find(name), name.to_owned());
        Box::pin(async move {
            let (peers, node) = found?;
            let request = encode(&Request::Process(request));
            match peers.links().call_on(node, Class::Bulk, request, within).await {
                Ok(reply) => match decode(&reply) {
                    Some(Reply::Ran(reply)) => Ok(reply),
                    Some(Reply::Later(cause)) => Err(Error::NoConnection { node: name, cause }),
                    // The caller reports the empty reply as malformed.
                    _ => Ok(Vec::new()),
                },
                Err(cause) => Err(failure(name, within, &cause)),
            }
        })
    }

    fn send(&self, name: &str, mut message: Vec<u8>) -> Result<(), Error> {
        let (peers, node) = self.find(name)?;
        message.push(PROCESSES);
        if peers.links().send(node, Class::Bulk, message) {
            Ok(())
        } else {
            Err(Error::Busy { to: name.to_owned() })
        }
    }

    fn cut_off(&self, names: &[&str]) {
        let Some((peers, copies)) = self.peers.upgrade().zip(self.copies.upgrade()) else { return };
        peers.links().cut_off(&copies.nodes_named(names));
    }
}

fn failure(node: String, within: Duration, cause: &ClusterError) -> Error {
    match cause {
        ClusterError::TimedOut { .. } => Error::Timeout { node, within },
        ClusterError::TooLarge { bytes, limit, .. } => Error::TooLarge { bytes: *bytes, limit: *limit },
        ClusterError::Busy { .. } => Error::Busy { to: node },
        cause if cause.is_outcome_unknown() => Error::ConnectionLost { node },
        cause => Error::NoConnection { node, cause: cause.to_string() },
    }
}

impl Services {
    /// Notifies this node's processes and clients of nodes that went up or down.
    pub(crate) fn publish_node_states(&self, members: &[Member]) {
        let Some(processes) = self.processes.get() else { return };
        let absent = self.peers.absent();
        let down = |member: &Member| {
            let absence = absent.get(&member.number)?;
            // A node whose connection has closed is reported down only if reconnecting fails.
            absence.reason.or((!absence.was_connected).then_some(DownReason::Silent))
        };
        let others = members.iter().filter(|member| NodeId(member.node) != self.peers.own());
        let nodes: BTreeMap<String, _> = others.map(|member| (member.name.clone(), down(member))).collect();
        processes.set_nodes(nodes).iter().for_each(|event| self.publish_event(event));
    }

    /// Notifies this node's processes and clients that a node has started to leave the cluster.
    pub(super) fn publish_leaving(&self, name: &str) {
        if let Some(event) = self.processes.get().and_then(|processes| processes.set_leaving(name)) {
            self.publish_event(&event);
        }
    }

    fn publish_event(&self, event: &NodeEvent) {
        match event {
            NodeEvent::Up { node } => tracing::info!(node, "node up"),
            NodeEvent::Leaving { node } => tracing::info!(node, "node leaving"),
            NodeEvent::Down { node, reason } => tracing::warn!(node, %reason, "node down"),
            _ => {}
        }
        if let Some((channels, text)) = self.pubsub.channels.get().zip(serde_json::to_vec(event).ok()) {
            channels.deliver(Kind::Channel, NODE_EVENTS, &text);
        }
    }
}
