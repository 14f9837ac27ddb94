//! The shared state of a connected client, through which other threads inspect and signal its connection.
//!
//! The connection stays on its own thread, and other threads access only this handle. Invariants: running a
//! command takes no lock here; delivering to or killing a client never waits for it; the output queued for a
//! client that does not read is bounded.

mod client_registry;
mod mailbox;
mod memory;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU32, AtomicU64, AtomicUsize};
use std::task::Waker;

use parking_lot::Mutex;

pub(crate) use client_registry::ClientRegistry;
use mailbox::Mailbox;
pub(crate) use mailbox::{Message, RETAINED_CAPACITY};
pub(crate) use memory::ClientMemory;

use crate::bounds::OutputLimit;
use crate::users::User;

/// Close the connection immediately.
const KILL: u8 = 1;
/// The client exceeded its output limit.
const OVERFLOW: u8 = 1 << 1;
/// The client read none of its pending output for too long.
const STALLED: u8 = 1 << 2;
/// The client was idle for too long.
const IDLE: u8 = 1 << 3;
/// Close the connection after replying to the commands already received. Unlike the other flags, this one
/// lets running commands finish.
const GRACEFUL_CLOSE: u8 = 1 << 4;
/// The total size of all client buffers exceeded its limit, and this client had the largest buffers.
const EVICT: u8 = 1 << 5;
/// The node has no quorum.
const OUTAGE: u8 = 1 << 6;

/// The reason for closing a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CloseReason {
    /// Another client or an operator requested it.
    Kill,
    /// The output limit was exceeded.
    Overflow,
    /// The client stopped reading.
    Stalled,
    /// The idle timeout expired.
    Idle,
    /// The total size of all client buffers exceeded its limit, and this client has the largest buffers.
    Evict,
    /// The node has no quorum, and the client should retry or fail over.
    Outage,
}

/// A client's subscription counts, readable by other threads.
#[derive(Debug, Default)]
pub(crate) struct Subscribed {
    pub(crate) channels: AtomicU32,
    pub(crate) patterns: AtomicU32,
    pub(crate) shards: AtomicU32,
    pub(crate) tables: AtomicU32,
}

impl Subscribed {
    /// Whether the client has any subscription.
    pub(crate) fn any(&self) -> bool {
        [&self.channels, &self.patterns, &self.shards, &self.tables].iter().any(|kind| kind.load(Relaxed) > 0)
    }
}

/// The state of a connected client that is shared with other threads.
#[derive(Debug)]
pub(crate) struct ClientHandle {
    pub(crate) id: u64,
    /// Index of the I/O thread that serves the client; `None` if the owner of the `Client` drives it directly.
    pub(crate) thread: Option<usize>,
    /// The client's address.
    pub(crate) peer: String,
    /// The server address that the client connected to.
    pub(crate) local: String,
    pub(crate) connected_at_ms: u64,
    name: Mutex<Arc<[u8]>>,
    /// `None` until the client authenticates.
    user: Mutex<Option<Arc<User>>>,
    /// The name and version of the client library, from `CLIENT SETINFO`.
    pub(crate) library: Mutex<(Box<str>, Box<str>)>,
    pub(crate) database: AtomicU8,
    pub(crate) subscribed: Subscribed,
    /// Number of commands queued by `MULTI`, or -1 outside a transaction.
    pub(crate) queued: AtomicI64,
    pub(crate) watched: AtomicU32,
    pub(crate) resp3: AtomicBool,
    /// Index of the last command in the command table.
    pub(crate) command: AtomicUsize,
    /// Time of the client's last activity, on the server's heartbeat clock.
    pub(crate) active_ms: AtomicU64,
    /// Bytes received but not yet processed.
    pub(crate) unread: AtomicUsize,
    /// Reply bytes waiting to be written.
    pub(crate) pending: AtomicUsize,
    /// When the client stopped reading its pending output; 0 if it is making progress.
    pub(crate) stalled_since_ms: AtomicU64,
    /// Whether the client is waiting for a reply or for a pause to end.
    pub(crate) blocked: AtomicBool,
    /// Whether the client is in a blocking command and can be unblocked safely. False while an attempt is
    /// running, because that attempt may already have popped an element.
    pub(crate) can_unblock: AtomicBool,
    /// The pending `CLIENT UNBLOCK` request: 0 for none, 1 to reply as on a timeout, 2 to reply with an
    /// error.
    pub(crate) unblocked: AtomicU8,
    pub(crate) no_evict: AtomicBool,
    /// Whether the mailbox may have messages although the client has no subscription.
    pub(crate) gets_invalidations: AtomicBool,
    /// Set by `CLIENT NO-TOUCH`.
    pub(crate) no_touch: AtomicBool,
    /// Size of the client's buffers in bytes. Tracked only once they are large.
    pub(crate) buffers: AtomicUsize,
    mailbox: Mailbox,
    orders: AtomicU8,
    waker: Mutex<Option<Waker>>,
}

