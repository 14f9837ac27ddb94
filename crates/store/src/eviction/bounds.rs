//! The bounds of a replica, which can change while it is in use.
//!
//! A change is not logged, and replicas need not make it at the same commit: eviction uses ordinary deletes, and
//! the layer above restores the bounds from the table's definition.
//!
//! Invariant: while a replica is bounded, its totals are exact and each shard has a policy. That state changes
//! only while all shards are locked.

use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{MemoryTotals, Policy, Victims};
use crate::copy::{TableOptions, TableReplica, borrowed};
use crate::kind::Kind;
use crate::rows::Span;
use crate::store::Store;

/// The stored value of an absent limit.
const UNLIMITED: u64 = u64::MAX;

/// The current limits of a replica.
pub(crate) struct Bounds {
    /// Whether the totals and eviction policies are maintained.
    is_tracked: AtomicBool,
    max_entries: AtomicU64,
    max_bytes: AtomicU64,
    /// Whether the node's memory limit evicts from the replica.
    is_shared: AtomicBool,
    pub(super) totals: Arc<MemoryTotals>,
    /// The limit for which the shards' policies rank all rows. It is locked last, and moves with the shards in a swap.
    ranked: Mutex<Option<Limit>>,
    /// Held during a change.
    changing: Mutex<()>,
}

/// What makes a replica evict.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    Own,
    Node(Victims),
}

impl Bounds {
    pub(crate) fn new(spec: &TableOptions, totals: Arc<MemoryTotals>) -> Self {
        Self {
            is_tracked: AtomicBool::new(spec.is_bounded()),
            max_entries: AtomicU64::new(spec.max_entries.unwrap_or(UNLIMITED)),
            max_bytes: AtomicU64::new(spec.max_bytes.unwrap_or(UNLIMITED)),
            is_shared: AtomicBool::new(false),
            totals,
            ranked: Mutex::new(spec.is_bounded().then_some(Limit::Own)),
            changing: Mutex::default(),
        }
    }

    #[inline]
    pub(crate) fn is_tracked(&self) -> bool {
        self.is_tracked.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn max_entries(&self) -> Option<u64> {
        Some(self.max_entries.load(Ordering::Acquire)).filter(|max| *max != UNLIMITED)
    }

    #[inline]
    pub(crate) fn max_bytes(&self) -> Option<u64> {
        Some(self.max_bytes.load(Ordering::Acquire)).filter(|max| *max != UNLIMITED)
    }

    /// The totals of the node's memory limit, if it evicts from the replica.
    #[inline]
    pub(crate) fn shared_totals(&self) -> Option<&MemoryTotals> {
        self.is_shared.load(Ordering::Relaxed).then_some(&*self.totals)
    }

    /// Whether the table's definition has a limit.
    pub(crate) fn are_defined(&self) -> bool {
        self.max_entries().is_some() || self.max_bytes().is_some()
    }
}

impl Store {
    /// Changes the bounds of an in-memory replica, without evicting. O(rows) if it had no bounds, and otherwise
    /// at most O(shards). Does nothing for a disk-only replica.
    pub fn set_bounds(&self, copy: &TableReplica, max_entries: Option<u64>, max_bytes: Option<u64>) {
        if copy.is_disc_only() {
            return;
        }
        let _changing = copy.bounds.changing.lock();
        let is_bounded = max_entries.is_some() || max_bytes.is_some();
        if is_bounded {
            // Queue all rows before the limits apply, or only the newest rows could be evicted.
            self.track(copy, Some(Limit::Own), 0);
        }
        copy.bounds.max_entries.store(max_entries.unwrap_or(UNLIMITED), Ordering::Release);
        copy.bounds.max_bytes.store(max_bytes.unwrap_or(UNLIMITED), Ordering::Release);
        if !is_bounded && copy.bounds.shared_totals().is_none() {
            self.track(copy, None, 0);
        }
    }

    /// Sets the rows that the node's memory limit may evict from a replica. O(rows) if they differ from the last
    /// call's. Returns `false` and does nothing for a replica that is ordered or disk-only, or has its own bounds.
    ///
    /// The rows that exist already rank as if `age` rows had been written since.
    pub fn set_victims(&self, copy: &TableReplica, victims: Option<Victims>, age: u32) -> bool {
        let _changing = copy.bounds.changing.lock();
        let is_shared =
            !copy.is_disc_only() && copy.spec().kind != Kind::OrderedSet && !copy.bounds.are_defined();
        if is_shared {
            self.track(copy, victims.map(Limit::Node), age);
        }
        is_shared
    }

