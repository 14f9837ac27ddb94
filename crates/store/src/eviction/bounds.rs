//! The bounds of a replica, which can change while it is in use.
//!
//! A change is not logged, and replicas need not make it at the same commit: eviction uses ordinary deletes, and
//! the layer above restores the bounds from the table's definition.
//!
//! Invariant: while a replica is bounded, its totals are exact and each shard has a policy. That state changes
//! only while all shards are locked.

use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::{Policy, Victims};
use crate::copy::{TableOptions, TableReplica, borrowed};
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
    /// The replica's share of the node's memory limit, in bytes.
    quota: AtomicU64,
    /// Held during a change.
    tracking: Mutex<Tracking>,
}

/// The state for which the shards' policies were built.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Tracking {
    victims: Option<Victims>,
    /// The clock of the last swap, which has brought the policies of another replica.
    swapped: u64,
}

impl Bounds {
    pub(crate) fn new(spec: &TableOptions) -> Self {
        Self {
            is_tracked: AtomicBool::new(spec.is_bounded()),
            max_entries: AtomicU64::new(spec.max_entries.unwrap_or(UNLIMITED)),
            max_bytes: AtomicU64::new(spec.max_bytes.unwrap_or(UNLIMITED)),
            quota: AtomicU64::new(UNLIMITED),
            tracking: Mutex::new(Tracking { victims: spec.is_bounded().then_some(Victims::All), swapped: 0 }),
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

    #[inline]
    pub(crate) fn quota(&self) -> Option<u64> {
        Some(self.quota.load(Ordering::Acquire)).filter(|max| *max != UNLIMITED)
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
        let mut tracking = copy.bounds.tracking.lock();
        let is_bounded = max_entries.is_some() || max_bytes.is_some();
        if is_bounded {
            // Queue all rows before the limits apply, or only the newest rows could be evicted.
            self.track(copy, &mut tracking, Some(Victims::All));
        }
        copy.bounds.max_entries.store(max_entries.unwrap_or(UNLIMITED), Ordering::Release);
        copy.bounds.max_bytes.store(max_bytes.unwrap_or(UNLIMITED), Ordering::Release);
        if !is_bounded && copy.bounds.quota().is_none() {
            self.track(copy, &mut tracking, None);
        }
    }

    /// Sets a replica's share of the node's memory, and the rows that are evicted above it. O(rows) if those differ
    /// from the last call's. Does nothing for a replica that is disk-only or has its own bounds.
    pub fn set_quota(&self, copy: &TableReplica, quota: Option<(u64, Victims)>) {
        let mut tracking = copy.bounds.tracking.lock();
        if !copy.is_disc_only() && !copy.bounds.are_defined() {
            self.track(copy, &mut tracking, quota.map(|(_, victims)| victims));
            copy.bounds.quota.store(quota.map_or(UNLIMITED, |(bytes, _)| bytes), Ordering::Release);
        }
    }

    fn track(&self, copy: &TableReplica, tracking: &mut Tracking, victims: Option<Victims>) {
        let wanted = Tracking { victims, swapped: copy.swapped() };
        if std::mem::replace(tracking, wanted) == wanted || victims.is_none() && !copy.is_bounded() {
            return;
        }
        copy.suspend_quota();
        self.any_bounded.store(true, Ordering::SeqCst);
        copy.set_tracked(victims);
        if victims.is_some() {
            copy.queue_existing_rows();
        }
    }
}

impl TableReplica {
    /// Whether the replica is limited to a share of the node's memory.
    #[must_use]
    pub fn has_quota(&self) -> bool {
        self.bounds.quota().is_some()
    }

    /// Lifts the quota until the next [`Store::set_quota`], and keeps the ranking of the rows.
    pub fn suspend_quota(&self) {
        self.bounds.quota.store(UNLIMITED, Ordering::Release);
    }

    /// Exchanges the totals of two replicas whose shards are locked and have been swapped.
    pub(crate) fn swap_totals(&self, other: &Self) {
        for (own, others) in [(&self.entries, &other.entries), (&self.bytes, &other.bytes)] {
            own.store(others.swap(own.load(Ordering::Relaxed), Ordering::Relaxed), Ordering::Relaxed);
        }
        let is_tracked = other.bounds.is_tracked.swap(self.is_bounded(), Ordering::Relaxed);
        self.bounds.is_tracked.store(is_tracked, Ordering::Relaxed);
        // The quotas were computed for the previous rows.
        self.suspend_quota();
        other.suspend_quota();
    }

    fn set_tracked(&self, victims: Option<Victims>) {
        let mut shards: Vec<_> = self.shards.iter().map(|shard| shard.write()).collect();
        let entries: usize = shards.iter().map(|shard| shard.len()).sum();
        let bytes: usize = shards.iter().map(|shard| shard.bytes()).sum();
        self.entries.store(entries as i64, Ordering::Relaxed);
        self.bytes.store(bytes as i64, Ordering::Relaxed);
        self.bounds.is_tracked.store(victims.is_some(), Ordering::Relaxed);
        let policy = || victims.map(|victims| Policy::new(self.spec().kind, victims));
        let replaced: Vec<_> = shards.iter_mut().map(|shard| shard.replace_policy(policy())).collect();
        // Free the queues after releasing the locks.
        drop(shards);
        drop(replaced);
    }

    /// Adds all rows to the eviction policies, one page per lock acquisition. A row that is inserted meanwhile may
    /// be queued twice, like one that is deleted and inserted again.
    fn queue_existing_rows(&self) {
        for shard in &self.shards {
            let mut from = Bound::Unbounded;
            loop {
                let span = Span { from: borrowed(&from), to: Bound::Unbounded, reverse: false };
                let mut shard = shard.write();
                // Only rows on disk can be unreadable.
                let Ok(page) = shard.rows.page(span, usize::MAX, None) else { break };
                page.rows.iter().for_each(|row| shard.queue_for_eviction(self.at(row.key()), row));
                match page.stopped_at {
                    Some(position) => from = Bound::Excluded(position),
                    None => break,
                }
            }
        }
    }
}
