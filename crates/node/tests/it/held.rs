//! A catalog on a fault-injecting disk, with fault-injecting trees for its disk-only tables.

use std::sync::{Arc, Weak};
use std::time::Duration;

use mnemon_disc::log::Workers;
use mnemon_disc::testing::{FaultyDisc, MemoryTrees};
use mnemon_disc::time::SystemMonotonicClock;
use mnemon_disc::{DataDirectory, Log, LogConfig};
use mnemon_store::{ManualClock, SchemaJob, StorageChange, StoreConfig, StoreError};
use mnemon_table::{Catalog, StorageController, TableError};
use parking_lot::Mutex;

pub(crate) const SYNC_WITHIN: Duration = Duration::from_secs(20);
/// Small, so that flushes happen in the middle of every operation.
const PENDING_BYTES: usize = 4 << 10;

pub(crate) struct FaultyCatalog {
    pub(crate) catalog: Arc<Catalog>,
    directory: Mutex<DataDirectory>,
    pub(crate) log: Log,
    /// Keeps the log open.
    _workers: Workers,
}

impl StorageController for FaultyCatalog {
    fn change_storage(&self, change: StorageChange, job: &SchemaJob) -> Result<(), StoreError> {
        self.catalog.local_store().change_storage(&mut self.directory.lock(), change, job).map(drop)
    }
}

impl FaultyCatalog {
    pub(crate) fn start(disc: &FaultyDisc) -> Arc<Self> {
        Self::start_with_trees(disc, &MemoryTrees::default())
    }

    pub(crate) fn start_with_trees(disc: &FaultyDisc, trees: &MemoryTrees) -> Arc<Self> {
        let directory = DataDirectory::on(Arc::new(disc.clone()), || [7; 16]).expect("it opens");
        let config = LogConfig { segment_bytes: 64 << 10, retry_ms: 1, ..LogConfig::default() };
        let mut opened = None;
        let catalog = Catalog::recovered(StoreConfig::new(Box::new(ManualClock::at(1_000))), None, |store| {
            store.set_row_trees(Arc::new(trees.clone()), PENDING_BYTES);
            let (tables, log) = store.recover(&directory, config, Box::new(SystemMonotonicClock::new()))?;
            opened = Some(log);
            Ok::<_, TableError>(tables)
        });
        let catalog = Arc::new(catalog.expect("it comes back"));
        let (log, workers, _) = opened.expect("the log was opened").start().expect("it starts");
        catalog.local_store().set_log(log.clone());
        let held = Arc::new(Self { catalog, directory: Mutex::new(directory), log, _workers: workers });
        held.catalog.admin().set_storage_controller(Arc::downgrade(&held) as Weak<dyn StorageController>);
        held
    }

    /// Writes a checkpoint, as the node does periodically.
    pub(crate) fn checkpoint(&self) -> Result<(), StoreError> {
        self.catalog.local_store().checkpoint(&mut self.directory.lock()).map(drop)
    }
}
