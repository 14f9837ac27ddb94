//! Rows by the bytes of their keys, for front ends: a look at one, a look ahead at several, and whether a key that is absent
//! was there in between.

use mnemon_store::Row;

use super::TableVersion;

impl TableVersion {
    /// The live row under a key's bytes: one short lock, no allocation. For `db0`…`db15`, which are in memory and are never
    /// dropped; elsewhere [`row`](Self::row) says why a row cannot be read, which is none here.
    #[must_use]
    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<Row> {
        self.store().get(&self.copy, key)
    }

    /// Has the rows of these keys, 32 at most, fetched from memory, because they will be read or written soon. Does nothing
    /// where a cache is likely to hold them. O(keys).
    pub fn prefetch<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>) {
        if self.copy.outgrows_caches() {
            self.copy.prefetch(keys);
        }
    }

    /// The same for fields of one hash. O(fields).
    pub fn prefetch_fields<'f>(&self, key: &[u8], fields: impl IntoIterator<Item = &'f [u8]>) {
        self.copy.prefetch_fields(key, fields);
    }

    /// The clock of the last commit on the table or on those that share its clock.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.store().clock()
    }

    /// The clock of the commit that last exchanged the rows with those of another table; 0: none has. For
    /// [`mnemon_store::Check::Swapped`]; to be asked before the rows are read.
    #[must_use]
    pub fn swapped(&self) -> u64 {
        self.copy.swapped()
    }

    /// Whether a row may have been under a key since `clock`, when there was none. Never `false` when one was.
    #[must_use]
    pub fn may_have_been(&self, key: &[u8], clock: u64) -> bool {
        self.store().may_have_been(&self.copy, key, clock)
    }
}
