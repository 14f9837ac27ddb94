//! The steps of a closure whose client takes explicit locks.

use super::Transaction;
use crate::error::TableError;
use crate::table::Table;
use crate::transaction::lock_use::{HeldLocks, LockUse};

impl Transaction {
    /// Lets the commit pass explicit locks, as a plain write does.
    pub fn ignore_locks(&self) {
        self.0.state.lock().attempt.turn.set_lock_use(LockUse::Ignores);
    }

    /// Makes the transaction fail with `Locked` instead of waiting for an explicit lock, and also if it has lost one of `held`.
    /// Call [`join`](Self::join) with their tables.
    pub fn report_locks(&self, held: Option<HeldLocks>) {
        self.0.state.lock().attempt.turn.set_lock_use(LockUse::Reports(held));
    }

    /// Makes a table part of the transaction, without reading it.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn join(&self, table: &Table) -> Result<(), TableError> {
        if self.is_in_group(table)
            || self.prepare_write_elsewhere(table, &|_| None, &|_| false).await?.is_none()
        {
            drop(self.enter(table)?);
        }
        Ok(())
    }
}
