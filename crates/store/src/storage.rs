//! Moves a table between RAM and disk while it is in use.
//!
//! Invariants: publishing a checkpoint is the commit point, so a crash leaves the table in either the old or
//! the new state. Every commit on a table that counts as disk-backed is in the log or in its checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_disc::DataDirectory;

use crate::checkpoint::{CheckpointReport, PublishedCheckpoint, SYNC_TIMEOUT};
use crate::copy::TableReplica;
use crate::durability::Durability;
use crate::error::StoreError;
use crate::event::TableId;
use crate::journal::PendingEntry;
use crate::replica::SchemaChange;
use crate::schema_job::SchemaJob;
use crate::store::Store;

/// The new storage of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageChange {
    /// The table.
    pub table: TableId,
    /// The new durability, or `None` for RAM only.
    pub disc: Option<Durability>,
    /// The new table definition, which only the layers above the store interpret.
    pub definition: Vec<u8>,
}

impl Store {
    /// Changes a table's storage. Writes a checkpoint if the table moves to disk, and removes it from the
    /// directory if it moves to RAM. Readers and writers are not blocked. The caller blocks until the disk
    /// I/O completes or the job is cancelled. The job can be cancelled until just before the checkpoint is
    /// published.
    ///
    /// # Errors
    /// `NoTable`, `Loading`, `Damaged`, `DiscFull`, `Disc`
    /// (also if there is no log), or `Cancelled`. The table's storage is then unchanged.
    pub fn change_storage(
        &self,
        directory: &mut DataDirectory,
        change: StorageChange,
        job: &SchemaJob,
    ) -> Result<CheckpointReport, StoreError> {
        let copy = self.copy(change.table)?;
        copy.check_open()?;
        let pending_entry = self.begin_definition(&change)?;
        let before = copy.disc();
        if change.disc.is_some() {
            // Start logging commits and wait for the unlogged ones to finish, so that the checkpoint includes
            // them.
            copy.set_durability(change.disc);
            copy.quiesce();
            if before.is_none() {
                self.invalidate_checkpoint(&copy);
            }
        }
        let published = self.publish_checkpoint(directory, Some(&change), job);
        let published = published.inspect_err(|_| copy.set_durability(before))?;
        copy.set_durability(change.disc);
        Ok(self.finish_storage_change(&copy, change, pending_entry, published))
    }

    /// Reserves log space for the new definition before the work starts.
    fn begin_definition(&self, change: &StorageChange) -> Result<PendingEntry<'_>, StoreError> {
        let none = || StoreError::Disc("this node has no data directory".to_owned());
        let journal = self.journal().ok_or_else(none)?;
        let (table, definition) = (change.table, change.definition.clone());
        journal.begin_schema(&SchemaChange::Define { table, definition })
    }

    /// Finishes a storage change after its checkpoint was published. The change has already taken effect, so
    /// errors in these steps are ignored.
    fn finish_storage_change(
        &self,
        copy: &TableReplica,
        change: StorageChange,
        pending_entry: PendingEntry<'_>,
        published: PublishedCheckpoint,
    ) -> CheckpointReport {
        copy.definition.store(Arc::new(change.definition));
        // The manifest already has the new definition. Log it too, because a log that is retained for a
        // damaged table may contain older definitions, which replay would apply.
        if pending_entry.note(self.clock()).is_ok() {
            // If the log fails now, the next commit reports it.
            let _ = self.sync_log(SYNC_TIMEOUT);
        }
        // The next checkpoint removes anything that cannot be removed now.
        let _ = self.purge_obsolete_data(&published);
        published.report
    }

    /// Marks any existing checkpoint of the replica as outdated.
    fn invalidate_checkpoint(&self, copy: &TableReplica) {
        copy.last_logged.fetch_max(self.clock().max(1), Ordering::SeqCst);
    }
}
