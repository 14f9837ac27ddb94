//! Errors from calls to other nodes.

use std::time::Duration;

use mnemon_otp::ExitReason;

/// An operation on another node failed, or its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The cluster has no node of this name.
    #[error("the cluster has no node `{node}`; its nodes are {nodes}")]
    NoNode {
        /// The name.
        node: String,
        /// The names of the cluster's nodes.
        nodes: String,
    },
    /// The node cannot be reached, so nothing was done.
    #[error("no connection to node `{node}`: {cause}")]
    NoConnection {
        /// The node.
        node: String,
        /// The connection failure.
        cause: String,
    },
    /// The node has no function of this name. This can be temporary: a node is up before its program has
    /// registered all its functions.
    #[error("node `{node}` has no function `{function}`; register it on that node first")]
    NoFunction {
        /// The node.
        node: String,
        /// The function.
        function: String,
    },
    /// The node runs no server of this name, or the server is not exposed.
    #[error("node `{node}` has no server `{server}`: it is not running or was not exposed")]
    NoServer {
        /// The node.
        node: String,
        /// The name.
        server: String,
    },
    /// No node has a server under this global name.
    #[error("no server has the global name `{name}`")]
    NoName {
        /// The name.
        name: String,
    },
    /// Another server has this global name.
    #[error("the global name `{name}` is taken by a server on node `{node}`")]
    NameTaken {
        /// The name.
        name: String,
        /// The node whose server holds the name.
        node: String,
    },
    /// A global name that is empty or too long.
    #[error("a global name must be 1 to {limit} bytes long, but this one is {bytes} bytes")]
    BadName {
        /// Its length.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The limit on the number of global names is reached.
    #[error("the cluster has reached its limit of {limit} global names; stop unneeded servers")]
    TooManyNames {
        /// The limit.
        limit: usize,
    },
    /// The server for a global name failed to start. The name was released.
    #[error("the server `{name}` did not start: {cause}")]
    NotStarted {
        /// The name.
        name: String,
        /// The start error.
        cause: mnemon_otp::Error,
    },
    /// No quorum is reachable to agree on a global name. Nothing was done.
    #[error("global names are currently unavailable: {0}")]
    NoQuorum(String),
    /// A value cannot be decoded, because the two nodes use different types for it.
    #[error("cannot decode {what}: {cause}; check that both nodes run the same version of the program")]
    Mismatch {
        /// A description of the value.
        what: String,
        /// The decoding error.
        cause: String,
    },
    /// The value cannot be sent.
    #[error("cannot serialise the value to send it to another node: {0}")]
    Unserializable(String),
    /// The value exceeds the size limit for transfers between nodes. Nothing was done.
    #[error("a message of {bytes} bytes exceeds the {limit}-byte limit for messages between nodes")]
    TooLarge {
        /// Its length.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The queue for the node, or the server's mailbox, is full. Nothing was done.
    #[error("too many messages are queued for `{to}`; retry later, or send more slowly")]
    Busy {
        /// The node or server.
        to: String,
    },
    /// The function or server exited before replying, usually because of a panic.
    #[error("`{name}` on node `{node}` exited before it replied: {reason}")]
    Exit {
        /// The node.
        node: String,
        /// The function or server.
        name: String,
        /// The exit reason.
        reason: ExitReason,
    },
    /// No reply arrived in time. The request may have been executed.
    #[error("no reply from node `{node}` within {within:?}; the request may have been executed")]
    Timeout {
        /// The node.
        node: String,
        /// The timeout.
        within: Duration,
    },
    /// The connection closed before the reply arrived. The request may have been executed.
    #[error(
        "the connection to node `{node}` closed before the reply arrived; the request may have been executed"
    )]
    ConnectionLost {
        /// The node.
        node: String,
    },
}

impl Error {
    /// Whether the request may have been executed, in whole or in part.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::Timeout { .. } | Self::ConnectionLost { .. } | Self::Exit { .. })
    }

    /// Whether nothing was done, and the same request may succeed a little later.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NoConnection { .. }
                | Self::NoFunction { .. }
                | Self::NoServer { .. }
                | Self::NoName { .. }
                | Self::NoQuorum(_)
                | Self::Busy { .. }
        )
    }
}
