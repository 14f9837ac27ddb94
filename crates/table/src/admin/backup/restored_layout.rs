//! Gives restored tables and databases the layout that they had in their backup, as far as the cluster allows.

use crate::admin::{Admin, LayoutChange};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::schema::{Consistency, Placement, Schema};

impl Admin {
    /// Adapts a schema to the nodes that exist. The number of copies is kept even if there are too few nodes, so the
    /// table gains copies as nodes join. Outside a cluster, the table becomes local.
    ///
    /// # Errors
    /// `BadSchema`.
    pub fn fit_layout(&self, schema: &Schema) -> Result<Schema, TableError> {
        let fitted = schema.alter().version(schema.version());
        let Some(nodes) = self.router.cluster().map(|allocator| allocator.all_nodes()) else {
            return fitted
                .consistency(Consistency::Strong)
                .unpartitioned()
                .placement(Placement::Local)
                .build();
        };
        match schema.placement().named_nodes() {
            Some(names) if !names.iter().all(|name| nodes.contains(name)) => {
                fitted.placement(Placement::Count(u16::try_from(names.len()).unwrap_or(u16::MAX))).build()
            }
            _ => Ok(schema.clone()),
        }
    }

    /// Whether a restore should give a database the layout of `schema`. A database always exists, so it counts as
    /// missing if it is empty and has a layout that databases start with: local, or on all nodes.
    pub async fn should_place_database(&self, schema: &Schema) -> bool {
        let Ok(table) =
            self.directory().check_arrived(schema.name()).and_then(|()| self.directory.get(schema.name()))
        else {
            return false;
        };
        let Ok(present) = table.with_layout(&table.schema()) else { return false };
        let layout = |of: &Schema| (of.placement().clone(), of.partitions(), of.storage(), of.consistency());
        let is_on_all = *present.placement() == Placement::All
            && present.partitions().is_none()
            && !present.is_eventual();
        let may_change =
            !schema.is_eventual() || self.router.has_level(mnemon_control::FormatLevel::SAFE_DEFAULTS);
        let is_unplaced = *present.placement() == Placement::Local || is_on_all && may_change;
        is_unplaced
            && *schema.placement() != Placement::Local
            && layout(schema) != layout(&present)
            && table.count_rows().await == Ok(0)
    }

    /// Gives a database the layout of `schema`.
    ///
    /// # Errors
    /// Same as [`change_layout`](Self::change_layout).
    pub fn place_database<'f>(&'f self, schema: &'f Schema) -> Boxed<'f, ()> {
        let change = LayoutChange {
            placement: Some(schema.placement().clone()),
            partitions: schema.partitions(),
            storage: Some(schema.storage()),
            is_eventual: schema.is_eventual(),
            ..LayoutChange::default()
        };
        Box::pin(async move {
            // A local database can go only to nodes that include this one. From there it can move anywhere.
            if schema.partitions().is_none()
                && !schema.is_eventual()
                && !self.directory().is_replicated(schema.name())
            {
                self.place_table(schema.name(), Placement::All).await?;
            }
            self.run_layout_job(schema.name(), &|| Ok(change.clone())).await
        })
    }
}
