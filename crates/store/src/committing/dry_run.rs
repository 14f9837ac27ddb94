//! Validates a commit without applying it.

use super::{LockSet, RowLocations, ShardLocks, index_lists, lock_indexes};
use crate::commit::{Check, Commit};
use crate::copy::TableReplica;
use crate::error::StoreError;
use crate::store::Store;

impl Store {
    /// Checks the read set and the unique indexes of a commit.
    ///
    /// # Errors
    /// `Conflict`, `Duplicate`, `NoTable`, `NoIndex`, `Loading`, `Damaged`, `Disc`.
    pub fn dry_run(&self, commit: &Commit<'_>) -> Result<(), StoreError> {
        self.check_key_limit(commit)?;
        let tables = self.tables();
        let locations = RowLocations::find(commit, &tables)?;
        let loaded_keys =
            if locations.any_disc_only() { self.load_row(commit, &locations)? } else { Vec::new() };
        let shards = ShardLocks::take(&locations.copies, locations.needs(commit));
        let lists = index_lists(&locations.copies);
        let indexes = lists.iter().map(|list| lock_indexes(list.as_deref())).collect();
        let mut held = LockSet { copies: &locations.copies, shards, indexes };
        held.check_open(commit, &locations)?;
        held.pin(&loaded_keys)?;
        held.check_reads(commit, &locations)?;
        held.check_unique(commit, &locations.ops)?;
        held.release(&loaded_keys);
        Ok(())
    }

    /// Checks that a read set holds in the present state, and that no prepared transaction writes to its keys or listings.
    ///
    /// # Errors
    /// Same as [`dry_run`](Self::dry_run).
    pub fn validate(&self, checks: Vec<Check<'_>>) -> Result<(), StoreError> {
        let commit = Commit { time_ms: self.now_ms(), checks, ..Commit::default() };
        let pending = self.pending.read();
        let is_locked = |check: &&Check<'_>| {
            matches!(check, Check::Key { .. } | Check::Listing { .. })
                && pending.covers(check.table(), check.key())
        };
        match commit.checks.iter().find(is_locked) {
            Some(check) => {
                Err(StoreError::Conflict { table: check.table(), key: check.key().map(Into::into) })
            }
            None => self.dry_run(&commit),
        }
    }

    /// The commit clock, once all commits up to it have finished with this table. O(shards).
    #[must_use]
    pub fn settled_clock(&self, copy: &TableReplica) -> u64 {
        let clock = self.clock();
        copy.shards.iter().for_each(|shard| drop(shard.read()));
        clock
    }
}
