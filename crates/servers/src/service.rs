//! The state of one type of server that does not depend on its Rust types.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, SystemTime};

use mnemon::{Node, Table};
use parking_lot::Mutex;

use crate::DeadLetter;
use crate::client::InFlight;
use crate::host::Host;
use crate::inbox::Entry;
use crate::replies::Replies;

/// See the methods of [`Builder`](crate::Builder).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) mailbox_limit: usize,
    pub(crate) attempts: u32,
    pub(crate) backoff: (Duration, Duration),
    pub(crate) retention: Duration,
    pub(crate) call_timeout: Duration,
    pub(crate) handler_timeout: Duration,
    pub(crate) idle_timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            mailbox_limit: 1_000,
            attempts: 10,
            backoff: (Duration::from_millis(100), Duration::from_mins(1)),
            retention: Duration::from_hours(24),
            call_timeout: Duration::from_secs(10),
            handler_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(5),
        }
    }
}

/// The tables beside that of the states.
pub(crate) struct Tables {
    /// Sent messages and timers.
    pub(crate) inbox: Table<Entry>,
    /// Effects.
    pub(crate) outbox: Table<Entry>,
    pub(crate) replies: Table<Replies>,
    pub(crate) dead_letters: Table<DeadLetter>,
}

/// Shared by a [`Servers`](crate::Servers) handle, its clones and its processes.
pub(crate) struct Service {
    pub(crate) node: Node,
    pub(crate) name: String,
    /// The names of the cluster-wide process groups of the nodes that run the servers: the ready ones, and the others.
    pub(crate) groups: [String; 2],
    pub(crate) settings: Settings,
    pub(crate) tables: Tables,
    /// A random ID, which makes this handle's numbers unique.
    pub(crate) session: String,
    last_number: AtomicU64,
    pub(crate) in_flight: InFlight,
    /// The last [`Deadline`](crate::replies::Deadline) that this handle has stored or found.
    pub(crate) stored_deadline_ms: AtomicU64,
    /// Set while this handle runs servers.
    pub(crate) host: Mutex<Weak<Host>>,
}

impl Service {
    pub(crate) fn new(node: Node, name: String, settings: Settings, tables: Tables) -> Self {
        let random = RandomState::new();
        let session =
            format!("{:016x}{:08x}", random.hash_one(node.name()), random.hash_one(node.now()) >> 32);
        let groups = [format!("servers:{name}"), format!("unready servers:{name}")];
        let (last_number, in_flight, stored_deadline_ms, host) = Default::default();
        Self {
            node,
            name,
            groups,
            settings,
            tables,
            session,
            last_number,
            in_flight,
            stored_deadline_ms,
            host,
        }
    }

    /// Returns a number above `floor` and above all earlier results.
    pub(crate) fn next_number(&self, floor: u64) -> u64 {
        self.last_number.fetch_max(floor, Relaxed);
        self.last_number.fetch_add(1, Relaxed) + 1
    }

    pub(crate) fn new_id(&self) -> String {
        format!("{}-{}", self.session, self.next_number(0))
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.ms_after(Duration::ZERO)
    }

    /// The node's time after `delay`, in milliseconds since the epoch.
    pub(crate) fn ms_after(&self, delay: Duration) -> u64 {
        let time =
            self.node.now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().saturating_add(delay);
        i64::try_from(time.as_millis()).unwrap_or(i64::MAX).cast_unsigned()
    }
}
