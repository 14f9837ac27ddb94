//! The lease under which a node serves its strong RAM partitions with one copy.
//!
//! Such a partition is its own quorum, and is recreated elsewhere if its node stays unreachable. That node must have
//! stopped serving it by then.

use std::sync::atomic::Ordering::{Acquire, Release};
use std::time::Duration;

use mnemon_platform::since_boot;
use tokio::time::sleep;

use super::{Catalog, Partitioned};
use crate::router::Router;
use crate::schema::Consistency;

/// How often a node checks whether its lease needs renewal.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long the first such partitions are served without a barrier. The node has just received them from the leader.
const INITIAL_LEASE: Duration = Duration::from_secs(3);

impl Partitioned {
    /// Whether the partitions are served only under a lease.
    #[inline]
    #[must_use]
    pub fn needs_lease(&self) -> bool {
        let layout = &self.partition_layout;
        layout.copies == 1 && layout.in_ram && layout.consistency != Consistency::Eventual
    }
}

impl Router {
    /// Whether this node's replicas of these partitions may have been replaced without its knowledge.
    #[inline]
    pub fn lacks_lease(&self, of: &Partitioned) -> bool {
        of.needs_lease() && since_boot() >= self.lease_end()
    }

    fn lease_end(&self) -> Duration {
        Duration::from_millis(self.lease_end_ms.load(Acquire))
    }
}

impl Catalog {
    /// Renews the lease, which lasts for `duration` from the start of a read barrier on the main group. Runs until it
    /// is dropped.
    pub async fn keep_partition_lease(&self, duration: Duration) {
        loop {
            let began = since_boot();
            let is_unused = self.everything_partitioned().iter().all(|(_, of)| !of.needs_lease());
            let is_due = self.router.lease_end() <= began.saturating_add(duration / 4 * 3);
            if is_unused || is_due && self.router.moves.agreed().await.is_ok() {
                let duration = if is_unused { duration.min(INITIAL_LEASE) } else { duration };
                let end_ms = u64::try_from(began.saturating_add(duration).as_millis()).unwrap_or(u64::MAX);
                self.router.lease_end_ms.store(end_ms, Release);
            }
            sleep(CHECK_INTERVAL).await;
        }
    }
}
