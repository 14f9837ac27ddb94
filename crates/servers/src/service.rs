//! The state of one type of server that does not depend on its Rust types.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use mnemon::servers_support::{KeyIdentity, QueueCounters, WorkKind};
use mnemon::{Node, Term};
use parking_lot::Mutex;

use crate::archive::Archive;
use crate::client::InFlight;
use crate::codecs::Codecs;
use crate::entry::EntryId;
use crate::host::Host;
use crate::ids;
use crate::settings::Settings;
use crate::tables::Tables;

/// Shared by a [`Servers`](crate::Servers) handle, its clones and its processes.
pub(crate) struct Service {
    pub(crate) node: Node,
    pub(crate) name: String,
    /// The names of the cluster-wide process groups of the nodes that run the servers: the ready ones, and the others.
    pub(crate) groups: [String; 2],
    pub(crate) settings: Settings,
    pub(crate) tables: Tables,
    pub(crate) archive: Archive,
    pub(crate) keys: KeyIdentity,
    pub(crate) codecs: Codecs,
    pub(crate) counters: Arc<QueueCounters>,
    /// A random ID, which makes this handle's numbers unique.
    pub(crate) session: String,
    last_number: AtomicU64,
    pub(crate) in_flight: InFlight,
    /// The last [`Deadline`](crate::replies::Deadline) that this handle has stored or found.
    pub(crate) stored_deadline_ms: AtomicU64,
    /// Set while this handle runs servers.
    pub(crate) host: Mutex<Weak<Host>>,
}

/// Keeps the servers from counting as idle.
pub(crate) struct Activity<'a>(&'a QueueCounters);

impl Drop for Activity<'_> {
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, SeqCst);
    }
}

impl Service {
    pub(crate) fn new(
        node: Node,
        name: String,
        settings: Settings,
        tables: Tables,
        keys: KeyIdentity,
        codecs: Codecs,
    ) -> Arc<Self> {
        let random = RandomState::new();
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            session: format!(
                "{:016x}{:08x}",
                random.hash_one(node.name()),
                random.hash_one(node.now()) >> 32
            ),
            groups: [format!("servers:{name}"), format!("unready servers:{name}")],
            counters: node.catalog().diagnostics.queues.register(&name, this.clone()),
            node,
            name,
            settings,
            tables,
            archive: Archive::default(),
            keys,
            codecs,
            last_number: AtomicU64::default(),
            in_flight: InFlight::default(),
            stored_deadline_ms: AtomicU64::default(),
            host: Mutex::default(),
        })
    }

    /// Returns a number above `floor` and above all earlier results.
    pub(crate) fn next_number(&self, floor: u64) -> u64 {
        self.last_number.fetch_max(floor, Relaxed);
        self.last_number.fetch_add(1, Relaxed) + 1
    }

    pub(crate) fn new_id(&self) -> String {
        format!("{}-{}", self.session, self.next_number(0))
    }

    /// A number that fits an integer term.
    pub(crate) fn random_number(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(self.new_id().as_bytes()) >> 1
    }

    /// An ID that follows from the name of the servers, a key and these parts.
    pub(crate) fn id_within<'t>(&self, key: &Term, parts: impl IntoIterator<Item = &'t Term>) -> String {
        let key = self.keys.bytes(key).map_or_else(|| key.clone(), Term::from);
        ids::derive([&self.name.as_str().into(), &key, &ids::derive(parts).as_str().into()])
    }

    pub(crate) fn now_ms(&self) -> u64 {
        to_ms(self.node.now())
    }

    /// The node's time after `delay`.
    pub(crate) fn ms_after(&self, delay: Duration) -> u64 {
        millis(Duration::from_millis(self.now_ms()).saturating_add(delay))
    }

    pub(crate) fn activity(&self) -> Activity<'_> {
        self.counters.started.fetch_add(1, SeqCst);
        Activity(&self.counters)
    }

    /// Waits until no other work of its kind runs alone on this node. Effects have their own lock, because they may call servers.
    pub(crate) async fn run_alone(&self, id: &EntryId) -> tokio::sync::MutexGuard<'_, ()> {
        self.node.catalog().diagnostics.queues.alone[usize::from(id.is_effect())].lock().await
    }

    pub(crate) fn count_success(&self, kind: WorkKind, since_ms: Option<u64>) {
        let latency_ms = since_ms.map_or(0, |since_ms| self.now_ms().saturating_sub(since_ms));
        self.counters.record_success(kind, Duration::from_millis(latency_ms));
    }
}

/// At most the largest integer term.
pub(crate) fn millis(duration: Duration) -> u64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).cast_unsigned()
}

/// Milliseconds since the epoch.
pub(crate) fn to_ms(time: SystemTime) -> u64 {
    millis(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

pub(crate) fn from_ms(ms: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(ms)
}
