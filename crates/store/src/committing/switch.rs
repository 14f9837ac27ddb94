//! Replaces several tables in one step.
//!
//! Invariant: a transaction sees all of the old tables or all of the new ones. They count as
//! [pending](crate::two_phase::PendingWrites) during the switch. The clock advances before it, which hides the new tables
//! from earlier snapshots. The schema epoch advances after it, which makes earlier transactions check their tables.

use std::sync::atomic::Ordering;

use super::{LockSet, RowLocations};
use crate::commit::{Commit, TableOp};
use crate::error::StoreError;
use crate::event::TableId;
use crate::lock::ShardLocks;
use crate::op::Op;
use crate::replica::SchemaChange;
use crate::store::Store;
use crate::two_phase::{Claims, TransactionId};

impl Store {
    /// Runs `switch`, which replaces the tables of `claims` and redirects their handles. `index` is the log index.
    pub fn switching<T>(
        &self,
        id: TransactionId,
        index: u64,
        claims: &Claims,
        switch: impl FnOnce() -> T,
    ) -> T {
        self.pending.insert(id, index, claims, self.last_stamp.get());
        drop(self.context(0));
        let result = switch();
        self.counters.schema_epoch.fetch_add(1, Ordering::SeqCst);
        self.pending.remove(id);
        result
    }

    /// Defines or replaces local tables, and swaps the rows of others, with one log entry. The tables that are
    /// replaced or swapped must be write-locked. Does not wait for the log.
    ///
    /// # Errors
    /// `DiscFull`, `Disc`, `NoTable`, `Unlike`. Nothing was changed.
    pub fn switch(&self, changes: &[SchemaChange], swaps: &[(TableId, TableId)]) -> Result<(), StoreError> {
        changes.iter().try_for_each(|change| self.copy(change.table()).map(drop))?;
        let ops = swaps.iter().map(|&(table, with)| TableOp { table, op: Op::Swap { with } }).collect();
        let (commit, tables) = (Commit { time_ms: self.now_ms(), ops, ..Commit::default() }, self.tables());
        let locations = RowLocations::find(&commit, &tables)?;
        let journal = self.journal();
        let entry = journal.map_or(Ok(None), |of| of.begin_switch(&commit, &locations.copies, changes))?;
        let shards = ShardLocks::take(&locations.copies, locations.needs(&commit));
        let mut held = LockSet { copies: &locations.copies, shards, indexes: Vec::new() };
        held.mark_swaps(&commit, &locations, self.clock())?;
        let has_history = locations.copies.iter().any(|copy| copy.history.is_recording());
        let sequence = self.sequence(has_history || locations.copies.iter().any(|copy| copy.is_subscribed()));
        let mut context = self.context(commit.time_ms);
        context.recording = has_history.then(|| self.begin_recording(None, commit.time_ms));
        entry.map(|entry| entry.note_stamped(context.version, context.stamp())).transpose()?;
        changes.iter().try_for_each(|change| self.install(change))?;
        for (&(_, with), location) in swaps.iter().zip(&locations.ops) {
            held.swap_rows(location.copy, with, &mut context);
            locations.copies[location.copy].clear_damage();
        }
        self.publish(sequence, &mut context, &locations.copies);
        Ok(())
    }
}
