//! Moves a table's rows to or from disk-only storage, transforms a disk-only table, rebuilds the keys of a local
//! table, or restores one with a unique index.
//!
//! Disk-only rows have a different layout and may not fit in memory. They are therefore copied in batches
//! into a hidden table, which replaces the old one in a single log entry, so recovery finds one or the other.
//! Writes are rejected during the copy, and reads continue. Handles and subscriptions switch to the new
//! table, and the old rows are kept for snapshots that reference them.

use std::sync::Arc;

use mnemon_store::{RetiredRows, Row, Scan, SchemaJob, TableId};
use tokio::sync::MutexGuard;

use super::changes::ChangeGuard;
use super::{BulkLoad, Catalog};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::rekeying::Rekeying;
use crate::schema::{Schema, Storage};
use crate::table::Table;

/// A table whose rows have moved.
pub(super) struct Moved {
    /// The clock of the last commit before the move, or `None` until the move completes.
    clock: Option<u64>,
    /// The table's previous ID.
    id: TableId,
    table: Arc<Table>,
}

/// Transforms a row during a move.
pub(crate) type RowMapping = Box<dyn Fn(&Row) -> Result<Row, TableError> + Send>;

/// Whether this storage change requires copying the rows.
pub(super) fn copies_rows(from: Storage, to: Storage) -> bool {
    from != to && (from == Storage::DiscOnly || to == Storage::DiscOnly)
}

impl Catalog {
    /// Copies a table's rows into a new table with `schema`, which replaces it. Returns the number of
    /// records.
    pub(crate) async fn move_table(
        &self,
        changing: MutexGuard<'_, ()>,
        schema: Schema,
        mapping: Option<RowMapping>,
        listed: &ChangeGuard<'_>,
    ) -> Result<u64, TableError> {
        let old = self.user_table(schema.name())?.newest_handle();
        let is_reshaped = mapping.is_some();
        let mut bulk_load = self.begin_move(changing, schema).await?;
        listed.begin()?;
        // Wait for running commits and block further writes.
        self.set_version(&old, old.next_schema_version(), true).await?;
        if is_reshaped {
            bulk_load.table().begin_layout_change(&bulk_load.table().schema());
        }
        let job = listed.job();
        let rows = copy_rows(&old, &mut bulk_load, mapping, job).await?;
        bulk_load.complete(job).await.map(|()| rows)
    }

