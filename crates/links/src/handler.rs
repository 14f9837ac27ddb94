//! The callbacks for messages and requests from other nodes.

use std::pin::Pin;
use std::time::Duration;

use crate::identity::{NodeId, Peer};

/// A future that can be moved to another thread.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The receiving side of a node.
///
/// A handler that holds the [`Links`](crate::Links) it serves keeps them alive until
/// [`Links::shutdown`](crate::Links::shutdown) is called.
pub trait Handler: Send + Sync + 'static {
    /// Handles a message. Messages of one class from one node arrive in the order they were sent. Must not
    /// block, because that delays all later messages.
    fn receive(&self, from: &Peer, message: Vec<u8>);

    /// Handles a request; the future's output is the reply. The future runs to completion even if the caller
    /// is gone.
    fn answer(&self, from: Peer, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>>;

    /// Reports a new connection of [`Class::Consensus`] to or from a node, before it carries anything. Must not block.
    fn met(&self, _peer: &Peer) {}

    /// Reports that messages to `node` may have been lost: either the last messages sent on a connection that
    /// closed, or messages queued while the node was unreachable for ten seconds. Must not block.
    fn lost(&self, node: NodeId);

    /// Reports that a connection to the node closed, or that it has been silent for `silence` (one second).
    /// Called on every close of [`Class::Urgent`] or [`Class::Consensus`], even if nothing was lost. Must not block.
    fn parted(&self, _node: NodeId, _silence: Duration) {}
}

/// The traffic class of a message. Each class has a separate connection, so that a large value does not delay
/// a vote, even if it is already in a socket buffer. Messages keep their order only within a class.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// Small messages with a deadline, such as heartbeats and votes. Never send a message of unbounded size in
    /// this class. The connection stays open while the node is known and [kept](crate::Links::keep).
    Urgent,
    /// Log entries and small requests. The connection stays open like that of `Urgent`, and determines the
    /// node's [`Reachability`](crate::Reachability).
    Consensus,
    /// Large messages. The connection is opened on demand and closed after ten idle seconds.
    Bulk,
    /// Like `Consensus`, on the connection of the [worker](crate::Links::set_workers) for this key. That connection is
    /// opened by the first message.
    Data(u32),
}

impl Class {
    /// Whether the loss of the connection says something about the node.
    pub(crate) fn watches_node(self) -> bool {
        matches!(self, Self::Urgent | Self::Consensus)
    }
}
