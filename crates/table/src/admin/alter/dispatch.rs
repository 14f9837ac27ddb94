//! Dispatches schema changes. A node without a replica forwards them.

use std::sync::Arc;

use super::database_mark;
use super::settings::SettingsChange;
use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::directory::{check_whole, database_number};
use crate::error::TableError;
use crate::router::remote::{Alteration, Reply, Request};
use crate::schema::{IndexSpec, Reshape, Schema};
use crate::{history, protection};

impl Admin {
    pub(crate) fn is_altered_elsewhere(&self, name: &str) -> bool {
        check_whole(name).is_ok() && matches!(self.directory().absence(name), TableError::NoCopy { .. })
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
            match self.local.unless_disc_stalls(here).await {
                Err(TableError::NoCopy { .. }) => {}
                done => return done,
            }
        }
        self.forward_alteration(name, alteration).await?.flag().map(drop)
    }

    /// Changes a table on a node that has a replica.
    pub(crate) async fn forward_alteration(
        &self,
        name: &str,
        alteration: Alteration,
    ) -> Result<Reply, TableError> {
        let reply = self.directory.get(name)?.ask(Request::Alter(alteration)).await?;
        self.refresh_schema(name).await;
        Ok(reply)
    }

    /// Updates the schema of a remote handle. If this fails, the handle's next request does so.
    pub async fn refresh_schema(&self, name: &str) {
        if let Ok(table) = self.directory.get(name) {
            drop(table.ask(Request::Schema).await);
        }
    }

    /// Changes a table that has a replica on this node.
    pub(crate) async fn alter_here(&self, name: &str, alteration: &Alteration) -> Result<Reply, TableError> {
        match alteration {
            Alteration::AddIndex(index) | Alteration::AddUniqueIndex(index) => {
                let is_unique = matches!(alteration, Alteration::AddUniqueIndex(_));
                self.add_index_in_background(name, IndexSpec::new(index, is_unique)).await?;
            }
            Alteration::DropIndex(attribute) => self.remove_index(name, attribute).await?,
            Alteration::TimeToLive { ttl_ms } => {
                self.change_setting(name, |schema| schema.ttl_ms(*ttl_ms)).await?;
            }
            Alteration::Access(access) => self.change_setting(name, |schema| schema.access(*access)).await?,
            Alteration::Bounds { max_entries, max_bytes } => {
                self.change_setting(name, |schema| schema.max_entries(*max_entries).max_bytes(*max_bytes))
                    .await?;
            }
            Alteration::LoadOrder(order) => {
                self.change_setting(name, |schema| schema.load_order(*order)).await?
            }
            Alteration::Annotation { old, new } => {
                let change = |schema: &Schema| match schema.annotation().unwrap_or_default() {
                    current if current == old || current == new => schema.alter().annotation(new).build(),
                    _ => Err(TableError::Conflict),
                };
                self.change_settings(name, &Arc::default(), &change).await?;
            }
            Alteration::LockEpoch { old, new } => {
                let change = |schema: &Schema| {
                    (schema.lock_epoch() == *old).then_some(()).ok_or(TableError::Conflict)?;
                    schema.alter().lock_epoch(*new).build()
                };
                self.change_settings(name, &Arc::default(), &change).await?;
            }
            Alteration::Protection(is_on) => {
                self.change_shared_setting(name, &|schema| schema.alter().protected(*is_on).build()).await?;
            }
            Alteration::History(limits) => {
                let now_ms = self.local.store().now_ms();
                self.change_shared_setting(name, &|schema| history::with_limits(schema, *limits, now_ms))
                    .await?;
            }
            Alteration::Configuration { old, new } => {
                let change = |schema: &Schema| {
                    (schema.configuration() == **old).then_some(()).ok_or(TableError::Conflict)?;
                    let next = schema.configured(new)?;
                    protection::check_settings(schema, &next).map(|()| next)
                };
                self.change_settings(name, &Arc::default(), &change).await?;
            }
            Alteration::Collations(collations) => self.collate_in_place(name, collations).await?,
            Alteration::Placed(placement) => self.record_placement(name, placement).await?,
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

    /// Changes a setting that both tables and databases have.
    fn change_shared_setting<'f>(&'f self, name: &'f str, change: SettingsChange<'f>) -> Boxed<'f, ()> {
        Box::pin(async move {
            match database_number(name) {
                Some(_) => database_mark::set(self, name, change).await,
                None => self.change_settings(name, &Arc::default(), change).await,
            }
        })
    }
}

fn parse_schema(json: &str) -> Result<Schema, TableError> {
    serde_json::from_str(json).map_err(|cause| TableError::BadSchema(cause.to_string()))
}

#[cfg(test)]
mod tests {
    use mnemon_store::SystemClock;

    use super::*;
    use crate::catalog::Catalog;

    #[tokio::test]
    async fn a_change_that_loses_its_replica_is_forwarded() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let lost = TableError::NoCopy { table: "t".to_owned(), nodes: "n2".to_owned() };
        let here = Box::pin(std::future::ready(Err(lost)));
        let forwarded =
            catalog.admin().alter_anywhere("t", Alteration::TimeToLive { ttl_ms: None }, here).await;
        // Forwarding starts by looking up the table, which this catalog does not have.
        assert_eq!(forwarded, Err(TableError::NoTable("t".to_owned())));
    }
}
