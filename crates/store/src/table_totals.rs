//! What the shards of a copy hold together, counted once and known until the next write. Thousands of idle tables are looked at many
//! times a second: for expired rows, for the memory in use, for statistics.
//!
//! What must stay true: code that changes what a shard holds calls [`TableReplica::stir`] while the shard is locked. So a count either includes
//! the change or is outdated the next time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::config::Counters;
use crate::copy::TableReplica;
use crate::store::Store;

/// Sums of all shards of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableTotals {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
    /// Rows with a time to live.
    pub(crate) expiring: usize,
    /// When the first of them expires; 0 where only the disc knows.
    pub(crate) next_due_ms: Option<u64>,
}

/// The sums as they were counted last.
pub(crate) struct CachedTotals {
    outdated: AtomicBool,
    known: Mutex<TableTotals>,
    /// How often the shards were gone through.
    counted: AtomicU64,
    counters: Arc<Counters>,
}

impl CachedTotals {
    pub(crate) fn new(counters: Arc<Counters>) -> Self {
        counters.written.store(true, Ordering::SeqCst);
        let (outdated, known) = (AtomicBool::new(true), Mutex::default());
        Self { outdated, known, counted: AtomicU64::new(0), counters }
    }

    #[cold]
    fn note_write(&self) {
        self.outdated.store(true, Ordering::SeqCst);
        self.counters.written.store(true, Ordering::SeqCst);
    }
}

impl Store {
    /// Whether any table of the catalog was made, or was written after its sums were asked for, since the last call.
    #[must_use]
    pub fn take_written(&self) -> bool {
        self.counters.written.swap(false, Ordering::SeqCst)
    }

    /// Whether the changes of any table of the catalog may be reported.
    #[must_use]
    pub fn has_subscribed(&self) -> bool {
        self.counters.subscribed.load(Ordering::SeqCst) > 0
    }
}

impl TableReplica {
    /// To be called with a shard locked that is being changed. Reads one word of memory, mostly.
    #[inline]
    pub(crate) fn stir(&self) {
        if !self.totals.outdated.load(Ordering::Relaxed) {
            self.totals.note_write();
        }
    }

    /// O(1) when nothing was written since the last call, else O(shards).
    pub(crate) fn sums(&self) -> TableTotals {
        // Held while the shards are counted, so that a second caller waits for the new sums.
        let mut known = self.totals.known.lock();
        if self.totals.outdated.swap(false, Ordering::SeqCst) {
            self.totals.counted.fetch_add(1, Ordering::Relaxed);
            *known = TableTotals::default();
            for shard in &self.shards {
                let shard = shard.read();
                known.rows += shard.len();
                known.bytes += shard.bytes();
                known.expiring += shard.expiring();
                known.next_due_ms = earlier(known.next_due_ms, shard.next_due_ms());
            }
        }
        *known
    }

    /// When the first row expires, if any does. 0 where that is not known: for rows on disc, and while a long commit holds the table. O(1)
    /// for a table that nobody has written since the last call.
    #[must_use]
    pub fn next_due_ms(&self) -> Option<u64> {
        if self.is_held() { Some(0) } else { self.sums().next_due_ms }
    }

    /// How many rows there are, and how many of them expire. While a long commit holds the table, what was known before it: for statistics,
    /// which wait for nobody.
    #[must_use]
    pub fn recent_rows(&self) -> (usize, usize) {
        let sums = self.recent_sums();
        (sums.rows, sums.expiring)
    }

    /// [`memory`](Self::memory) in the same way.
    #[must_use]
    pub fn recent_memory(&self) -> usize {
        if self.is_disc_only() { self.memory() } else { self.recent_sums().bytes }
    }

    fn recent_sums(&self) -> TableTotals {
        if self.is_held() { *self.totals.known.lock() } else { self.sums() }
    }

    /// How often all shards were gone through to know what the copy holds.
    #[must_use]
    pub fn times_counted(&self) -> u64 {
        self.totals.counted.load(Ordering::Relaxed)
    }
}

fn earlier(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}
