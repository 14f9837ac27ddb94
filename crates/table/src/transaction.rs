//! Transactions: a closure reads a consistent state, and its writes are applied atomically.
//!
//! Concurrency control is optimistic, so the first attempt holds no locks. Reads are recorded with their versions and writes are buffered.
//! Both become one [`mnemon_store::Commit`], which is rejected if anything read has changed. The closure is then retried, so it must be safe to run
//! more than once. A transaction that conflicts repeatedly queues for a turn, and eventually makes other writers wait (`retry`, `retry_queues`).
//! `consistent` explains how each attempt stays consistent. An attempt on a remote or partitioned table, or on several groups, buffers its writes on this node, or runs on nodes that have the rows (`remote`).

mod attempt;
mod buffer;
mod consistent;
mod contender;
pub mod cross_group;
mod nested;
mod operations;
mod remote;
mod reporting;
mod retry;
mod retry_queues;
mod retry_time;
mod run;
mod serve;
mod sites;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon_derive::ThreadSafe;
use mnemon_store::Store;
use parking_lot::{Mutex, MutexGuard};

use crate::error::TableError;
use crate::local::{LocalRef, LocalTable};
use crate::table::{Table, TableVersionRef};
use crate::table_version::TableVersion;
use retry::Touched;

pub(crate) use attempt::{Attempt, Phase};
pub use contender::Contender;
pub(crate) use retry_queues::RetryQueues;
pub use run::TransactionOptions;
pub(crate) use serve::TransactionStep;

/// The handle of one attempt of a transaction. After the closure has ended, it returns `NoTransaction`.
#[derive(Clone, ThreadSafe)]
pub struct Transaction(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The address of the transaction's store (the local store until a table is used). Tables of other stores are
    /// rejected. This is not an `Arc`, to avoid contention on the reference count. The table passed to each call
    /// keeps the store alive.
    store: AtomicUsize,
    /// Identifies the catalog, so that tables of other catalogs are always rejected. See [`Store::catalog_id`].
    catalog: usize,
    read_only: bool,
    deadline_ms: u64,
    attempt: Mutex<Attempt>,
}

impl Transaction {
    fn begin(store: &Store, read_only: bool, deadline_ms: u64) -> Self {
        // `Arc::default` constructs the value in place, whereas `Arc::new` would copy its 500 bytes three
        // times.
        let mut shared = Arc::<Shared>::default();
        let new = Arc::get_mut(&mut shared).expect("the Arc was just created");
        (new.catalog, new.read_only, new.deadline_ms) = (store.catalog_id(), read_only, deadline_ms);
        *new.store.get_mut() = address(store);
        new.attempt.get_mut().begin(store, read_only, deadline_ms);
        Self(shared)
    }

    /// Returns this attempt's value of type `T`, which the first call creates.
    #[must_use]
    pub fn extension<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let extensions = &mut self.0.attempt.lock().extensions;
        extensions.iter().find_map(|value| value.clone().downcast().ok()).unwrap_or_else(|| {
            let value = Arc::<T>::default();
            extensions.push(value.clone());
            value
        })
    }

    /// Gives the commit of this attempt an ID. Call it after the attempt's last operation. The attempt conflicts if
    /// its tables are not in the ID's groups.
    pub fn set_commit_id(&self, id: cross_group::CommitId) {
        self.0.attempt.lock().commit_id = Some(Box::new(id));
    }

    /// Whether the table's rows are on this node and in the transaction's replication group. If not, call
    /// [`Self::run_elsewhere`] before accessing a row. The barrier of another table does not cover fenced rows,
    /// which may already be outdated in this group.
    #[inline]
    fn is_local_to_group(&self, table: &TableVersion) -> bool {
        self.is_in_group(table) && !table.has_prepared_writes()
    }

    /// Like `is_local_to_group`, but ignores prepared transactions.
    #[inline]
    fn is_in_group(&self, table: &TableVersion) -> bool {
        self.0.store.load(Ordering::Relaxed) == address(table.store())
            && !table.is_remote()
            && !table.may_have_moved()
    }

    /// Catches up with the table's replication group, and restarts the attempt there if it has not used any
    /// table yet.
    #[cold]
    async fn join_group(&self, table: &Table) -> Result<(), TableError> {
        if self.is_in_group(table) {
            return Ok(());
        }
        if table.store().catalog_id() != self.0.catalog {
            return Err(TableError::CrossGroup(table.name()));
        }
        let store = table.caught_up_version().await?.store();
        let mut attempt = self.0.attempt.lock();
        if attempt.phase == Phase::Running && attempt.is_unused() {
            attempt.begin(store, self.0.read_only, self.0.deadline_ms);
            self.0.store.store(address(store), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the rows involved in a conflicted attempt.
    fn touched(&self) -> Touched {
        let mut attempt = self.0.attempt.lock();
        if let Some(remote) = &mut attempt.remote {
            return remote.touched();
        }
        Touched { conflicted_on: attempt.conflicted_on.take(), all: attempt.touched(), remote: None }
    }

    /// Locks the attempt, and returns it together with the table version that it reads. Fails if the attempt
    /// has ended or the table is in another replication group.
    fn enter<'t>(&self, table: &'t Table) -> Result<(MutexGuard<'_, Attempt>, LocalRef<'t>), TableError> {
        if self.0.store.load(Ordering::Relaxed) != address(table.store()) {
            return Err(self.cross_group_error(table));
        }
        let mut attempt = self.0.attempt.lock();
        attempt.check_running()?;
        if attempt.remote.is_some() {
            return Err(attempt.refuse_other_place(table));
        }
        let current = match &attempt.snapshot {
            Some(snapshot) => table.version_at(snapshot)?,
            None => TableVersionRef::Here(table),
        };
        let id = current.id();
        // If the rows left this node after this operation looked it up, report a conflict to force a retry.
        let current = LocalRef::new(current).map_err(|_| attempt.mark_conflict(id, None))?;
        current.check_exists()?;
        attempt.record_schema_read(&current)?;
        Ok((attempt, current))
    }

    /// Like `enter`, for a write that was prepared at `schema_epoch`.
    fn enter_for_write<'t>(
        &self,
        table: &'t Table,
        schema_epoch: u64,
    ) -> Result<(MutexGuard<'_, Attempt>, LocalRef<'t>), TableError> {
        let (mut attempt, current) = self.enter(table)?;
        if attempt.is_read_only() {
            return Err(TableError::ReadOnlyTransaction);
        }
        if current.check_epoch(schema_epoch).is_err() {
            return Err(attempt.mark_conflict(current.id(), None));
        }
        current.check_writable()?;
        attempt.scopes.record_change();
        Ok((attempt, current))
    }

    /// Runs a read over the transaction's state.
    fn reading<T>(
        &self,
        table: &Table,
        read: impl FnOnce(&mut consistent::AttemptView<'_>, &LocalTable) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let (mut attempt, current) = self.enter(table)?;
        read(&mut consistent::AttemptView { attempt: &mut attempt, store: table.store() }, &current)
    }
}

fn address(store: &Store) -> usize {
    std::ptr::from_ref(store).addr()
}

impl std::fmt::Debug for Transaction {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Transaction").finish_non_exhaustive()
    }
}