impl ClientHandle {
    /// `ends` holds the client's address and the server address that it connected to.
    pub(crate) fn new(id: u64, thread: Option<usize>, ends: [String; 2], now_ms: u64) -> Self {
        let [peer, local] = ends;
        Self {
            id,
            thread,
            peer,
            local,
            connected_at_ms: now_ms,
            name: Mutex::new(Arc::default()),
            user: Mutex::new(None),
            library: Mutex::default(),
            database: AtomicU8::new(0),
            subscribed: Subscribed::default(),
            queued: AtomicI64::new(-1),
            watched: AtomicU32::new(0),
            resp3: AtomicBool::new(false),
            command: AtomicUsize::new(usize::MAX),
            active_ms: AtomicU64::new(now_ms),
            unread: AtomicUsize::new(0),
            pending: AtomicUsize::new(0),
            stalled_since_ms: AtomicU64::new(0),
            blocked: AtomicBool::new(false),
            can_unblock: AtomicBool::new(false),
            unblocked: AtomicU8::new(0),
            no_evict: AtomicBool::new(false),
            gets_invalidations: AtomicBool::new(false),
            no_touch: AtomicBool::new(false),
            buffers: AtomicUsize::new(0),
            mailbox: Mailbox::default(),
            orders: AtomicU8::new(0),
            waker: Mutex::new(None),
        }
    }

    /// A client with only an ID, for tests.
    #[cfg(test)]
    pub(crate) fn numbered(id: u64) -> Arc<Self> {
        Arc::new(Self::new(id, None, [String::new(), String::new()], 0))
    }

    /// The name that the client set; empty if it has none.
    pub(crate) fn name(&self) -> Arc<[u8]> {
        self.name.lock().clone()
    }

    pub(crate) fn set_name(&self, name: &[u8]) {
        *self.name.lock() = name.into();
    }

    /// The user the client has authenticated as.
    pub(crate) fn user(&self) -> Arc<str> {
        self.user.lock().as_ref().map_or_else(|| "default".into(), |user| user.name().clone())
    }

    pub(crate) fn set_user(&self, user: Arc<User>) {
        *self.user.lock() = Some(user);
    }

    /// Whether the client's user may receive the messages of a channel.
    pub(crate) fn may_receive(&self, channel: &[u8]) -> bool {
        self.user.lock().as_ref().is_none_or(|user| user.may_receive(channel))
    }

    /// Registers the waker to call when the connection has work to do.
    pub(crate) fn set_waker(&self, waker: &Waker) {
        *self.waker.lock() = Some(waker.clone());
    }

