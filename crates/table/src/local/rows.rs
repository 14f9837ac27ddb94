//! Reads by raw key, prefetching and sizes.

use std::sync::atomic::Ordering;

use mnemon_store::{IndexId, Row, Snapshot};

use super::LocalTable;
use crate::error::TableError;
use crate::operations::READ_DEADLINE_MS;
use crate::table_version::TableInfo;

impl LocalTable {
    /// Returns the live row under a raw key, with one short lock and no allocation.
    ///
    /// # Errors
    /// `Loading`, `Damaged`; `Transforming` if the rows have left this node.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Result<Option<Row>, TableError> {
        self.store().read(self.copy(), key).map_err(|refused| self.explain(refused))
    }

    /// Like [`get`](Self::get), but rows and fields expire by the given time.
    pub(crate) fn get_at_time(&self, key: &[u8], time_ms: u64) -> Result<Option<Row>, TableError> {
        self.store().read_at_time(self.copy(), key, time_ms).map_err(|refused| self.explain(refused))
    }

    /// Like [`size`](Self::size), but never counts a replica whose rows have left this node.
    ///
    /// # Errors
    /// Same as [`get`](Self::get).
    pub fn try_size(&self) -> Result<usize, TableError> {
        self.unless_closed(self.size())
    }

    /// Like `try_size`, but never counts a part of a commit. O(shards).
    pub(crate) fn exact_size(&self) -> Result<usize, TableError> {
        self.unless_closed(self.copy().exact_len())
    }

    fn unless_closed(&self, size: usize) -> Result<usize, TableError> {
        // A replica closes before its rows are removed.
        self.copy().check_open().map(|()| size).map_err(|refused| self.explain(refused))
    }

    /// Returns sizes and counts. O(shards) after a write, otherwise O(1). During a commit of thousands of
    /// operations, the values may predate it.
    #[must_use]
    pub fn info(&self) -> TableInfo {
        let (size, expiring) = self.copy().recent_rows();
        TableInfo {
            size,
            memory_bytes: self.copy().recent_memory(),
            disc_bytes: self.copy().is_disc_only().then(|| self.copy().disc_bytes()),
            expiring,
            subscribers: self.feed.count(self.id()),
            expired: self.stored.expired.load(Ordering::Relaxed),
            evicted: self.stored.evicted.load(Ordering::Relaxed),
        }
    }

    /// Rows in the table. O(shards) after a write, else O(1).
    #[must_use]
    pub fn size(&self) -> usize {
        self.copy().len()
    }

    /// Opens a snapshot for multi-row reads, valid for one minute.
    ///
    /// # Errors
    /// `NoTable`, `Loading`, `Damaged`.
    pub fn snapshot(&self) -> Result<Snapshot, TableError> {
        self.check_exists()?;
        Ok(self.store().snapshot(READ_DEADLINE_MS))
    }

    /// Returns the index on exactly this attribute.
    ///
    /// # Errors
    /// `BadQuery` when there is no such attribute, `NoIndex`.
    pub(crate) fn index_on(&self, attribute: &str) -> Result<IndexId, TableError> {
        let schema = self.schema();
        let index = schema.index_named(attribute);
        if index.is_some_and(IndexId::is_composite) {
            let cause =
                format!("{attribute:?} is a composite index; use a query with conditions on its attributes");
            return Err(TableError::BadQuery(cause));
        }
        let place = schema.checked_place_of(attribute)?;
        // Check both: after a crash while adding or dropping an index, the store and the schema may disagree.
        match index.filter(|index| self.copy().indexed().contains(index)) {
            Some(index) => Ok(index.clone()),
            // The router retries the read until the partition has built the index.
            None if self.expects_index(place) => Err(TableError::Transforming(self.name())),
            // A move frees the indexes together with the rows.
            None if self.copy().is_gone() => Err(self.unavailable_error()),
            None => Err(TableError::NoIndex { table: self.name(), attribute: attribute.to_owned() }),
        }
    }

    /// Whether this is a partition whose table has an index on the attribute at this position.
    pub(crate) fn expects_index(&self, place: u16) -> bool {
        let goal =
            self.router.catalog().and_then(|catalog| catalog.directory().goal_of_partition(&self.schema()));
        goal.is_some_and(|goal| goal.indexes().contains(&place))
    }

    /// Prefetches the rows of up to 32 keys into the CPU cache. Does nothing if the table is small enough to
    /// be cached already. O(keys).
    pub fn prefetch<'k>(&self, keys: impl IntoIterator<Item = &'k [u8]>) {
        if self.copy().exceeds_cpu_cache() {
            self.copy().prefetch(keys);
        }
    }

    /// Prefetches up to 32 rows of several tables, such as partitions, which may outgrow the cache together.
    pub fn prefetch_across<'t, 'k>(keys: impl IntoIterator<Item = (&'t Self, &'k [u8])>) {
        mnemon_store::TableReplica::prefetch_across(
            keys.into_iter().map(|(table, key)| (&**table.copy(), key)),
        );
    }

    /// Prefetches fields of one hash. O(fields).
    pub fn prefetch_fields<'f>(&self, key: &[u8], fields: impl IntoIterator<Item = &'f [u8]>) {
        self.copy().prefetch_fields(key, fields);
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
        self.copy().swapped()
    }

    /// Whether a key that was absent at `clock` may have held a row since. False positives are possible, but
    /// false negatives are not.
    #[must_use]
    pub fn may_have_been(&self, key: &[u8], clock: u64) -> bool {
        self.store().may_have_been(self.copy(), key, clock)
    }
}
