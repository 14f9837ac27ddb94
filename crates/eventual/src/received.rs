//! The writes to a table that a replica is known to have received.
//!
//! A cache that has dropped tombstones uses this record to distinguish a deleted row from a new one (`horizon`).
//!
//! Invariant: the record includes every write that the replica has applied, even while it lacks earlier ones, as it
//! does after a restart with an absent peer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use serde::{Deserialize, Serialize};

use crate::eventual_replica::EventualReplica;
use crate::hybrid_clock::HybridTimestamp;

/// The maximum number of individual writes that are passed to a peer, per table.
const PASSED_SINGLES_MAX: usize = 1 << 18;

/// Writes that were received without a gap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Prefix {
    /// The writes of all nodes, including former ones, up to this time.
    pub(crate) of_all: HybridTimestamp,
    /// The writes of each node up to its time.
    pub(crate) by_node: BTreeMap<u64, HybridTimestamp>,
}

/// Writes that were received after a possible gap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Scattered {
    /// A node and a time, with the time up to which all its later writes were received.
    spans: BTreeMap<(u64, HybridTimestamp), HybridTimestamp>,
    /// Writes outside the spans.
    singles: BTreeSet<HybridTimestamp>,
}

/// This replica's progress with the writes of a node's current run.
pub(crate) struct RunProgress {
    pub(crate) node: u64,
    /// The start number of the run.
    pub(crate) start: u64,
    /// A time that is later than all writes of earlier runs.
    pub(crate) now: HybridTimestamp,
    /// The time up to which the run's writes were received.
    pub(crate) until: HybridTimestamp,
}

#[derive(Default)]
pub(crate) struct Received {
    pub(crate) prefix: Prefix,
    scattered: Scattered,
    /// The beginning of the span that is still growing, by node and start number.
    open_spans: BTreeMap<(u64, u64), HybridTimestamp>,
}

impl Prefix {
    fn has(&self, write: HybridTimestamp) -> bool {
        write <= self.of_all || self.by_node.iter().any(|(node, until)| write.is_of(*node) && write <= *until)
    }
}

impl Received {
    pub(crate) fn has(&self, write: HybridTimestamp) -> bool {
        self.has_in_range(write) || self.scattered.singles.contains(&write)
    }

    fn has_in_range(&self, write: HybridTimestamp) -> bool {
        let mut spans = self.scattered.spans.iter();
        self.prefix.has(write)
            || spans.any(|((node, from), until)| write.is_of(*node) && *from < write && write <= *until)
    }

    /// The scattered writes to pass to a peer. Only a cache needs the individual ones.
    pub(crate) fn scattered(&self, is_cache: bool) -> Scattered {
        let count = if is_cache { PASSED_SINGLES_MAX } else { 0 };
        let singles = self.scattered.singles.iter().rev().take(count).copied().collect();
        Scattered { spans: self.scattered.spans.clone(), singles }
    }

    pub(crate) fn add_prefix(&mut self, other: &Prefix) {
        let Prefix { of_all, by_node } = &mut self.prefix;
        *of_all = other.of_all.max(*of_all);
        for (node, until) in &other.by_node {
            let own = by_node.entry(*node).or_default();
            *own = (*own).max(*until);
        }
        by_node.retain(|_, until| *until > *of_all);
    }

    pub(crate) fn add_scattered(&mut self, other: &Scattered) {
        other.spans.iter().for_each(|(begin, until)| self.extend_span(*begin, *until));
        self.scattered.singles.extend(&other.singles);
    }

    fn extend_span(&mut self, begin: (u64, HybridTimestamp), until: HybridTimestamp) {
        let own = self.scattered.spans.entry(begin).or_default();
        *own = (*own).max(until);
    }

    /// Extends the spans of the current runs, adds the `applied` writes, and removes the entries that others include.
    fn update(&mut self, runs: &[RunProgress], applied: Vec<HybridTimestamp>) {
        let open_spans = std::mem::take(&mut self.open_spans);
        for RunProgress { node, start, now, until } in runs {
            let from = *open_spans.get(&(*node, *start)).unwrap_or(now);
            self.open_spans.insert((*node, *start), from);
            self.extend_span((*node, from), *until);
        }
        let Prefix { of_all, by_node } = &self.prefix;
        self.scattered
            .spans
            .retain(|(node, from), until| *until > *by_node.get(node).unwrap_or(of_all).max(from));
        let singles = std::mem::take(&mut self.scattered.singles).into_iter().chain(applied);
        self.scattered.singles = singles.filter(|write| !self.has_in_range(*write)).collect();
    }
}

impl EventualReplica {
    /// Brings each table's record of received writes up to date.
    pub(crate) fn record_received(&self) {
        // A table that is created after this has not received the same writes.
        let tables = self.tables.load_full();
        let knows_time = !self.awaits_time.load(Ordering::SeqCst);
        let now = self.collect();
        let mut runs = self.peers.run_progress(now);
        runs.extend(knows_time.then_some(RunProgress {
            node: self.node,
            start: self.peers.start,
            now,
            until: now,
        }));
        let prefix = self.peers.received_if_complete(self.node).unwrap_or_default();
        for table in tables.values() {
            let applied = table.take_applied_writes();
            let mut received = table.horizon.received.lock();
            received.add_prefix(&prefix);
            received.update(&runs, applied);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hybrid_clock::HybridClock;

    #[test]
    fn the_record_does_not_grow_with_the_writes_of_a_running_node() {
        let (clock, mut received) = (HybridClock::new(2), Received::default());
        let (missed, early) = (clock.tick(1), clock.tick(2));
        let mut applied = vec![early];
        for time_ms in 3..100 {
            let now = clock.limit(time_ms);
            received.update(&[RunProgress { node: 2, start: 7, now, until: now }], applied.clone());
            assert!(received.has(applied[0]));
            applied = vec![clock.tick(time_ms)];
        }
        assert!(received.has(early) && !received.has(missed));
        assert_eq!((received.scattered.spans.len(), received.scattered.singles.len()), (1, 1));
        received.add_prefix(&Prefix { of_all: clock.limit(100), by_node: BTreeMap::new() });
        received.update(&[], Vec::new());
        assert_eq!((received.scattered.spans.len(), received.scattered.singles.len()), (0, 0));
    }
}
