//! One shard's part of the S3-FIFO queues of a whole node.
//!
//! Each entry has a stamp from a counter that all shards share. Merged by their stamps, the small queues of all shards
//! form one FIFO queue, and so do the main queues. [`NodeRanking`](super::NodeRanking) does that merging.

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::MemoryTotals;
use crate::row::Row;

/// How many extra entries are tolerated before those of deleted rows are pruned.
const SLACK: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Queue {
    Small,
    Main,
}

struct Entry {
    hash: u64,
    /// The low bits of the queue's clock.
    stamp: u32,
    /// The low bits of the row's version. They distinguish it from a later row with the same key.
    version: u32,
}

/// The result of examining the first entry of a queue.
pub(crate) enum Verdict {
    /// The entry was queued again.
    Kept,
    /// The row with this hash no longer exists.
    Gone(u64),
    Victim(u64, Row),
}

pub(crate) struct StampedQueues {
    queues: [VecDeque<Entry>; 2],
    /// Whether only rows with a time to live are queued.
    pub(crate) needs_expiry: bool,
    /// This shard's part of [`MemoryTotals::rows`] and [`MemoryTotals::main`].
    counted: (usize, usize),
    totals: Arc<MemoryTotals>,
}

impl StampedQueues {
    pub(super) fn new(needs_expiry: bool, totals: Arc<MemoryTotals>) -> Self {
        Self { queues: Default::default(), needs_expiry, counted: (0, 0), totals }
    }

    pub(super) fn clear(&mut self) {
        self.queues = Default::default();
        self.count(0);
    }

    pub(super) fn push(&mut self, queue: Queue, hash: u64, row: &Row) {
        let stamp = self.totals.clocks[queue as usize].fetch_add(1, Ordering::Relaxed) as u32;
        self.with_room(queue).push_back(Entry { hash, stamp, version: row.version() as u32 });
    }

    /// Queues a row as if `age` rows had been written since.
    pub(crate) fn push_old(&mut self, hash: u64, row: &Row, age: u32) {
        let stamp = (self.totals.clock(Queue::Small) as u32).wrapping_sub(age.max(1));
        self.with_room(Queue::Small).push_front(Entry { hash, stamp, version: row.version() as u32 });
    }

    /// Grows a full queue by a quarter. A ring buffer touches all its memory, so doubling would waste much of it.
    fn with_room(&mut self, queue: Queue) -> &mut VecDeque<Entry> {
        let entries = &mut self.queues[queue as usize];
        if entries.len() == entries.capacity() {
            entries.reserve_exact(entries.len() / 4 + 4);
        }
        entries
    }

    /// The stamp of the first entry or, if there is none, the lowest stamp that the next one can have.
    pub(crate) fn first_stamp(&self, queue: Queue) -> u64 {
        let now = self.totals.clock(queue);
        let age =
            self.queues[queue as usize].front().map_or(0, |first| (now as u32).wrapping_sub(first.stamp));
        now - u64::from(age)
    }

    /// Takes the first entry of a queue. `is_ghost` tells whether a row was evicted recently.
    pub(crate) fn examine<'r>(
        &mut self,
        queue: Queue,
        find: impl FnOnce(u64) -> Option<&'r Row>,
        is_ghost: impl FnOnce(u64) -> bool,
    ) -> Option<Verdict> {
        let entries = &mut self.queues[queue as usize];
        let Entry { hash, version, .. } = entries.pop_front()?;
        // The small queue has held all rows while the cache was filling.
        if entries.capacity() > 2 * entries.len() + SLACK {
            entries.shrink_to(entries.len() + entries.len() / 4);
        }
        let verdict = match find(hash).filter(|row| !self.needs_expiry || row.expires_at().is_some()) {
            None => Verdict::Gone(hash),
            Some(row) if row.heat() > 0 => {
                row.set_heat(if queue == Queue::Main { row.heat() - 1 } else { 0 });
                self.requeue(Queue::Main, hash, row)
            }
            // The key was deleted and written again, so the row is newer than this entry.
            Some(row) if row.version() as u32 != version => self.requeue(Queue::Small, hash, row),
            Some(row) if queue == Queue::Small && is_ghost(hash) => self.requeue(Queue::Main, hash, row),
            Some(row) => Verdict::Victim(hash, row.clone()),
        };
        self.count(self.counted.0);
        Some(verdict)
    }

    fn requeue(&mut self, queue: Queue, hash: u64, row: &Row) -> Verdict {
        self.push(queue, hash, row);
        Verdict::Kept
    }

    /// Records the number of rows that may be evicted, and removes the entries of deleted rows once they are the
    /// majority. Amortised O(1) per deletion.
    pub(crate) fn prune(&mut self, rows: usize, exists: impl Fn(u64) -> bool) {
        if self.queues.iter().map(VecDeque::len).sum::<usize>() > 2 * rows + SLACK {
            let mut seen = HashSet::new();
            for entries in self.queues.iter_mut().rev() {
                entries.retain(|entry| exists(entry.hash) && seen.insert(entry.hash));
            }
        }
        self.count(rows);
    }

    fn count(&mut self, rows: usize) {
        let now = (rows, self.queues[Queue::Main as usize].len());
        let before = std::mem::replace(&mut self.counted, now);
        for (total, now, before) in
            [(&self.totals.rows, now.0, before.0), (&self.totals.main, now.1, before.1)]
        {
            if now != before {
                total.fetch_add(now as i64 - before as i64, Ordering::Relaxed);
            }
        }
    }
}

impl Drop for StampedQueues {
    fn drop(&mut self) {
        self.clear();
    }
}
