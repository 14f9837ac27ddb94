//! Status of tables that are still loading from disk or are damaged, and waiting for them.
//!
//! Invariants: a loading table returns only `Loading`, a damaged table returns only `Damaged`, a loaded table
//! serves requests while others load, and every wait has a deadline. The store does the actual reading.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use mnemon_store::{LoadProgress, Loading, TableId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::Catalog;
use crate::error::TableError;
use crate::router::{Outcome, Rejected};
use crate::table::Table;
use crate::table_version::TableVersion;

/// The limit on a timeout, which keeps the deadline representable.
const LONGEST_WAIT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);
/// The time that other nodes get to answer, even if the timeout is shorter.
const SHORTEST_REMOTE_WAIT: Duration = Duration::from_secs(1);
/// The pause between checks of a remote table.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The progress of loading, and the failure that stopped it, if any.
pub(crate) struct Loads {
    /// A change counter, so that a waiter cannot miss an update between checking and waiting.
    changes: watch::Sender<u64>,
    failure: OnceLock<String>,
}

impl Default for Loads {
    fn default() -> Self {
        Self { changes: watch::channel(0).0, failure: OnceLock::new() }
    }
}

/// A table that is being loaded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableLoading {
    /// The name of the table.
    pub table: String,
    /// How much of the table has been loaded.
    pub progress: LoadProgress,
}

/// A table that is damaged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableDamage {
    /// The name of the table.
    pub table: String,
    /// A description of the damage, including the file.
    pub cause: String,
}

impl Catalog {
    /// Whether any table is still loading. Costs one memory load.
    #[must_use]
    pub fn is_loading(&self) -> bool {
        self.local.is_loading()
    }

    /// The tables that are being loaded. O(tables).
    #[must_use]
    pub fn loading(&self) -> Vec<TableLoading> {
        if !self.is_loading() {
            return Vec::new();
        }
        let loading = |table: Arc<Table>| {
            let progress = table.here()?.copy().load_progress()?;
            Some(TableLoading { table: table.name(), progress })
        };
        self.directory().tables().into_iter().filter_map(loading).collect()
    }

    /// Whether any table is unavailable because it is loading or damaged. Costs one memory load.
    #[must_use]
    pub fn has_closed_tables(&self) -> bool {
        self.store().closed_copies() > 0
    }

    /// The tables that are damaged: their records cannot be read from the disk. O(tables) when there are any.
    #[must_use]
    pub fn damaged(&self) -> Vec<TableDamage> {
        let (directory, mut found) = (self.directory(), Vec::new());
        if self.has_closed_tables() || directory.groups.iter().any(|group| group.store().closed_copies() > 0)
        {
            let damaged =
                |table: Arc<Table>| Some(TableDamage { cause: table.damage()?, table: table.name() });
            found.extend(directory.tables().into_iter().filter_map(damaged));
        }
        for (group, cause) in
            self.router.cluster().map(|cluster| cluster.damaged_groups()).unwrap_or_default()
        {
            let tables = directory.tables_of_group(group).into_iter();
            found.extend(tables.map(|table| TableDamage { table, cause: cause.clone() }));
        }
        found
    }

    /// The reason that loading stopped early, if it did.
    #[must_use]
    pub fn load_failure(&self) -> Option<&str> {
        self.loads.failure.get().map(String::as_str)
    }

    /// Records the number of tables to load. Call it before sharing the catalog.
    pub(crate) fn begin_loading(&self) {
        // Tables whose rows come from other nodes are not loaded from this disk.
        let left = self.store().copies().iter().filter(|copy| copy.needs_disc_load()).count();
        self.local.unloaded.store(left, Ordering::Relaxed);
    }

    /// Loads the tables in descending `load_order`. Calls `loaded` for each table that becomes usable or is
    /// found damaged; a damaged table does not stop the others. Blocking.
    ///
    /// # Errors
    /// The reason that loading stopped early, with the table's name. [`load_failure`](Self::load_failure)
    /// returns it afterwards.
    pub fn load(&self, mut loading: Loading, loaded: impl Fn(&Table) + Sync) -> Result<(), String> {
        let tables: HashMap<TableId, Arc<Table>> =
            self.directory().tables().into_iter().map(|table| (table.id(), table)).collect();
        loading.retain_indexes(|id, index| {
            tables.get(&id).is_none_or(|of| !of.schema().is_stray_constraint(index))
        });
        let order = |id: TableId| tables.get(&id).map_or(0, |table| table.schema().load_order().into());
        let reported = parking_lot::Mutex::new(BTreeSet::new());
        let note = |id: TableId| {
            // The damage of a table is also reported for those with which it was swapped.
            if reported.lock().insert(id) {
                self.mark_table_loaded();
            }
            if let Some(table) = tables.get(&id) {
                loaded(table);
            }
        };
        loading.run(self.store(), order, note).map_err(|failure| {
            let table = failure.table.and_then(|id| tables.get(&id));
            self.end_loading(match table {
                Some(table) => format!("table {:?}: {}", table.name(), failure.cause),
                None => failure.to_string(),
            })
        })
    }

