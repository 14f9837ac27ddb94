//! Drops tables that have a placeholder.
//!
//! The rows of a strong table are fenced first, so that a node which misses the drop cannot acknowledge writes to
//! them. The drop is complete once the main group has removed the name. `garbage.rs` then deletes the rows.

use futures_util::future::try_join_all;
use mnemon_store::{SchemaChange, StoreError, TableId};

use crate::admin::Admin;
use crate::error::TableError;
use crate::router::remote::{FencePurpose, Request};
use crate::router::row_transfer::random_number;

impl Admin {
    /// Drops a table that has a placeholder.
    pub(super) async fn drop_placed(
        &self,
        name: &str,
        placeholder: TableId,
        annotation: Option<&str>,
    ) -> Result<(), TableError> {
        let table = self.directory.get(name)?;
        if annotation.is_some() {
            self.refresh_schema(name).await;
            super::check_annotation(&table, annotation)?;
        }
        if table.schema().is_eventual() {
            match self.groups().main(name)?.change_schema(&SchemaChange::Drop { table: placeholder }).await {
                Err(StoreError::NoTable(_)) => return Err(TableError::NoTable(name.to_owned())),
                dropped => dropped?,
            }
        } else {
            // Do not block writes to the available partitions while waiting for one that has no quorum.
            let remaining =
                table.destinations().into_iter().filter(|to| !self.directory().has_no_replica(to.name()));
            let probe = async |to| {
                table.ask_at(to, Request::Size).await.map(drop).or_else(TableError::unless_damaged)
            };
            let probes = Vec::from_iter(remaining.map(probe));
            try_join_all(probes).await.map_err(TableError::before_switch)?;
            self.request_cancellation(name).await.map_err(TableError::before_switch)?;
            let fence = self.fence(name, random_number(), FencePurpose::Discard).await?;
            if annotation.is_some() {
                self.refresh_schema(name).await;
                if self.directory().placeholder_named(name) != Some(placeholder) {
                    return Err(TableError::Conflict);
                }
                super::check_annotation(&table, annotation)?;
            }
            fence.drop_table().await?;
        }
        // The leader's cleanup repeats this if it fails.
        drop(self.drop_leftovers().await);
        self.groups().wait_for_nodes().await;
        Ok(())
    }
}
