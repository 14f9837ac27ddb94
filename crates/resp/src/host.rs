//! What the sessions of one server share: the catalog, settings, clients, channels and counters.

mod clients;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};

use mnemon_store::memory::ProcessMemory;
use mnemon_table::Catalog;
use mnemon_table::schema::Storage;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::answer::Answer;
use crate::bounds::Bounds;
use crate::broker::{Broker, Kind};
use crate::client_handle::{ClientHandle, ClientMemory, ClientRegistry, Order};
use crate::forwarding::Forwarded;
use crate::keyspace::{Keyspace, KeyspaceEvents};
use crate::memory::MemoryWatch;
use crate::pause::Pause;
use crate::random_source::RandomSource;
use crate::script::Scripts;
use crate::slowlog::SlowLog;
use crate::stats::Stats;
use crate::tuning::Tuning;
use crate::users::{UserSpec, Users};

pub use clients::ClientInfo;

/// What sessions must know of the server's settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// The address that is listened on, as `INFO` and `CONFIG GET` show it.
    pub addr: SocketAddr,
    /// The password of the user `default`; `None`: every client is trusted.
    pub password: Option<String>,
    /// Users beside `default`.
    pub users: Vec<UserSpec>,
    /// I/O threads.
    pub threads: usize,
    /// The bounds at the start.
    pub bounds: Bounds,
    /// The keyspace events that are told at the start.
    pub keyspace_events: KeyspaceEvents,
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
        }
    }
}

/// Carries what clients publish to the other nodes.
pub trait Relay: Send + Sync + 'static {
    /// Sends a message to the subscribers of the other nodes. Must not wait.
    fn publish(&self, is_shard: bool, channel: &[u8], text: &[u8]);

    /// Has a node run a command that has copies of its tables, and gives its answer.
    fn forward(&self, command: Forwarded) -> Pin<Box<dyn Future<Output = Answer> + Send>>;

    /// The nodes that clients of Redis Cluster may be sent to, and which of them have each of these tables.
    fn map(&self, tables: &[String]) -> ClusterMap;
}

/// A cluster as its clients see it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMap {
    /// The nodes that can be reached and speak to such clients.
    pub nodes: Vec<ClusterNode>,
    /// For each table the places of the nodes that have it, the one first that clients are to ask.
    pub holders: Vec<Vec<usize>>,
}

/// A node that clients may be sent to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNode {
    /// 40 hexadecimal digits, which stay.
    pub id: String,
    /// Its host, as other nodes reach it.
    pub host: String,
    /// The port for such clients.
    pub port: u16,
    /// Whether it is the one that was asked.
    pub is_this: bool,
}

/// What the sessions of one server share.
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
    pub(crate) keyspace: Keyspace,
    relay: OnceLock<Weak<dyn Relay>>,
    pub(crate) slowlog: SlowLog,
    pub(crate) pause: Pause,
    pub(crate) scripts: Scripts,
    /// As all times here, by the clock that nobody sets: see [`Host::monotonic_ms`].
    pub(crate) started_ms: u64,
    pub(crate) rng: RandomSource,
    /// The time of the last heartbeat: good enough for idle times, and free to read.
    heartbeat_ms: AtomicU64,
    created: Instant,
    last_us: AtomicU64,
    /// When the log was last seen to take commits, by the time that clients are told.
    saved_ms: AtomicU64,
    /// What the process held when the host was made.
    pub(crate) startup_bytes: u64,
    memory: MemoryWatch,
    next_client: AtomicU64,
    /// Told whenever the last client of a thread has gone.
    pub(crate) emptied: Notify,
    /// The most that rows have taken when somebody looked.
    peak_bytes: AtomicU64,
    /// Forty hexadecimal digits that no other run of a server has.
    pub(crate) run_id: String,
}

