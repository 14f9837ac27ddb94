//! Restores a local table that has a unique index.
//!
//! The rows are loaded into a hidden table, which replaces the old one in a single log entry, so recovery finds one or the
//! other. Reads continue. Handles and subscriptions switch to the new table, and the old rows are kept for snapshots that
//! reference them.

use std::sync::Arc;

use mnemon_store::Scan;

use super::bulk_load::BulkLoad;
use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::schema::Schema;
use crate::table::Table;

impl Admin {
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
                copy_rows(&old, &mut bulk_load).await?;
            }
            Ok(Some(bulk_load))
        })
    }
}

/// Copies all rows of a table that is locked against writes.
async fn copy_rows(old: &Arc<Table>, bulk_load: &mut BulkLoad<'_>) -> Result<(), TableError> {
    let mut scan = Scan::all();
    loop {
        let source = old.clone();
        // Reading may wait for the disk.
        let read = mnemon_platform::spawn_blocking(move || {
            let source = source.first_version().local()?;
            let page = scan.next_page(source.store(), source.copy(), None);
            page.map(|page| (scan, page)).map_err(|error| TableError::reading(source.name(), error))
        });
        let page;
        (scan, page) = read.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))??;
        let Some(page) = page else { return Ok(()) };
        bulk_load.put(&page.rows).await?;
    }
}
