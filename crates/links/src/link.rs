//! The link for one class of messages to one node: a queue and the connection that drains it.
//!
//! The link reconnects for as long as the node is known. It logs when the node is reached or lost, not on
//! each attempt.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::calls::Calls;
use crate::connection::{BEAT, Connection, HUSHED_BEATS};
use crate::dialling::dial;
use crate::endpoint::{End, Endpoint, Next};
use crate::error::ClusterError;
use crate::frame::Kind;
use crate::handler::Class;
use crate::hello::Purpose;
use crate::identity::NodeId;
use crate::local::Local;
use crate::queue::{Entry, Queue};

const QUEUE_BYTES: usize = 64 << 20;
/// Number of idle heartbeat intervals after which an on-demand connection is closed: ten seconds.
const IDLE_BEATS: u32 = 20;

/// How long messages are kept for an unreachable node. Keeping them longer would only deliver a burst of
/// stale messages.
const QUEUE_RETENTION: Duration = Duration::from_secs(10);

const FIRST_DELAY: Duration = Duration::from_millis(50);
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// The longest delay of one link per node after a refused connection, which costs one packet each way. A node that
/// founds a cluster waits for twice this time; see [`crate::former_peers`].
pub(crate) const MAX_REFUSED_DELAY: Duration = Duration::from_millis(150);

/// The state of the connection to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// There is a connection.
    Connected,
    /// The link is new or its connection has closed, and the next attempt is pending. The node may be
    /// running: it also closes a connection when this node was silent.
    Connecting,
    /// The last attempt reached the node's machine and found that the node does not listen there.
    Stopped,
    /// The node may be running but cannot be reached: the network is partitioned, its machine is off, it is
    /// frozen, or the handshake fails.
    Silent,
    /// There is no connection because none is needed, or the first attempt is pending; see
    /// [`Links::keep`](crate::Links::keep).
    Unused,
}

impl Reachability {
    /// The state after a failed attempt to connect.
    fn after(error: &ClusterError) -> Self {
        match error {
            ClusterError::NotRunning { .. }
            | ClusterError::OtherProtocol { .. }
            | ClusterError::OtherNode { .. }
            | ClusterError::DuplicateId { .. }
            | ClusterError::Itself { .. } => Self::Stopped,
            _ => Self::Silent,
        }
    }
}

pub(crate) struct Link {
    node: NodeId,
    class: Class,
    address: Mutex<String>,
    pub(crate) queue: Queue,
    pub(crate) calls: Calls,
    /// Whether the connection stays open while idle.
    is_kept: AtomicBool,
    /// Whether the link has just become persistent and has not been dialled since, so that the node's state
    /// is unknown.
    is_awaited: AtomicBool,
    is_up: AtomicBool,
    /// The state of a persistent link while it has no connection.
    while_down: Mutex<Reachability>,
    /// Notified when the node is likely to be reachable again.
    retry_now: Notify,
}

impl Link {
    pub(crate) fn new(node: NodeId, class: Class, address: &str, is_kept: bool) -> Self {
        Self {
            node,
            class,
            address: Mutex::new(address.to_owned()),
            queue: Queue::new(QUEUE_BYTES),
            calls: Calls::default(),
            is_kept: AtomicBool::new(is_kept),
            is_awaited: AtomicBool::new(false),
            is_up: AtomicBool::new(false),
            while_down: Mutex::new(Reachability::Connecting),
            retry_now: Notify::new(),
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Relaxed)
    }

    pub(crate) fn reachability(&self) -> Reachability {
        if self.is_up() {
            Reachability::Connected
        } else if !self.is_kept() || self.is_awaited.load(Ordering::Relaxed) {
            Reachability::Unused
        } else {
            *self.while_down.lock()
        }
    }

    fn is_kept(&self) -> bool {
        self.is_kept.load(Ordering::Relaxed)
    }

    /// Whether this is the one link to the node whose changes are logged at the default level.
    fn is_monitored(&self) -> bool {
        self.class == Class::Consensus && self.is_kept()
    }

    /// Sets whether the connection stays open while idle.
    pub(crate) fn set_persistent(&self, is_kept: bool) {
        if self.is_kept.swap(is_kept, Ordering::Relaxed) != is_kept {
            self.is_awaited.store(is_kept && !self.is_up(), Ordering::Relaxed);
            self.queue.wake();
        }
    }

    /// Waits until a connection is needed.
    async fn needed(&self) {
        while !(self.is_kept() && self.class.watches_node()) && self.queue.is_empty() {
            self.queue.woken().await;
        }
    }

    /// Changes the address, starting with the next connection.
    pub(crate) fn move_to(&self, address: &str) {
        let mut before = self.address.lock();
        if *before != address {
            address.clone_into(&mut before);
            self.retry_now.notify_one();
        }
    }

    /// The address at which the node is dialled.
    pub(crate) fn address(&self) -> String {
        self.address.lock().clone()
    }

    /// The node's ID and address, for error messages.
    pub(crate) fn describe(&self) -> String {
        format!("node {} at {}", self.node, self.address())
    }

    /// Skips the reconnect delay if the link is disconnected.
    pub(crate) fn skip_reconnect_delay(&self) {
        self.retry_now.notify_one();
    }

