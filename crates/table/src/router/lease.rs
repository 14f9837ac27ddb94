//! The lease under which a node serves its strong RAM partitions with one copy.
//!
//! Such a partition is its own quorum, and is recreated elsewhere if its node stays unreachable. That node must have
//! stopped serving it by then.

use std::sync::atomic::Ordering::Acquire;
use std::time::Duration;

use mnemon_platform::since_boot;

use super::Router;
use crate::directory::Partitioned;

impl Router {
    /// Whether this node's replicas of these partitions may have been replaced without its knowledge.
    #[inline]
    pub fn lacks_lease(&self, of: &Partitioned) -> bool {
        of.needs_lease() && since_boot() >= self.lease_end()
    }

    pub(crate) fn lease_end(&self) -> Duration {
        Duration::from_millis(self.lease_end_ms.load(Acquire))
    }
}
