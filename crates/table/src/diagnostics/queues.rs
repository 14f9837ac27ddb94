//! The embedding program's durable servers, as the console, the metrics and tests see them.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use futures_util::future::BoxFuture;
use mnemon_term::Term;
use parking_lot::Mutex;

use crate::error::TableError;

/// What has given a server its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkKind {
    /// A sent message.
    Message,
    /// A timer, a schedule, or a message with a delay.
    Timer,
    /// An effect.
    Effect,
    /// A call, which is never stored.
    Call,
}

impl WorkKind {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Self; 4] = [Self::Message, Self::Timer, Self::Effect, Self::Call];

    /// The name in lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        ["message", "timer", "effect", "call"][self as usize]
    }
}

/// A stored message, timer or effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Work {
    /// The argument for retrying or discarding it.
    pub id: String,
    /// Its kind.
    pub kind: WorkKind,
    /// The key of its server.
    pub key: Term,
    /// The name of a timer or a schedule.
    pub timer: Option<String>,
    /// The message or effect.
    pub payload: Term,
    /// When it is next tried. For a dead letter, when it last failed.
    pub time: SystemTime,
    /// How often it has failed. 0 for a dead letter.
    pub failures: u32,
    /// The cause of its last failure, or of its wait.
    pub error: Option<String>,
}

/// Unfinished work of one kind whose time has come. It includes work that is running, or waits for a retry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pending {
    /// How much there is.
    pub count: u64,
    /// How long the oldest has waited.
    pub age: Duration,
}

/// The unfinished work of one type of server, in the whole cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// Sent messages.
    pub messages: Pending,
    /// Timers that are due.
    pub timers: Pending,
    /// Effects.
    pub effects: Pending,
    /// The number of dead letters.
    pub dead_letters: u64,
}

/// What one node has done for one type of server. The arrays are indexed by [`WorkKind`].
#[derive(Debug, Default)]
pub struct QueueCounters {
    /// The failed attempts.
    pub failures: [AtomicU64; 4],
    /// The successes in each bucket of [`Self::BOUNDS_MS`] and beyond them, and the sum of their latencies.
    pub latencies: [Mutex<([u64; Self::BOUNDS_MS.len() + 1], Duration)>; 4],
    /// The batches and effects that have started.
    pub started: AtomicU64,
    /// The batches and effects that have ended.
    pub ended: AtomicU64,
}

impl QueueCounters {
    /// The upper bounds of the buckets of latency.
    pub const BOUNDS_MS: [u64; 9] = [2, 10, 50, 250, 1_000, 10_000, 60_000, 600_000, 3_600_000];

    /// Counts work that has succeeded this long after it became due.
    pub fn record_success(&self, kind: WorkKind, latency: Duration) {
        let (counts, sum) = &mut *self.latencies[kind as usize].lock();
        counts[Self::BOUNDS_MS.partition_point(|ms| Duration::from_millis(*ms) < latency)] += 1;
        *sum = sum.saturating_add(latency);
    }
}

type Answer<'a, T> = BoxFuture<'a, Result<T, TableError>>;

/// One type of server. `is_dead` selects the dead letters instead of the waiting work.
pub trait WorkQueue: Send + Sync {
    /// Measures the unfinished work.
    fn backlog(&self) -> Answer<'_, Backlog>;

    /// Lists up to `limit` items.
    fn list(&self, is_dead: bool, limit: usize) -> Answer<'_, Vec<Work>>;

    /// Makes an item due now. Returns `false` if it is gone, or is running.
    fn retry<'a>(&'a self, is_dead: bool, id: &'a str) -> Answer<'a, bool>;

    /// Deletes an item. Returns `false` if it is gone.
    fn discard<'a>(&'a self, is_dead: bool, id: &'a str) -> Answer<'a, bool>;

    /// An item that is due, or is about to be retried.
    fn next_due(&self) -> Answer<'_, Option<Work>>;
}

#[derive(Default)]
struct Registration {
    handles: Vec<Weak<dyn WorkQueue>>,
    counters: Arc<QueueCounters>,
}

/// The types of server that the program has opened on one node.
#[derive(Default)]
pub struct Queues {
    by_name: Mutex<BTreeMap<String, Registration>>,
    /// Held during a run of a handler, or of an effect, that may end the process, so that no other such run is blamed.
    pub alone: [tokio::sync::Mutex<()>; 2],
}

impl Queues {
    /// Lists a type of server for as long as `queue` lives, and returns its counters.
    pub fn register(&self, name: &str, queue: Weak<dyn WorkQueue>) -> Arc<QueueCounters> {
        let mut by_name = self.by_name.lock();
        let registration = by_name.entry(name.to_owned()).or_default();
        registration.handles.push(queue);
        registration.counters.clone()
    }

    /// The types, by name.
    #[must_use]
    pub fn list(&self) -> Vec<(String, Arc<dyn WorkQueue>, Arc<QueueCounters>)> {
        let open = |(name, of): (&String, &mut Registration)| {
            of.handles.retain(|handle| handle.strong_count() > 0);
            Some((name.clone(), of.handles.iter().find_map(Weak::upgrade)?, of.counters.clone()))
        };
        self.by_name.lock().iter_mut().filter_map(open).collect()
    }
}

impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.by_name.lock().keys()).finish()
    }
}
