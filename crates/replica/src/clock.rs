//! The group clock: the last time received from the leader plus the time elapsed since.
//!
//! Records therefore expire on all nodes within a few milliseconds, regardless of their system clocks.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use mnemon_disc::time::MonotonicClock;
use mnemon_store::{Clock, SystemClock};
use parking_lot::Mutex;

use crate::lease_clock::LeaseClock;

/// A leader timestamp up to this much behind the local estimate is attributed to network delay. A larger
/// difference may mean that the leader's clock was set back.
const DELAY_MAX_MS: u64 = 500;
/// How long the leader's messages must show that its clock was set back. A node that was paused receives old messages
/// in a burst, and may then have no leader to correct it.
const CONFIRM_MS: i64 = 1_000;

/// A replica's clock. It advances with the [`LeaseClock`].
pub struct GroupClock {
    monotonic_clock: Box<dyn MonotonicClock>,
    /// An arbitrary `Instant` that corresponds to a reading of 0 on `monotonic_clock`.
    origin: Option<Instant>,
    /// Added to the monotonic milliseconds to obtain the group time.
    offset_ms: AtomicI64,
    /// The monotonic time since which the leader's messages have been behind, and by how much.
    behind: Mutex<Option<(i64, u64)>>,
    /// This node's own time source, used while it is the leader.
    own: Box<dyn Fn() -> u64 + Send + Sync>,
}

impl GroupClock {
    /// Creates a clock that uses `own` until it receives a leader's time, and whenever this node is the
    /// leader.
    #[must_use]
    pub fn new(own: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        Self::with(Box::new(LeaseClock), Box::new(own))
    }

    fn with(monotonic_clock: Box<dyn MonotonicClock>, own: Box<dyn Fn() -> u64 + Send + Sync>) -> Self {
        let clock = Self {
            monotonic_clock,
            origin: SystemClock.monotonic(),
            offset_ms: AtomicI64::new(0),
            behind: Mutex::default(),
            own,
        };
        clock.lead();
        clock
    }

    fn passed_ms(&self) -> i64 {
        i64::try_from(self.monotonic_clock.now_us() / 1000).unwrap_or(i64::MAX)
    }

    /// Adopts this node's own time.
    pub(crate) fn lead(&self) {
        self.set((self.own)());
    }

    /// Adopts a time unconditionally.
    pub(crate) fn set(&self, time_ms: u64) {
        let time_ms = i64::try_from(time_ms).unwrap_or(i64::MAX);
        self.offset_ms.store(time_ms.saturating_sub(self.passed_ms()), Ordering::Relaxed);
        *self.behind.lock() = None;
    }

    /// Adopts the time received from the leader, unless the message may have been delayed.
    pub(crate) fn follow(&self, leader_ms: u64) {
        match self.now_ms().checked_sub(leader_ms) {
            None => self.set(leader_ms),
            Some(..=DELAY_MAX_MS) => *self.behind.lock() = None,
            Some(by_ms) => {
                let same =
                    self.behind.lock().filter(|(_, first_ms)| first_ms.abs_diff(by_ms) <= DELAY_MAX_MS);
                let (since_ms, _) = *self.behind.lock().insert(same.unwrap_or((self.passed_ms(), by_ms)));
                if self.passed_ms() - since_ms >= CONFIRM_MS {
                    self.set(leader_ms);
                }
            }
        }
    }
}

impl Clock for GroupClock {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.passed_ms().saturating_add(self.offset_ms.load(Ordering::Relaxed))).unwrap_or(0)
    }

    fn skip_to(&self, now_ms: u64) {
        self.follow(now_ms);
    }

    /// The monotonic time for deadlines, elections and leases, independent of the leader's time. Compare
    /// readings only with others from the same clock.
    fn monotonic(&self) -> Option<Instant> {
        Some(self.origin? + Duration::from_micros(self.monotonic_clock.now_us()))
    }
}

impl std::fmt::Debug for GroupClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("GroupClock").field("now_ms", &self.now_ms()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use mnemon_disc::time::ManualMonotonicClock;
    use mnemon_store::{Store, StoreConfig};

    use super::*;

    #[test]
    fn deadlines_ignore_jumps_of_the_leaders_time() {
        const HOUR_MS: u64 = 3_600_000;
        let clock = Arc::new(GroupClock::new(|| HOUR_MS));
        let store = Store::new(StoreConfig::new(Box::new(clock.clone())));
        let began_ms = store.monotonic_ms();
        clock.follow(3 * HOUR_MS);
        store.now_ms();
        assert!(store.monotonic_ms() < began_ms + HOUR_MS);
        clock.set(HOUR_MS);
        store.now_ms();
        let back_ms = store.monotonic_ms();
        while store.monotonic_ms() == back_ms {
            std::thread::yield_now();
        }
        assert!(store.monotonic_ms() < began_ms + HOUR_MS);
    }

    #[test]
    fn deadlines_count_time_that_only_the_lease_clock_has_seen() {
        let lease_clock = Arc::new(ManualMonotonicClock::default());
        let clock = GroupClock::with(Box::new(lease_clock.clone()), Box::new(|| 9_000));
        let store = Store::new(StoreConfig::new(Box::new(clock)));
        let began_ms = store.monotonic_ms();
        lease_clock.advance_us(60_000_000);
        assert_eq!(store.monotonic_ms() - began_ms, 60_000);
    }

    #[test]
    fn a_replica_adopts_the_time_of_its_first_leader() {
        const HOUR_MS: u64 = 3_600_000;
        let store = Store::new(StoreConfig::new(Box::new(GroupClock::new(|| 5 * HOUR_MS))));
        assert!(store.now_ms() >= 5 * HOUR_MS);
        for time_ms in [3 * HOUR_MS, 7 * HOUR_MS] {
            store.time().begin_at(time_ms);
            assert!((time_ms..time_ms + HOUR_MS).contains(&store.now_ms()));
        }
    }

    #[test]
    fn the_clock_follows_the_leader_and_ignores_network_delay() {
        let monotonic_clock = Arc::new(ManualMonotonicClock::default());
        let clock = GroupClock::with(Box::new(monotonic_clock.clone()), Box::new(|| 9_000));
        clock.follow(50_000);
        assert_eq!(clock.now_ms(), 50_000);
        monotonic_clock.advance_us(100_000);
        clock.follow(50_060);
        assert_eq!(clock.now_ms(), 50_100, "this one was 40 ms on its way");
        clock.follow(49_000);
        monotonic_clock.advance_us(1_000_000);
        clock.follow(19_000);
        assert_eq!(clock.now_ms(), 51_100, "this one may have waited for a paused node");
        monotonic_clock.advance_us(1_000_000);
        clock.follow(20_000);
        assert_eq!(clock.now_ms(), 20_000, "the leader's clock was set back, or there is another leader");
        clock.lead();
        assert_eq!(clock.now_ms(), 9_000);
    }
}
