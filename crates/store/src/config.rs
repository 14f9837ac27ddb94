//! Store configuration, and the state shared by the stores of one catalog.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use crate::clock::Clock;
use crate::event::Sink;
use crate::eviction::MemoryTotals;
use crate::limits::Limits;
use crate::memory::MemoryBudget;
use crate::read_hints::HintBuffer;
use crate::store::Store;

/// Store configuration.
pub struct StoreConfig {
    /// The time source.
    pub clock: Box<dyn Clock>,
    /// The receiver of changes to watched tables.
    pub sink: Option<Arc<dyn Sink>>,
    /// Shards per `set` or `bag` table, rounded up to a power of two. More shards allow more concurrent
    /// writers and cost about 300 bytes each per table. Default: 32 per core.
    pub shards: usize,
    /// Keys of the hash function. Unpredictable ones keep clients from choosing keys that collide. Stores with
    /// the same seed scan a `set` or `bag` in the same order, regardless of their shard counts.
    pub hash_seed: [u64; 4],
    /// Memory limit for the before-images of open snapshots. When it is exceeded, the oldest snapshot is
    /// closed.
    pub snapshot_bytes_max: usize,
    /// Counters shared by the stores of one catalog; see [`StoreConfig::beside`].
    pub counters: Arc<Counters>,
}

/// Counters shared by all stores of a catalog, so that one read covers them all.
#[derive(Default)]
pub struct Counters {
    /// The sizes in which rows are copied.
    pub limits: Limits,
    /// Incremented whenever the record layout of a table may have changed.
    pub(crate) schema_epoch: AtomicU64,
    /// Whether a table was written since the last check.
    pub(crate) written: AtomicBool,
    /// The number of table replicas with subscribers. Dropping a table does not decrement it.
    pub(crate) subscribed: AtomicUsize,
    /// The number of commits in progress that have thousands of operations.
    pub(crate) long_commits: AtomicUsize,
    /// The number of replicas that reject all access because they are loading or damaged.
    pub(crate) closed: Arc<AtomicUsize>,
    /// The memory that writes may use.
    pub budget: Arc<MemoryBudget>,
    /// The keys read from bounded replicated tables.
    pub(crate) read_hints: Arc<HintBuffer>,
    /// The state of the node's memory limit.
    pub(crate) memory: Arc<MemoryTotals>,
}

impl StoreConfig {
    /// The defaults, with this clock and random hash keys.
    #[must_use]
    pub fn new(clock: Box<dyn Clock>) -> Self {
        let cores = mnemon_platform::thread::parallelism();
        let random = || std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), 0);
        Self {
            clock,
            sink: None,
            shards: (32 * cores).clamp(16, 1024),
            hash_seed: [random(), random(), random(), random()],
            snapshot_bytes_max: 1 << 30,
            counters: Arc::default(),
        }
    }

    /// Shares the counters of `other`, a store of another group in the same catalog, so that their schema
    /// epochs are comparable.
    #[must_use]
    pub fn beside(self, other: &Store) -> Self {
        Self { counters: other.counters.clone(), ..self }
    }
}
