//! Subscriber counts, as exchanged with the other nodes of a cluster.

use super::Host;
use crate::broker::Kind;
use crate::remote_subscribers::RemoteSubscribers;

impl Host {
    /// The subscriber counts of the other nodes.
    #[must_use]
    pub fn remote_subscribers(&self) -> &RemoteSubscribers {
        &self.remote_subscribers
    }

    /// Whether any client of this node is subscribed to a channel or pattern.
    #[must_use]
    pub fn has_local_subscribers(&self) -> bool {
        !self.broker.is_empty()
    }

    /// The channels or patterns that clients of this node are subscribed to.
    #[must_use]
    pub fn local_subscriptions(&self, kind: Kind) -> Vec<Vec<u8>> {
        self.broker.channels(kind, None)
    }

    /// Number of this node's clients that are subscribed to a channel or pattern.
    #[must_use]
    pub fn local_subscribers(&self, kind: Kind, name: &[u8]) -> usize {
        self.broker.listeners(kind, name)
    }

    /// Number of deliveries on all nodes that a message on the channel would cause.
    pub(crate) fn receivers(&self, kind: Kind, channel: &[u8]) -> usize {
        self.broker.receivers(kind, channel) + self.remote_subscribers.receivers(kind, channel)
    }
}
