//! Tracks the tables whose records the embedding program's Rust types cannot read, for alarms and metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::Catalog;

/// The faults of one node's typed handles.
#[derive(Debug, Default)]
pub struct TypeFaults {
    /// For each table, the number of migrations that the program's typed handles expect, while any of them lives.
    handles: Mutex<BTreeMap<String, (usize, Weak<()>)>>,
    skipped_records: AtomicU64,
}

impl TypeFaults {
    /// Records that the program has opened a table with this number of migrations. That counts until all such handles have
    /// dropped the result, or the table is opened with another number.
    #[must_use]
    pub fn opened(&self, table: &str, migrations: usize) -> Arc<()> {
        let known =
            self.handles.lock().get(table).filter(|of| of.0 == migrations).and_then(|of| of.1.upgrade());
        let alive = known.unwrap_or_default();
        self.used(table, migrations, &alive);
        alive
    }

    /// Records that the program still uses a handle.
    pub fn used(&self, table: &str, migrations: usize, alive: &Arc<()>) {
        self.handles.lock().insert(table.to_owned(), (migrations, Arc::downgrade(alive)));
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

impl Catalog {
    /// The tables that the program can no longer use, because they were migrated or restored after it opened them.
    #[must_use]
    pub fn locked_out_tables(&self) -> Vec<String> {
        let handles = {
            let mut handles = self.type_faults().handles.lock();
            handles.retain(|_, (_, alive)| alive.strong_count() > 0);
            handles.clone()
        };
        let differs = |name: &str, migrations| {
            self.get(name).is_ok_and(|of| of.schema().migrations().len() != migrations)
        };
        handles
            .into_iter()
            .filter(|(name, (migrations, _))| differs(name, *migrations))
            .map(|of| of.0)
            .collect()
    }

    /// Why the program is not ready, if it is locked out of a table.
    #[must_use]
    pub fn lockout(&self) -> Option<String> {
        let table = self.locked_out_tables().pop()?;
        Some(format!(
            "the program cannot use table {table:?}, which was migrated or restored after it was opened"
        ))
    }
}