impl Host {
    /// A host over a catalog.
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
            keyspace: Keyspace::new(settings.keyspace_events),
            relay: OnceLock::new(),
            slowlog: SlowLog::default(),
            pause: Pause::default(),
            scripts: Scripts::default(),
            started_ms: now_ms,
            heartbeat_ms: AtomicU64::new(now_ms),
            created: Instant::now(),
            last_us: AtomicU64::new(0),
            saved_ms: AtomicU64::new(saved_ms),
            startup_bytes: mnemon_store::memory::held().unwrap_or(0),
            memory: MemoryWatch::default(),
            rng,
            next_client: AtomicU64::new(1),
            emptied: Notify::new(),
            peak_bytes: AtomicU64::new(0),
            run_id,
        }
    }

    /// The counters.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The bounds in force.
    #[must_use]
    pub fn bounds(&self) -> Arc<Bounds> {
        self.tuning.bounds()
    }

    /// A number that no other client of this server has had.
    pub(crate) fn next_client(&self) -> u64 {
        self.next_client.fetch_add(1, Relaxed)
    }

    /// The time that clients are told.
    pub(crate) fn now_ms(&self) -> u64 {
        self.catalog.now_ms()
    }

    /// The same in microseconds, right to a millisecond. Who asks twice is not told an earlier time.
    pub(crate) fn now_us(&self) -> u64 {
        let within_ms = u64::from(self.created.elapsed().subsec_micros() % 1_000);
        let (now, last) = (self.now_ms().saturating_mul(1_000) + within_ms, self.last_us.load(Relaxed));
        let told = if last > now && last - now < 1_000 { last } else { now };
        self.last_us.store(told, Relaxed);
        told
    }

    /// What ages, timeouts and pauses are counted by.
    pub(crate) fn monotonic_ms(&self) -> u64 {
        self.catalog.monotonic_ms()
    }

    /// The time of the last heartbeat.
    #[inline]
    pub(crate) fn heartbeat_ms(&self) -> u64 {
        self.heartbeat_ms.load(Relaxed)
    }

    /// Bytes of all rows. O(tables), and O(shards) for those that were written since the last call.
    pub(crate) fn dataset_bytes(&self) -> u64 {
        let bytes = self.catalog.memory_bytes();
        self.peak_bytes.fetch_max(bytes, Relaxed);
        bytes
    }

    /// The most that rows have taken when somebody looked, once a second at least.
    pub(crate) fn peak_bytes(&self) -> u64 {
        self.peak_bytes.load(Relaxed)
    }

    /// Whether commands that need memory are refused.
    #[inline]
    #[must_use]
    pub fn is_over_memory(&self) -> bool {
        self.memory.is_short()
    }

    /// Why a command with so many bytes of arguments is refused that needs memory.
    pub(crate) fn lacks_memory(&self, bytes: usize) -> Option<Answer> {
        self.memory.refusal(bytes)
    }

    /// Whether an import may write so many bytes now, by the limits that hold for commands. A refusal is counted. O(tables).
    #[must_use]
    pub fn admits_import(&self, bytes: usize) -> bool {
        self.note_arrival();
        let is_refused = self.lacks_memory(bytes).is_some();
        if is_refused {
            self.stats.limits.hit(crate::limit::Limit::Memory, &"an import", self.heartbeat_ms());
        }
        !is_refused
    }

    /// Looks whether rows take more than they may. O(tables) when there is a bound.
    pub fn weigh(&self) {
        let max = self.bounds().max_memory;
        self.memory.note_rows(max > 0 && self.dataset_bytes() > max);
    }

    /// A thread has read so much that memory may have become short.
    pub(crate) fn note_arrival(&self) {
        if self.bounds().max_memory > 0 {
            self.weigh();
        }
        if self.memory.note_arrival() {
            self.note_memory(ProcessMemory::read());
        }
    }

    /// Notes how much memory the process has left, as [`ProcessMemory::read`] tells it.
    pub fn note_memory(&self, memory: Option<ProcessMemory>) {
        let reserve = self.bounds().memory_reserve;
        // Rows are weighed only where it matters.
        if let Some(memory) = memory.filter(|memory| memory.free < reserve.saturating_mul(2)) {
            self.memory.note_held(self.dataset_bytes(), memory.held);
        }
        self.memory.note_machine(memory, reserve);
    }

    /// What is to be done some ten times a second: the time is noted, and memory weighed.
    pub fn beat(&self) {
        self.heartbeat_ms.store(self.monotonic_ms(), Relaxed);
        if self.bounds().max_memory > 0 || self.is_over_memory() {
            self.weigh();
        }
        self.note_memory(ProcessMemory::read());
    }

    /// Up to when all commits on tables on disc are saved; without a data directory, when the node was started.
    pub(crate) fn saved_ms(&self) -> u64 {
        if self.catalog.has_place_for(Storage::Disc) && self.catalog.is_log_well() {
            self.saved_ms.store(self.now_ms(), Relaxed);
        }
        self.saved_ms.load(Relaxed)
    }

    /// What is to be done about once a second: clients that are idle, or read nothing, are sent away, and the
    /// peak of memory is noted. O(clients + tables).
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

    fn overdue(&self, client: &ClientHandle, bounds: &Bounds, now_ms: u64) -> Option<Order> {
        let longer =
            |since_ms: u64, seconds: u64| now_ms.saturating_sub(since_ms) > seconds.saturating_mul(1_000);
        let stalled = client.stalled_since_ms.load(Relaxed);
        if bounds.write_timeout_s > 0 && stalled > 0 && longer(stalled, bounds.write_timeout_s) {
            return Some(Order::Stalled);
        }
        let listens = client.subscribed.any();
        let limit = if listens { bounds.output_pubsub } else { bounds.output_normal };
        if client.over_soft_since(limit, now_ms).is_some_and(|since| longer(since, limit.soft_seconds)) {
            return Some(Order::Overflow);
        }
        // The operating system takes a long answer in parts of up to megabytes, so one that is read slowly shows progress only now and
        // then. The write timeout allows for that.
        let reads = bounds.write_timeout_s > 0 && stalled > 0;
        let waits = listens || reads || client.blocked.load(Relaxed);
        let silent = bounds.idle_timeout_s > 0 && !waits;
        (silent && longer(client.active_ms.load(Relaxed), bounds.idle_timeout_s)).then_some(Order::Idle)
    }

    /// Sends clients away until the buffers of the others take no more than they may. O(clients).
    #[cold]
    pub(crate) fn evict_clients(&self) {
        let Some(max) = self.bounds().client_bytes() else { return };
        for client in self.client_memory.too_much(&self.client_registry, max) {
            client.order(Order::Evict);
        }
    }

    /// From here on, what clients publish goes to the other nodes of a cluster as well. Counts once.
    pub fn set_relay(&self, relay: Weak<dyn Relay>) {
        let _ = self.relay.set(relay);
    }

    /// The way to the other nodes of a cluster.
    pub(crate) fn relay(&self) -> Option<Arc<dyn Relay>> {
        self.relay.get().and_then(Weak::upgrade)
    }

    /// Gives a message to all who listen to a channel, on all nodes; how many times it was given here.
    pub(crate) fn publish(&self, kind: Kind, channel: &[u8], text: &[u8]) -> usize {
        if let Some(relay) = self.relay() {
            relay.publish(kind == Kind::Shard, channel, text);
        }
        self.publish_here(kind, channel, text)
    }

    /// Gives a message that was published on another node to all who listen here.
    pub fn take_published(&self, is_shard: bool, channel: &[u8], text: &[u8]) {
        self.publish_here(if is_shard { Kind::Shard } else { Kind::Channel }, channel, text);
    }

    /// Gives a message to those who listen to a channel on this node; how many times it was given.
    pub(crate) fn publish_here(&self, kind: Kind, channel: &[u8], text: &[u8]) -> usize {
        let limit = self.bounds().output_pubsub;
        let (receivers, asleep) = self.broker.publish(kind, channel, text, limit, self.heartbeat_ms());
        self.wake(asleep);
        receivers
    }

    /// Wakes clients that have mail.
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

impl std::fmt::Debug for Host {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Host").field("stats", &self.stats.totals()).finish_non_exhaustive()
    }
}
