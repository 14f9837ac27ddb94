//! Online changes to a table's storage, like Mnesia's `change_table_copy_type`.
//!
//! The catalog has no access to the data directory. It calls the node, which implements
//! [`StorageController`].

use std::sync::{Arc, Weak};

use mnemon_store::{Durability, SchemaJob, StorageChange, StoreError};

use crate::admin::migration::migrate_locally;
use crate::admin::{Admin, LayoutChange};
use crate::boxed::Boxed;
use crate::directory::definition;
use crate::error::TableError;
use crate::protection;
use crate::schema::{Schema, Storage, durability_text};
use crate::table::Table;

/// The owner of the data directory. Its methods block on disk I/O.
pub trait StorageController: Send + Sync {
    /// Same as [`mnemon_store::Store::change_storage`].
    ///
    /// # Errors
    /// The errors of that method.
    fn change_storage(&self, change: StorageChange, job: &SchemaJob) -> Result<(), StoreError>;
}

impl Admin {
    /// Registers the owner of the data directory. Only the first call has an effect.
    pub fn set_storage_controller(&self, controller: Weak<dyn StorageController>) {
        // A node has one data directory, whose owner registers only once.
        let _ = self.controller.set(controller);
    }

    /// Changes a table's storage and durability, and returns when the change is complete. Between RAM and
    /// RAM-and-disk, reads and writes continue. After a crash the table has either its old or its new
    /// storage; a RAM table restarts empty. [`Admin::changes`] reports the progress. Moving to disk writes
    /// O(rows) data. The change continues if the future is dropped. Must be called inside a tokio runtime.
    ///
    /// Changing to or from disk-only storage copies the rows. Writes continue, and wait only for the final
    /// switch. Handles and subscriptions stay valid. The old rows stay in memory until no snapshot references
    /// them. Writes O(rows) data to the log.
    ///
    /// For a replicated table or database, this is a [`change_layout`](Self::change_layout).
    ///
    /// # Errors
    /// `Unsupported` without a data directory and for the storage of a local database; `BadSchema` if the new
    /// storage does not support the table's size limits; `NoTable`, `Protected`, `Loading`, `DiscFull`, `Store`,
    /// `Cancelled`: nothing was changed.
    pub fn change_table_storage<'f>(
        &'f self,
        name: &'f str,
        storage: Storage,
        durability: Durability,
    ) -> Boxed<'f, ()> {
        Box::pin(async move {
            self.directory.catch_up_if_unknown(name).await?;
            if self.directory().is_replicated(name) {
                return self
                    .change_layout(name, LayoutChange { storage: Some(storage), ..LayoutChange::default() })
                    .await;
            }
            // Only the durability of a local database can change.
            let keeps_storage =
                |table: &Arc<Table>| table.is_database() && table.schema().storage() == storage;
            let table = match self.directory().replica(name).ok().filter(keeps_storage) {
                Some(database) => database,
                None => self.directory().user_table(name)?,
            };
            let changed = self.detach(|admin| async move {
                let what = match storage {
                    Storage::Ram => "storage ram".to_owned(),
                    other => format!("storage {other}, durability {}", durability_text(durability)),
                };
                let listed = admin.register_change(&table.name(), what);
                let changing = admin.changing.lock().await;
                let old = Schema::clone(&table.schema());
                let schema = old.alter().storage(storage).durability(durability).build();
                let schema = match schema.and_then(|new| protection::check_settings(&old, &new).map(|()| new))
                {
                    Ok(schema) => schema,
                    Err(refused) => return listed.end(Err(refused)),
                };
                if copies_rows(old.storage(), storage) {
                    return listed
                        .end(migrate_locally(&admin, changing, schema, None, &listed).await.map(drop));
                }
                listed.begin()?;
                listed.end(admin.change_storage(&table, storage, durability, listed.job()).await)
            });
            changed.await
        })
    }

    async fn change_storage(
        &self,
        table: &Table,
        storage: Storage,
        durability: Durability,
        job: &Arc<SchemaJob>,
    ) -> Result<(), TableError> {
        table.check_exists()?;
        let old = table.schema().clone();
        if old.storage() == storage && (storage == Storage::Ram || old.durability() == durability) {
            return Ok(());
        }
        let controller = self.storage_controller(table)?;
        let schema = old.alter().storage(storage).durability(durability);
        let schema = schema.version(table.next_schema_version()).build()?;
        let disc = storage.is_on_disc().then_some(durability);
        let change = StorageChange { table: table.id(), disc, definition: definition(&schema)? };
        let job = job.clone();
        blocking(self, move || controller.change_storage(change, &job)).await?;
        Ok(self.enforce(table, schema).await?)
    }

    /// Returns the owner of the data directory.
    ///
    /// # Errors
    /// `Unsupported` on a node without a data directory.
    fn storage_controller(&self, table: &Table) -> Result<Arc<dyn StorageController>, TableError> {
        let cause = "this node has no data directory; restart it with one";
        let controller = self.controller.get().and_then(Weak::upgrade);
        controller.ok_or_else(|| TableError::Unsupported { table: table.name(), cause })
    }
}

/// Disk-only rows have another layout, and may not fit in memory.
fn copies_rows(from: Storage, to: Storage) -> bool {
    from != to && (from == Storage::DiscOnly || to == Storage::DiscOnly)
}

async fn blocking(
    admin: &Admin,
    work: impl FnOnce() -> Result<(), StoreError> + Send + 'static,
) -> Result<(), TableError> {
    match mnemon_platform::spawn_blocking(work).await {
        // A checkpoint fails while any table is loading, so this may be a different table.
        Ok(Err(StoreError::Loading(id))) if let Some(table) = admin.directory().table_with_id(id) => {
            Err(table.unavailable_error())
        }
        Ok(done) => Ok(done?),
        Err(stopped) => Err(TableError::Aborted(format!("the storage change was interrupted: {stopped}"))),
    }
}
