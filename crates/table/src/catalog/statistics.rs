//! Counts and sizes across all tables.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Catalog;
use crate::type_faults::TypeFaults;

impl Catalog {
    /// Bytes that the rows of all tables take in memory. O(tables), and O(shards) for each that was written since the last call.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let mut bytes = 0;
        self.directory.load().replicas().for_each(|table| bytes += table.copy().recent_memory() as u64);
        bytes
    }

    /// Returns the numbers of rows expired and evicted since startup. O(tables).
    #[must_use]
    pub fn removed_rows(&self) -> (u64, u64) {
        let mut sums = (0, 0);
        self.directory.load().handles().for_each(|table| {
            let (expired, evicted) = table.removed_rows();
            sums = (sums.0 + expired, sums.1 + evicted);
        });
        sums
    }

    /// Returns the names of the tables and partitions on this node that reject writes because a transform, a
    /// move or a restore has not finished. O(tables).
    #[must_use]
    pub fn write_locked_tables(&self) -> Vec<String> {
        let mut names = Vec::new();
        self.directory.load().replicas().for_each(|table| {
            if table.is_write_locked() && table.copy().is_open() {
                names.push(table.name());
            }
        });
        // Skip databases that are stored on other nodes: their local handles are always write-locked.
        names.retain(|name| self.directory().remote_group(name).is_none());
        names.sort_unstable();
        names
    }

    /// How many snapshots are open.
    #[must_use]
    pub fn open_snapshots(&self) -> usize {
        let mut open = 0;
        self.directory().each_store(|store| open += store.open_snapshots());
        open
    }

    /// The total number of commits, including expiry and eviction commits.
    #[must_use]
    pub fn commits(&self) -> u64 {
        let mut commits = 0;
        self.directory().each_store(|store| commits += store.clock());
        commits
    }

    /// Number of transaction attempts retried after a conflict since startup.
    #[must_use]
    pub fn conflicts(&self) -> u64 {
        self.conflicts.load(Ordering::Relaxed)
    }

    /// The faults of this node's typed handles.
    #[must_use]
    pub fn type_faults(&self) -> &Arc<TypeFaults> {
        &self.router.type_faults
    }
}
