//! S3-FIFO, a scan-resistant eviction policy.
//!
//! A new row enters the small queue, which holds a tenth of the rows. If it reaches the end without being
//! read, it is evicted. Otherwise it moves to the main queue, where each read earns it one more pass. Rows
//! evicted from the small queue are remembered as ghosts, and enter the main queue directly if they
//! return soon. A scan reads each row once, so its rows pass through the small queue without displacing
//! others.
//!
//! The queues hold row identifiers (called names here), not rows. The identifier of a deleted row stays
//! queued until eviction reaches it.

use std::collections::VecDeque;
use std::hash::Hash;

use super::ghosts::Ghosts;

/// The small queue holds one in `SMALL_SHARE` of the rows.
const SMALL_SHARE: usize = 10;
/// How many extra queue entries are tolerated before those of deleted rows are pruned.
const SLACK: usize = 64;

/// The state of a queued row, as seen by the eviction policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// The row no longer exists.
    Gone,
    /// The row was just written and must not be evicted.
    Protected,
    /// The number of reads since the row was last examined.
    Heat(u8),
}

/// How far a search for a victim goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// Until it finds one.
    Full,
    /// It examines one row. The lengths decide from which queue.
    Step(Lengths),
}

/// The lengths of the queues of one or more shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lengths {
    pub(crate) small: usize,
    pub(crate) main: usize,
}

/// The S3-FIFO state of one shard.
pub(crate) struct S3Fifo<T> {
    small: VecDeque<T>,
    main: VecDeque<T>,
    ghosts: Ghosts,
}

impl<T: Clone + Eq + Hash> S3Fifo<T> {
    pub(crate) fn new() -> Self {
        Self { small: VecDeque::new(), main: VecDeque::new(), ghosts: Ghosts::default() }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new();
    }

    pub(crate) fn into_entries(self) -> impl Iterator<Item = T> {
        self.small.into_iter().chain(self.main)
    }

    pub(crate) fn lengths(&self) -> Lengths {
        Lengths { small: self.small.len(), main: self.main.len() }
    }

    /// Adds a row that is new to the shard.
    pub(crate) fn insert(&mut self, name: T) {
        if self.ghosts.contains(&name) {
            self.main.push_back(name);
        } else {
            self.small.push_back(name);
        }
    }

    fn remember(&mut self, name: &T) {
        self.ghosts.insert(name, self.small.len() + self.main.len());
        // The small queue has held all rows while the table was filling.
        if self.small.capacity() > 4 * self.small.len() + SLACK {
            self.small.shrink_to(2 * self.small.len());
        }
    }

    /// Selects the row to evict. `probe` reports whether a row exists and its read count; `cool` sets that
    /// count. Rows that must not be evicted keep their queue positions, and there is no victim if only such
    /// rows remain. Amortised O(1): each step removes a queue entry or decrements a read count.
    pub(crate) fn victim(
        &mut self,
        search: Search,
        probe: impl Fn(&T) -> Probe,
        cool: impl Fn(&T, u8),
    ) -> Option<T> {
        let mut spared = [Vec::new(), Vec::new()];
        let victim = self.next_victim(search, &mut spared, probe, cool);
        for (queue, names) in [&mut self.small, &mut self.main].into_iter().zip(spared) {
            names.into_iter().rev().for_each(|name| queue.push_front(name));
        }
        victim
    }

    /// Searches for the row to evict. Rows that must not be evicted are collected in one list per queue, so
    /// that the caller can put them back.
    fn next_victim(
        &mut self,
        search: Search,
        [spared_small, spared_main]: &mut [Vec<T>; 2],
        probe: impl Fn(&T) -> Probe,
        cool: impl Fn(&T, u8),
    ) -> Option<T> {
        for _ in 0..if search == Search::Full { usize::MAX } else { 1 } {
            let Lengths { small, main } =
                if let Search::Step(lengths) = search { lengths } else { self.lengths() };
            if small * SMALL_SHARE >= small + main {
                let name = self.small.pop_front()?;
                match probe(&name) {
                    Probe::Gone => {}
                    Probe::Protected => spared_small.push(name),
                    Probe::Heat(0) => {
                        self.remember(&name);
                        return Some(name);
                    }
                    Probe::Heat(_) => {
                        cool(&name, 0);
                        self.main.push_back(name);
                    }
                }
                continue;
            }
            let name = self.main.pop_front()?;
            match probe(&name) {
                Probe::Gone => {}
                Probe::Protected => spared_main.push(name),
                Probe::Heat(0) => return Some(name),
                Probe::Heat(heat) => {
                    cool(&name, heat - 1);
                    self.main.push_back(name);
                }
            }
        }
        None
    }

