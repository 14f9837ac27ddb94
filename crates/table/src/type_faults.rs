//! Tracks the tables whose records the embedding program's Rust types cannot read, for alarms and metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The faults of one node's typed handles.
#[derive(Debug, Default)]
pub struct TypeFaults {
    /// The handle that a migration has last locked out of each table.
    locked_out: Mutex<BTreeMap<String, Weak<()>>>,
    skipped_records: AtomicU64,
}

impl TypeFaults {
    /// Records that a migration has locked a handle out, until `handle` is dropped or the table is opened again.
    pub fn lock_out(&self, table: &str, handle: &Arc<()>) {
        let mut locked_out = self.locked_out.lock();
        locked_out.retain(|_, handle| handle.strong_count() > 0);
        locked_out.insert(table.to_owned(), Arc::downgrade(handle));
    }

    /// Records that the program has opened a table.
    pub fn opened(&self, table: &str) {
        self.locked_out.lock().remove(table);
    }

    /// The tables that the program can no longer use.
    pub fn locked_out_tables(&self) -> Vec<String> {
        let locked_out = self.locked_out.lock();
        locked_out
            .iter()
            .filter(|(_, handle)| handle.strong_count() > 0)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Counts records that a search has left out because they cannot be decoded.
    pub fn count_skipped(&self, records: u64) {
        self.skipped_records.fetch_add(records, Ordering::Relaxed);
    }

    /// The number of records that searches have left out.
    pub fn skipped_records(&self) -> u64 {
        self.skipped_records.load(Ordering::Relaxed)
    }
}
