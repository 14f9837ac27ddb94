//! The handle through which a closure uses its attempt.
//!
//! The attempt starts on this node's replica of the first table, where each step completes at once. A table that is
//! anywhere else changes the source of its rows (`remote.rs`).

mod eventual;
mod locks;
mod nested;
mod reads;
mod remote;
mod reporting;
mod run;
mod sessions;
mod snapshot_session;
mod snapshots;
mod writes;

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use mnemon_derive::ThreadSafe;
use mnemon_store::Store;
use parking_lot::{Mutex, MutexGuard};

use super::consistent::AttemptView;
use super::cross_group::CommitId;
use super::{Attempt, Turn};
use crate::error::TableError;
use crate::local::{LocalRef, LocalTable};
use crate::table::{Table, TableVersionRef};
use crate::table_version::TableVersion;
use nested::Scopes;
use remote::Remote;

pub use run::TransactionOptions;
pub(crate) use sessions::TransactionStep;
pub(crate) use snapshot_session::SnapshotSession;

/// The handle of one attempt of a transaction. After the closure has ended, it returns `NoTransaction`.
#[derive(Clone, ThreadSafe)]
pub struct Transaction(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The address of the store whose rows the attempt reads directly: the local store until a table is used, and 0 once
    /// the rows are fetched. This is not an `Arc`, to avoid contention on the reference count. The table passed to each
    /// call keeps the store alive.
    store: AtomicUsize,
    /// Identifies the catalog, so that tables of other catalogs are always rejected. See [`Store::catalog_id`].
    catalog: usize,
    options: TransactionOptions,
    state: Mutex<State>,
    /// Locked before `state`, and during a step, so that concurrent steps run one after another.
    remote: tokio::sync::Mutex<Option<Box<Remote>>>,
}

#[derive(Default)]
struct State {
    attempt: Attempt<'static>,
    has_ended: bool,
    /// Whether the attempt runs in a session, for a caller on another node.
    is_served: bool,
    /// The names of the tables that the attempt has tried to use other than on its replica.
    remote_tables: BTreeSet<String>,
    scopes: Scopes,
    /// The values of [`Transaction::extension`], one for each type.
    extensions: Vec<Arc<dyn Any + Send + Sync>>,
}

impl State {
    /// Fails if the attempt has conflicted or ended.
    #[inline]
    fn check_running(&self) -> Result<(), TableError> {
        match (self.has_ended, &self.attempt.again) {
            (false, None) => Ok(()),
            (false, Some(_)) => Err(TableError::Conflict),
            (true, _) => Err(TableError::NoTransaction),
        }
    }

    /// Whether no table was used yet.
    fn is_unused(&self) -> bool {
        self.attempt.replica.schemas.is_empty() && self.remote_tables.is_empty()
    }
}

impl Transaction {
    #[inline]
    fn begin(store: &Store, options: TransactionOptions, turn: Turn) -> Self {
        // `Arc::default` constructs the value in place, whereas `Arc::new` would copy it three times.
        let mut shared = Arc::<Shared>::default();
        let new = Arc::get_mut(&mut shared).expect("the Arc was just created");
        (new.catalog, new.options) = (store.catalog_id(), options);
        *new.store.get_mut() = address(store);
        let attempt = &mut new.state.get_mut().attempt;
        attempt.turn = turn;
        attempt.replica.begin(store, options);
        Self(shared)
    }

    /// Returns this attempt's value of type `T`, which the first call creates.
    #[must_use]
    pub fn extension<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let extensions = &mut self.0.state.lock().extensions;
        extensions.iter().find_map(|value| value.clone().downcast().ok()).unwrap_or_else(|| {
            let value = Arc::<T>::default();
            extensions.push(value.clone());
            value
        })
    }

    /// Gives the commit of this attempt an ID. Call it after the attempt's last operation. The attempt conflicts if
    /// its tables are not in the ID's groups.
    pub fn set_commit_id(&self, id: CommitId) {
        self.0.state.lock().attempt.commit_id = Some(Box::new(id));
    }

    /// Whether a step can use the table's replica at once. If not, it must first call [`Self::choose_source`]. The barrier
    /// of another table does not cover fenced rows, which may already be outdated in this group.
    #[inline]
    fn is_local_to_group(&self, table: &TableVersion) -> bool {
        self.is_in_group(table) && !table.has_prepared_writes()
    }

    /// Like `is_local_to_group`, but ignores prepared transactions.
    #[inline]
    fn is_in_group(&self, table: &TableVersion) -> bool {
        self.reads_store_of(table) && !table.is_remote() && !table.may_have_moved()
    }

    #[inline]
    fn reads_store_of(&self, table: &TableVersion) -> bool {
        self.0.store.load(Ordering::Relaxed) == address(table.store())
    }

    /// Catches up with the table's replication group, and restarts the attempt there if it has not used any
    /// table yet.
    #[cold]
    async fn join_group(&self, table: &Table) -> Result<(), TableError> {
        if self.is_in_group(table) {
            return Ok(());
        }
        let store = table.caught_up_version().await?.store();
        let mut state = self.0.state.lock();
        if state.check_running().is_ok() && state.is_unused() {
            state.attempt.replica.begin(store, self.0.options);
            self.0.store.store(address(store), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Locks the attempt, and returns it together with the replica that it reads. Fails if the attempt has ended or the
    /// table is in another replication group.
    #[inline]
    fn enter<'t>(&self, table: &'t Table) -> Result<(MutexGuard<'_, State>, LocalRef<'t>), TableError> {
        let mut state = self.0.state.lock();
        state.check_running()?;
        if !self.reads_store_of(table) {
            return Err(state.refuse_other_place(table));
        }
        let attempt = &mut state.attempt;
        let current = match &attempt.replica.snapshot {
            Some(snapshot) => table.version_at(snapshot)?,
            None => TableVersionRef::Here(table),
        };
        let id = current.id();
        // The rows may have left this node after this operation looked them up.
        let current = LocalRef::new(current).map_err(|_| attempt.mark_conflict(id, None))?;
        current.check_exists()?;
        AttemptView { attempt, store: current.store() }.enter(&current)?;
        Ok((state, current))
    }

    /// Runs a read over the transaction's state.
    #[inline]
    fn reading<T>(
        &self,
        table: &Table,
        read: impl FnOnce(&mut AttemptView<'_>, &LocalTable) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let (mut state, current) = self.enter(table)?;
        read(&mut AttemptView { attempt: &mut state.attempt, store: current.store() }, &current)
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
