//! The queue of messages for one client.
//!
//! Invariants: the queue is FIFO, and message bytes are shared with all other recipients. Its size is
//! bounded; on overflow the mailbox is emptied and closed.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::bounds::OutputLimit;

/// A message encoded as RESP2. The RESP3 encoding differs only in the first byte.
pub(crate) type Message = Arc<[u8]>;

/// Per-message overhead in bytes.
const OVERHEAD: usize = 32;
/// Capacity that an empty queue retains, so that a burst does not leave a large allocation behind.
pub(crate) const RETAINED_CAPACITY: usize = 64;

/// The result of queuing a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Delivery {
    /// The queue was empty, so the client must be woken.
    First,
    /// The message was queued behind others.
    Queued,
    /// The message exceeded the limit, and the queue was discarded.
    Overflow,
    /// The mailbox was closed by an earlier overflow.
    Closed,
}

#[derive(Debug, Default)]
struct Contents {
    messages: VecDeque<Message>,
    bytes: usize,
    /// When the size rose above the soft limit.
    over_soft_since_ms: Option<u64>,
    closed: bool,
}

/// The undelivered messages of one client.
#[derive(Debug, Default)]
pub(super) struct Mailbox(Mutex<Contents>);

impl Mailbox {
    /// Adds a message. `pending` is the number of bytes already in the connection's write buffer.
    pub(super) fn put(&self, message: &Message, limit: OutputLimit, pending: usize, now_ms: u64) -> Delivery {
        let mut contents = self.0.lock();
        if contents.closed {
            return Delivery::Closed;
        }
        let bytes = contents.bytes.saturating_add(message.len() + OVERHEAD);
        let total = bytes.saturating_add(pending);
        if limit.hard > 0 && total > limit.hard || contents.is_over_soft(limit, total, now_ms) {
            *contents = Contents { closed: true, ..Contents::default() };
            return Delivery::Overflow;
        }
        contents.bytes = bytes;
        contents.messages.push_back(message.clone());
        if contents.messages.len() == 1 { Delivery::First } else { Delivery::Queued }
    }

    /// Takes the oldest message.
    pub(super) fn take(&self) -> Option<Message> {
        let mut contents = self.0.lock();
        let message = contents.messages.pop_front()?;
        contents.bytes = contents.bytes.saturating_sub(message.len() + OVERHEAD);
        if contents.messages.is_empty() {
            contents.messages.shrink_to(RETAINED_CAPACITY);
        }
        Some(message)
    }

    /// Takes all messages by swapping the queue with `into`, which must be empty, unless they exceed `most`
    /// messages or `most_bytes` bytes. O(1), so publishers do not wait while the messages are written.
    pub(super) fn take_all(&self, most: usize, most_bytes: usize, into: &mut VecDeque<Message>) -> bool {
        let mut contents = self.0.lock();
        if contents.messages.len() > most || contents.bytes > most_bytes || !into.is_empty() {
            return false;
        }
        std::mem::swap(&mut contents.messages, into);
        contents.bytes = 0;
        true
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// The time at which the pending output rose above the soft limit; `None` if it is within the limit.
    pub(super) fn over_soft_since(&self, limit: OutputLimit, pending: usize, now_ms: u64) -> Option<u64> {
        let mut contents = self.0.lock();
        let total = contents.bytes.saturating_add(pending);
        contents.is_over_soft(limit, total, now_ms);
        contents.over_soft_since_ms
    }
}

impl Contents {
    /// Whether the soft limit has been exceeded for longer than allowed.
    fn is_over_soft(&mut self, limit: OutputLimit, total: usize, now_ms: u64) -> bool {
        if limit.soft == 0 || total <= limit.soft {
            self.over_soft_since_ms = None;
            return false;
        }
        let since = *self.over_soft_since_ms.get_or_insert(now_ms);
        now_ms.saturating_sub(since) > limit.soft_seconds.saturating_mul(1_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_messages_are_taken_at_once_or_none() {
        let limit = OutputLimit { hard: 0, soft: 0, soft_seconds: 0 };
        let (mailbox, mut taken) = (Mailbox::default(), VecDeque::new());
        let messages: Vec<Message> = (0..3_u8).map(|n| Arc::from(vec![n; 10])).collect();
        let put = |message| mailbox.put(message, limit, 0, 0);
        assert_eq!(messages.iter().map(put).collect::<Vec<_>>()[..2], [Delivery::First, Delivery::Queued]);
        let bytes = mailbox.bytes();
        assert!(!mailbox.take_all(2, bytes, &mut taken) && !mailbox.take_all(3, bytes - 1, &mut taken));
        assert_eq!((mailbox.bytes(), taken.len()), (bytes, 0));
        assert!(mailbox.take_all(3, bytes, &mut taken));
        assert_eq!((mailbox.bytes(), taken.make_contiguous() == messages), (0, true));
        assert_eq!(put(&messages[0]), Delivery::First, "who has taken all is to be woken");
        assert!(!mailbox.take_all(3, bytes, &mut taken), "what was taken is not written yet");
    }

    #[test]
    fn the_soft_limit_has_a_grace_period() {
        let limit = OutputLimit { hard: 0, soft: 100, soft_seconds: 2 };
        let mailbox = Mailbox::default();
        let message: Message = Arc::from(vec![b'x'; 90]);
        assert_eq!(mailbox.put(&message, limit, 0, 1_000), Delivery::First);
        assert_eq!(mailbox.put(&message, limit, 0, 3_000), Delivery::Queued);
        // Dropping below the limit resets the timer.
        mailbox.take();
        mailbox.take();
        assert_eq!(mailbox.over_soft_since(limit, 0, 3_100), None);
        assert_eq!(mailbox.put(&message, limit, 0, 3_200), Delivery::First);
        assert_eq!(mailbox.over_soft_since(limit, 0, 3_300), Some(3_200));
        assert_eq!(mailbox.put(&message, limit, 0, 5_300), Delivery::Overflow);
        assert_eq!(mailbox.put(&message, limit, 0, 5_400), Delivery::Closed);
    }
}
