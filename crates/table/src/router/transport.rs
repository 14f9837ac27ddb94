//! The network as the router sees it.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::GroupId;
use serde::{Deserialize, Serialize};

use super::cluster::Placing;

/// The front end that decodes a forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// Commands of RESP clients.
    Commands,
    /// An operation on a table handle. See [`Catalog::serve`](crate::Catalog::serve).
    Operation,
    /// A step of a cut. See [`Catalog::serve_cut`](crate::Catalog::serve_cut).
    Cut,
    /// A request to the node's [`BackupHandler`](crate::BackupHandler).
    Backup,
    /// A step of a transaction over several groups. See [`Catalog::serve_group`](crate::Catalog::serve_group).
    Group,
    /// Like `Commands`, after a header that applies to all of them.
    CommandsWithHeader,
    /// A change of the cache of Lua scripts.
    Scripts,
}

/// Finds the nodes of a replication group and sends requests to them.
pub trait Transport: Send + Sync {
    /// The ID of this node.
    fn own_node(&self) -> u128;

    /// The reachable nodes that are assigned a replica of the group, in the same order on every node.
    fn replicas(&self, group: GroupId) -> Vec<u128>;

    /// The reachable nodes that are not assigned a replica of the group.
    fn other_nodes(&self, group: GroupId) -> Vec<u128>;

    /// Sends a request that concerns a group, at most once. The result is `None` if the node did not run it, and otherwise its reply,
    /// `OutcomeUnknown` or `TooLarge`.
    fn send(
        &self,
        node: u128,
        group: GroupId,
        protocol: Protocol,
        request: Vec<u8>,
    ) -> Placing<Option<Vec<u8>>>;

    /// How long a request waits for a quorum.
    fn quorum_wait(&self) -> Duration;

    /// Whether all nodes of the group have been unreachable for longer than [`quorum_wait`](Self::quorum_wait).
    fn is_down(&self, group: GroupId) -> bool;

    /// The error message for a request that no node of the group has run.
    fn describe_outage(&self, group: GroupId) -> String;
}

/// Another node, on which the router has decided to try a call.
#[derive(Clone)]
pub struct Peer {
    transport: Arc<dyn Transport>,
    node: u128,
    group: GroupId,
}

impl Peer {
    pub(super) fn new(transport: Arc<dyn Transport>, node: u128, group: GroupId) -> Self {
        Self { transport, node, group }
    }

    /// The node's ID.
    #[must_use]
    pub fn node(&self) -> u128 {
        self.node
    }

    /// Same as [`Transport::send`].
    pub fn send(&self, protocol: Protocol, request: Vec<u8>) -> Placing<Option<Vec<u8>>> {
        self.transport.send(self.node, self.group, protocol, request)
    }
}

impl std::fmt::Debug for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peer").field("node", &self.node).finish_non_exhaustive()
    }
}
