//! Chooses victims for a node's memory limit, as if all its databases and partitions were one table.
//!
//! Each shard has its candidates in order, so the ranking only has to find the shard whose first candidate is the
//! oldest, or the next to expire. It keeps the shards in a heap by the rank that they had when it last saw them. Stamps
//! only grow, so the top is right once it has been checked, and writers never touch the heap. A new row can have an
//! earlier expiry, so that heap is rebuilt every few victims.
//!
//! Invariant: it never waits for a shard, because its caller may hold others.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::ghosts::Ghosts;
use super::{MemoryTotals, Queue, Search, Verdict, Victims};
use crate::copy::TableReplica;
use crate::row::Row;
use crate::shard::Shard;

/// The number of shards that are ranked again per victim, if victims are chosen by their expiry.
const SHARDS_PER_VICTIM: usize = 8;
/// The most rows that one search examines. All rows of a cache may have been read since they were last examined.
const EXAMINED_ROWS: usize = 1_024;

/// The order in which a node evicts rows.
#[derive(Default)]
pub struct NodeRanking {
    replicas: Vec<Arc<TableReplica>>,
    is_by_expiry: bool,
    /// One heap for each [`Queue`]. If victims are chosen by their expiry, only the first is used.
    heaps: [ShardHeap; 2],
    /// The number of searches since the heap by expiry was rebuilt.
    searches: usize,
    ghosts: Ghosts,
}

/// The search for a victim has to be repeated, because it has taken long or has met a locked shard.
#[derive(Debug)]
pub struct Busy;

/// The rank, replica and number of each shard.
#[derive(Default)]
struct ShardHeap(BinaryHeap<Reverse<(u64, usize, usize)>>);

impl ShardHeap {
    /// Calls `take` on the shard with the lowest rank, unless that is `end` or more.
    fn with_first<T>(
        &mut self,
        replicas: &[Arc<TableReplica>],
        end: u64,
        rank: impl Fn(&Shard) -> u64,
        take: impl FnOnce(usize, &mut Shard) -> Option<T>,
    ) -> Result<Option<T>, Busy> {
        if self.0.is_empty() {
            for (replica, copy) in replicas.iter().enumerate() {
                self.0.extend((0..copy.shard_count()).map(|shard| Reverse((0, replica, shard))));
            }
        }
        while let Some(mut first) = self.0.peek_mut().filter(|first| first.0.0 < end) {
            let Reverse((known, replica, number)) = &mut *first;
            let mut shard = replicas[*replica].shards[*number].try_write().ok_or(Busy)?;
            let current = rank(&shard);
            if current <= *known {
                let taken = take(*replica, &mut shard);
                *known = rank(&shard);
                return Ok(taken);
            }
            *known = current;
        }
        Ok(None)
    }
}

impl NodeRanking {
    /// Sets the replicas to choose from. [`Store::set_victims`](crate::Store::set_victims) must have prepared them.
    pub fn set_replicas(&mut self, replicas: Vec<Arc<TableReplica>>, victims: Victims) {
        (self.replicas, self.is_by_expiry) = (replicas, victims == Victims::NextToExpire);
        self.heaps.iter_mut().for_each(|heap| heap.0.clear());
    }

    /// The next row to evict, if there is one, and the position of its replica. A caller that does not remove the row
    /// must call [`TableReplica::keep`].
    ///
    /// # Errors
    /// [`Busy`].
    pub fn victim(&mut self) -> Result<Option<(usize, Row)>, Busy> {
        if self.is_by_expiry {
            return self.next_to_expire();
        }
        let Some(totals) = self.replicas.first().map(|copy| copy.bounds.totals.clone()) else {
            return Ok(None);
        };
        for _ in 0..EXAMINED_ROWS {
            let [first, second] = totals.queues_in_turn();
            let mut examined = self.examine(&totals, first)?;
            if examined.is_none() {
                examined = self.examine(&totals, second)?;
            }
            match examined {
                None => return Ok(None),
                Some((replica, Verdict::Victim(_, row))) => return Ok(Some((replica, row))),
                Some(_) => {}
            }
        }
        Err(Busy)
    }

    /// Examines the oldest entry of a queue, unless the queue is empty.
    fn examine(&mut self, totals: &MemoryTotals, queue: Queue) -> Result<Option<(usize, Verdict)>, Busy> {
        let Self { replicas, heaps, ghosts, .. } = self;
        let name = |replica: usize, hash: u64| (replicas[replica].id(), hash);
        let examined = heaps[queue as usize].with_first(
            replicas,
            totals.clock(queue),
            |shard| shard.first_stamp(queue),
            |replica, shard| {
                Some((replica, shard.examine(queue, |hash| ghosts.contains(&name(replica, hash)))?))
            },
        )?;
        // A row that is gone may have been evicted by another node.
        if let (Queue::Small, Some((replica, Verdict::Gone(hash) | Verdict::Victim(hash, _)))) =
            (queue, &examined)
        {
            let rows = usize::try_from(totals.rows.load(Ordering::Relaxed)).unwrap_or(0);
            ghosts.insert(&name(*replica, *hash), rows);
        }
        Ok(examined)
    }

    fn next_to_expire(&mut self) -> Result<Option<(usize, Row)>, Busy> {
        let [heap, _] = &mut self.heaps;
        self.searches += 1;
        if self.searches * SHARDS_PER_VICTIM >= heap.0.len() {
            (self.searches, heap.0) = (0, BinaryHeap::with_capacity(heap.0.len()));
        }
        let rank = |shard: &Shard| shard.next_to_expire().and_then(Row::due_ms).unwrap_or(u64::MAX);
        let take = |replica, shard: &mut Shard| Some((replica, shard.victim(Search::Full, None)?));
        heap.with_first(&self.replicas, u64::MAX, rank, take)
    }
}
