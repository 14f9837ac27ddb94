//! Failover for Sentinel clients. Any node serves all data, so each names itself as the master while it has a quorum.

use mnemon_channels::{Audience as _, Kind};
use parking_lot::Mutex;

use crate::client_handle::CloseReason;
use crate::host::{ClusterNode, Host};

/// What a node knows about the nodes that Sentinel clients can use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SentinelView {
    /// The nodes that answer, including this one, with their ordinary RESP ports. Empty outside a cluster.
    pub nodes: Vec<ClusterNode>,
    /// Whether this node is separated from the majority.
    pub is_cut_off: bool,
}

pub(crate) struct Sentinel {
    /// The name under which clients ask for the master.
    pub(crate) name: String,
    pub(crate) view: Mutex<SentinelView>,
}

impl Host {
    /// The port that Sentinel clients use, if the node answers them.
    #[must_use]
    pub fn sentinel_port(&self) -> Option<u16> {
        self.sentinel.as_ref().map(|_| self.addr.port())
    }

    /// Updates the view, and makes the clients of a node that has become unusable look for another.
    pub fn set_sentinel_view(&self, view: &SentinelView) {
        let Some(Sentinel { name, view: current }) = &self.sentinel else { return };
        let before = std::mem::replace(&mut *current.lock(), view.clone());
        if view.is_cut_off && !before.is_cut_off {
            tracing::warn!("cannot reach a majority; disconnecting Redis clients so that they fail over");
            self.client_registry.iter().for_each(|client| client.order(CloseReason::Outage));
        }
        let Some(own) = view.nodes.iter().find(|node| node.is_this && !view.is_cut_off) else { return };
        for lost in before.nodes.iter().filter(|node| !view.nodes.contains(node)) {
            let switch = format!("{name} {} {} {} {}", lost.host, lost.port, own.host, own.port);
            self.deliver(Kind::Channel, b"+switch-master", switch.as_bytes());
        }
    }
}
