//! The clients of a host, as subscribers of the node's channels.

use std::sync::Arc;

use mnemon_channels::{Audience, Channels, Kind};

use super::Host;
use crate::client_handle::ClientHandle;

impl Host {
    /// The channels on which this host's clients publish and subscribe.
    #[must_use]
    pub fn channels(&self) -> &Arc<Channels> {
        &self.channels
    }

    /// Wakes clients that have queued messages.
    fn wake(&self, mut clients: Vec<Arc<ClientHandle>>) {
        clients.sort_by_key(|client| client.thread);
        while let Some(thread) = clients.last().map(|client| client.thread) {
            let first = clients.partition_point(|client| client.thread < thread);
            let group = clients.drain(first..);
            match thread {
                Some(number) => self.stats.thread(number).wakeup_queue.put(group),
                None => group.for_each(|client| client.wake()),
            }
        }
    }
}

impl Audience for Host {
    fn deliver(&self, kind: Kind, channel: &[u8], payload: &[u8]) -> usize {
        let limit = self.bounds().output_pubsub;
        let (receivers, asleep) = self.broker.publish(kind, channel, payload, limit, self.heartbeat_ms());
        self.wake(asleep);
        receivers
    }

    fn receivers(&self, kind: Kind, channel: &[u8]) -> usize {
        self.broker.receivers(kind, channel)
    }

    fn listeners(&self, kind: Kind, name: &[u8]) -> usize {
        self.broker.listeners(kind, name)
    }

    fn names(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        self.broker.channels(kind, pattern)
    }

    fn is_empty(&self) -> bool {
        self.broker.is_empty()
    }
}
