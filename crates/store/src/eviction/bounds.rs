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

use super::Policy;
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
    /// Held during a change.
    changing: Mutex<()>,
}

impl Bounds {
    pub(crate) fn new(spec: &TableOptions) -> Self {
        Self {
            is_tracked: AtomicBool::new(spec.is_bounded()),
            max_entries: AtomicU64::new(spec.max_entries.unwrap_or(UNLIMITED)),
            max_bytes: AtomicU64::new(spec.max_bytes.unwrap_or(UNLIMITED)),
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
}

impl Store {
    /// Changes the bounds of an in-memory replica, without evicting. O(rows) if it had no bounds, and otherwise
    /// at most O(shards). Does nothing for a disk-only replica.
    pub fn set_bounds(&self, copy: &TableReplica, max_entries: Option<u64>, max_bytes: Option<u64>) {
        if copy.is_disc_only() {
            return;
        }
        let _changing = copy.bounds.changing.lock();
        let (was_bounded, is_bounded) = (copy.is_bounded(), max_entries.is_some() || max_bytes.is_some());
        if is_bounded && !was_bounded {
            self.any_bounded.store(true, Ordering::SeqCst);
            copy.set_tracked(true);
            // Queue all rows before the limits apply, or only the newest rows could be evicted.
            copy.queue_existing_rows();
        }
        copy.bounds.max_entries.store(max_entries.unwrap_or(UNLIMITED), Ordering::Release);
        copy.bounds.max_bytes.store(max_bytes.unwrap_or(UNLIMITED), Ordering::Release);
        if was_bounded && !is_bounded {
            copy.set_tracked(false);
        }
    }
}

impl TableReplica {
    fn set_tracked(&self, is_tracked: bool) {
        let mut shards: Vec<_> = self.shards.iter().map(|shard| shard.write()).collect();
        let entries: usize = shards.iter().map(|shard| shard.len()).sum();
        let bytes: usize = shards.iter().map(|shard| shard.bytes()).sum();
        self.entries.store(entries as i64, Ordering::Relaxed);
        self.bytes.store(bytes as i64, Ordering::Relaxed);
        self.bounds.is_tracked.store(is_tracked, Ordering::Relaxed);
        let policy = || is_tracked.then(|| Policy::new(self.spec().kind));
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
                page.rows.iter().for_each(|row| shard.queue_for_eviction(self.at(row.key())));
                match page.stopped_at {
                    Some(position) => from = Bound::Excluded(position),
                    None => break,
                }
            }
        }
    }
}
