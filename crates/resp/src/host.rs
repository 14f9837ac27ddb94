//! State shared by the clients of one server: the catalog, settings, client handles, channels and counters.

mod audience;
mod clients;

use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};

use mnemon_channels::Channels;
use mnemon_derive::ThreadSafe;
use mnemon_platform::system;
use mnemon_table::Catalog;
use mnemon_table::schema::Storage;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::bounds::Bounds;
use crate::broker::Broker;
use crate::client_handle::{ClientHandle, ClientMemory, ClientRegistry, CloseReason};
use crate::keyspace::{Keyspace, KeyspaceEvents};
use crate::lanes::Lanes;
use crate::long_work::LongWork;
use crate::monitor::Monitors;
use crate::pause::Pause;
use crate::random_source::RandomSource;
use crate::routing::Conflicts;
use crate::routing::{Outbox, RoutedTransaction};
use crate::script::Scripts;
use crate::sentinel::{Sentinel, SentinelSettings};
use crate::slowlog::SlowLog;
use crate::stats::Stats;
use crate::tracking::Tracker;
use crate::tuning::Tuning;
use crate::users::{UserSpec, Users};

pub use clients::ClientInfo;

/// The server settings that clients need.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The listen address, as shown by `INFO` and `CONFIG GET`.
    pub addr: SocketAddr,
    /// The password of the `default` user. With `None`, every client is trusted.
    pub password: Option<String>,
    /// Users other than `default`.
    pub users: Vec<UserSpec>,
    /// The number of I/O threads.
    pub threads: usize,
    /// The initial limits.
    pub bounds: Bounds,
    /// The keyspace events that are initially enabled.
    pub keyspace_events: KeyspaceEvents,
    /// How Sentinel clients find the server. Default none.
    pub sentinel: Option<SentinelSettings>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            addr: ([127, 0, 0, 1], 7070).into(),
            password: None,
            users: Vec::new(),
            threads: 1,
            bounds: Bounds::default(),
            keyspace_events: KeyspaceEvents::default(),
            sentinel: None,
        }
    }
}

/// Describes the cluster to Redis Cluster clients.
pub trait Topology: Send + Sync + 'static {
    /// The nodes that Redis Cluster clients can be redirected to, and which of them hold each of these
    /// tables.
    fn map(&self, tables: &[String]) -> ClusterMap;
}

/// A cluster as its clients see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMap {
    /// The reachable nodes that serve Redis Cluster clients.
    pub nodes: Vec<ClusterNode>,
    /// For each table, the indexes of the nodes that hold it. The node that clients should use comes first.
    pub holders: Vec<Vec<usize>>,
}

/// A node that clients can be redirected to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNode {
    /// A stable ID of 40 hexadecimal digits.
    pub id: String,
    /// The host name or IP address at which other nodes reach this node.
    pub host: String,
    /// The port for clients.
    pub port: u16,
    /// Whether this is the local node.
    pub is_this: bool,
}

/// State shared by the clients of one server.
#[derive(ThreadSafe)]
pub struct Host {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) addr: SocketAddr,
    pub(crate) threads: usize,
    pub(crate) stats: Stats,
    pub(crate) tuning: Tuning,
    pub(crate) users: Users,
    pub(crate) client_registry: ClientRegistry,
    pub(crate) client_memory: ClientMemory,
    pub(crate) broker: Broker,
    pub(crate) outbox: Outbox,
    channels: Arc<Channels>,
    pub(crate) keyspace: Keyspace,
    topology: OnceLock<Weak<dyn Topology>>,
    pub(crate) slowlog: SlowLog,
    pub(crate) monitors: Monitors,
    pub(crate) tracker: Tracker,
    pub(crate) sentinel: Option<Sentinel>,
    pub(crate) pause: Pause,
    pub(crate) scripts: Scripts,
    pub(crate) conflicts: Conflicts,
    pub(crate) long_work: LongWork,
    /// The lanes of commands that use several groups.
    pub(crate) cross_group_lanes: Lanes<Arc<RoutedTransaction>>,
    /// When the server started, on the monotonic clock. See [`Host::monotonic_ms`].
    pub(crate) started_ms: u64,
    pub(crate) rng: RandomSource,
    /// The time of the last heartbeat: cheap to read, and precise enough for idle times.
    heartbeat_ms: AtomicU64,
    created: Instant,
    last_us: AtomicU64,
    /// When the log was last seen to accept commits, in wall-clock time.
    saved_ms: AtomicU64,
    /// The process's memory usage when the host was created.
    pub(crate) startup_bytes: u64,
    next_client: AtomicU64,
    /// Notified whenever a thread's last client disconnects.
    pub(crate) emptied: Notify,
    /// The highest row memory usage sampled so far.
    peak_bytes: AtomicU64,
    /// Forty hexadecimal digits that are unique to this run of the server.
    pub(crate) run_id: String,
}

