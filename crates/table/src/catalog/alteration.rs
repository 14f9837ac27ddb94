//! Schema changes that do not rewrite records: indexes, time to live and access mode. On a node without a
//! replica, this module forwards all changes of schema, storage and placement.
//!
//! Each change resolves the table handle only once, so that all its steps work on the same rows even if the
//! table moves during the change.

use std::sync::Arc;

use mnemon_store::{SchemaJob, StoreError};

use super::{Catalog, check_whole};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::remote::{Alteration, Reply, Request};
use crate::schema::{AccessMode, Schema, SchemaBuilder};
use crate::table_version::TableVersion;
use crate::transform::Reshape;

impl Catalog {
    /// Adds an index while the table stays in use, and returns when the index is ready. [`Catalog::changes`]
    /// reports the progress, and the build can be cancelled. It continues if the future is dropped. O(n log
    /// n), on a blocking thread. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `NoTable`, `BadSchema` for an unknown attribute, `IndexExists`, `Cancelled`, `DiscFull`. No index is
    /// added in these cases.
    pub async fn add_table_index(self: &Arc<Self>, name: &str, attribute: &str) -> Result<(), TableError> {
        let here = Box::pin(self.add_index_in_background(name, attribute));
        self.alter_anywhere(name, Alteration::AddIndex(attribute.to_owned()), here).await
    }

    pub(crate) fn is_altered_elsewhere(&self, name: &str) -> bool {
        check_whole(name).is_ok() && matches!(self.absence(name), TableError::NoCopy { .. })
    }

    /// Changes a table by awaiting `here`. Forwards `alteration` instead if this node has no replica, or loses it
    /// before the change takes effect.
    pub(super) async fn alter_anywhere(
        &self,
        name: &str,
        alteration: Alteration,
        here: Boxed<'_, ()>,
    ) -> Result<(), TableError> {
        if !self.is_altered_elsewhere(name) {
            match here.await {
                Err(TableError::NoCopy { .. }) => {}
                done => return done,
            }
        }
        self.alter_elsewhere(name, alteration).await
    }

    /// Changes a table on a node that has a replica.
    pub(super) async fn alter_elsewhere(&self, name: &str, alteration: Alteration) -> Result<(), TableError> {
        self.forward_alteration(name, alteration).await?.flag().map(drop)
    }

    /// Like `alter_elsewhere`, but returns the replica's reply.
    pub(crate) async fn forward_alteration(
        &self,
        name: &str,
        alteration: Alteration,
    ) -> Result<Reply, TableError> {
        let table = self.table_anywhere(name)?;
        let reply = table.ask(Request::Alter(alteration)).await?;
        // This only updates the handle's schema. If it fails, the handle's next request does so.
        drop(table.ask(Request::Schema).await);
        Ok(reply)
    }

    /// Changes a table that has a replica on this node.
    pub(crate) async fn alter_here(
        self: &Arc<Self>,
        name: &str,
        alteration: &Alteration,
    ) -> Result<Reply, TableError> {
        match alteration {
            Alteration::AddIndex(attribute) => self.add_index_in_background(name, attribute).await?,
            Alteration::DropIndex(attribute) => self.remove_index(name, attribute).await?,
            Alteration::TimeToLive { ttl_ms } => {
                self.change_setting(name, |schema| schema.ttl_ms(*ttl_ms)).await?;
            }
            Alteration::Access(access) => self.change_setting(name, |schema| schema.access(*access)).await?,
            Alteration::Place(placement) => self.place_table(name, placement.clone()).await?,
            Alteration::Copies(change) => self.change_copies(name, change.clone()).await?,
            Alteration::Partition { count, copies, storage } => {
                self.partition_table(name, *count, *copies, *storage).await?;
            }
            Alteration::Storage { storage, durability } => {
                self.change_table_storage(name, *storage, *durability).await?;
            }
            Alteration::Reshape { source, schema, columns } => {
                let (source, schema) = (parse_schema(source)?, parse_schema(schema)?);
                return self
                    .reshape_table(source, schema, Reshape(columns.clone()))
                    .await
                    .map(Reply::of_count);
            }
        }
        Ok(Reply::Flag(true))
    }

    async fn add_index_in_background(
        self: &Arc<Self>,
        name: &str,
        attribute: &str,
    ) -> Result<(), TableError> {
        let (catalog, name, attribute) = (self.clone(), name.to_owned(), attribute.to_owned());
        let adding = tokio::spawn(async move {
            let listed = catalog.register_change(&name, format!("add index {attribute}"));
            let _changing = catalog.changing.lock().await;
            listed.begin()?;
            listed.end(catalog.add_index(&name, &attribute, listed.job()).await)
        });
        adding.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    async fn add_index(&self, name: &str, attribute: &str, job: &Arc<SchemaJob>) -> Result<(), TableError> {
        let table: &TableVersion = &*self.user_table(name)?;
        if table.schema().place_of(attribute).is_some_and(|place| table.schema().indexes().contains(&place)) {
            return Err(TableError::IndexExists { table: name.to_owned(), attribute: attribute.to_owned() });
        }
        let schema = table.schema().alter().index(attribute).version(table.next_schema_version()).build()?;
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
    pub async fn del_table_index(&self, name: &str, attribute: &str) -> Result<(), TableError> {
        let here = Box::pin(self.remove_index(name, attribute));
        self.alter_anywhere(name, Alteration::DropIndex(attribute.to_owned()), here).await
    }

    async fn remove_index(&self, name: &str, attribute: &str) -> Result<(), TableError> {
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
    pub async fn change_table_ttl(&self, name: &str, ttl_ms: Option<u64>) -> Result<(), TableError> {
        let here = Box::pin(self.change_setting(name, |schema| schema.ttl_ms(ttl_ms)));
        self.alter_anywhere(name, Alteration::TimeToLive { ttl_ms }, here).await
    }

    /// Makes a table read-only, or writable again.
    ///
    /// # Errors
    /// `NoTable`; `DiscFull`, `Store`: the mode is unchanged.
    pub async fn change_table_access_mode(&self, name: &str, access: AccessMode) -> Result<(), TableError> {
        let here = Box::pin(self.change_setting(name, |schema| schema.access(access)));
        self.alter_anywhere(name, Alteration::Access(access), here).await
    }

    async fn change_setting(
        &self,
        name: &str,
        change: impl FnOnce(SchemaBuilder) -> SchemaBuilder + Send,
    ) -> Result<(), TableError> {
        let _changing = self.changing.lock().await;
        let table: &TableVersion = &*self.user_table(name)?;
        let schema = change(table.schema().alter()).version(table.next_schema_version()).build()?;
        self.install(table, schema).await
    }
}

fn parse_schema(json: &str) -> Result<Schema, TableError> {
    serde_json::from_str(json).map_err(|cause| TableError::BadSchema(cause.to_string()))
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;

    #[tokio::test]
    async fn a_change_that_loses_its_replica_is_forwarded() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let lost = TableError::NoCopy { table: "t".to_owned(), nodes: "n2".to_owned() };
        let here = Box::pin(std::future::ready(Err(lost)));
        let forwarded = catalog.alter_anywhere("t", Alteration::TimeToLive { ttl_ms: None }, here).await;
        // Forwarding starts by looking up the table, which this catalog does not have.
        assert_eq!(forwarded, Err(TableError::NoTable("t".to_owned())));
    }
}
