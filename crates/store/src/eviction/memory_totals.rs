//! The state that all replicas under a node's memory limit share.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use super::stamped_queues::Queue;

/// The small queues hold one in this many rows.
const SMALL_SHARE: i64 = 10;

/// Totals over the shards of all replicas that the memory limit evicts from.
pub(crate) struct MemoryTotals {
    /// The bytes that writes may add before the limit is reached. Negative above the limit.
    room: AtomicI64,
    /// The room below which the leader of a replicated table evicts.
    margin: AtomicI64,
    /// The number of rows that may be evicted.
    pub(super) rows: AtomicI64,
    /// The number of entries in the main queues.
    pub(super) main: AtomicI64,
    /// For each kind of queue, the stamp of the next entry.
    pub(super) clocks: [AtomicU64; 2],
}

impl Default for MemoryTotals {
    fn default() -> Self {
        let (room, margin, rows, main) = Default::default();
        // The clocks start late enough for an entry of any age.
        Self { room, margin, rows, main, clocks: [(); 2].map(|()| AtomicU64::new(u32::MAX.into())) }
    }
}

impl MemoryTotals {
    #[inline]
    pub(crate) fn add_bytes(&self, bytes: i64) {
        self.room.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(super) fn set_room(&self, room: i64, margin: i64) {
        self.room.store(room, Ordering::Relaxed);
        self.margin.store(margin, Ordering::Relaxed);
    }

    #[inline]
    pub(super) fn excess(&self, keeps_margin: bool) -> u64 {
        let margin = if keeps_margin { self.margin.load(Ordering::Relaxed) } else { 0 };
        u64::try_from(margin.saturating_sub(self.room.load(Ordering::Relaxed))).unwrap_or(0)
    }

    pub(super) fn clock(&self, queue: Queue) -> u64 {
        self.clocks[queue as usize].load(Ordering::Relaxed)
    }

    /// The queues in the order in which they supply the next victim. The newest row always has a place.
    pub(super) fn queues_in_turn(&self) -> [Queue; 2] {
        let rows = self.rows.load(Ordering::Relaxed);
        if rows - self.main.load(Ordering::Relaxed) > (rows / SMALL_SHARE).max(1) {
            [Queue::Small, Queue::Main]
        } else {
            [Queue::Main, Queue::Small]
        }
    }
}
