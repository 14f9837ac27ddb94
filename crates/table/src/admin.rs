//! Changes tables: creates, alters, migrates, repairs, restores and drops them.
//!
//! Reads and writes of rows do not use this module. In this crate, only the catalog, which owns an [`Admin`], and the
//! dispatcher of requests from other nodes (`router/remote/serve.rs`) call it.

mod allocator;
mod alter;
mod backup;
mod default_copies;
mod jobs;
mod lifecycle;
mod migration;
mod repair;
mod system_tables;

pub use allocator::{GroupAllocator, GroupPlace};
pub use alter::definitions::Definitions;
pub use alter::record_change::RecordChange;
pub use alter::settings::{Bound, Mark};
pub use alter::storage::StorageController;
pub use backup::cut::{Cut, CutRows, CutTable, RowPart};
pub use backup::snapshot::{CatalogSnapshot, Pages, TableSnapshot};
pub use default_copies::{DefaultCopies, LocalKeys};
pub use jobs::changes::TableChange;
pub use migration::copy_change::CopyChange;
pub use migration::{LayoutChange, Restore, RestoreInto};
pub use repair::missing_tables::MissingTable;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::Guard;
use mnemon_derive::ThreadSafe;
use mnemon_store::TableId;

use crate::directory::{Directory, Groups, LocalGroup, SharedDirectory};
use crate::error::TableError;
use crate::router::Router;
use jobs::changes::Changes;

/// Changes the tables of one [`Catalog`](crate::Catalog).
#[derive(ThreadSafe)]
pub struct Admin {
    directory: Arc<SharedDirectory>,
    local: Arc<LocalGroup>,
    router: Arc<Router>,
    /// Serializes schema changes. An async mutex, so that waiting does not block a worker thread.
    changing: tokio::sync::Mutex<()>,
    in_progress: Changes,
    /// For each local database that was restored, the hidden table whose rows it has taken.
    spares: parking_lot::Mutex<BTreeMap<TableId, TableId>>,
    allocator: OnceLock<Weak<dyn GroupAllocator>>,
    controller: OnceLock<Weak<dyn StorageController>>,
    own: Weak<Admin>,
}

impl Admin {
    pub(crate) fn new(directory: Arc<SharedDirectory>) -> Arc<Self> {
        let local = directory.load().local.clone();
        Arc::new_cyclic(|own| Self {
            directory,
            router: local.router.clone(),
            local,
            changing: tokio::sync::Mutex::new(()),
            in_progress: Changes::default(),
            spares: parking_lot::Mutex::default(),
            allocator: OnceLock::new(),
            controller: OnceLock::new(),
            own: own.clone(),
        })
    }

    pub(crate) fn connect(&self, allocator: Weak<dyn GroupAllocator>) {
        let _ = self.allocator.set(allocator);
    }

    fn directory(&self) -> Guard<Arc<Directory>> {
        self.directory.load()
    }

    fn groups(&self) -> Groups {
        self.directory().groups.clone()
    }

    /// A reference for a task that continues if its caller is dropped.
    fn shared(&self) -> Arc<Self> {
        self.own.upgrade().expect("an admin exists only in an `Arc`")
    }

    /// Runs a change in its own task, which continues if the caller is dropped.
    ///
    /// # Errors
    /// Those of the change; `OutcomeUnknown` if the disk has stalled.
    async fn detach<T, F>(&self, change: impl FnOnce(Arc<Self>) -> F) -> Result<T, TableError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, TableError>> + Send + 'static,
    {
        let task = tokio::spawn(change(self.shared()));
        let joined =
            async { task.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string()))) };
        self.local.unless_disc_stalls(joined).await
    }

    fn connected_allocator(&self) -> Option<Arc<dyn GroupAllocator>> {
        self.allocator.get()?.upgrade()
    }

    /// The allocator, for a change of `table` that needs a cluster.
    fn allocator(&self, table: &str) -> Result<Arc<dyn GroupAllocator>, TableError> {
        self.connected_allocator().ok_or_else(|| TableError::needs_cluster(table))
    }
}

impl std::fmt::Debug for Admin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Admin").finish_non_exhaustive()
    }
}
