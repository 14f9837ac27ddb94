//! The state that a store keeps for a table besides its rows. A remote table has that of its placeholder.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::{Durability, GroupId, Kind, LoadProgress, StoreError, TableId, TableReplica};

use super::hash_scan::cursor_at;
use crate::error::TableError;
use crate::table_version::TableVersion;

impl TableVersion {
    /// The table's ID on this node.
    #[must_use]
    pub fn id(&self) -> TableId {
        self.stored.copy.id()
    }

    /// Whether commits must be durable before they are reported. See [`mnemon_store::Store::unsynced`].
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.stored.copy.disc() == Some(Durability::Commit)
    }

    /// Whether the table's commits are written to the log.
    #[must_use]
    pub fn is_logged(&self) -> bool {
        self.stored.copy.disc().is_some()
    }

    /// The table kind: `set`, `ordered_set` or `bag`.
    #[must_use]
    #[inline]
    pub fn kind(&self) -> Kind {
        self.stored.copy.spec().kind
    }

    /// Whether ordinary writes are rejected because the table is fenced or an in-place load is
    /// incomplete.
    #[must_use]
    pub fn is_write_locked(&self) -> bool {
        self.stored.copy.is_write_locked()
    }

    /// Returns the next schema version, which is greater than any version a transaction may have recorded.
    pub(crate) fn next_schema_version(&self) -> u64 {
        self.stored.copy.schema_version().max(self.schema().version()) + 1
    }

    /// Checks that the records are accessible.
    ///
    /// # Errors
    /// `Loading`, `Damaged`.
    pub fn check_open(&self) -> Result<(), TableError> {
        if self.stored.copy.is_open() { Ok(()) } else { Err(self.unavailable_error()) }
    }

    /// Describes the damage, including the file, if the table is damaged.
    #[must_use]
    pub fn damage(&self) -> Option<String> {
        self.stored.copy.damage()
    }

    /// The error for a table that is loading or damaged.
    #[cold]
    pub(crate) fn unavailable_error(&self) -> TableError {
        if let Some(cause) = self.damage() {
            return TableError::Damaged { table: self.name(), cause };
        }
        if self.stored.copy.is_gone() {
            return TableError::Transforming(self.name());
        }
        // An empty database stays closed until this node knows whether the cluster replicates it.
        if self.is_database()
            && !self.stored.copy.needs_disc_load()
            && let Some(damage) = self.router.damage_error(&self.name(), GroupId::MAIN)
        {
            return damage;
        }
        let percent = self.stored.copy.load_progress().map_or(99, LoadProgress::percent);
        TableError::Loading { table: self.name(), percent }
    }

    /// The position of a key in a [hash scan](crate::Table::hash_scan).
    #[must_use]
    pub fn place_of(&self, key: &[u8]) -> u64 {
        cursor_at(&self.stored.copy.position(key))
    }

    /// The numbers of rows expired and evicted since startup.
    pub(crate) fn removed_rows(&self) -> (u64, u64) {
        (self.stored.expired.load(Ordering::Relaxed), self.stored.evicted.load(Ordering::Relaxed))
    }

    /// The schema version that commits must name.
    pub(crate) fn schema_version(&self) -> u64 {
        self.stored.copy.schema_version()
    }

    /// Rejects the operations that were prepared before this call.
    pub(crate) fn begin_schema_epoch(&self) {
        self.store().begin_schema_epoch(&self.stored.copy);
    }

    /// Checks that the schema has not changed since [`schema_epoch`](Self::schema_epoch) returned `epoch`.
    pub(crate) fn check_epoch(&self, epoch: u64) -> Result<(), StoreError> {
        self.stored.copy.check_epoch(epoch)
    }

    /// Sets the schema version on this node alone. See [`set_version`](Self::set_version).
    pub(crate) fn force_version(&self, version: u64, sealed: bool) {
        self.store().set_schema_version(&self.stored.copy, version, sealed);
    }

    /// The clock at which the table was created, and those of the commits that have
    /// [filled](TableReplica::take_filling) it.
    pub(crate) fn take_filling(&self) -> (u64, Vec<u64>) {
        (self.stored.copy.created_at_clock(), self.stored.copy.take_filling())
    }

    /// Whether the rows are still being read from disk, or awaited from a group.
    pub(crate) fn is_loading(&self) -> bool {
        self.stored.copy.is_loading()
    }

    /// Closes the table until a group provides its rows, or opens it again.
    pub(crate) fn await_rows(&self, awaits: bool) {
        self.stored.copy.await_rows(awaits);
    }

    /// Continues the counts of expired and evicted rows of an earlier version.
    pub(crate) fn take_counts_from(&self, before: &Self) {
        let (expired, evicted) = before.removed_rows();
        self.stored.expired.store(expired, Ordering::Relaxed);
        self.stored.evicted.store(evicted, Ordering::Relaxed);
    }

    /// Whether the store still has these rows under this version's ID.
    pub(crate) fn is_in_store(&self) -> bool {
        self.store().copy(self.id()).is_ok_and(|copy| Arc::ptr_eq(&copy, &self.stored.copy))
    }

    /// Whether `copy` holds the rows of this version.
    pub(crate) fn has_rows_in(&self, copy: &Arc<TableReplica>) -> bool {
        self.here().is_some_and(|rows| Arc::ptr_eq(rows.copy(), copy))
    }
}
