//! Stamps, which order the changes of all tables with history across a cluster.
//!
//! Invariant: a commit that follows another in the same group, or that depends on it through a transaction over several
//! groups, has a higher stamp. `docs/internals/history.md` explains how groups agree on one.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};

const COUNTER_BITS: u32 = 16;
/// The latest time that a stamp can have. Stamps then fit in an `i64`, with room to count on.
const MAX_TIME_MS: u64 = 1 << 46;

/// A time in milliseconds since the epoch, followed by a counter of 16 bits. It never decreases within a group, so it
/// is ahead of a clock that has stepped back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp(pub u64);

impl Stamp {
    /// Precedes all stamps. A group has it until one of its transactions involves a table with history.
    pub const NONE: Self = Self(0);

    /// The last stamp of a millisecond.
    #[must_use]
    pub fn end_of(time_ms: u64) -> Self {
        Self(((time_ms.min(MAX_TIME_MS) + 1) << COUNTER_BITS) - 1)
    }

    /// The time, in milliseconds since the epoch.
    #[must_use]
    pub fn time_ms(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// The stamp of a commit that follows this one at the given time.
    #[must_use]
    pub fn next(self, time_ms: u64) -> Self {
        Self(self.0.saturating_add(1).max(time_ms.min(MAX_TIME_MS) << COUNTER_BITS))
    }
}

/// The highest stamp of a store. It rises only after the changes up to it, except prepared ones, are in their histories.
#[derive(Default)]
pub struct LastStamp(AtomicU64);

impl LastStamp {
    /// The stamp.
    #[must_use]
    pub fn get(&self) -> Stamp {
        Stamp(self.0.load(Ordering::SeqCst))
    }

    /// Raises the stamp, unless it is higher already.
    pub fn raise(&self, stamp: Stamp) {
        self.0.fetch_max(stamp.0, Ordering::SeqCst);
    }

    /// Replaces the stamp with that of a snapshot, whose tables must be loaded and fenced.
    pub fn install(&self, stamp: Stamp) {
        self.0.store(stamp.0, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_follow_the_clock_and_rise_while_it_steps_back() {
        let first = Stamp::NONE.next(1_000);
        let (second, third) = (first.next(400), first.next(400).next(1_001));
        assert!(first < second && second <= Stamp::end_of(1_000) && Stamp::end_of(1_000) < third);
        assert_eq!([first, second, third].map(Stamp::time_ms), [1_000, 1_000, 1_001]);
        assert!(i64::try_from(third.next(u64::MAX).0).is_ok());
    }
}
