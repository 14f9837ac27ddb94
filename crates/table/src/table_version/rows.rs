//! Row access by raw key for the protocol front ends: reads, prefetching, and checking whether a key was
//! written and deleted again since a given commit.

use mnemon_store::Row;

use super::TableVersion;
use crate::error::TableError;

impl TableVersion {
    /// Returns the live row under a raw key, with one short lock and no allocation. Also returns `None` if the rows
    /// are unavailable, so a reply must be based on [`try_get`](Self::try_get) instead.
    #[must_use]
    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<Row> {
        self.store().get(&self.copy, key)
    }

    /// Like [`get`](Self::get), but `None` means that the key is absent.
    ///
    /// # Errors
    /// `Loading`, `Damaged`; `NoCopy` or `Transforming` if the rows have left this node.
    #[inline]
    pub fn try_get(&self, key: &[u8]) -> Result<Option<Row>, TableError> {
        match self.store().read(&self.copy, key) {
            Ok(None) => self.local_replica().map(|_| None),
            found => found.map_err(|refused| self.explain(refused)),
        }
    }

    /// Like [`size`](Self::size), but never counts a replica whose rows have left this node.
    ///
    /// # Errors
    /// Same as [`try_get`](Self::try_get).
    pub fn try_size(&self) -> Result<usize, TableError> {
        let size = self.size();
        // A replica closes before its rows are removed.
        self.copy.check_open().map_err(|refused| self.explain(refused))?;
        self.local_replica().map(|_| size)
    }

    /// Prefetches the rows of up to 32 keys into the CPU cache. Does nothing if the table is small enough to
    /// be cached already. O(keys).
    pub fn prefetch<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>) {
        if self.copy.exceeds_cpu_cache() {
            self.copy.prefetch(keys);
        }
    }

    /// Prefetches up to 32 rows of several tables, such as partitions, which may outgrow the cache together.
    pub fn prefetch_across<'t, 'k>(keys: impl IntoIterator<Item = (&'t Self, &'k [u8])>) {
        mnemon_store::TableReplica::prefetch_across(keys.into_iter().map(|(table, key)| (table.copy(), key)));
    }

    /// Prefetches fields of one hash. O(fields).
    pub fn prefetch_fields<'f>(&self, key: &[u8], fields: impl IntoIterator<Item = &'f [u8]>) {
        self.copy.prefetch_fields(key, fields);
    }

    /// The clock of the last commit in the table's store.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.store().clock()
    }

    /// Returns the commit clock value of this table's most recent swap (`SWAPDB`), or 0 if it has never been
    /// swapped. To detect a concurrent swap, call this before reading rows and pass the result to
    /// [`mnemon_store::Check::Swapped`].
    #[must_use]
    pub fn swapped(&self) -> u64 {
        self.copy.swapped()
    }

    /// Whether a key that was absent at `clock` may have held a row since. False positives are possible, but
    /// false negatives are not.
    #[must_use]
    pub fn may_have_been(&self, key: &[u8], clock: u64) -> bool {
        self.store().may_have_been(&self.copy, key, clock)
    }
}
