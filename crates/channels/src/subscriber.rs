//! The subscribers in the node's own process. Each has a bounded queue.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use futures_util::Stream;
use mnemon_platform::{ByteQuota, ByteShare};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::{Audience, Channels, Kind, glob};

const QUEUED_MESSAGES_MAX: usize = 4_096;
const QUEUED_BYTES_MAX: usize = if cfg!(test) { 1 << 10 } else { 64 << 20 };

/// A published message. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    channel: Arc<[u8]>,
    payload: Arc<[u8]>,
}

impl Message {
    /// The channel on which the message was published.
    pub fn channel(&self) -> &[u8] {
        &self.channel
    }

    /// The published bytes.
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }
}

/// The number of messages that were dropped because a subscriber had 4,096 unread ones, or 64 MiB. The subscription
/// continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} messages were dropped because the subscriber was too slow")]
pub struct Lagged(pub u64);

/// A subscription to a channel or pattern. Dropping it unsubscribes.
#[derive(Debug)]
pub struct Subscriber {
    messages: mpsc::Receiver<(Message, ByteShare)>,
    dropped: Arc<AtomicU64>,
    has_reported_lag: bool,
    channels: Weak<Channels>,
    kind: Kind,
    name: Vec<u8>,
    id: u64,
}

struct Queue {
    messages: mpsc::Sender<(Message, ByteShare)>,
    quota: ByteQuota,
    dropped: Arc<AtomicU64>,
}

/// The queues of one channel or pattern, by subscriber ID.
type Queues = BTreeMap<u64, Queue>;

#[derive(Default)]
struct State {
    by_kind: [BTreeMap<Vec<u8>, Queues>; Kind::ALL.len()],
    last_id: u64,
    is_closed: bool,
}

#[derive(Default)]
pub(crate) struct Subscribers {
    state: Mutex<State>,
    /// While this is unset, publishing takes no lock.
    was_used: AtomicBool,
}

impl Channels {
    /// Subscribes, and waits briefly until the other nodes count the subscriber.
    pub async fn subscribe(self: &Arc<Self>, kind: Kind, name: &[u8]) -> Subscriber {
        let ((sender, messages), dropped) = (mpsc::channel(QUEUED_MESSAGES_MAX), Arc::default());
        let quota = ByteQuota::new(QUEUED_BYTES_MAX);
        let id =
            self.embedded.add(kind, name, Queue { messages: sender, quota, dropped: Arc::clone(&dropped) });
        let subscriber = Subscriber {
            messages,
            dropped,
            has_reported_lag: false,
            channels: Arc::downgrade(self),
            kind,
            name: name.to_vec(),
            id,
        };
        if let Some(relay) = self.relay() {
            relay.subscribers_changed(kind, name);
            relay.subscribers_reported().await;
        }
        subscriber
    }

    /// Ends the current and all later subscriptions in this process.
    pub fn close(&self) {
        *self.embedded.state.lock() = State { is_closed: true, ..State::default() };
    }
}

impl Subscribers {
    fn add(&self, kind: Kind, name: &[u8], queue: Queue) -> u64 {
        let state = &mut *self.state.lock();
        state.last_id += 1;
        if !state.is_closed {
            state.by_kind[kind as usize].entry(name.to_vec()).or_default().insert(state.last_id, queue);
            self.was_used.store(true, Ordering::SeqCst);
        }
        state.last_id
    }

    fn remove(&self, kind: Kind, name: &[u8], id: u64) {
        let names = &mut self.state.lock().by_kind[kind as usize];
        if names.get_mut(name).is_some_and(|queues| queues.remove(&id).is_some() && queues.is_empty()) {
            names.remove(name);
        }
    }
}

impl State {
    fn matching(&self, kind: Kind, channel: &[u8]) -> impl Iterator<Item = &Queue> {
        let patterns = self.by_kind[Kind::Pattern as usize].iter().filter_map(move |(pattern, queues)| {
            (kind == Kind::Channel && glob::matches_case_sensitive(pattern, channel)).then_some(queues)
        });
        self.by_kind[kind as usize].get(channel).into_iter().chain(patterns).flat_map(Queues::values)
    }
}

impl Audience for Subscribers {
    fn deliver(&self, kind: Kind, channel: &[u8], payload: &[u8]) -> usize {
        if !self.was_used.load(Ordering::SeqCst) {
            return 0;
        }
        let (mut message, mut receivers) = (None, 0);
        for queue in self.state.lock().matching(kind, channel) {
            let message =
                message.get_or_insert_with(|| Message { channel: channel.into(), payload: payload.into() });
            let share = queue.quota.try_take(channel.len() + payload.len());
            if share.is_none_or(|share| queue.messages.try_send((message.clone(), share)).is_err()) {
                queue.dropped.fetch_add(1, Ordering::SeqCst);
            }
            receivers += 1;
        }
        receivers
    }

    fn receivers(&self, kind: Kind, channel: &[u8]) -> usize {
        self.state.lock().matching(kind, channel).count()
    }

    fn listeners(&self, kind: Kind, name: &[u8]) -> usize {
        self.state.lock().by_kind[kind as usize].get(name).map_or(0, Queues::len)
    }

    fn names(&self, kind: Kind, pattern: Option<&[u8]>) -> Vec<Vec<u8>> {
        let wanted =
            |name: &&Vec<u8>| pattern.is_none_or(|pattern| glob::matches_case_sensitive(pattern, name));
        self.state.lock().by_kind[kind as usize].keys().filter(wanted).cloned().collect()
    }

    fn is_empty(&self) -> bool {
        self.state.lock().by_kind.iter().all(BTreeMap::is_empty)
    }
}

impl Subscriber {
    /// Waits for the next message. Returns `None` once the node has stopped. Cancel safe.
    ///
    /// # Errors
    /// [`Lagged`] as soon as messages were dropped, ahead of the queued messages.
    pub async fn recv(&mut self) -> Option<Result<Message, Lagged>> {
        poll_fn(|context| Pin::new(&mut *self).poll_next(context)).await
    }
}

impl Stream for Subscriber {
    type Item = Result<Message, Lagged>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Alternate with messages, or the queue would stay full while a slow reader handles reports.
        if std::mem::take(&mut self.has_reported_lag)
            && let Ok((message, _)) = self.messages.try_recv()
        {
            return Poll::Ready(Some(Ok(message)));
        }
        match self.dropped.swap(0, Ordering::SeqCst) {
            0 => self.messages.poll_recv(context).map(|next| next.map(|(message, _)| Ok(message))),
            dropped => {
                self.has_reported_lag = true;
                Poll::Ready(Some(Err(Lagged(dropped))))
            }
        }
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        let Some(channels) = self.channels.upgrade() else { return };
        channels.embedded.remove(self.kind, &self.name, self.id);
        if let Some(relay) = channels.relay() {
            relay.subscribers_changed(self.kind, &self.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_subscriber_queues_few_large_messages_and_reports_the_others_as_dropped() {
        let channels = Arc::new(Channels::default());
        let mut subscriber = channels.subscribe(Kind::Channel, b"c").now_or_never().unwrap();
        for _ in 0..10 {
            channels.embedded.deliver(Kind::Channel, b"c", &[0; 2 * QUEUED_BYTES_MAX]);
        }
        assert_eq!(subscriber.recv().now_or_never(), Some(Some(Err(Lagged(8)))));
        assert!(matches!(subscriber.recv().now_or_never(), Some(Some(Ok(_)))));
    }
}
