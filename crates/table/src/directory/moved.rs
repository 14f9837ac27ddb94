//! Keeps the old rows of moved tables until no snapshot references them.

use std::sync::Arc;

use mnemon_store::{RetiredRows, TableId};
use parking_lot::Mutex;

use super::Directory;
use crate::table::Table;

#[derive(Default)]
pub(crate) struct MovedTables(Mutex<Vec<Moved>>);

/// A table whose rows have moved.
struct Moved {
    /// Snapshots before this clock may read the old rows. `None` until the move completes.
    clock: Option<u64>,
    /// The table's previous ID.
    id: TableId,
    table: Arc<Table>,
}

impl MovedTables {
    /// Records a pending move, so that requests for the old table ID get a specific error.
    pub(crate) fn expect_move(&self, old: &Arc<Table>) {
        self.0.lock().push(Moved { clock: None, id: old.id(), table: old.clone() });
    }

    /// Frees the rows of a table that has left this node, once no snapshot references them. Its handles would
    /// otherwise keep them in memory.
    pub(crate) fn retire_later(&self, old: &Arc<Table>) {
        self.0.lock().push(Moved {
            clock: Some(old.store().clock() + 1),
            id: old.id(),
            table: old.newest_handle(),
        });
    }

    /// Removes the entry that `expect_move` added, after the move has failed.
    pub(crate) fn forget_move(&self, old: &Arc<Table>) {
        self.0.lock().retain(|moved| !Arc::ptr_eq(&moved.table, old));
    }

    /// Takes the old rows of moved tables once no snapshot references them.
    pub(crate) fn retire(&self, directory: &Directory) -> RetiredRows {
        let retired: Vec<Arc<Table>> = {
            let mut moved = self.0.lock();
            let is_unseen = |moved: &mut Moved| {
                let old = moved.table.first_version();
                // A replica that lags still applies commits to the old rows, until its group drops them.
                let is_replicated = directory.groups.of_store(old.store()).is_some() && old.is_in_store();
                !is_replicated && moved.clock.is_some_and(|clock| old.store().has_no_snapshot_before(clock))
            };
            moved.extract_if(.., is_unseen).map(|moved| moved.table).collect()
        };
        let mut rows = RetiredRows::default();
        for table in &retired {
            if table.first_version().is_numbered() && !table.first_version().id().is_shared() {
                directory.local.clear_own(table.first_version())
            } else if let Some(old) = table.first_version().here() {
                old.copy().retire(&mut rows)
            }
        }
        rows
    }

    /// Returns the name of a recently moved table, given its previous ID.
    pub(crate) fn name_of(&self, id: TableId) -> Option<String> {
        self.0.lock().iter().find(|moved| moved.id == id).map(|moved| moved.table.name())
    }

    /// Records that snapshots from `clock` on read only the successor of a table.
    pub(super) fn complete_move(&self, old: &Arc<Table>, clock: u64) {
        for moved in self.0.lock().iter_mut().filter(|moved| Arc::ptr_eq(&moved.table, old)) {
            moved.clock = Some(clock);
        }
    }
}
