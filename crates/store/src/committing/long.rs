//! Tracks commits with enough operations to hold their locks for a long time. A thread that serves many
//! clients checks before it accesses such a table, and serves other clients instead of blocking.

use std::sync::atomic::Ordering::Relaxed;

use super::Copies;
use crate::config::Counters;
use crate::copy::TableReplica;
use crate::store::Store;

/// The number of operations from which a commit counts as long. Applying that many takes about a millisecond.
const LONG_COMMIT_OPS: usize = 4096;

/// A guard that marks tables as busy with a long commit until it is dropped.
pub(super) struct LongCommit<'c, 'i>(&'c Counters, &'i [&'c TableReplica]);

impl<'c, 'i> LongCommit<'c, 'i> {
    /// Marks the tables as busy, or returns `None` for a short commit. Call this before taking the locks.
    #[inline]
    pub(super) fn begin(counters: &'c Counters, copies: &'i Copies<'c>, ops: usize) -> Option<Self> {
        (ops >= LONG_COMMIT_OPS).then(|| {
            counters.long_commits.fetch_add(1, Relaxed);
            for copy in copies {
                copy.long_commits.fetch_add(1, Relaxed);
            }
            Self(counters, copies)
        })
    }
}

impl Drop for LongCommit<'_, '_> {
    fn drop(&mut self) {
        for copy in self.1 {
            copy.long_commits.fetch_sub(1, Relaxed);
        }
        self.0.long_commits.fetch_sub(1, Relaxed);
    }
}

impl TableReplica {
    /// Whether a commit with thousands of operations is in progress. Access to the rows may then block for a
    /// second or more.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.long_commits.load(Relaxed) > 0
    }
}

impl Store {
    /// Whether a commit with thousands of operations is running in any store of the catalog. Costs one atomic
    /// load.
    #[must_use]
    pub fn has_long_commits(&self) -> bool {
        self.counters.long_commits.load(Relaxed) > 0
    }
}

#[cfg(test)]
mod tests {
    use smallvec::SmallVec;

    use super::*;
    use crate::{Kind, ManualClock, StoreConfig, TableId, TableOptions};

    #[test]
    fn the_tables_of_a_long_commit_are_held_until_it_ends() {
        let store = Store::new(StoreConfig::new(Box::new(ManualClock::at(1))));
        let create = |table| store.create(TableId(table), TableOptions::new(Kind::Set)).unwrap();
        let (one, other) = (create(1), create(2));
        let copies: Copies<'_> = SmallVec::from([&*one]);
        assert!(LongCommit::begin(&store.counters, &copies, LONG_COMMIT_OPS - 1).is_none());
        let long = LongCommit::begin(&store.counters, &copies, LONG_COMMIT_OPS);
        assert!(long.is_some() && store.has_long_commits() && one.is_held() && !other.is_held());
        drop(long);
        assert!(!store.has_long_commits() && !one.is_held());
    }
}
