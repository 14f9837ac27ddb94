//! Totals over a replica's shards, cached until the next write. Thousands of idle tables are polled many
//! times per second for expired rows, memory use and statistics.
//!
//! Invariant: code that changes a shard calls [`TableReplica::invalidate_totals`] while the shard is locked. A total
//! therefore either includes the change or is recomputed on the next call.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::config::Counters;
use crate::copy::TableReplica;
use crate::eviction::Victims;
use crate::store::Store;

/// Totals over all shards of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TableTotals {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
    /// Rows with a time to live.
    pub(crate) expiring: usize,
    pub(crate) expiring_bytes: usize,
    /// The earliest expiry time, or 0 if it cannot be determined without reading the disk.
    pub(crate) next_due_ms: Option<u64>,
}

/// The most recently computed totals.
pub(crate) struct CachedTotals {
    outdated: AtomicBool,
    known: Mutex<TableTotals>,
    /// The number of times that the totals were recomputed.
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
    /// Whether any table in the catalog was created or written since the last call. A write counts only if it
    /// invalidates the table's cached totals, so read the totals to detect further writes.
    #[must_use]
    pub fn take_written(&self) -> bool {
        self.counters.written.swap(false, Ordering::SeqCst)
    }

    /// Whether any table in the catalog may have subscribers.
    #[must_use]
    pub fn has_subscribed(&self) -> bool {
        self.counters.subscribed.load(Ordering::SeqCst) > 0
    }
}

impl TableReplica {
    /// Invalidates the cached totals. Call this while the changed shard is locked. Usually costs one atomic
    /// load.
    #[inline]
    pub(crate) fn invalidate_totals(&self) {
        if !self.totals.outdated.load(Ordering::Relaxed) {
            self.totals.note_write();
        }
    }

    /// Returns the totals. O(1) if nothing was written since the last call, and O(shards) otherwise.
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
                known.expiring += shard.with_ttl();
                known.expiring_bytes += shard.bytes_with_ttl();
                known.next_due_ms = earlier(known.next_due_ms, shard.next_due_ms());
            }
        }
        *known
    }

    /// Returns the earliest expiry time, if any. Returns 0 if it is unknown: for disk-only rows, and while a
    /// long commit holds the table. O(1) if the table was not written since the last call.
    #[must_use]
    pub fn next_due_ms(&self) -> Option<u64> {
        if self.is_held() { Some(0) } else { self.sums().next_due_ms }
    }

    /// Returns the number of rows and the number of rows with an expiry. While a long commit holds the table,
    /// returns the last known values, so that statistics never block.
    #[must_use]
    pub fn recent_rows(&self) -> (usize, usize) {
        let sums = self.recent_sums();
        (sums.rows, sums.expiring)
    }

    /// Like [`memory`](Self::memory), but returns the last known value during a long commit.
    #[must_use]
    pub fn recent_memory(&self) -> usize {
        if self.is_disc_only() { self.memory() } else { self.recent_sums().bytes }
    }

    /// Like [`recent_memory`](Self::recent_memory), for the rows that the node's memory limit cannot evict.
    #[must_use]
    pub fn recent_unevictable_memory(&self, victims: Victims) -> usize {
        if self.is_disc_only() {
            return self.memory();
        }
        let sums = self.recent_sums();
        match victims {
            _ if self.bounds.are_defined() => sums.bytes,
            Victims::All => 0,
            Victims::Expiring | Victims::NextToExpire => sums.bytes - sums.expiring_bytes,
        }
    }

    fn recent_sums(&self) -> TableTotals {
        if self.is_held() { *self.totals.known.lock() } else { self.sums() }
    }

    /// Returns the number of times that the totals were recomputed from all shards.
    #[must_use]
    pub fn totals_recomputed(&self) -> u64 {
        self.totals.counted.load(Ordering::Relaxed)
    }
}

fn earlier(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}
