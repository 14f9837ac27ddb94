//! Validates a commit without applying it.

use super::{LockSet, RowLocations, ShardLocks, index_lists, lock_indexes};
use crate::commit::Commit;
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
        for (check, location) in commit.checks.iter().zip(&locations.checks) {
            held.validate(check, *location, commit.time_ms)?;
        }
        held.check_unique(commit, &locations.ops)?;
        held.release(&loaded_keys);
        Ok(())
    }
}
