//! Errors in communication between nodes.

use std::net::SocketAddr;
use std::time::Duration;

use crate::identity::NodeId;

/// An error from opening links or calling another node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The listen address cannot be bound.
    #[error("cannot listen for other nodes at {address}: {cause}; choose another address or port")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The operating system's error.
        cause: String,
    },
    /// The address is reachable from other machines, and no secret is set.
    #[error(
        "listening for other nodes at {address} without a secret would let anybody in: set the cluster's secret, or listen at 127.0.0.1"
    )]
    Unprotected {
        /// The address.
        address: SocketAddr,
    },
    /// The secret is empty or only white space.
    #[error("the cluster's secret is empty: give the same long random text to all nodes")]
    EmptySecret,
    /// The TLS certificate could not be generated at startup.
    #[error("cannot make a certificate for the connections between nodes: {cause}")]
    Certificate {
        /// What failed.
        cause: String,
    },
    /// The address is malformed.
    #[error("`{address}` is no address of a node: {cause}; write it as host:port")]
    BadAddress {
        /// The address, as it was given.
        address: String,
        /// A description of the problem.
        cause: String,
    },
    /// The node has no known address.
    #[error("no address of node {node} is known")]
    Unknown {
        /// The node.
        node: NodeId,
    },
    /// The connection was refused: the host is up, but nothing listens at this address.
    #[error("no node listens at {address}; check that it runs")]
    NotRunning {
        /// The address.
        address: String,
    },
    /// No connection to this address could be opened. Nothing was sent.
    #[error(
        "cannot reach the node at {address}: {cause}; check that it runs and that the network lets its port through"
    )]
    Unreachable {
        /// The address.
        address: String,
        /// What failed.
        cause: String,
    },
    /// The program at this address is not a Mnemon node.
    #[error("what is at {address} does not speak as Mnemon's nodes do: {cause}; check the port")]
    OtherProtocol {
        /// The address.
        address: String,
        /// The protocol error.
        cause: String,
    },
    /// The two nodes have different secrets.
    #[error(
        "the node at {address} has another secret than this one: give all nodes of the cluster the same secret"
    )]
    WrongSecret {
        /// The other node's address.
        address: String,
    },
    /// The other node has a secret and this node has none.
    #[error(
        "the node at {address} has a secret and this one has none: give all nodes of the cluster the same secret"
    )]
    SecretMissing {
        /// The other node's address.
        address: String,
    },
    /// This node has a secret and the other node has none.
    #[error(
        "the node at {address} has no secret and this one has one: give all nodes of the cluster the same secret"
    )]
    SecretUnexpected {
        /// The other node's address.
        address: String,
    },
    /// The other node belongs to another cluster.
    #[error(
        "the node at {address} belongs to cluster {theirs} and this one to {ours}: a node can be in one cluster only; check the address, or start one of them with an empty data directory"
    )]
    OtherCluster {
        /// The other node's address.
        address: String,
        /// This node's cluster.
        ours: NodeId,
        /// The other node's cluster.
        theirs: NodeId,
    },
    /// The nodes have no protocol version in common.
    #[error(
        "the node at {address} speaks versions {} to {} of the protocol between nodes, this one {} to {}: upgrade the older node", theirs.0, theirs.1, ours.0, ours.1
    )]
    OtherVersion {
        /// The other node's address.
        address: String,
        /// This node's oldest and newest version.
        ours: (u16, u16),
        /// The other node's oldest and newest version.
        theirs: (u16, u16),
    },
    /// A different node than expected listens at the address.
    #[error("at {address} is node {found}, not {expected}: the address belongs to another node now")]
    OtherNode {
        /// The address.
        address: String,
        /// The expected node.
        expected: NodeId,
        /// The node that responded.
        found: NodeId,
    },
    /// The address belongs to this node, or to a node with the same ID.
    #[error(
        "the node at {address} has this node's own number: it is this node itself, or one that was started with a copy of its data directory"
    )]
    Itself {
        /// The address.
        address: String,
    },
    /// No reply arrived in time. The request may have been executed.
    #[error("no reply from {to} within {within:?}; whether the request was carried out is not known")]
    TimedOut {
        /// The node or its address.
        to: String,
        /// The timeout.
        within: Duration,
    },
    /// The value exceeds the size limit for transfers between nodes.
    #[error("{what} of {bytes} bytes is too large: at most {limit} bytes go from node to node at once")]
    TooLarge {
        /// A description of the oversized value.
        what: &'static str,
        /// Its length.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// Too many requests or bytes are already queued. The request was not executed.
    #[error("too many requests or bytes wait for {to} already; try again later")]
    Busy {
        /// The node or its address.
        to: String,
    },
    /// The connection closed before the reply arrived. The request may have been executed.
    #[error(
        "the connection to {to} ended before its reply came; whether the request was carried out is not known"
    )]
    Closed {
        /// The node or its address.
        to: String,
    },
    /// The other node has dropped the request without a reply.
    #[error("{to} gave no reply: its log says why")]
    NoReply {
        /// The node or its address.
        to: String,
    },
}

impl ClusterError {
    /// Whether the request may have been executed despite this error. If not, it is safe to retry.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::TimedOut { .. } | Self::Closed { .. } | Self::NoReply { .. })
    }
}
