//! The order of writes on different nodes: a hybrid logical clock.
//!
//! A timestamp is the time of a write, a count within the millisecond, and the node. A node's clock is never behind a timestamp that it has seen, so
//! what was written by who knew another write comes after it, whatever the machines' clocks say.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

/// Twice the node's number: an odd value is of no write.
const NODE_BITS: u32 = 11;
const NODE_MASK: u64 = (1 << NODE_BITS) - 1;
const COUNT_BITS: u32 = 11;

/// When something was written, and where. Two writes never have the same one, unless the cluster's nodes have numbers that are 1,024 apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct HybridTimestamp(u64);

impl HybridTimestamp {
    /// Before all writes.
    pub(crate) const ZERO: Self = Self(0);

    /// After all writes.
    #[cfg(test)]
    pub(crate) const LAST: Self = Self(u64::MAX);

    /// The beginning of a millisecond: before all writes in it, on all nodes.
    pub(crate) fn at(time_ms: u64) -> Self {
        Self(time_ms << (COUNT_BITS + NODE_BITS))
    }

    /// When something ends whose expiry was written at a time: all nodes find the same moment. It is after that write also if the expiry was in
    /// the past by then.
    pub(crate) fn end(written: Self, expires_at: u64) -> Self {
        Self::at(expires_at).max(written.just_after())
    }

    /// The earliest timestamp from this one on that no write has: for a deletion that all nodes derive from a write.
    pub(crate) fn just_after(self) -> Self {
        Self(self.0 | 1)
    }

    /// Whether it is of a write on this node.
    pub(crate) fn is_of(self, node: u64) -> bool {
        self.0 & NODE_MASK == (node << 1) & NODE_MASK
    }

    /// The time, in milliseconds since the epoch.
    pub(crate) fn time_ms(self) -> u64 {
        self.0 >> (COUNT_BITS + NODE_BITS)
    }

    pub(crate) fn bits(self) -> u64 {
        self.0
    }

    pub(crate) fn from_bits(bits: u64) -> Self {
        Self(bits)
    }
}

/// The clock of one node.
pub(crate) struct HybridClock {
    /// Time and count of the last timestamp that was given or seen.
    latest: AtomicU64,
    node: u64,
}

impl HybridClock {
    pub(crate) fn new(node: u64) -> Self {
        Self { latest: AtomicU64::new(0), node: (node << 1) & NODE_MASK }
    }

    /// A timestamp after all that this node has given or seen.
    pub(crate) fn tick(&self, now_ms: u64) -> HybridTimestamp {
        let now = now_ms << COUNT_BITS;
        let mut latest = self.latest.load(Ordering::SeqCst);
        loop {
            let next = now.max(latest + 1);
            match self.latest.compare_exchange_weak(latest, next, Ordering::SeqCst, Ordering::SeqCst) {
                Ok(_) => return HybridTimestamp(next << NODE_BITS | self.node),
                Err(newer) => latest = newer,
            }
        }
    }

    /// A timestamp that is not before any that was given so far, and before all that will be.
    pub(crate) fn limit(&self, now_ms: u64) -> HybridTimestamp {
        HybridTimestamp(self.tick(now_ms).0 | NODE_MASK)
    }

    /// The time of the last timestamp that was given or seen.
    pub(crate) fn latest_ms(&self) -> u64 {
        self.latest.load(Ordering::SeqCst) >> COUNT_BITS
    }

    /// What is written here from now on comes after that timestamp.
    pub(crate) fn see(&self, timestamp: HybridTimestamp) {
        self.latest.fetch_max(timestamp.0 >> NODE_BITS, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_comes_after_all_that_its_node_knew() {
        let (one, two) = (HybridClock::new(1), HybridClock::new(2));
        let early = one.tick(1_000);
        let behind = two.tick(10);
        assert!(behind < early);
        two.see(early);
        let after = two.tick(10);
        assert!(after > early && after.time_ms() == 1_000);
        assert!(one.tick(2_000) > after);
    }

    #[test]
    fn a_limit_lies_between_what_was_written_and_what_will_be() {
        let clock = HybridClock::new(7);
        let before = clock.tick(5);
        let limit = clock.limit(5);
        assert!(before < limit && limit < clock.tick(5));
        assert!(HybridTimestamp::at(5) < before && before < HybridTimestamp::at(6));
    }
}