    /// Removes the queue entries of deleted rows once they outnumber the `live` rows. Amortised O(1) per
    /// deletion.
    pub(crate) fn prune(&mut self, live: usize, exists: impl Fn(&T) -> bool) {
        if self.small.len() + self.main.len() <= 2 * live + SLACK {
            return;
        }
        let mut seen = std::collections::HashSet::new();
        // A key that was deleted and written again is queued twice. Keep the older entry.
        let mut keep = |name: &T| exists(name) && seen.insert(name.clone());
        self.main.retain(&mut keep);
        self.small.retain(&mut keep);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::HashMap;

    use super::*;

    /// Hits of a cache of `capacity` rows on a trace, under S3-FIFO.
    fn s3fifo_hits(trace: &[u64], capacity: usize) -> usize {
        let heat: RefCell<HashMap<u64, u8>> = RefCell::default();
        let mut queues = S3Fifo::new();
        let mut hits = 0;
        for name in trace {
            if let Some(heat) = heat.borrow_mut().get_mut(name) {
                *heat = (*heat + 1).min(3);
                hits += 1;
                continue;
            }
            if heat.borrow().len() >= capacity {
                let victim = queues.victim(
                    Search::Full,
                    |name| heat.borrow().get(name).map_or(Probe::Gone, |heat| Probe::Heat(*heat)),
                    |name, value| {
                        heat.borrow_mut().insert(*name, value);
                    },
                );
                heat.borrow_mut().remove(&victim.expect("a full cache has a victim"));
            }
            heat.borrow_mut().insert(*name, 0);
            queues.insert(*name);
        }
        hits
    }

    fn lru_hits(trace: &[u64], capacity: usize) -> usize {
        let mut order: Vec<u64> = Vec::new();
        let mut hits = 0;
        for name in trace {
            if let Some(at) = order.iter().position(|other| other == name) {
                order.remove(at);
                hits += 1;
            } else if order.len() >= capacity {
                order.remove(0);
            }
            order.push(*name);
        }
        hits
    }

    /// Skewed reads of 1,000 keys, interrupted every 500 reads by a scan of keys that are never read again.
    fn scan_polluted_trace() -> Vec<u64> {
        let mut state = 0x9e37_79b9_7f4a_7c15_u64;
        let mut next = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state
        };
        let mut trace = Vec::new();
        let mut scanned = 1_000_000;
        for round in 0..30_000u64 {
            let uniform = (next() % 1_000_000) as f64 / 1_000_000.0;
            trace.push((uniform.powi(3) * 1_000.0) as u64);
            if round % 500 == 0 {
                trace.extend(scanned..scanned + 300);
                scanned += 300;
            }
        }
        trace
    }

    #[test]
    fn a_scan_polluted_trace_hits_more_often_than_with_lru() {
        let trace = scan_polluted_trace();
        let (ours, lru) = (s3fifo_hits(&trace, 200), lru_hits(&trace, 200));
        println!("hits of {} reads: s3-fifo {ours}, lru {lru}", trace.len());
        assert!(ours * 100 > lru * 110, "s3-fifo {ours}, lru {lru}");
    }

    #[test]
    fn names_of_deleted_rows_do_not_pile_up() {
        let mut queues = S3Fifo::new();
        for name in 0..10_000u64 {
            queues.insert(name);
            queues.prune(0, |_| false);
        }
        assert!(queues.small.len() + queues.main.len() <= SLACK + 1);
    }

    #[test]
    fn a_spared_row_keeps_its_place() {
        let mut queues = S3Fifo::new();
        (1..=3u64).for_each(|name| queues.insert(name));
        let sparing =
            |spared: u64| move |name: &u64| if *name == spared { Probe::Protected } else { Probe::Heat(0) };
        let mut victim = |spared| queues.victim(Search::Full, sparing(spared), |_, _| ());
        assert_eq!(
            [victim(1), victim(3), victim(3), victim(3), victim(0)],
            [Some(2), Some(1), None, None, Some(3)]
        );
    }

    #[test]
    fn an_empty_policy_has_no_victim() {
        assert_eq!(S3Fifo::<u64>::new().victim(Search::Full, |_| Probe::Gone, |_, _| ()), None);
    }
}