    /// Starts to restore a local table that has a unique index, and returns `None` for any other table. The rows go to
    /// a hidden successor, so that a duplicate leaves the table unchanged. Writes are rejected until the load ends.
    ///
    /// # Errors
    /// `Loading`, `DiscFull`; `Transforming` if the table's schema is no longer `schema`.
    pub fn bulk_load_successor<'f>(
        &'f self,
        schema: &'f Schema,
        keeps_rows: bool,
    ) -> Boxed<'f, Option<BulkLoad<'f>>> {
        Box::pin(async move {
            if self.is_replicated(schema.name()) || !schema.has_unique_index() {
                return Ok(None);
            }
            let changing = self.changing.lock().await;
            let old = self.table_as_whole(schema.name())?.newest_handle();
            old.check_schema_is(schema)?;
            let mut bulk_load = self.begin_move(changing, schema.clone()).await?;
            self.set_version(&old, old.next_schema_version(), true).await?;
            if keeps_rows {
                copy_rows(&old, &mut bulk_load, None, &SchemaJob::default()).await?;
            }
            Ok(Some(bulk_load))
        })
    }

    /// Records a pending move, so that requests for the old table ID get a specific error.
    pub(super) fn expect_move(&self, old: &Arc<Table>) {
        self.moved.lock().push(Moved { clock: None, id: old.id(), table: old.clone() });
    }

    /// Frees the rows of a table that has left this node, once no snapshot references them. Its handles would
    /// otherwise keep them in memory.
    pub(super) fn retire_later(&self, old: &Arc<Table>) {
        self.moved.lock().push(Moved {
            clock: Some(old.store().clock() + 1),
            id: old.id(),
            table: old.newest_handle(),
        });
    }

    /// Removes the entry that `expect_move` added, after the move has failed.
    pub(super) fn forget_move(&self, old: &Arc<Table>) {
        self.moved.lock().retain(|moved| !Arc::ptr_eq(&moved.table, old));
    }

    /// Redirects a table's handles and subscriptions to its successor. Neither table may be written during
    /// the call.
    pub(super) fn lead_on(&self, name: &str, old: &Arc<Table>, new: &Arc<Table>) {
        // Use the clock of the new store, which may differ from the old one.
        let clock = new.store().clock();
        // The new table has no history of deletions, so treat any absent key as possibly deleted up to now.
        new.copy().record_removals(clock);
        new.take_over_from(old, clock);
        old.hand_over_subscribers(new);
        // A move to another store does not advance the old one's clock, so its newest snapshots need the old rows too.
        let old_store = old.first_version().store();
        let unseen_from = old_store.clock() + u64::from(!std::ptr::eq(old_store, new.store()));
        for moved in self.moved.lock().iter_mut().filter(|moved| Arc::ptr_eq(&moved.table, old)) {
            moved.clock = Some(unseen_from);
        }
        if !old.first_version().id().is_shared() {
            self.store().release_pending_bytes(old.copy());
        }
        old.redirect_to(new.clone());
        if !old.first_version().is_numbered() {
            self.show(|tables| tables.insert(name.to_owned(), new.clone()));
        }
    }

    /// Takes the old rows of moved tables once no snapshot references them.
    pub(super) fn retire_moved(&self) -> RetiredRows {
        let retired: Vec<Arc<Table>> = {
            let mut moved = self.moved.lock();
            let is_unseen = |moved: &mut Moved| {
                let old = moved.table.first_version();
                // A replica that lags still applies commits to the old rows, until its group drops them.
                let is_replicated = self.group_of_store(old.store()).is_some() && old.is_in_store();
                !is_replicated && moved.clock.is_some_and(|clock| old.store().has_no_snapshot_before(clock))
            };
            moved.extract_if(.., is_unseen).map(|moved| moved.table).collect()
        };
        let mut rows = RetiredRows::default();
        for table in &retired {
            if table.first_version().is_numbered() && !table.first_version().id().is_shared() {
                self.clear_own(table.first_version())
            } else {
                table.first_version().shared_copy().retire(&mut rows)
            }
        }
        rows
    }

    /// Returns the name of a recently moved table, given its previous ID.
    pub(super) fn name_of_moved(&self, id: TableId) -> Option<String> {
        self.moved.lock().iter().find(|moved| moved.id == id).map(|moved| moved.table.name())
    }
}

/// Copies all rows of a table that is locked against writes.
async fn copy_rows(
    old: &Arc<Table>,
    bulk_load: &mut BulkLoad<'_>,
    mut mapping: Option<RowMapping>,
    job: &SchemaJob,
) -> Result<u64, TableError> {
    let phase = if mapping.is_some() { "transforming" } else { "copying records" };
    job.enter(phase, old.first_version().size() as u64);
    let (mut scan, mut count) = (Scan::all(), 0);
    let mut rekeying = Rekeying::between(&old.schema(), &bulk_load.table().schema());
    loop {
        let (source, mut own) = (old.clone(), scan);
        // Use a blocking thread, since reading may wait for the disk and the mapping may be slow.
        let page = mnemon_platform::spawn_blocking(move || {
            let source = source.first_version();
            let page = own.next_page(source.store(), source.copy(), None);
            let page = page.map_err(|error| TableError::reading(source.name(), error));
            let rows = page.map(|page| page.map(|page| map_all(page.rows, mapping.as_ref())));
            (own, mapping, rows)
        });
        let page = page.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))?;
        let rows: Result<_, TableError>;
        (scan, mapping, rows) = page;
        let Some(rows) = rows? else { return Ok(count) };
        let (mut rows, records) = rows?;
        if let Some(rekeying) = &mut rekeying {
            rows = rows.iter().map(|row| rekeying.convert(row)).collect::<Result<_, _>>()?;
        }
        bulk_load.put(&rows).await?;
        count += records;
        job.advance(rows.len() as u64);
        job.check()?;
    }
}

/// Returns the mapped rows and the number of records before mapping, since a transformation may merge
/// records.
fn map_all(rows: Vec<Row>, mapping: Option<&RowMapping>) -> Result<(Vec<Row>, u64), TableError> {
    let count = rows.iter().map(records).sum();
    let rows = match mapping {
        Some(mapping) => rows.iter().map(mapping).collect::<Result<_, _>>()?,
        None => rows,
    };
    Ok((rows, count))
}

/// The number of records in a row.
pub(super) fn records(row: &Row) -> u64 {
    row.as_collection().map_or(1, |collection| collection.len() as u64)
}