impl Host {
    /// Creates the shared state of a server that serves `catalog`.
    #[must_use]
    pub fn new(catalog: Arc<Catalog>, settings: Settings) -> Self {
        let (now_ms, saved_ms) = (catalog.monotonic_ms(), catalog.now_ms());
        let rng = RandomSource::default();
        let run_id: String = (0..5).map(|_| format!("{:08x}", rng.roll() >> 32)).collect();
        Self {
            catalog,
            addr: settings.addr,
            threads: settings.threads,
            stats: Stats::new(settings.threads),
            tuning: Tuning::new(settings.bounds),
            users: Users::new(settings.password.as_deref(), &settings.users),
            client_registry: ClientRegistry::default(),
            client_memory: ClientMemory::default(),
            broker: Broker::default(),
            outbox: Outbox::default(),
            channels: Arc::default(),
            keyspace: Keyspace::new(settings.keyspace_events),
            topology: OnceLock::new(),
            slowlog: SlowLog::default(),
            monitors: Monitors::default(),
            tracker: Tracker::default(),
            sentinel: settings.sentinel.map(Sentinel::new),
            pause: Pause::default(),
            scripts: Scripts::default(),
            conflicts: Conflicts::default(),
            long_work: LongWork::new(settings.threads),
            cross_group_lanes: Lanes::default(),
            started_ms: now_ms,
            heartbeat_ms: AtomicU64::new(now_ms),
            created: Instant::now(),
            last_us: AtomicU64::new(0),
            saved_ms: AtomicU64::new(saved_ms),
            startup_bytes: system::resident_bytes().unwrap_or(0),
            rng,
            next_client: AtomicU64::new(1),
            emptied: Notify::new(),
            peak_bytes: AtomicU64::new(0),
            run_id,
        }
    }

    /// The server's statistics.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The current limits.
    #[must_use]
    pub fn bounds(&self) -> Arc<Bounds> {
        self.tuning.bounds()
    }

    /// Allocates a client ID that is unique within this server.
    pub(crate) fn next_client(&self) -> u64 {
        self.next_client.fetch_add(1, Relaxed)
    }

    /// The wall-clock time reported to clients.
    pub(crate) fn now_ms(&self) -> u64 {
        self.catalog.now_ms()
    }

    /// The wall-clock time in microseconds, accurate only to a millisecond. The sub-millisecond digits come
    /// from another clock, and are adjusted so that they never make the result go backwards.
    pub(crate) fn now_us(&self) -> u64 {
        let within_ms = u64::from(self.created.elapsed().subsec_micros() % 1_000);
        let (now, last) = (self.now_ms().saturating_mul(1_000) + within_ms, self.last_us.load(Relaxed));
        let adjusted = if last > now && last - now < 1_000 { last } else { now };
        self.last_us.store(adjusted, Relaxed);
        adjusted
    }

    /// The monotonic clock used for ages, timeouts and pauses.
    pub(crate) fn monotonic_ms(&self) -> u64 {
        self.catalog.monotonic_ms()
    }