    /// Sets the bytes that are left under the memory limit, for all stores of the catalog. Writes to the replicas that
    /// have [victims](Self::set_victims) count against them. A leader keeps a further `margin` free.
    pub fn set_room(&self, room: i64, margin: i64) {
        self.counters.memory.set_room(room, margin);
    }

    fn track(&self, copy: &TableReplica, limit: Option<Limit>, age: u32) {
        if *copy.bounds.ranked.lock() == limit && copy.is_bounded() == limit.is_some() {
            return;
        }
        self.any_bounded.store(true, Ordering::SeqCst);
        let swapped = copy.swapped();
        copy.set_tracked(limit);
        if limit.is_some() {
            copy.queue_existing_rows(age);
            // After a swap, some of these rows were another replica's, and the next call starts again.
            let _no_swap = copy.shards[0].read();
            if copy.swapped() == swapped {
                *copy.bounds.ranked.lock() = limit;
            }
        }
    }
}

impl TableReplica {
    /// The bytes that the node must evict, or 0 if the memory limit does not evict from this replica.
    #[must_use]
    #[inline]
    pub fn node_excess(&self, keeps_margin: bool) -> u64 {
        self.bounds.shared_totals().map_or(0, |totals| totals.excess(keeps_margin))
    }

    /// Exchanges the totals of two replicas whose shards are locked and have been swapped.
    pub(crate) fn swap_totals(&self, other: &Self) {
        for (own, others) in [(&self.entries, &other.entries), (&self.bytes, &other.bytes)] {
            own.store(others.swap(own.load(Ordering::Relaxed), Ordering::Relaxed), Ordering::Relaxed);
        }
        let (own, other) = (&self.bounds, &other.bounds);
        std::mem::swap(&mut *own.ranked.lock(), &mut *other.ranked.lock());
        for (own, others) in [(&own.is_tracked, &other.is_tracked), (&own.is_shared, &other.is_shared)] {
            own.store(others.swap(own.load(Ordering::Relaxed), Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    fn set_tracked(&self, limit: Option<Limit>) {
        let mut shards: Vec<_> = self.shards.iter().map(|shard| shard.write()).collect();
        let entries: usize = shards.iter().map(|shard| shard.len()).sum();
        let bytes: usize = shards.iter().map(|shard| shard.bytes()).sum();
        self.entries.store(entries as i64, Ordering::Relaxed);
        self.bytes.store(bytes as i64, Ordering::Relaxed);
        *self.bounds.ranked.lock() = None;
        self.bounds.is_tracked.store(limit.is_some(), Ordering::Relaxed);
        self.bounds.is_shared.store(matches!(limit, Some(Limit::Node(_))), Ordering::Relaxed);
        let policy = || match limit? {
            Limit::Own => Some(Policy::new(self.spec().kind)),
            Limit::Node(victims) => Some(Policy::shared(victims, &self.bounds.totals)),
        };
        let replaced: Vec<_> = shards.iter_mut().map(|shard| shard.replace_policy(policy())).collect();
        // Free the queues after releasing the locks.
        drop(shards);
        drop(replaced);
    }

    /// Adds all rows to the eviction policies, one page per lock acquisition. A row that is inserted meanwhile may
    /// be queued twice, like one that is deleted and inserted again.
    fn queue_existing_rows(&self, age: u32) {
        for shard in &self.shards {
            let mut from = Bound::Unbounded;
            loop {
                let span = Span { from: borrowed(&from), to: Bound::Unbounded, reverse: false };
                let mut shard = shard.write();
                // Only rows on disk can be unreadable.
                let Ok(page) = shard.rows.page(span, usize::MAX, None) else { break };
                page.rows.iter().for_each(|row| shard.queue_for_eviction(self.at(row.key()), row, age));
                match page.stopped_at {
                    Some(position) => from = Bound::Excluded(position),
                    None => break,
                }
            }
        }
    }
}
