//! Publish and subscribe. A node has one [`Channels`], which delivers each message to the subscribers in its own
//! process, to its RESP clients and to the other nodes.
//!
//! Invariants: a publisher never waits for a subscriber. Messages are not stored, so each is delivered at most once.

pub mod glob;
mod remote_subscribers;
mod subscriber;

use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};

pub use remote_subscribers::RemoteSubscribers;
use subscriber::Subscribers;
pub use subscriber::{Lagged, Message, Subscriber};

/// The kind of a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// A named channel.
    Channel,
    /// All channels that match a pattern.
    Pattern,
    /// A shard channel, which Redis Cluster would keep on one shard.
    Shard,
}

impl Kind {
    /// All kinds, in the order of their discriminants.
    pub const ALL: [Self; 3] = [Self::Channel, Self::Pattern, Self::Shard];
}

/// Some of a node's subscribers.
pub trait Audience: Send + Sync + 'static {
    /// Delivers a message without blocking, and returns the number of receivers.
    fn deliver(&self, kind: Kind, channel: &[u8], payload: &[u8]) -> usize;

    /// The number that [`deliver`](Self::deliver) would return.
    fn receivers(&self, kind: Kind, channel: &[u8]) -> usize;

    /// The number of subscribers to exactly this channel or pattern.
    fn listeners(&self, kind: Kind, name: &[u8]) -> usize;

    /// The channels or patterns that have subscribers and match `pattern`.
    fn names(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Vec<u8>>;

    /// Whether there are no subscribers.
    fn is_empty(&self) -> bool;
}

/// Sends messages and subscriber counts to the other nodes.
pub trait Relay: Send + Sync + 'static {
    /// Sends a message to the subscribers on the other nodes. Must not block.
    fn publish(&self, is_shard: bool, channel: &[u8], text: &[u8]);

    /// Reports to the other nodes that the number of local subscribers to `name` has changed. Must not block.
    fn subscribers_changed(&self, kind: Kind, name: &[u8]);

    /// Waits, for a short time at most, until the reachable nodes have received all earlier changes.
    fn subscribers_reported(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;
}

/// The channels of a node. As an [`Audience`], it stands for all subscribers on this node.
#[derive(Default)]
pub struct Channels {
    embedded: Subscribers,
    clients: OnceLock<Weak<dyn Audience>>,
    relay: OnceLock<Weak<dyn Relay>>,
    remote: RemoteSubscribers,
}

impl Channels {
    /// Adds the clients of the RESP server. Only the first call has an effect.
    pub fn set_clients(&self, clients: &Arc<impl Audience>) {
        self.clients.get_or_init(|| Arc::downgrade(clients) as Weak<dyn Audience>);
    }

    /// Connects the other nodes. Only the first call has an effect.
    pub fn set_relay(&self, relay: &Arc<impl Relay>) {
        self.relay.get_or_init(|| Arc::downgrade(relay) as Weak<dyn Relay>);
    }

    /// The relay to the other nodes, in a cluster.
    pub fn relay(&self) -> Option<Arc<dyn Relay>> {
        self.relay.get()?.upgrade()
    }

    /// The subscriber counts that the other nodes last reported.
    pub fn remote(&self) -> &RemoteSubscribers {
        &self.remote
    }

    /// Publishes a message on all nodes, and returns the number of receivers.
    pub fn publish(&self, kind: Kind, channel: &[u8], payload: &[u8]) -> usize {
        let Some(relay) = self.relay() else { return self.deliver(kind, channel, payload) };
        // Count first, because a subscriber may unsubscribe as soon as it receives the message.
        let remote = self.remote.receivers(kind, channel);
        relay.publish(kind == Kind::Shard, channel, payload);
        remote + self.deliver(kind, channel, payload)
    }

    /// The number that [`publish`](Self::publish) would return.
    pub fn receivers_on_all_nodes(&self, kind: Kind, channel: &[u8]) -> usize {
        self.receivers(kind, channel) + self.remote.receivers(kind, channel)
    }

    fn clients(&self) -> Option<Arc<dyn Audience>> {
        self.clients.get()?.upgrade()
    }

    fn sum(&self, count: impl Fn(&dyn Audience) -> usize) -> usize {
        count(&self.embedded) + self.clients().map_or(0, |clients| count(&*clients))
    }
}

impl Audience for Channels {
    fn deliver(&self, kind: Kind, channel: &[u8], payload: &[u8]) -> usize {
        self.sum(|audience| audience.deliver(kind, channel, payload))
    }

    fn receivers(&self, kind: Kind, channel: &[u8]) -> usize {
        self.sum(|audience| audience.receivers(kind, channel))
    }

    fn listeners(&self, kind: Kind, name: &[u8]) -> usize {
        self.sum(|audience| audience.listeners(kind, name))
    }

    fn names(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let mut names = self.embedded.names(kind, pattern);
        names.extend(self.clients().into_iter().flat_map(|clients| clients.names(kind, pattern)));
        names.sort_unstable();
        names.dedup();
        names
    }

    fn is_empty(&self) -> bool {
        self.embedded.is_empty() && self.clients().is_none_or(|clients| clients.is_empty())
    }
}
