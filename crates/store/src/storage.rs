//! Moving a table between RAM and disc while it is used, and rewriting one that is kept on disc as a whole.
//!
//! What must stay true: the publishing of a checkpoint is the moment of the change, so what a crash finds is the table as it
//! was or as it was to be; all commits of a table that counts as kept on disc are in the log or in its checkpoint.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_disc::DataDirectory;

use crate::checkpoint::{CheckpointReport, Published, SYNC_WITHIN};
use crate::copy::TableReplica;
use crate::durability::Durability;
use crate::error::StoreError;
use crate::event::TableId;
use crate::journal::PendingEntry;
use crate::replica::SchemaChange;
use crate::schema_job::SchemaJob;
use crate::store::Store;

/// How a table is to be kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageChange {
    /// Which one.
    pub table: TableId,
    /// On disc, and how safely; `None`: in RAM alone.
    pub disc: Option<Durability>,
    /// What those above the store will know of it.
    pub definition: Vec<u8>,
}

impl Store {
    /// Keeps a table as told from now on: writes a checkpoint of it when it moves to the disc, and takes it out of the
    /// directory when it leaves. Readers and writers go on. Blocks, for as long as the disc takes, or until the course is
    /// cancelled; it is decided right before the checkpoint counts.
    ///
    /// # Errors
    /// `NoTable`, `Loading`, `Damaged`, `WriteLocked` while a table is rewritten, `DiscFull`, `Disc`, also without a log, `Cancelled`: the
    /// table is kept as before.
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
            // Commits are noted from here on, and those that were not have ended: so the checkpoint has them.
            copy.keep_on_disc(change.disc);
            copy.quiesce();
            if before.is_none() {
                self.note_all(&copy);
            }
        }
        let published = self.publish_checkpoint(directory, Some(&change), job);
        let published = published.inspect_err(|_| copy.keep_on_disc(before))?;
        copy.keep_on_disc(change.disc);
        Ok(self.settle(&copy, change, pending_entry, published))
    }

    /// Room for the entry with the new definition, asked for before the work is done.
    fn begin_definition(&self, change: &StorageChange) -> Result<PendingEntry<'_>, StoreError> {
        let none = || StoreError::Disc("there is no data directory".to_owned());
        let journal = self.journal().ok_or_else(none)?;
        let (table, definition) = (change.table, change.definition.clone());
        journal.begin_schema(&SchemaChange::Define { table, definition })
    }

    /// Ends a change that counts since its checkpoint was published: nothing here can undo it, so nothing here can refuse it.
    fn settle(
        &self,
        copy: &TableReplica,
        change: StorageChange,
        pending_entry: PendingEntry<'_>,
        published: Published,
    ) -> CheckpointReport {
        copy.definition.store(Arc::new(change.definition));
        // The manifest has the definition. The entry is for a log that a damaged table holds, with older definitions in it.
        if pending_entry.note(self.clock()).is_ok() {
            // A log that fails now says so to the next commit.
            let _ = self.sync_log(SYNC_WITHIN);
        }
        // What cannot be removed now goes with the next checkpoint.
        let _ = self.free_before(&published);
        published.report
    }

    /// Begins to rewrite a sealed table: from here on its commits and changes of indexes are not noted, and while it is kept on disc
    /// no checkpoint is made. Until [`Store::publish_rewrite`] a crash finds the table as it is now.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn begin_rewrite(&self, table: TableId) -> Result<(), StoreError> {
        let copy = self.copy(table)?;
        copy.unlogged.store(true, Ordering::SeqCst);
        copy.quiesce();
        Ok(())
    }

    /// Ends a rewriting: one that was published, one of a table in RAM alone, or one whose rows are again what they were.
    ///
    /// # Errors
    /// `NoTable`.
    pub fn end_rewrite(&self, table: TableId) -> Result<(), StoreError> {
        self.copy(table)?.unlogged.store(false, Ordering::SeqCst);
        Ok(())
    }

    /// Makes what was rewritten the table's state on disc, with `definition`, by a checkpoint. Blocks.
    ///
    /// # Errors
    /// `NoTable`, `DiscFull`, `Disc`, `Cancelled`: a crash still finds the table as it was, and the rewriting goes on.
    pub fn publish_rewrite(
        &self,
        directory: &mut DataDirectory,
        table: TableId,
        definition: Vec<u8>,
        job: &SchemaJob,
    ) -> Result<CheckpointReport, StoreError> {
        let copy = self.copy(table)?;
        self.note_all(&copy);
        let change = StorageChange { table, disc: copy.disc(), definition };
        let pending_entry = self.begin_definition(&change)?;
        // The table is sealed, so nobody else commits on it.
        copy.unlogged.store(false, Ordering::SeqCst);
        let published = self.publish_checkpoint(directory, Some(&change), job);
        let published = published.inspect_err(|_| copy.unlogged.store(true, Ordering::SeqCst))?;
        Ok(self.settle(&copy, change, pending_entry, published))
    }

    /// Whatever checkpoint there is, it does not hold what the copy holds.
    fn note_all(&self, copy: &TableReplica) {
        copy.last_logged.fetch_max(self.clock().max(1), Ordering::SeqCst);
    }
}
