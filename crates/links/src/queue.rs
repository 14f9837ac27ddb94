//! The send queue of one connection. It is bounded in bytes and is kept while there is no connection.

use std::collections::VecDeque;
use std::collections::vec_deque::IntoIter;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::frame::Kind;

/// The size of an entry, excluding its body.
const ENTRY_BYTES: usize = size_of::<Entry>();
/// A queue of this size counts as a backlog.
const BACKLOG_BYTES: usize = 32 << 10;
/// How many heartbeats a backlog may need to leave the socket's buffer.
const BACKLOG_BEATS: u8 = 4;

pub(crate) struct Entry {
    pub(crate) kind: Kind,
    pub(crate) body: Vec<u8>,
}

pub(crate) struct Queue {
    entries: Mutex<VecDeque<Entry>>,
    bytes: AtomicUsize,
    limit: usize,
    /// Counts down the heartbeats after a backlog.
    backlog_beats: AtomicU8,
    is_closed: AtomicBool,
    filled: Notify,
}

impl Queue {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            entries: Mutex::default(),
            bytes: AtomicUsize::new(0),
            limit,
            backlog_beats: AtomicU8::new(0),
            is_closed: AtomicBool::new(false),
            filled: Notify::new(),
        }
    }

    /// Appends a frame, or returns `false` if the queue is full or closed. An empty queue accepts a frame of
    /// any size.
    pub(crate) fn push(&self, kind: Kind, body: Vec<u8>) -> bool {
        self.push_within(self.limit, kind, body)
    }

    /// Appends a reply even to a full queue, because its request may have had an effect. The caller bounds the queue
    /// by refusing requests while it [is full](Self::is_full).
    pub(crate) fn push_reply(&self, kind: Kind, body: Vec<u8>) {
        self.push_within(usize::MAX, kind, body);
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > self.limit
    }

    fn push_within(&self, limit: usize, kind: Kind, body: Vec<u8>) -> bool {
        let size = body.len() + ENTRY_BYTES;
        let mut entries = self.entries.lock();
        let before = self.bytes.load(Ordering::Relaxed);
        if before > 0 && before + size > limit || self.is_closed() {
            return false;
        }
        self.bytes.fetch_add(size, Ordering::Relaxed);
        if before + size > BACKLOG_BYTES {
            self.backlog_beats.store(BACKLOG_BEATS, Ordering::Relaxed);
        }
        let was_empty = entries.is_empty();
        entries.push_back(Entry { kind, body });
        drop(entries);
        if was_empty {
            self.filled.notify_one();
        }
        true
    }

    pub(crate) fn is_clear(&self) -> bool {
        self.backlog_beats.load(Ordering::Relaxed) == 0
    }

    /// Records that the socket has accepted a heartbeat.
    pub(crate) fn count_beat(&self) {
        self.backlog_beats.update(Ordering::Relaxed, Ordering::Relaxed, |beats| beats.saturating_sub(1));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.lock().is_empty()
    }

    /// Rejects further frames. Frames already queued are still sent.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        self.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Wakes the task waiting in [`Queue::woken`] without adding a frame.
    pub(crate) fn wake(&self) {
        self.filled.notify_one();
    }

    /// Waits until something was added to the empty queue, or until [`Queue::wake`].
    pub(crate) async fn woken(&self) {
        self.filled.notified().await;
    }

    /// Takes all queued entries. Entries that are not consumed return to the front of the queue.
    pub(crate) fn take(&self) -> Taken<'_> {
        let entries = std::mem::take(&mut *self.entries.lock());
        Taken { queue: self, entries: entries.into_iter() }
    }

    /// Removes the entries for which `is_kept` returns `false`.
    pub(crate) fn retain(&self, mut is_kept: impl FnMut(&Entry) -> bool) {
        self.entries.lock().retain(|entry| {
            let kept = is_kept(entry);
            if !kept {
                self.bytes.fetch_sub(entry.body.len() + ENTRY_BYTES, Ordering::Relaxed);
            }
            kept
        });
    }
}

/// Entries taken for sending, in order.
pub(crate) struct Taken<'a> {
    queue: &'a Queue,
    entries: IntoIter<Entry>,
}

impl Taken<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.len() == 0
    }
}

impl Iterator for Taken<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        let entry = self.entries.next()?;
        self.queue.bytes.fetch_sub(entry.body.len() + ENTRY_BYTES, Ordering::Relaxed);
        Some(entry)
    }
}

impl Drop for Taken<'_> {
    fn drop(&mut self) {
        if self.is_empty() {
            return;
        }
        let mut entries = self.queue.entries.lock();
        let later = std::mem::take(&mut *entries);
        entries.extend(self.entries.by_ref());
        entries.extend(later);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bodies(taken: Taken<'_>) -> Vec<Vec<u8>> {
        taken.map(|entry| entry.body).collect()
    }

    #[test]
    fn unsent_entries_return_to_the_front_of_the_queue() {
        let queue = Queue::new(1_000);
        for byte in 1..=3 {
            assert!(queue.push(Kind::Message, vec![byte]));
        }
        let mut taken = queue.take();
        assert_eq!(taken.next().unwrap().body, [1]);
        assert!(queue.push(Kind::Message, vec![4]));
        drop(taken);
        assert_eq!(bodies(queue.take()), [[2], [3], [4]]);
        assert_eq!(queue.bytes.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_backlog_is_remembered_for_some_heartbeats() {
        let queue = Queue::new(1 << 20);
        queue.push(Kind::Message, vec![0; 100]);
        assert!(queue.is_clear());
        queue.push(Kind::Message, vec![0; BACKLOG_BYTES]);
        bodies(queue.take());
        for _ in 0..BACKLOG_BEATS {
            assert!(!queue.is_clear());
            queue.count_beat();
        }
        assert!(queue.is_clear());
    }

    #[test]
    fn a_full_queue_drops_no_reply() {
        let queue = Queue::new(100);
        (1..=3).for_each(|number| queue.push_reply(Kind::Reply(number), vec![0; 200]));
        assert!(queue.is_full());
        assert_eq!(bodies(queue.take()).len(), 3);
        assert!(!queue.is_full());
    }

    #[test]
    fn full_queue_refuses_and_an_empty_one_takes_any_frame() {
        let queue = Queue::new(100);
        assert!(queue.push(Kind::Message, vec![0; 200]));
        assert!(!queue.push(Kind::Message, Vec::new()));
        queue.retain(|_| false);
        assert!(queue.push(Kind::Message, Vec::new()));
        assert!(!queue.push(Kind::Message, vec![0; 100]));
    }
}
