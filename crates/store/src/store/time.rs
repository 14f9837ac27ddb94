//! The time of a store's group.

use super::Store;
use crate::clock::{ClockEvent, ClockStatus};

impl Store {
    /// Returns the group time in milliseconds since the epoch, for timestamps and expiry. It goes back only after a
    /// lasting step of the system clock, and never revives an expired row. Use [`Store::monotonic_ms`] for deadlines
    /// and ages.
    pub fn now_ms(&self) -> u64 {
        self.time.now_ms()
    }

    /// Returns the last result of `now_ms` on any thread. Nearly free, but possibly stale.
    pub fn recent_ms(&self) -> u64 {
        self.time.recent_ms()
    }

    /// Returns monotonic milliseconds, starting from the time at store creation. For deadlines and ages.
    pub fn monotonic_ms(&self) -> u64 {
        self.time.monotonic_ms()
    }

    /// Adjusts group time towards the system clock or the group leader's clock. Call this about every 100 ms,
    /// right after deleting expired rows. `expired` is the number deleted, or `None` if tables that are still
    /// loading may contain expired rows.
    pub fn follow_clock(&self, expired: Option<usize>) -> Option<ClockEvent> {
        self.time.follow(expired, |held_ms| self.snapshots.keep_expired(held_ms))
    }

    /// Returns the state of group time relative to the system clock.
    pub fn clock_status(&self) -> ClockStatus {
        self.time.status()
    }
}
