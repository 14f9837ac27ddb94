//! The state of a bucket process: its keys, values and subscribers.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::sync::mpsc;

use crate::feed::{Change, Feed};

/// A shared byte string.
pub(crate) type Bytes = Arc<[u8]>;

/// The bucket has reached its key limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Full;

/// The state of a bucket.
pub(crate) struct BucketState {
    rows: HashMap<Bytes, Bytes>,
    max_keys: usize,
    subscribers: Vec<mpsc::Sender<Change>>,
}

impl BucketState {
    /// An empty bucket for at most `max_keys` keys.
    pub(crate) fn new(max_keys: usize) -> Self {
        Self { rows: HashMap::new(), max_keys, subscribers: Vec::new() }
    }

    pub(crate) fn put(&mut self, key: Bytes, value: Bytes) -> Result<(), Full> {
        if self.rows.len() >= self.max_keys && !self.rows.contains_key(&key) {
            return Err(Full);
        }
        if !self.subscribers.is_empty() {
            self.notify_subscribers(&Change::Set { key: key.clone(), value: value.clone() });
        }
        self.rows.insert(key, value);
        Ok(())
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.rows.get(key).cloned()
    }

    pub(crate) fn delete(&mut self, key: &[u8]) {
        if let Some((key, _)) = self.rows.remove_entry(key) {
            self.notify_subscribers(&Change::Deleted { key });
        }
    }

    /// Subscribes to future changes. A subscriber that falls more than `queue` changes behind is dropped.
    pub(crate) fn subscribe(&mut self, queue: usize) -> Feed {
        self.subscribers.retain(|subscriber| !subscriber.is_closed());
        let (sender, changes) = mpsc::channel(queue.max(1));
        self.subscribers.push(sender);
        Feed::Process(changes)
    }

    /// Sends a change to all subscribers. A closed or slow subscriber is removed, which ends its feed.
    fn notify_subscribers(&mut self, change: &Change) {
        self.subscribers.retain(|subscriber| subscriber.try_send(change.clone()).is_ok());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &str) -> Bytes {
        text.as_bytes().into()
    }

    #[test]
    fn a_full_bucket_takes_new_values_and_no_new_keys() {
        let mut bucket_state = BucketState::new(1);
        assert_eq!(bucket_state.put(bytes("k"), bytes("1")), Ok(()));
        assert_eq!(bucket_state.put(bytes("other"), bytes("1")), Err(Full));
        assert_eq!(bucket_state.put(bytes("k"), bytes("2")), Ok(()));
        assert_eq!(bucket_state.get(b"k"), Some(bytes("2")));
        bucket_state.delete(b"k");
        assert_eq!(bucket_state.put(bytes("other"), bytes("1")), Ok(()));
    }

    #[tokio::test]
    async fn a_slow_subscriber_gets_queued_changes_and_then_its_feed_ends() {
        let mut bucket_state = BucketState::new(10);
        let mut feed = bucket_state.subscribe(2);
        for value in ["1", "2", "3"] {
            bucket_state.put(bytes("k"), bytes(value)).expect("there is room");
        }
        for value in ["1", "2"] {
            assert_eq!(feed.next().await, Some(Change::Set { key: bytes("k"), value: bytes(value) }));
        }
        assert_eq!(feed.next().await, None);
        assert!(bucket_state.subscribers.is_empty());
    }

    #[tokio::test]
    async fn deleting_what_is_absent_changes_nothing() {
        let mut bucket_state = BucketState::new(10);
        let mut feed = bucket_state.subscribe(2);
        bucket_state.delete(b"k");
        bucket_state.put(bytes("k"), bytes("1")).expect("there is room");
        bucket_state.delete(b"k");
        assert!(matches!(feed.next().await, Some(Change::Set { .. })));
        assert_eq!(feed.next().await, Some(Change::Deleted { key: bytes("k") }));
    }
}
