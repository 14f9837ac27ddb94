//! Commit counts and durability across all tables.

use std::time::Duration;

use mnemon_store::Synced;

use super::Catalog;
use crate::error::TableError;

impl Catalog {
    /// The number of commits so far, including those that expire or evict rows.
    #[must_use]
    pub fn commits(&self) -> u64 {
        let mut commits = 0;
        self.each_store(|store| commits += store.clock());
        commits
    }

    /// Returns the log sync to await before showing the current state to a client. Returns `None` if all
    /// commits that require a sync are already durable.
    #[must_use]
    pub fn unsynced(&self) -> Option<Synced> {
        self.store().unsynced()
    }

    /// Makes all commits so far durable, regardless of their tables' durability setting. Blocking.
    ///
    /// # Errors
    /// `Store`: it is unknown which of the commits will survive a restart.
    pub fn sync(&self, within: Duration) -> Result<(), TableError> {
        Ok(self.store().sync_log(within)?)
    }
}
