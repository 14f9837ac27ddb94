//! A hybrid logical clock that orders writes across nodes.
//!
//! A timestamp consists of the time, a counter within the millisecond, and the node. A node's clock never
//! falls behind a timestamp that it has seen, so a write is ordered after every write that its node had
//! received, regardless of clock skew.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use mnemon_store::group::MEMBER_TAGS;
use serde::{Deserialize, Serialize};

/// Width of the node field, which holds twice the node number. Odd values are reserved for derived
/// timestamps; see `just_after`.
const NODE_BITS: u32 = (2 * MEMBER_TAGS).ilog2();
const NODE_MASK: u64 = (1 << NODE_BITS) - 1;
const COUNT_BITS: u32 = 11;

/// When and on which node a write was made. Timestamps are unique unless two node numbers differ by a
/// multiple of 1,024.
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

    /// The timestamp of an expiry that was set at `written`, identical on all nodes. It is after `written`
    /// even if `expires_at` was already in the past.
    pub(crate) fn end(written: Self, expires_at: u64) -> Self {
        Self::at(expires_at).max(written.just_after())
    }

    /// The first timestamp at or after this one that no write can have. Used for deletions that every node
    /// derives from a write, so that they sort directly after that write.
    pub(crate) fn just_after(self) -> Self {
        Self(self.0 | 1)
    }

    /// Whether this timestamp belongs to a write by `node`.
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
    /// Time and counter of the latest timestamp issued or observed.
    latest: AtomicU64,
    /// The largest lead of `latest` over the monotonic time since the cluster time last reached it.
    lead_ms: AtomicI64,
    node: u64,
}

impl HybridClock {
    pub(crate) fn new(node: u64) -> Self {
        Self { latest: AtomicU64::new(0), lead_ms: AtomicI64::new(i64::MIN), node: (node << 1) & NODE_MASK }
    }

    /// Issues a timestamp later than all that this node has issued or observed.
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

    /// Returns a bound that is at least every timestamp issued so far and below all future ones.
    pub(crate) fn limit(&self, now_ms: u64) -> HybridTimestamp {
        HybridTimestamp(self.tick(now_ms).0 | NODE_MASK)
    }

    /// The time with which a peer's timestamps are compared. This is the cluster time, unless that was set back.
    ///
    /// Each node's clock then stops when the node learns of the change, which can be minutes apart. The result
    /// continues the old time instead, so that the nodes that stopped later are not rejected.
    pub(crate) fn reference_ms(&self, now_ms: u64, monotonic_ms: u64) -> u64 {
        let latest_ms = self.latest.load(Ordering::SeqCst) >> COUNT_BITS;
        if latest_ms <= now_ms {
            self.lead_ms.store(i64::MIN, Ordering::SeqCst);
            return now_ms;
        }
        let lead_ms = latest_ms.wrapping_sub(monotonic_ms).cast_signed();
        monotonic_ms.saturating_add_signed(self.lead_ms.fetch_max(lead_ms, Ordering::SeqCst).max(lead_ms))
    }

    /// Observes a timestamp, so that later local writes are ordered after it.
    pub(crate) fn see(&self, timestamp: HybridTimestamp) {
        self.latest.fetch_max(timestamp.0 >> NODE_BITS, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_ordered_after_all_observed_timestamps() {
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
    fn the_reference_continues_the_old_time_until_the_cluster_time_has_caught_up() {
        let clock = HybridClock::new(1);
        clock.tick(9_000);
        assert_eq!(clock.reference_ms(1_000, 50_000), 9_000);
        assert_eq!(clock.reference_ms(3_000, 52_000), 11_000);
        assert_eq!(clock.reference_ms(9_500, 58_500), 9_500);
        clock.tick(9_510);
        assert_eq!(clock.reference_ms(9_500, 58_500), 9_510);
    }

    #[test]
    fn a_limit_separates_past_and_future_timestamps() {
        let clock = HybridClock::new(7);
        let before = clock.tick(5);
        let limit = clock.limit(5);
        assert!(before < limit && limit < clock.tick(5));
        assert!(HybridTimestamp::at(5) < before && before < HybridTimestamp::at(6));
    }
}
