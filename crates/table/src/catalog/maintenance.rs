//! Background maintenance: deletes expired rows, follows the system clock, trims histories, removes dropped subscriptions and
//! closes overdue snapshots.

mod memory_limit;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use mnemon_derive::ThreadSafe;
use mnemon_store::memory::MemoryBudget;
use mnemon_store::{ClockEvent, RetiredRows, Store};

use crate::directory::{LocalGroup, SharedDirectory};
use crate::local::LocalTable;
use memory_limit::MemoryLimit;

/// The maximum interval between expiry checks. It is needed because a group's clock may be adjusted.
const MAX_CHECK_INTERVAL_MS: u64 = 1_000;

/// When the next rows expire if there are no further writes. Idle tables are not scanned before then.
#[derive(Default)]
struct NextRemoval {
    /// The earliest expiry time, on the local store's clock.
    due_ms: AtomicU64,
    /// The monotonic time at which the tables are checked again even if no row is due.
    next_check_ms: AtomicU64,
}

impl NextRemoval {
    fn is_later(&self, now_ms: u64, monotonic_ms: u64) -> bool {
        now_ms < self.due_ms.load(Ordering::SeqCst)
            && monotonic_ms < self.next_check_ms.load(Ordering::SeqCst)
    }

    fn note(&self, due_ms: u64, monotonic_ms: u64) {
        self.due_ms.store(due_ms, Ordering::SeqCst);
        self.next_check_ms.store(monotonic_ms.saturating_add(MAX_CHECK_INTERVAL_MS), Ordering::SeqCst);
    }
}

/// The background work on a node's rows.
#[derive(ThreadSafe)]
pub struct Maintenance {
    directory: Arc<SharedDirectory>,
    local: Arc<LocalGroup>,
    next_removal: NextRemoval,
    /// The monotonic time at which the histories are maintained again.
    next_histories_ms: AtomicU64,
    memory_limit: MemoryLimit,
    memory: Arc<MemoryBudget>,
}

impl Maintenance {
    pub(super) fn new(directory: Arc<SharedDirectory>) -> Arc<Self> {
        let local = directory.load().local.clone();
        let (next_removal, memory_limit) = (NextRemoval::default(), MemoryLimit::default());
        let memory = local.store().memory.clone();
        let maintenance = Arc::new(Self {
            directory,
            local,
            next_removal,
            next_histories_ms: AtomicU64::new(0),
            memory_limit,
            memory,
        });
        maintenance.memory().set_rows(Arc::<Self>::downgrade(&maintenance));
        maintenance
    }

    /// The memory that writes may use.
    #[must_use]
    #[inline]
    pub fn memory(&self) -> &Arc<MemoryBudget> {
        &self.memory
    }

    fn store(&self) -> &Store {
        self.local.store()
    }

    /// Runs all maintenance tasks: expiry, clock tracking, and cleanup of subscriptions and snapshots. Call
    /// it about every 100 ms. Returns the number of rows deleted.
    pub fn maintain(&self) -> usize {
        let expired = self.expire_rows();
        self.follow_clock(expired);
        self.end_subscriptions();
        self.maintain_histories();
        self.close_snapshots();
        expired
    }

    /// Deletes expired rows, spending at most about 100 ms per table, and returns their number. Each row is
    /// deleted in a separate commit so that writers are not delayed.
    pub fn expire_rows(&self) -> usize {
        let (now_ms, monotonic_ms) = (self.store().now_ms(), self.store().monotonic_ms());
        let was_written = self.store().take_written();
        self.memory.maintain(was_written);
        self.enforce_memory_limit();
        if !was_written && self.next_removal.is_later(now_ms, monotonic_ms) {
            return 0;
        }
        let (mut expired, mut left_ms) = (0, u64::MAX);
        self.directory.load().replicas().for_each(|table| {
            let own_ms = table.next_removal_in();
            if own_ms == 0 && table.copy().is_open() {
                expired += table.expire(256);
            }
            left_ms = left_ms.min(own_ms);
        });
        self.next_removal.note(now_ms.saturating_add(left_ms), monotonic_ms);
        expired
    }

    /// Removes subscriptions whose receivers were dropped, and the sessions of silent callers.
    pub fn end_subscriptions(&self) {
        self.local.router.sessions.close_idle();
        if !self.store().has_subscribed() {
            return;
        }
        self.directory.load().replicas().for_each(|table| {
            if table.copy().is_subscribed() && table.copy().is_open() {
                table.prune_subscribers();
            }
        });
    }

    /// Deletes old changes, and begins or ends histories to match their settings, at most once per second.
    pub fn maintain_histories(&self) {
        let monotonic_ms = self.store().monotonic_ms();
        if monotonic_ms >= self.next_histories_ms.load(Ordering::Relaxed) {
            self.next_histories_ms
                .store(monotonic_ms.saturating_add(MAX_CHECK_INTERVAL_MS), Ordering::Relaxed);
            let directory = self.directory.load();
            directory.each_store(Store::trim_histories);
            directory.replicas().for_each(crate::history::follow_setting);
        }
    }

    /// Closes snapshots that are past their deadline, and frees the rows that only they referenced. Returns the
    /// rows of moved tables, which the caller may free gradually.
    pub fn close_snapshots(&self) -> RetiredRows {
        self.directory.load().each_store(Store::maintain_snapshots);
        self.directory.moved.retire(&self.directory.load())
    }

    /// Steps the node's time to the system clock if the two have differed for long enough. Call it right
    /// after [`Self::expire_rows`], with its result: all expired rows must be deleted before time moves
    /// backwards.
    pub fn follow_clock(&self, expired: usize) {
        for group in self.directory.load().groups.iter() {
            // Only the group's leader deletes expired rows. Count the remaining ones only if the time may be
            // about to step backwards.
            let store = group.store();
            let expired = if store.clock_status().is_apart { self.count_due(store) } else { 0 };
            store.follow_clock(Some(expired));
        }
        let event = self.store().follow_clock((!self.local.is_loading()).then_some(expired));
        match event {
            Some(ClockEvent::Apart(ahead_ms)) => tracing::warn!(
                ahead_s = seconds(ahead_ms),
                "the system clock differs from the node's time; the node will switch to the system time if the difference persists for 10 s"
            ),
            Some(ClockEvent::Together) => {
                tracing::info!(
                    "the system clock agrees with the node's time again; the node's time was not adjusted"
                );
            }
            Some(ClockEvent::Stepped(by_ms)) => tracing::warn!(
                by_s = seconds(by_ms),
                "the node's time jumped to match the system clock; existing keys will expire earlier or later by the same amount"
            ),
            _ => {}
        }
    }

    /// Advances the time of all replicas to that of this node. For tests that have advanced the clocks of all nodes.
    pub fn skip_group_times(&self) {
        self.directory
            .load()
            .groups
            .iter()
            .for_each(|group| group.store().time().skip_to(self.store().now_ms()));
    }

    /// Counts the shards in a store's tables that have expired rows.
    fn count_due(&self, store: &Store) -> usize {
        let now_ms = store.now_ms();
        let directory = self.directory.load();
        let tables = directory.replicas().filter(|table| std::ptr::eq(table.store(), store));
        let due = |table: &LocalTable| {
            let copy = table.copy();
            (0..copy.shard_count()).filter(|shard| !copy.due(*shard, now_ms, 1).is_empty()).count()
        };
        tables.map(due).sum()
    }
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1e3
}

impl std::fmt::Debug for Maintenance {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Maintenance").finish_non_exhaustive()
    }
}
