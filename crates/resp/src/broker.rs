//! Publish/subscribe: tracks channel and pattern subscriptions and delivers messages.
//!
//! Invariants: every subscriber receives messages in the order in which they were published. A message is
//! encoded once per channel or pattern, regardless of the number of subscribers. No task is woken while the
//! lock is held, and a publisher never waits for a subscriber. Wakeups are scheduled through
//! [`WakeupQueue`](crate::wakeup_queue::WakeupQueue).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon_channels::{Kind, glob};
use parking_lot::Mutex;

use crate::bounds::OutputLimit;
use crate::client_handle::{ClientHandle, Message};
use crate::protocol::writer;

/// The subscribers of one channel or pattern, by client ID.
type Subscribers = BTreeMap<u64, Arc<ClientHandle>>;
type SubscriberMap = HashMap<Box<[u8]>, Subscribers>;

#[derive(Debug, Default)]
struct SubscriberMaps {
    channels: SubscriberMap,
    patterns: SubscriberMap,
    shards: SubscriberMap,
}

impl SubscriberMaps {
    fn of(&mut self, kind: Kind) -> &mut SubscriberMap {
        match kind {
            Kind::Channel => &mut self.channels,
            Kind::Pattern => &mut self.patterns,
            Kind::Shard => &mut self.shards,
        }
    }
}

/// All channel subscriptions of a server.
#[derive(Debug, Default)]
pub(crate) struct Broker {
    subscriber_maps: Mutex<SubscriberMaps>,
    /// Number of channels, patterns and shard channels with subscribers. While it is 0, publishing takes no
    /// lock.
    subscribed_name_count: AtomicUsize,
}

impl Broker {
    /// Adds a subscriber. Does nothing if the client is already subscribed.
    pub(crate) fn subscribe(&self, kind: Kind, name: &[u8], client: &Arc<ClientHandle>) {
        let mut subscriber_maps = self.subscriber_maps.lock();
        let book = subscriber_maps.of(kind);
        if !book.contains_key(name) {
            book.insert(name.into(), Subscribers::new());
            self.subscribed_name_count.fetch_add(1, Ordering::SeqCst);
        }
        if let Some(listeners) = book.get_mut(name) {
            listeners.insert(client.id, client.clone());
        }
    }

    /// Removes a subscriber. Does nothing if the client is not subscribed.
    pub(crate) fn unsubscribe(&self, kind: Kind, name: &[u8], client: u64) {
        let mut subscriber_maps = self.subscriber_maps.lock();
        let book = subscriber_maps.of(kind);
        let Some(listeners) = book.get_mut(name) else { return };
        listeners.remove(&client);
        if listeners.is_empty() {
            book.remove(name);
            self.subscribed_name_count.fetch_sub(1, Ordering::SeqCst);
        }
    }

    /// Delivers a message to all subscribers of a channel. Returns the number of deliveries and the clients
    /// to wake. `kind` is `Channel` or `Shard`. O(receivers + patterns).
    pub(crate) fn publish(
        &self,
        kind: Kind,
        channel: &[u8],
        text: &[u8],
        limit: OutputLimit,
        now_ms: u64,
    ) -> (usize, Vec<Arc<ClientHandle>>) {
        let (mut receivers, mut asleep) = (0, Vec::new());
        if self.is_empty() {
            return (receivers, asleep);
        }
        let mut give = |listeners: &Subscribers, message: &Message| {
            // A pattern may match the keyspace events of databases that its subscriber may not read.
            for client in listeners.values().filter(|client| client.may_receive(channel)) {
                receivers += 1;
                if client.deliver(message, limit, now_ms) {
                    asleep.push(client.clone());
                }
            }
        };
        let mut subscriber_maps = self.subscriber_maps.lock();
        if let Some(listeners) = subscriber_maps.of(kind).get(channel) {
            let word = if kind == Kind::Shard { "smessage" } else { "message" };
            give(listeners, &encode(&[word.as_bytes(), channel, text]));
        }
        if kind == Kind::Channel {
            for (pattern, listeners) in &subscriber_maps.patterns {
                if glob::matches_case_sensitive(pattern, channel) {
                    give(listeners, &encode(&[b"pmessage", pattern, channel, text]));
                }
            }
        }
        (receivers, asleep)
    }

