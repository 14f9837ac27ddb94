//! The clocks used for record expiry, deadlines and ages.

use mnemon_store::ClockStatus;

use crate::catalog::Catalog;
use crate::table_version::TableVersion;

impl Catalog {
    /// The node's time in milliseconds since the epoch, for timestamps. Records expire by their table's time:
    /// [`TableVersion::now_ms`].
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.store().now_ms()
    }

    /// Monotonic milliseconds, for deadlines and ages.
    #[must_use]
    pub fn monotonic_ms(&self) -> u64 {
        self.store().monotonic_ms()
    }

    /// The state of the node's time relative to the system clock.
    #[must_use]
    pub fn clock_status(&self) -> ClockStatus {
        self.store().clock_status()
    }
}

impl TableVersion {
    /// The time in milliseconds since the epoch by which the table's records expire.
    #[must_use]
    #[inline]
    pub fn now_ms(&self) -> u64 {
        self.store().now_ms()
    }

    /// The most recent value that [`now_ms`](Self::now_ms) returned to any caller. Nearly free, but possibly
    /// stale.
    #[must_use]
    #[inline]
    pub fn recent_ms(&self) -> u64 {
        self.store().recent_ms()
    }
}