    /// Closes the queue and fails all pending calls.
    pub(crate) fn hang_up(&self) {
        self.queue.close();
        self.calls.fail(&ClusterError::Closed { to: self.describe() }, |_| true);
    }

    /// Maintains the connection, persistently or on demand, until the task is aborted or the queue is closed.
    pub(crate) async fn keep(self: Arc<Self>, local: Arc<Local>) {
        let purpose = match self.class {
            Class::Urgent => Purpose::Urgent,
            Class::Consensus => Purpose::Consensus,
            Class::Bulk => Purpose::Bulk,
            Class::Data(index) => Purpose::Data(index as u8),
        };
        let mut delay = FIRST_DELAY;
        let mut away_since = None;
        loop {
            self.needed().await;
            let address = self.address.lock().clone();
            match dial(&local, &address, Some(self.node), purpose).await {
                Ok((stream, met)) => {
                    away_since = None;
                    let began = Instant::now();
                    if self.class == Class::Consensus {
                        local.notify_met(&met.peer);
                    }
                    self.is_up.store(true, Ordering::Relaxed);
                    self.is_awaited.store(false, Ordering::Relaxed);
                    local.link_log.reached(self.node, self.is_monitored(), &met.peer.name, &address);
                    let connection = Connection::new(&met, &self.queue, &local.shared_state);
                    let endpoint = Outgoing { link: &self, address: &address, local: &local };
                    let end = connection.run(stream, &endpoint).await;
                    *self.while_down.lock() = match end {
                        End::Silent => Reachability::Silent,
                        _ => Reachability::Connecting,
                    };
                    self.is_up.store(false, Ordering::Relaxed);
                    self.fail_sent(&address);
                    if self.class.watches_node() {
                        local.notify_disconnected(self.node, Duration::ZERO);
                    }
                    if connection.may_have_lost(&end) {
                        local.notify_lost(self.node);
                    }
                    local.link_log.ended(self.node, self.is_monitored(), &address, &end);
                    if began.elapsed() > MAX_RECONNECT_DELAY {
                        delay = FIRST_DELAY;
                    }
                }
                Err(error) => {
                    local.link_log.failed(self.node, &error);
                    if self.is_monitored() && matches!(error, ClusterError::NotRunning { .. }) {
                        delay = delay.min(MAX_REFUSED_DELAY);
                    }
                    *self.while_down.lock() = Reachability::after(&error);
                    self.is_awaited.store(false, Ordering::Relaxed);
                    let is_long_away =
                        away_since.get_or_insert_with(Instant::now).elapsed() > QUEUE_RETENTION;
                    if self.fail_pending(&error, is_long_away) {
                        local.notify_lost(self.node);
                    }
                }
            }
            if self.queue.is_closed() {
                return;
            }
            // Retry when the delay expires or the node is likely to be reachable again.
            let _ = timeout(with_jitter(delay), self.retry_now.notified()).await;
            delay = (2 * delay).min(MAX_RECONNECT_DELAY);
        }
    }

    /// Fails all calls to an unreachable node, and drops queued messages if `is_long_away`. Returns whether
    /// any message was dropped.
    fn fail_pending(&self, error: &ClusterError, is_long_away: bool) -> bool {
        let mut has_dropped = false;
        self.queue.retain(|entry| {
            let is_message = entry.kind == Kind::Message;
            has_dropped |= is_message && is_long_away;
            is_message && !is_long_away
        });
        self.calls.fail(error, |_| true);
        has_dropped
    }

    /// Fails the calls whose requests were already sent. The others wait for the next connection.
    fn fail_sent(&self, address: &str) {
        let mut waiting = Vec::new();
        self.queue.retain(|entry| {
            waiting.extend(if let Kind::Request(number) = entry.kind { Some(number) } else { None });
            true
        });
        let closed = ClusterError::Closed { to: format!("the node at {address}") };
        self.calls.fail(&closed, |number| waiting.binary_search(&number).is_err());
    }
}

/// Returns a random delay between 50% and 100% of `delay`, so that nodes disconnected together do not
/// reconnect together.
fn with_jitter(delay: Duration) -> Duration {
    let [byte, ..] = RandomState::new().hash_one(()).to_le_bytes();
    delay - delay * u32::from(byte) / 512
}

/// The dialler's end of a connection.
struct Outgoing<'a> {
    link: &'a Link,
    address: &'a str,
    local: &'a Local,
}

impl Endpoint for Outgoing<'_> {
    fn receive(&self, kind: Kind, body: Vec<u8>) {
        self.link.calls.settle(kind, body, self.address);
    }

    fn is_wanted(&self, entry: &Entry) -> bool {
        match entry.kind {
            Kind::Request(number) => self.link.calls.is_waiting(number),
            _ => true,
        }
    }

    fn on_silence(&self) {
        if self.link.class.watches_node() {
            self.local.notify_disconnected(self.link.node, BEAT * HUSHED_BEATS);
        }
    }

    fn next(&self, idle: u32) -> Next {
        let is_idle = idle >= IDLE_BEATS && self.link.calls.is_empty();
        if !self.link.is_kept() && is_idle { Next::Finish } else { Next::Go }
    }
}
