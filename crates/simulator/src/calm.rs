//! Tracks whether the cluster is *calm*: all members are ready, and no fault is active or recent.
//!
//! Several guarantees hold for one failure at a time. A failure counts as a single one only if the cluster
//! was calm before it.

use std::cell::Cell;

use crate::timeline;

/// How long replicas may take to catch up after a fault. It does not apply to a single restart, after which
/// readiness says that they have.
const RECOVERY_MS: u64 = 10_000;

#[derive(Default)]
pub(crate) struct Calm {
    are_all_ready: Cell<bool>,
    /// Faults that can make a node unreachable.
    pub(crate) outages: Faults,
    /// Faults that only delay a node.
    pub(crate) slowdowns: Faults,
    /// Whether any system clock has been stepped.
    pub(crate) has_clock_jumped: Cell<bool>,
}

/// The faults of one class.
#[derive(Default)]
pub(crate) struct Faults {
    active: Cell<u32>,
    /// Set from the start of a fault until all members are ready after it.
    is_recovering: Cell<bool>,
    recovered_ms: Cell<u64>,
    /// The number of faults so far.
    count: Cell<u64>,
}

impl Faults {
    pub(crate) fn begin(&self) {
        self.active.update(|active| active + 1);
        self.count.update(|count| count + 1);
        self.is_recovering.set(true);
    }

    pub(crate) fn end(&self) {
        self.active.update(|active| active - 1);
    }

    pub(crate) fn is_over(&self) -> bool {
        !self.is_recovering.get() && timeline::now().ms >= self.recovered_ms.get()
    }
}

impl Calm {
    pub(crate) fn is_calm(&self) -> bool {
        self.is_connected() && self.slowdowns.is_over()
    }

    /// Like [`is_calm`](Self::is_calm), but disregards slowdowns.
    pub(crate) fn is_connected(&self) -> bool {
        self.are_all_ready.get() && self.outages.is_over()
    }

    /// Whether a fault other than a restart is in progress.
    pub(crate) fn is_fault_active(&self) -> bool {
        self.active_faults() > 0
    }

    /// The number of faults in progress, other than restarts.
    pub(crate) fn active_faults(&self) -> u32 {
        self.outages.active.get() + self.slowdowns.active.get()
    }

    /// A number that changes when a fault other than a single restart begins.
    pub(crate) fn faults(&self) -> u64 {
        self.outages.count.get() + self.slowdowns.count.get()
    }

    /// Records that a process has ended. If the cluster was not calm, this counts as an outage.
    pub(crate) fn note_exit(&self) {
        if !self.is_connected() {
            self.outages.begin();
            self.outages.end();
        }
        self.are_all_ready.set(false);
    }

    /// Called after every tick.
    pub(crate) fn observe(&self, are_all_ready: bool) {
        self.are_all_ready.set(are_all_ready);
        for faults in [&self.outages, &self.slowdowns] {
            if are_all_ready && faults.active.get() == 0 && faults.is_recovering.take() {
                faults.recovered_ms.set(timeline::now().ms + RECOVERY_MS);
            }
        }
    }
}
