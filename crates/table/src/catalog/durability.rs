//! Waits for the log, a busy disk or a long commit without blocking a thread.

use std::time::Duration;

use mnemon_store::{StoreError, Synced};

use super::Catalog;
use crate::error::TableError;
use crate::local::LocalTable;

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum number of polls, about ten seconds in total.
const MAX_POLLS: usize = 5_000;

/// Polls until the condition is false, for at most about ten seconds. Must be awaited inside a tokio runtime.
async fn poll_while(is_so: impl Fn() -> bool) {
    for _ in 0..MAX_POLLS {
        if !is_so() {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A [`mnemon_store::WriteMark`] for a catalog's local tables.
#[derive(Clone, Copy, Debug)]
pub struct WriteMark(mnemon_store::WriteMark);

impl WriteMark {
    /// Marks the present.
    #[must_use]
    #[inline]
    pub fn new(catalog: &Catalog) -> Self {
        Self(mnemon_store::WriteMark::new(catalog.store()))
    }

    /// See [`mnemon_store::WriteMark::advance`].
    #[inline]
    pub fn advance(&mut self, catalog: &Catalog) -> Option<Synced> {
        self.0.advance(catalog.store())
    }
}

impl Catalog {
    /// Returns a future that waits until the log has space for a commit of `bytes` bytes, or `None` if there
    /// is enough space now. A caller that commits without awaiting the future blocks its thread instead.
    #[must_use]
    pub fn log_room(&self, bytes: usize) -> Option<impl Future<Output = ()> + Send + use<>> {
        if !self.store().is_log_backlogged(bytes) {
            return None;
        }
        let replica = self.local.replica.clone();
        Some(poll_while(move || replica.store().is_log_backlogged(bytes)))
    }

    /// Whether a commit of thousands of operations is running. Costs one memory load.
    #[must_use]
    pub fn has_long_commits(&self) -> bool {
        self.store().has_long_commits()
    }

    /// Returns the log sync to await before showing the current state to a client. Returns `None` if all
    /// commits that require a sync are already durable. The wait fails if the disk stalls.
    #[must_use]
    pub fn unsynced(&self) -> Option<Synced> {
        self.store().unsynced().map(Synced::with_deadline)
    }

    /// Makes all commits so far durable, regardless of their tables' durability setting. Blocking.
    ///
    /// # Errors
    /// `Store`: it is unknown which of the commits will survive a restart.
    pub fn sync(&self, within: Duration) -> Result<(), TableError> {
        Ok(self.store().sync_log(within)?)
    }

    /// Whether commits on local disk tables are being written to the log successfully.
    #[must_use]
    pub fn is_log_well(&self) -> bool {
        self.store().is_log_well()
    }

    /// Awaits [`unsynced`](Self::unsynced).
    ///
    /// # Errors
    /// `OutcomeUnknown`.
    pub async fn own_is_synced(&self) -> Result<(), TableError> {
        let Some(synced) = self.unsynced() else { return Ok(()) };
        synced.await.map_err(|cause| StoreError::unsynced(&cause).into())
    }
}

impl LocalTable {
    /// Returns a future that waits for the long commits (thousands of operations) that have locked this
    /// table, or `None` if there are none. A caller that accesses rows without awaiting it blocks its thread
    /// instead.
    #[must_use]
    pub fn after_long_commits(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        let copy = self.copy();
        copy.is_held().then(|| {
            let copy = copy.clone();
            poll_while(move || copy.is_held())
        })
    }
}
