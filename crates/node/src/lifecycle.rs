//! The readiness and membership of a running node, for the program that embeds it.

#[cfg(feature = "replication")]
pub(crate) mod membership;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use mnemon_cluster::ClusterStatus;
use mnemon_disc::volume;
use mnemon_table::Catalog;
use tokio::sync::watch;

use crate::disc::Disc;

/// A node's readiness and membership. Holding it keeps the node's replicas open, so store only a weak reference.
pub struct Lifecycle {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) disc: Weak<Disc>,
    pub(crate) cluster: Option<ClusterStatus>,
    pub(crate) tree_failure: watch::Receiver<Option<String>>,
    pub(crate) is_stopping: AtomicBool,
    pub(crate) has_lost_runtime: AtomicBool,
}

impl Lifecycle {
    /// Reports that the node's runtime has ended. Its processes are gone, so writes must fail instead of waiting for them.
    pub fn lose_runtime(&self) {
        self.has_lost_runtime.store(true, Ordering::SeqCst);
        if let Some(disc) = self.disc.upgrade() {
            disc.close_log();
        }
    }

    /// The reason why the node is not ready, or `None` if it is.
    #[must_use]
    pub fn unready_cause(&self) -> Option<String> {
        if self.has_lost_runtime.load(Ordering::SeqCst) {
            return Some(
                "the tokio runtime that started the node has ended; start it on one that outlives it"
                    .to_owned(),
            );
        }
        let cause = self.is_stopping.load(Ordering::SeqCst).then(|| "the node is stopping".to_owned());
        let cause =
            cause.or_else(|| self.tree_failure.borrow().clone()).or_else(|| self.disc.upgrade()?.failure());
        #[cfg(feature = "replication")]
        let cause =
            cause.or_else(|| self.cluster.as_ref().and_then(|of| of.failure().or_else(|| of.disc_failure())));
        let is_alone_on_disc = self.cluster.is_none() && self.disc.strong_count() > 0;
        let cause = cause.or_else(|| is_alone_on_disc.then(volume::describe_stall).flatten());
        let cause = cause.or_else(|| self.catalog.load_failure().map(|cause| cause.to_string()));
        let cause = cause.or_else(|| self.catalog.lockout());
        cause.or_else(|| Some(format!("table {:?} is still loading", self.catalog.loading().first()?.table)))
    }
}

impl std::fmt::Debug for Lifecycle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lifecycle").finish_non_exhaustive()
    }
}