    /// The time of the last heartbeat.
    #[inline]
    pub(crate) fn heartbeat_ms(&self) -> u64 {
        self.heartbeat_ms.load(Relaxed)
    }

    /// Total memory of all rows in bytes. O(tables), plus O(shards) for each table written since the last
    /// call.
    pub(crate) fn dataset_bytes(&self) -> u64 {
        let bytes = self.catalog.memory_bytes();
        self.peak_bytes.fetch_max(bytes, Relaxed);
        bytes
    }

    /// The highest row memory usage sampled so far. Sampled at least once per second.
    pub(crate) fn peak_bytes(&self) -> u64 {
        self.peak_bytes.load(Relaxed)
    }

    /// Runs about ten times per second: records the time and checks memory.
    pub fn beat(&self) {
        self.heartbeat_ms.store(self.monotonic_ms(), Relaxed);
        if self.is_over_memory() { self.check_max_memory() } else { self.apply_memory_settings() }
    }

    /// The time up to which all commits on disk tables are saved. Without a data directory, the node's start
    /// time.
    pub(crate) fn saved_ms(&self) -> u64 {
        if self.catalog.has_place_for(Storage::Disc) && self.catalog.is_log_well() {
            self.saved_ms.store(self.now_ms(), Relaxed);
        }
        self.saved_ms.load(Relaxed)
    }

    /// Runs about once per second: disconnects idle and stalled clients, and records peak memory. O(clients +
    /// tables).
    pub fn check_clients(&self) {
        let (bounds, now_ms) = (self.bounds(), self.monotonic_ms());
        self.dataset_bytes();
        self.saved_ms();
        for client in self.client_registry.iter() {
            if let Some(order) = self.overdue(&client, &bounds, now_ms) {
                client.order(order);
            }
        }
    }

    fn overdue(&self, client: &ClientHandle, bounds: &Bounds, now_ms: u64) -> Option<CloseReason> {
        let longer =
            |since_ms: u64, seconds: u64| now_ms.saturating_sub(since_ms) > seconds.saturating_mul(1_000);
        let stalled = client.stalled_since_ms.load(Relaxed);
        if bounds.write_timeout_s > 0 && stalled > 0 && longer(stalled, bounds.write_timeout_s) {
            return Some(CloseReason::Stalled);
        }
        let listens = client.subscribed.any() || self.monitors.has(client.id);
        let limit = if listens { bounds.output_pubsub } else { bounds.output_normal };
        if client.over_soft_since(limit, now_ms).is_some_and(|since| longer(since, limit.soft_seconds)) {
            return Some(CloseReason::Overflow);
        }
        // A client that is slowly reading a long reply can look idle, because the operating system accepts
        // output in chunks of up to several megabytes. Apply the write timeout to it instead of the idle
        // timeout.
        let reads = bounds.write_timeout_s > 0 && stalled > 0;
        let waits = listens || reads || client.blocked.load(Relaxed);
        let silent = bounds.idle_timeout_s > 0 && !waits;
        (silent && longer(client.active_ms.load(Relaxed), bounds.idle_timeout_s)).then_some(CloseReason::Idle)
    }

    /// Disconnects clients until the remaining buffers are within the limit. O(clients).
    #[cold]
    pub(crate) fn evict_clients(&self) {
        let Some(max) = self.bounds().client_bytes() else { return };
        for client in self.client_memory.select_for_eviction(&self.client_registry, max) {
            client.order(CloseReason::Evict);
        }
    }

    /// Makes this host part of a cluster. Only the first call has an effect.
    pub fn set_topology(&self, topology: Weak<dyn Topology>) {
        let _ = self.topology.set(topology);
    }

    /// The cluster's topology, if the node is in one.
    pub(crate) fn topology(&self) -> Option<Arc<dyn Topology>> {
        self.topology.get().and_then(Weak::upgrade)
    }
}

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Host").field("stats", &self.stats.totals()).finish_non_exhaustive()
    }
}