    /// Number of deliveries that [`Broker::publish`] would make. O(patterns).
    pub(crate) fn receivers(&self, kind: Kind, channel: &[u8]) -> usize {
        let mut subscriber_maps = self.subscriber_maps.lock();
        let by_name = subscriber_maps.of(kind).get(channel).map_or(0, BTreeMap::len);
        if kind != Kind::Channel {
            return by_name;
        }
        let patterns = subscriber_maps.patterns.iter();
        let matching = patterns.filter(|(pattern, _)| glob::matches_case_sensitive(pattern, channel));
        by_name + matching.map(|(_, listeners)| listeners.len()).sum::<usize>()
    }

    /// Whether there are no subscriptions.
    pub(crate) fn is_empty(&self) -> bool {
        self.subscribed_name_count.load(Ordering::SeqCst) == 0
    }

    /// The channels that match a pattern, sorted by name.
    pub(crate) fn channels(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let mut subscriber_maps = self.subscriber_maps.lock();
        let names = subscriber_maps.of(kind).keys();
        let wanted = |name: &[u8]| pattern.is_none_or(|pattern| glob::matches_case_sensitive(pattern, name));
        let mut found: Vec<Vec<u8>> = names.filter(|name| wanted(name)).map(|name| name.to_vec()).collect();
        drop(subscriber_maps);
        found.sort_unstable();
        found
    }

    /// Number of clients subscribed to a channel by name.
    pub(crate) fn listeners(&self, kind: Kind, channel: &[u8]) -> usize {
        self.subscriber_maps.lock().of(kind).get(channel).map_or(0, BTreeMap::len)
    }

    /// Number of channels or patterns that have subscribers.
    pub(crate) fn count(&self, kind: Kind) -> usize {
        self.subscriber_maps.lock().of(kind).len()
    }
}

/// Encodes an array of strings as RESP2.
fn encode(parts: &[&[u8]]) -> Message {
    let mut bytes = Vec::with_capacity(parts.iter().map(|part| part.len() + 25).sum::<usize>() + 5);
    writer::write_array_header(&mut bytes, parts.len());
    parts.iter().for_each(|part| writer::write_bulk(&mut bytes, part));
    bytes.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: OutputLimit = OutputLimit { hard: 0, soft: 0, soft_seconds: 0 };

    fn client(id: u64) -> Arc<ClientHandle> {
        ClientHandle::numbered(id)
    }

    #[test]
    fn receivers_share_one_message() {
        let broker = Broker::default();
        let (one, other) = (client(1), client(2));
        assert_eq!(broker.publish(Kind::Channel, b"c", b"text", LIMIT, 0).0, 0);
        broker.subscribe(Kind::Channel, b"c", &one);
        broker.subscribe(Kind::Channel, b"c", &one);
        broker.subscribe(Kind::Channel, b"c", &other);
        assert_eq!(broker.publish(Kind::Channel, b"c", b"text", LIMIT, 0).0, 2);
        let (first, second) = (one.take_message().unwrap(), other.take_message().unwrap());
        assert!(Arc::ptr_eq(&first, &second) && one.take_message().is_none());
        assert_eq!(&first[..], b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$4\r\ntext\r\n");
    }

    #[test]
    fn a_client_hears_a_message_once_for_each_subscription() {
        let broker = Broker::default();
        let one = client(1);
        broker.subscribe(Kind::Channel, b"news", &one);
        broker.subscribe(Kind::Pattern, b"n*", &one);
        broker.subscribe(Kind::Pattern, b"x*", &one);
        broker.subscribe(Kind::Shard, b"news", &one);
        assert_eq!(broker.publish(Kind::Channel, b"news", b"1", LIMIT, 0).0, 2);
        assert_eq!(broker.publish(Kind::Shard, b"news", b"2", LIMIT, 0).0, 1);
        let all: Vec<Message> = std::iter::from_fn(|| one.take_message()).collect();
        assert_eq!(&all[1][..], b"*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\n1\r\n");
        assert_eq!(&all[2][..], b"*3\r\n$8\r\nsmessage\r\n$4\r\nnews\r\n$1\r\n2\r\n");
    }

    #[test]
    fn channels_without_subscribers_are_removed() {
        let broker = Broker::default();
        let one = client(1);
        for kind in [Kind::Channel, Kind::Pattern, Kind::Shard] {
            broker.subscribe(kind, b"a", &one);
            assert_eq!((broker.count(kind), broker.listeners(kind, b"a")), (1, 1));
            broker.unsubscribe(kind, b"a", 1);
            broker.unsubscribe(kind, b"a", 1);
            assert_eq!((broker.count(kind), broker.listeners(kind, b"a")), (0, 0));
        }
        assert_eq!(broker.subscribed_name_count.load(Ordering::SeqCst), 0);
    }
}
