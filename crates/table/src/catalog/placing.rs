//! Creates replicated tables.
//!
//! The table is reserved (`reservation.rs`), its rows are loaded, and one entry in the group's log opens it on all
//! nodes.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Group, NewTable};
use tokio::sync::MutexGuard;

use super::placeholders::MAIN;
use super::reservation::Claim;
use super::{BulkLoad, Catalog, GroupPlace, database_number, definition};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::schema::Schema;
use crate::table::Table;

/// The suffix of a replacement table's temporary name.
pub(super) const ASIDE: char = '~';

/// The temporary name under which the replacement of a table is loaded. It is not a valid table name.
pub(super) fn aside(name: &str) -> String {
    format!("{name}{ASIDE}")
}

/// Describes a table for a group to create. A database has the same table number in every group.
pub(super) fn new_table(schema: &Schema) -> Result<NewTable, TableError> {
    Ok(NewTable {
        name: schema.name().to_owned(),
        number: database_number(schema.name()).map(|number| number as u32),
        version: schema.version(),
        spec: schema.copy_spec(),
        indexes: schema.index_ids().to_vec(),
        definition: definition(schema)?,
    })
}

/// How long to wait for reachable nodes to apply a table change.
pub(super) const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

impl Catalog {
    /// Creates a replicated table.
    pub(super) async fn create_shared(
        &self,
        changing: MutexGuard<'_, ()>,
        schema: Schema,
    ) -> Result<Arc<Table>, TableError> {
        let name = schema.name().to_owned();
        let place = self.group_for(&schema).await?;
        let mut bulk_load = self.reserve_in(Some(changing), schema, place, Claim::NEW).await?;
        bulk_load.complete(&Arc::default()).await?;
        self.table_anywhere(&name)
    }

    /// Finds or creates the group for the placement and storage of an unpartitioned schema.
    pub(super) async fn group_for(&self, schema: &Schema) -> Result<GroupPlace, TableError> {
        let name = schema.name();
        if schema.belongs_to_main_group() {
            return Ok(GroupPlace { number: MAIN, here: Some(self.main_group(name)?) });
        }
        self.placer(name)?.group(name, schema.placement(), schema.storage()).await
    }

    /// Waits until all reachable nodes have applied the current set of tables.
    pub(super) async fn wait_for_nodes(&self) {
        let main = self.groups.load().first().cloned();
        if let Some(main) = main {
            main.copied(None, Some(APPLY_TIMEOUT)).await;
        }
    }

    /// Starts loading a new table. If this node is not in its group, the table is first created
    /// on the group's nodes, and so is visible during the load.
    pub(super) fn begin_placed<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
    ) -> Boxed<'c, BulkLoad<'c>> {
        Box::pin(async move {
            let schema = schema.alter().version(1).build()?;
            let (name, place) = (schema.name().to_owned(), self.group_for(&schema).await?);
            if place.here.is_some() {
                return self.reserve_in(Some(changing), schema, place, Claim::NEW).await;
            }
            drop(changing);
            self.placer(&name)?.create(place.number, schema).await?;
            self.bulk_load_in_place(&name).await
        })
    }

    /// Returns the main group.
    pub(crate) fn main_group(&self, table: &str) -> Result<Arc<dyn Group>, TableError> {
        self.groups.load().first().cloned().ok_or_else(|| {
            let cause =
                "this node is not in a cluster; start it with `NodeBuilder::cluster` (flag: --cluster), or create the table without copies";
            TableError::Unsupported { table: table.to_owned(), cause }
        })
    }
}
