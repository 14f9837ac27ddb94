//! Schema changes that do not rewrite records: indexes, time to live, access mode and bounds.
//!
//! Each change resolves the table handle only once, so that all its steps work on the same rows even if the
//! table moves during the change. Tables without a single log are changed through `goal.rs`.

use std::sync::Arc;

use mnemon_store::{SchemaJob, StoreError};

use super::Catalog;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::remote::Alteration;
use crate::schema::{AccessMode, Schema, SchemaBuilder};
use crate::table_version::TableVersion;

impl Catalog {
    /// Adds an index while the table stays in use, and returns when the index is ready. [`Catalog::changes`]
    /// reports the progress, and the build can be cancelled. It continues if the future is dropped. O(n log
    /// n), on a blocking thread. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `NoTable`, `BadSchema` for an unknown attribute, `IndexExists`, `Cancelled`, `DiscFull`. No index is
    /// added in these cases. `OutcomeUnknown` if a partition is unavailable; it builds the index later.
    pub fn add_table_index<'f>(self: &'f Arc<Self>, name: &'f str, attribute: &'f str) -> Boxed<'f, ()> {
        Box::pin(async move {
            let here = Box::pin(self.add_index_in_background(name, attribute));
            self.alter_anywhere(name, Alteration::AddIndex(attribute.to_owned()), here).await
        })
    }

    pub(super) async fn add_index_in_background(
        self: &Arc<Self>,
        name: &str,
        attribute: &str,
    ) -> Result<(), TableError> {
        let (catalog, name, attribute) = (self.clone(), name.to_owned(), attribute.to_owned());
        let adding = tokio::spawn(async move {
            let listed = catalog.register_change(&name, format!("add index {attribute}"));
            if catalog.has_goal(&name) {
                listed.begin()?;
                let add = |schema: &Schema| with_index(schema, &attribute, schema.version() + 1);
                return listed.end(catalog.change_goal(&name, listed.job(), add).await);
            }
            let _changing = catalog.changing.lock().await;
            listed.begin()?;
            listed.end(catalog.add_index(&name, &attribute, listed.job()).await)
        });
        adding.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    async fn add_index(&self, name: &str, attribute: &str, job: &Arc<SchemaJob>) -> Result<(), TableError> {
        let table: &TableVersion = &*self.user_table(name)?;
        let schema = with_index(&table.schema(), attribute, table.next_schema_version())?;
        let Some(place) = schema.place_of(attribute) else {
            return Ok(());
        };
        match self.build_index(table, place, job).await {
            // The node crashed after building the index but before recording it in the schema.
            Err(TableError::Store(StoreError::Exists(_))) => {}
            other => other?,
        }
        let installed = match job.decide() {
            Ok(()) => self.install(table, schema).await,
            Err(cancelled) => Err(cancelled.into()),
        };
        let is_refused =
            installed.as_ref().is_err_and(|cause| !matches!(cause, TableError::OutcomeUnknown(_)));
        if is_refused && !table.schema().indexes().contains(&place) {
            // Best effort: the original error is the one to return.
            drop(self.drop_index(table, place).await);
        }
        installed
    }

    /// Drops an index.
    ///
    /// # Errors
    /// `NoTable`, `NoIndex`; `DiscFull`, `Store`: the index is still there.
    pub fn del_table_index<'f>(&'f self, name: &'f str, attribute: &'f str) -> Boxed<'f, ()> {
        Box::pin(async move {
            let here = Box::pin(self.remove_index(name, attribute));
            self.alter_anywhere(name, Alteration::DropIndex(attribute.to_owned()), here).await
        })
    }

    pub(super) async fn remove_index(&self, name: &str, attribute: &str) -> Result<(), TableError> {
        if self.has_goal(name) {
            let remove = |schema: &Schema| without_index(schema, attribute);
            return self.change_goal(name, &SchemaJob::default(), remove).await;
        }
        let _changing = self.changing.lock().await;
        let table: &TableVersion = &*self.user_table(name)?;
        let place = table.indexed_place(attribute)?;
        let schema =
            table.schema().alter().unindex(attribute).version(table.next_schema_version()).build()?;
        self.install(table, schema).await?;
        self.drop_index(table, place)
            .await
            .map_err(|cause| cause.after_partial("the index was removed from the schema"))
    }

    /// Changes the time to live for future writes. Existing records keep their expiry.
    ///
    /// # Errors
    /// `NoTable`; `BadSchema` for 0.
    pub fn change_table_ttl<'f>(&'f self, name: &'f str, ttl_ms: Option<u64>) -> Boxed<'f, ()> {
        Box::pin(async move {
            let here = Box::pin(self.change_setting(name, |schema| schema.ttl_ms(ttl_ms)));
            self.alter_anywhere(name, Alteration::TimeToLive { ttl_ms }, here).await
        })
    }

    /// Makes a table read-only, or writable again.
    ///
    /// # Errors
    /// `NoTable`; `DiscFull`, `Store`: the mode is unchanged.
    pub fn change_table_access_mode<'f>(&'f self, name: &'f str, access: AccessMode) -> Boxed<'f, ()> {
        Box::pin(async move {
            let here = Box::pin(self.change_setting(name, |schema| schema.access(access)));
            self.alter_anywhere(name, Alteration::Access(access), here).await
        })
    }

    /// Replaces both bounds of a table; `None` means no limit. Excess rows are evicted in the background. O(n) if
    /// the table had no bounds.
    ///
    /// # Errors
    /// `NoTable`; `BadSchema` for 0, and for a bound on a disk-only table.
    pub fn change_table_bounds<'f>(
        &'f self,
        name: &'f str,
        max_entries: Option<u64>,
        max_bytes: Option<u64>,
    ) -> Boxed<'f, ()> {
        Box::pin(async move {
            let here = Box::pin(
                self.change_setting(name, |schema| schema.max_entries(max_entries).max_bytes(max_bytes)),
            );
            self.alter_anywhere(name, Alteration::Bounds { max_entries, max_bytes }, here).await
        })
    }

    pub(super) async fn change_setting(
        &self,
        name: &str,
        change: impl FnOnce(SchemaBuilder) -> SchemaBuilder + Send,
    ) -> Result<(), TableError> {
        if self.has_goal(name) {
            let alter = |schema: &Schema| change(schema.alter()).build();
            return self.change_goal(name, &SchemaJob::default(), alter).await;
        }
        let _changing = self.changing.lock().await;
        let table: &TableVersion = &*self.user_table(name)?;
        let schema = change(table.schema().alter()).version(table.next_schema_version()).build()?;
        self.install(table, schema).await
    }
}

fn with_index(schema: &Schema, attribute: &str, version: u64) -> Result<Schema, TableError> {
    if schema.place_of(attribute).is_some_and(|place| schema.indexes().contains(&place)) {
        return Err(TableError::IndexExists {
            table: schema.name().to_owned(),
            attribute: attribute.to_owned(),
        });
    }
    schema.alter().index(attribute).version(version).build()
}

fn without_index(schema: &Schema, attribute: &str) -> Result<Schema, TableError> {
    if !schema.indexes().contains(&schema.checked_place_of(attribute)?) {
        return Err(TableError::NoIndex { table: schema.name().to_owned(), attribute: attribute.to_owned() });
    }
    schema.alter().unindex(attribute).build()
}
