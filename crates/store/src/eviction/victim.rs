//! Chooses the shard to evict from.
//!
//! A shard's policy ranks only that shard's rows, so a shard that supplies more than its share of victims runs
//! out of cold rows and loses hot ones. Eviction therefore keeps the shards about equally large. Victims count as
//! removed once they are chosen, because a replicated table chooses many before it removes the first.

use std::sync::atomic::Ordering;

use super::{Lengths, Search};
use crate::copy::TableReplica;
use crate::row::Row;
use crate::rows::HashedKey;

/// How many shards are compared with one that is smaller than average.
const SAMPLES: u64 = 4;
/// Below this average number of rows, a shard may well have only hot ones.
const SPARSE_ROWS: usize = 32;
/// How many sparse shards are searched as one, and how many such searches are made.
const WINDOW: usize = 64;
const WINDOWS_MAX: usize = 8;

impl TableReplica {
    /// Picks a row to evict after the key `near` was written. The row comes from that key's shard if the shard
    /// is at least of average size, and otherwise from the largest of it and a few others. Picks `near`
    /// itself only if there is no other row. A caller that does not remove the row must call
    /// [`TableReplica::keep`].
    #[must_use]
    pub fn victim(&self, near: &[u8]) -> Option<Row> {
        let near = self.at(near);
        let (own, count) = (self.shard_of(near), self.shards.len());
        let entries = usize::try_from(self.entries.load(Ordering::Relaxed)).unwrap_or(0);
        if count > 1
            && entries < count * SPARSE_ROWS
            && let Some(row) = (0..WINDOWS_MAX).find_map(|_| self.victim_in_window(near))
        {
            return Some(row);
        }
        let own_len = {
            let mut shard = self.shards[own].write();
            let len = shard.len_after_evictions();
            if len.saturating_mul(count) >= entries
                && let Some(row) = shard.victim(Search::Full, Some(near))
            {
                return Some(row);
            }
            len
        };
        let (other_len, other) = self.largest_sampled_shard();
        let first = if other_len > own_len { other } else { own };
        (0..count)
            .find_map(|step| self.shards[(first + step) % count].write().victim(Search::Full, Some(near)))
            .or_else(|| self.shards[own].write().victim(Search::Full, None))
    }

    /// Examines one row in each of the next shards, as if they shared their queues.
    fn victim_in_window(&self, spared: HashedKey<'_>) -> Option<Row> {
        let (first, count) = (self.shards_sampled.load(Ordering::Relaxed) as usize, self.shards.len());
        let mut window = (0..count.min(WINDOW)).map(|step| &self.shards[first.wrapping_add(step) % count]);
        let add =
            |sum: Lengths, own: Lengths| Lengths { small: sum.small + own.small, main: sum.main + own.main };
        let lengths = window.clone().map(|shard| shard.read().queue_lengths()).fold(Lengths::default(), add);
        window.find_map(|shard| {
            self.shards_sampled.fetch_add(1, Ordering::Relaxed);
            shard.write().victim(Search::Step(lengths), Some(spared))
        })
    }

    /// Returns the size and index of the largest shard in a deterministic pseudo-random sample.
    fn largest_sampled_shard(&self) -> (usize, usize) {
        let start = self.shards_sampled.fetch_add(SAMPLES, Ordering::Relaxed);
        let sample = (0..SAMPLES).map(|step| {
            let mixed = start.wrapping_add(step).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let index = (mixed >> 32) as usize % self.shards.len();
            (self.shards[index].read().len_after_evictions(), index)
        });
        sample.max().unwrap_or_default()
    }

    /// Notifies the eviction policy that a victim was not removed.
    pub fn keep(&self, key: &[u8]) {
        let at = self.at(key);
        self.shard(at).write().keep(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cause, Expiry, Kind, ManualClock, Op, Store, StoreConfig, TableId, TableOptions, When};

    const BOUND: u32 = 1_200;
    const HOT: u32 = 100;
    const BATCH: u32 = 500;

    fn write(store: &Store, copy: &TableReplica, key: u32) {
        let key = key.to_be_bytes();
        let put = Op::Put {
            key: key[..].into(),
            body: b"body"[..].into(),
            expiry: Expiry::Never,
            when: When::Always,
            over_bytes_only: false,
        };
        assert!(store.commit_one(copy, 1, &put).unwrap().1.is_ok());
    }

    /// Removes the excess rows, choosing `at_once` victims before each removal.
    fn evict(store: &Store, copy: &TableReplica, at_once: usize) {
        while copy.is_over_bounds() {
            let count = (copy.len() - BOUND as usize).min(at_once);
            let victims: Vec<Row> = (0..count).map(|_| copy.victim(b"near").unwrap()).collect();
            for row in &victims {
                let delete =
                    Op::Delete { key: row.key().into(), cause: Cause::Evicted, version: row.version() };
                assert!(store.commit_one(copy, 1, &delete).unwrap().1.is_ok());
            }
        }
    }

    #[test]
    fn hot_rows_survive_many_evictions_near_one_key() {
        // A local table removes each victim immediately. A replicated table proposes them together.
        for at_once in [1, usize::MAX] {
            let config = StoreConfig::new(Box::new(ManualClock::at(1)));
            let store = Store::new(StoreConfig { hash_seed: [1, 2, 3, 4], ..config });
            let options = TableOptions { max_entries: Some(BOUND.into()), ..TableOptions::new(Kind::Set) };
            let copy = store.create(TableId(1), options).unwrap();
            assert_eq!(copy.shard_count(), 8);
            (0..HOT).for_each(|key| write(&store, &copy, key));
            for batch in 1..=20 {
                (batch * BATCH..(batch + 1) * BATCH).for_each(|key| write(&store, &copy, key));
                evict(&store, &copy, at_once);
                let left = (0..HOT).filter(|key| store.get(&copy, &key.to_be_bytes()).is_some()).count();
                assert_eq!(left, HOT as usize, "batch {batch}, {at_once} victims at once");
            }
        }
    }
}