    /// Wakes the connection without holding the lock.
    pub(crate) fn wake(&self) {
        let waker = self.waker.lock().clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Signals the connection to close. It closes asynchronously.
    pub(crate) fn order(&self, order: CloseReason) {
        let bit = match order {
            CloseReason::Kill => KILL,
            CloseReason::Overflow => OVERFLOW,
            CloseReason::Stalled => STALLED,
            CloseReason::Idle => IDLE,
            CloseReason::Evict => EVICT,
            CloseReason::Outage => OUTAGE,
        };
        self.orders.fetch_or(bit, Relaxed);
        self.wake();
    }

    /// Asks the connection to close after replying to the commands already received. Used at shutdown.
    pub(crate) fn request_graceful_close(&self) {
        self.orders.fetch_or(GRACEFUL_CLOSE, Relaxed);
        self.wake();
    }

    /// Whether `request_graceful_close` was called.
    #[inline]
    pub(crate) fn is_close_requested(&self) -> bool {
        self.orders.load(Relaxed) & GRACEFUL_CLOSE != 0
    }

    /// The reason the connection must close, if any.
    #[inline]
    pub(crate) fn ordered(&self) -> Option<CloseReason> {
        match self.orders.load(Relaxed) & !GRACEFUL_CLOSE {
            0 => None,
            orders if orders & OVERFLOW != 0 => Some(CloseReason::Overflow),
            orders if orders & STALLED != 0 => Some(CloseReason::Stalled),
            orders if orders & IDLE != 0 => Some(CloseReason::Idle),
            orders if orders & EVICT != 0 => Some(CloseReason::Evict),
            orders if orders & OUTAGE != 0 => Some(CloseReason::Outage),
            _ => Some(CloseReason::Kill),
        }
    }

    /// Queues a message and returns whether the connection must be woken, which the caller does after
    /// releasing its locks. A client that exceeds its output limit is disconnected instead.
    pub(crate) fn deliver(&self, message: &Message, limit: OutputLimit, now_ms: u64) -> bool {
        let delivery = self.mailbox.put(message, limit, self.pending.load(Relaxed), now_ms);
        match delivery {
            mailbox::Delivery::First => true,
            mailbox::Delivery::Queued | mailbox::Delivery::Closed => false,
            mailbox::Delivery::Overflow => {
                self.orders.fetch_or(OVERFLOW, Relaxed);
                true
            }
        }
    }

    /// Removes and returns the oldest queued message.
    pub(crate) fn take_message(&self) -> Option<Message> {
        self.mailbox.take()
    }

    /// Takes all queued messages, unless they exceed `most` messages or `most_bytes` bytes.
    pub(crate) fn take_messages(&self, most: usize, most_bytes: usize, into: &mut VecDeque<Message>) -> bool {
        self.mailbox.take_all(most, most_bytes, into)
    }

    /// Bytes of queued messages.
    pub(crate) fn queued_message_bytes(&self) -> usize {
        self.mailbox.bytes()
    }

    /// Total bytes waiting for the client to read: replies and messages.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.pending.load(Relaxed).saturating_add(self.queued_message_bytes())
    }

    /// When the pending output rose above the soft limit; `None` if it is within the limit.
    pub(crate) fn over_soft_since(&self, limit: OutputLimit, now_ms: u64) -> Option<u64> {
        self.mailbox.over_soft_since(limit, self.pending.load(Relaxed), now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: OutputLimit = OutputLimit { hard: 1_000, soft: 0, soft_seconds: 0 };

    fn client() -> ClientHandle {
        ClientHandle::new(1, None, ["a".to_owned(), "b".to_owned()], 5)
    }

    #[test]
    fn only_the_first_message_wakes() {
        let client = client();
        let message: Message = Arc::from(&b"*0\r\n"[..]);
        assert!(client.deliver(&message, LIMIT, 5));
        assert!(!client.deliver(&message, LIMIT, 5));
        assert!(client.take_message().is_some() && client.take_message().is_some());
        assert!(client.take_message().is_none());
        assert!(client.deliver(&message, LIMIT, 5));
        assert_eq!(client.ordered(), None);
    }

    #[test]
    fn a_client_that_reads_no_messages_is_disconnected() {
        let client = client();
        let message: Message = Arc::from(vec![b'x'; 300]);
        let woken: Vec<bool> = (0..6).map(|_| client.deliver(&message, LIMIT, 5)).collect();
        assert_eq!(woken, [true, false, false, true, false, false]);
        assert_eq!(client.ordered(), Some(CloseReason::Overflow));
        assert_eq!((client.queued_message_bytes(), client.take_message()), (0, None));
    }

    #[test]
    fn a_graceful_close_does_not_abort_the_connection() {
        let client = client();
        client.request_graceful_close();
        assert_eq!((client.is_close_requested(), client.ordered()), (true, None));
        client.order(CloseReason::Kill);
        assert_eq!(client.ordered(), Some(CloseReason::Kill));
    }

    #[test]
    fn pending_replies_count_towards_the_output_limit() {
        let client = client();
        client.pending.store(999, Relaxed);
        assert!(client.deliver(&Arc::from(&b"*0\r\n"[..]), LIMIT, 5));
        assert_eq!(client.ordered(), Some(CloseReason::Overflow));
    }
}