    /// Called once for each table that `begin_loading` counted.
    fn mark_table_loaded(&self) {
        let unloaded = self.local.unloaded.fetch_sub(1, Ordering::SeqCst);
        debug_assert!(unloaded > 0, "each table finishes loading once");
        self.loads.changes.send_modify(|changes| *changes += 1);
    }

    /// Records that loading stopped early and wakes the waiters. Returns the recorded cause, which is that of
    /// the first failure.
    pub fn end_loading(&self, cause: String) -> String {
        let text = self.loads.failure.get_or_init(|| cause).clone();
        self.loads.changes.send_modify(|changes| *changes += 1);
        text
    }

    /// Waits until these tables can be used, Mnesia's `wait_for_tables`. A remote or partitioned table counts
    /// as loading until all its partitions answer.
    ///
    /// # Errors
    /// `Loading` for the first table that is still loading after `timeout`; `Damaged` or `NotLoaded` if a
    /// table cannot be loaded; `NoTable`. An unknown name is checked with the cluster regardless of `timeout`,
    /// which may fail with `NoQuorum`.
    pub async fn wait_for_tables(
        &self,
        names: &[impl AsRef<str>],
        timeout: Duration,
    ) -> Result<(), TableError> {
        let until = Instant::now() + timeout.min(LONGEST_WAIT);
        if names.iter().any(|name| self.directory().is_unknown(name.as_ref())) {
            self.router.catch_up_on_tables().await?;
        }
        while Instant::now() < until
            && names.iter().any(|name| self.directory().check_arrived(name.as_ref()).is_err())
        {
            sleep(CHECK_INTERVAL).await;
        }
        let tables: Vec<Arc<Table>> = names
            .iter()
            .map(|name| self.directory().check_arrived(name.as_ref()).and_then(|()| self.get(name.as_ref())))
            .collect::<Result<_, _>>()?;
        let (remote, tables): (Vec<_>, Vec<_>) = tables.into_iter().partition(|table| table.is_remote());
        for table in remote {
            table.wait_until_served(until).await?;
        }
        let waited = timeout_at(until, self.loaded(&tables)).await;
        waited.unwrap_or_else(|_late| {
            tables
                .iter()
                .find(|table| table.is_loading())
                .map_or(Ok(()), |table| Err(table.unavailable_error()))
        })
    }

    async fn loaded(&self, tables: &[Arc<Table>]) -> Result<(), TableError> {
        let mut changes = self.loads.changes.subscribe();
        for table in tables {
            while table.is_loading() {
                if let Some(cause) = self.load_failure() {
                    return Err(TableError::NotLoaded { table: table.name(), cause: cause.to_owned() });
                }
                // The sender lives as long as this catalog.
                if changes.changed().await.is_err() {
                    break;
                }
            }
            table.check_open()?;
        }
        Ok(())
    }
}

impl TableVersion {
    /// Waits until every partition of a remote table answers a read.
    async fn wait_until_served(&self, until: Instant) -> Result<(), TableError> {
        let until = until.max(Instant::now() + SHORTEST_REMOTE_WAIT);
        loop {
            match timeout_at(until, self.count_rows()).await {
                Ok(Err(cause)) if !may_be_served_later(&cause) => return Err(cause),
                Ok(Err(_)) if Instant::now() < until => sleep(CHECK_INTERVAL).await,
                Ok(Ok(_)) => return Ok(()),
                _ => return Err(TableError::Loading { table: self.name(), percent: 0 }),
            }
        }
    }
}

/// Whether a table may still become available after a routed read has failed with `cause`.
fn may_be_served_later(cause: &TableError) -> bool {
    matches!(
        Outcome::of(cause),
        Outcome::Unknown | Outcome::Rejected(Rejected::Locked | Rejected::Loading | Rejected::NoQuorum)
    )
}

#[cfg(test)]
mod tests {
    use mnemon_store::StoreError;

    use super::{TableError, may_be_served_later};

    #[test]
    fn a_wait_for_a_remote_table_continues_after_a_lost_reply_but_not_after_damage() {
        let table = || "t".to_owned();
        assert!(may_be_served_later(
            &StoreError::OutcomeUnknown("the connection was lost".to_owned()).into()
        ));
        assert!(may_be_served_later(&StoreError::NoQuorum("n2 is down".to_owned()).into()));
        assert!(may_be_served_later(&TableError::Loading { table: table(), percent: 0 }));
        assert!(may_be_served_later(&TableError::Transforming(table())));
        assert!(!may_be_served_later(&TableError::NoTable(table())));
        assert!(!may_be_served_later(&TableError::Damaged {
            table: table(),
            cause: "bad checksum".to_owned()
        }));
    }
}
