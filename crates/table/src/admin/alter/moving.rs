//! Copies a local table that is locked against writes, to transform a disk-only table or to restore one with a unique
//! index.
//!
//! The rows are copied in batches into a hidden table, which replaces the old one in a single log entry, so recovery finds
//! one or the other. Reads continue. Handles and subscriptions switch to the new table, and the old rows are kept for
//! snapshots that reference them.

use std::sync::Arc;

use mnemon_store::{Row, Scan, SchemaJob};
use tokio::sync::MutexGuard;

use crate::admin::Admin;
use crate::admin::backup::bulk_load::BulkLoad;
use crate::admin::jobs::changes::ChangeGuard;
use crate::boxed::Boxed;
use crate::error::TableError;

use crate::schema::Schema;
use crate::table::Table;

/// Transforms some rows during a move, and returns them in the same order.
pub(crate) type RowMapping = Box<dyn Fn(&[Row]) -> Result<Vec<Row>, TableError> + Send>;

impl Admin {
    /// Transforms a table's rows into a new table with `schema`, which replaces it. Returns the number of
    /// records.
    pub(super) async fn transform_on_disc(
        &self,
        changing: MutexGuard<'_, ()>,
        schema: Schema,
        mapping: RowMapping,
        listed: &ChangeGuard<'_>,
    ) -> Result<u64, TableError> {
        let old = self.directory().user_table(schema.name())?.newest_handle();

        let mut bulk_load = self.begin_move(Some(changing), schema).await?;
        listed.begin()?;
        // Wait for running commits and block further writes.
        old.set_version(old.next_schema_version(), true).await?;
        bulk_load.table().begin_layout_change(&bulk_load.table().schema());
        let job = listed.job();
        let rows = copy_rows(&old, &mut bulk_load, Some(mapping), job).await?;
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
            if self.directory().is_replicated(schema.name()) || !schema.has_unique_index() {
                return Ok(None);
            }
            let changing = self.changing.lock().await;
            let old = self.directory.get(schema.name())?.newest_handle();
            old.check_schema_is(schema)?;
            let mut bulk_load = self.begin_move(Some(changing), schema.clone()).await?;
            old.set_version(old.next_schema_version(), true).await?;
            if keeps_rows {
                copy_rows(&old, &mut bulk_load, None, &SchemaJob::default()).await?;
            }
            Ok(Some(bulk_load))
        })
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
    job.enter(phase, old.first_version().local()?.size() as u64);
    let (mut scan, mut count) = (Scan::all(), 0);
    loop {
        let (source, mut own) = (old.clone(), scan);
        // Use a blocking thread, since reading may wait for the disk and the mapping may be slow.
        let page = mnemon_platform::spawn_blocking(move || {
            let page = source.first_version().local().and_then(|source| {
                let page = own.next_page(source.store(), source.copy(), None);
                page.map_err(|error| TableError::reading(source.name(), error))
            });
            let rows = page.map(|page| page.map(|page| map_all(page.rows, mapping.as_ref())));
            (own, mapping, rows)
        });
        let page = page.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))?;
        let rows: Result<_, TableError>;
        (scan, mapping, rows) = page;
        let Some(rows) = rows? else { return Ok(count) };
        let (rows, records) = rows?;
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
        Some(mapping) => mapping(&rows)?,
        None => rows,
    };
    Ok((rows, count))
}

/// The number of records in a row.
pub(in crate::admin) fn records(row: &Row) -> u64 {
    row.as_collection().map_or(1, |collection| collection.len() as u64)
}
