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
        "listening for other nodes at {address} without a secret would let anyone join; set the \
         cluster's secret, or listen at 127.0.0.1"
    )]
    Unprotected {
        /// The address.
        address: SocketAddr,
    },
    /// The secret is empty or only white space.
    #[error("the cluster's secret is empty; give all nodes the same long random secret")]
    EmptySecret,
    /// A running node was asked to start or stop using a secret.
    #[error("a running node can change its secret, but cannot add or remove it; restart all nodes instead")]
    SecretAddedOrRemoved,
    /// The TLS certificate could not be generated at startup.
    #[error("cannot generate a certificate for connections between nodes: {cause}")]
    Certificate {
        /// What failed.
        cause: String,
    },
    /// The address is malformed.
    #[error("`{address}` is not a valid node address: {cause}; expected host:port")]
    BadAddress {
        /// The address, as it was given.
        address: String,
        /// A description of the problem.
        cause: String,
    },
    /// The node has no known address.
    #[error("the address of node {node} is unknown")]
    Unknown {
        /// The node.
        node: NodeId,
    },
    /// The connection was refused: the host is up, but nothing listens at this address.
    #[error("no node listens at {address}; check that it is running")]
    NotRunning {
        /// The address.
        address: String,
    },
    /// No connection to this address could be opened. Nothing was sent.
    #[error(
        "cannot reach the node at {address}: {cause}; check that it is running and that no firewall blocks its port"
    )]
    Unreachable {
        /// The address.
        address: String,
        /// What failed.
        cause: String,
    },
    /// The program at this address is not a Mnemon node.
    #[error("the service at {address} does not speak Mnemon's cluster protocol: {cause}; check the port")]
    OtherProtocol {
        /// The address.
        address: String,
        /// The protocol error.
        cause: String,
    },
    /// The two nodes have different secrets.
    #[error("the node at {address} has a different secret; give all nodes of the cluster the same secret")]
    WrongSecret {
        /// The other node's address.
        address: String,
    },
    /// The other node has a secret and this node has none.
    #[error(
        "the node at {address} requires a cluster secret, but this node has no secret; give all nodes of \
         the cluster the same secret"
    )]
    SecretMissing {
        /// The other node's address.
        address: String,
    },
    /// This node has a secret and the other node has none.
    #[error(
        "the node at {address} has no secret, but this node requires one; give all nodes of the cluster \
         the same secret"
    )]
    SecretUnexpected {
        /// The other node's address.
        address: String,
    },
    /// The other node belongs to another cluster.
    #[error(
        "the node at {address} belongs to cluster {theirs}, but this node belongs to {ours}; check the \
         address, or start one of the two nodes with an empty data directory"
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
        "the node at {address} accepts format levels {} to {}, but this node accepts {} \
         to {}; upgrade the older node, or raise its max_format_level", theirs.0, theirs.1, ours.0, ours.1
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
    #[error(
        "expected node {expected} at {address}, but found node {found}; the address now belongs to another node"
    )]
    OtherNode {
        /// The address.
        address: String,
        /// The expected node.
        expected: NodeId,
        /// The node that responded.
        found: NodeId,
    },
    /// Another process has this node's ID.
    #[error(
        "the node at {address} has this node's ID: one of the two was started from a copy of the other's data directory"
    )]
    DuplicateId {
        /// The address.
        address: String,
    },
    /// The address belongs to this node.
    #[error("{address} is this node's own address")]
    Itself {
        /// The address.
        address: String,
    },
    /// No reply arrived in time. The request may have been executed.
    #[error("no reply from {to} within {within:?}; the request may have been executed")]
    TimedOut {
        /// The node or its address.
        to: String,
        /// The timeout.
        within: Duration,
    },
    /// The value exceeds the size limit for transfers between nodes.
    #[error("{what} of {bytes} bytes is too large: messages between nodes are limited to {limit} bytes")]
    TooLarge {
        /// A description of the oversized value.
        what: &'static str,
        /// Its length.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// Too many requests or bytes are already queued. The request was not executed.
    #[error("too many requests or bytes are queued for {to}; retry later")]
    Busy {
        /// The node or its address.
        to: String,
    },
    /// The connection closed before the reply arrived. The request may have been executed.
    #[error("the connection to {to} closed before the reply arrived; the request may have been executed")]
    Closed {
        /// The node or its address.
        to: String,
    },
    /// The other node has dropped the request without a reply.
    #[error("{to} sent no reply; see its log for the cause")]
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
