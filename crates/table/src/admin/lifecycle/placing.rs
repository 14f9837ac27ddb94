//! Creates replicated tables.
//!
//! The table is reserved (`reservation.rs`), its rows are loaded, and one entry in the group's log opens it on all
//! nodes.

use std::sync::Arc;

use mnemon_store::GroupId;
use tokio::sync::MutexGuard;

use super::reservation::Claim;
use crate::admin::Admin;
use crate::admin::allocator::GroupPlace;
use crate::admin::backup::bulk_load::BulkLoad;
use crate::error::TableError;
use crate::schema::{Placement, Schema};
use crate::table::Table;

/// How often a new table's group is chosen again because the chosen one has moved.
const PLACEMENT_RETRIES: u32 = 3;

impl Admin {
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
        self.directory.get(&name)
    }

    /// Finds or creates the group for the placement and storage of an unpartitioned schema.
    pub(in crate::admin) async fn group_for(&self, schema: &Schema) -> Result<GroupPlace, TableError> {
        let name = schema.name();
        if schema.belongs_to_main_group() {
            return Ok(GroupPlace { number: GroupId::MAIN, here: Some(self.groups().main(name)?) });
        }
        self.allocator(name)?.group(name, schema.placement(), schema.storage()).await
    }

    /// Starts loading a new table, whose group must have a replica on this node. The caller holds the schema lock.
    pub(in crate::admin) async fn begin_placed(&self, schema: Schema) -> Result<BulkLoad<'_>, TableError> {
        let place = self.group_for(&schema).await?;
        self.reserve_in(None, schema.alter().version(1).build()?, place, Claim::NEW).await
    }

    /// Creates a table in a data group, either here or through one of the group's nodes. Returns `None` if
    /// this node has no replica.
    pub(in crate::admin) async fn create_placed(
        &self,
        schema: Schema,
    ) -> Result<Option<Arc<Table>>, TableError> {
        if schema.is_eventual()
            && let Placement::Nodes(nodes) = schema.placement()
        {
            return self.create_eventual_partition(&schema, nodes).await.map(|()| None);
        }
        let name = schema.name().to_owned();
        let allocator = self.allocator(&name)?;
        let mut retries = 0..PLACEMENT_RETRIES;
        let mut bulk_load = loop {
            let place = self.group_for(&schema).await?;
            if place.here.is_none() {
                allocator.create(place.number, schema).await?;
                return Ok(None);
            }
            // Partitions are created concurrently, possibly by a caller that holds the lock.
            let changing = if schema.has_reserved_name() { None } else { Some(self.changing.lock().await) };
            let group = place.number;
            match self.reserve_in(changing, schema.clone(), place, Claim::NEW).await {
                // The group was moved after it was chosen, for example by rebalancing. Choose again.
                Err(TableError::NoQuorum(_))
                    if !allocator.has_placement(group, schema.placement()) && retries.next().is_some() => {}
                reserved => break reserved?,
            }
        };
        bulk_load.complete(&Arc::default()).await?;
        match self.directory().replica(&name) {
            // The group has already moved to other nodes.
            Err(TableError::NoCopy { .. }) => Ok(None),
            found => found.map(Some),
        }
    }
}

/// Refuses a request for more copies than the cluster has nodes, unless this table or a group already has that
/// number. That is the case after nodes were removed, or after a restore into a smaller cluster.
pub(in crate::admin) async fn check_enough_nodes(
    admin: &Admin,
    name: &str,
    placement: &Placement,
) -> Result<(), TableError> {
    let (Placement::Count(copies), Some(allocator)) = (placement, admin.connected_allocator()) else {
        return Ok(());
    };
    if usize::from(*copies) > allocator.all_nodes().len() {
        // This node may not have seen the latest join yet.
        admin.groups().main(name)?.read().await?;
    }
    let nodes = allocator.all_nodes();
    let is_in_use = || {
        let present = admin.directory.get(name).and_then(|table| table.with_layout(&table.schema()));
        present.is_ok_and(|present| present.placement() == placement)
            || allocator.groups_here().into_iter().any(|group| allocator.has_placement(group, placement))
    };
    if usize::from(*copies) <= nodes.len() || is_in_use() {
        return Ok(());
    }
    let (has, nodes) = (nodes.len(), nodes.join(", "));
    Err(TableError::BadSchema(format!(
        "table {name:?}: {copies} copies require one node each, but the cluster has {has}: {nodes}"
    )))
}
