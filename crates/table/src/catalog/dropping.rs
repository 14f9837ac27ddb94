//! Drops tables that have a placeholder.
//!
//! The rows of a strong table are fenced first, so that a node which misses the drop cannot acknowledge writes to
//! them. The drop is complete once the main group has removed the name. `cleanup.rs` then deletes the rows.

use futures_util::future::try_join_all;
use mnemon_store::group::EVENTUAL_GROUP;
use mnemon_store::{SchemaChange, StoreError, TableId};

use super::placeholders::PARTITIONS;
use super::{Catalog, FencePurpose};
use crate::error::TableError;
use crate::remote::Request;
use crate::row_transfer::random_number;

impl Catalog {
    /// Removes a table from the catalog after its placeholder was dropped in the main group.
    ///
    /// This must not propose anything to a data group. The node may be replaying an old entry, and the name
    /// may belong to a newer table by now.
    pub(super) fn forget_placeholder(&self, id: TableId) {
        let name = {
            let mut places = self.places.lock();
            let placeholder = places.placeholders.iter().find(|(_, of)| of.id == id);
            let Some((name, group)) = placeholder.map(|(name, of)| (name.clone(), of.group)) else { return };
            places.dropped.insert((group, name.clone()));
            places.placeholders.remove(&name);
            places.eventual.retain(|_, partition| partition.placeholder != id);
            if let Some(remote) = places.remote.remove(&name) {
                remote.mark_dropped();
            }
            name
        };
        self.note_partitions(&name, None);
        if let Some(table) = self.tables.load().get(&name).filter(|table| table.is_shared()).cloned() {
            if table.id().slot() == Some(EVENTUAL_GROUP) {
                // This deletes only the replica on this node.
                drop(table.replica().change_schema(&SchemaChange::Drop { table: table.id() }));
            }
            table.mark_dropped();
            self.show(|tables| tables.remove(&name));
            self.feed.close(table.id());
        }
    }

    /// Whether all replicas of a table are lost, so that only its name remains to be dropped.
    #[must_use]
    pub fn is_lost(&self, name: &str) -> bool {
        self.group_of(name).is_some() && !self.is_partition(name) && self.has_no_replica(name)
    }

    /// Whether no node is assigned a replica of this unpartitioned table or partition.
    pub(super) fn has_no_replica(&self, name: &str) -> bool {
        match self.remote_group(name) {
            Some(PARTITIONS | EVENTUAL_GROUP) => false,
            Some(group) => self.placer(name).is_ok_and(|placer| placer.nodes(group).is_empty()),
            // The recreation of a partition was interrupted.
            None => self.group_of(name).is_none() && self.handle_here(name).is_none(),
        }
    }

    /// Whether a table, or any of its partitions, has no replica.
    pub(super) fn has_lost_rows(&self, name: &str) -> bool {
        match self.partitions_of(name) {
            // The balancer recreates lost RAM partitions.
            Some(of) => {
                !of.partition_layout.in_ram && of.names().iter().any(|name| self.has_no_replica(name))
            }
            None => self.is_lost(name),
        }
    }

    /// Drops a table that has a placeholder.
    pub(super) async fn drop_placed(&self, name: &str, placeholder: TableId) -> Result<(), TableError> {
        let table = self.routed_table(name)?;
        if table.schema().is_eventual() {
            match self.main_group(name)?.change_schema(&SchemaChange::Drop { table: placeholder }).await {
                Err(StoreError::NoTable(_)) => return Err(TableError::NoTable(name.to_owned())),
                dropped => dropped?,
            }
        } else {
            // Do not block writes to the available partitions while waiting for one that has no quorum.
            let remaining = table.destinations().into_iter().filter(|to| !self.has_no_replica(to.name()));
            let probes = Vec::from_iter(remaining.map(|to| table.ask_at(to, Request::Size)));
            try_join_all(probes).await.map_err(TableError::before_switch)?;
            self.request_cancellation(name).await.map_err(TableError::before_switch)?;
            self.fence(name, random_number(), FencePurpose::Discard).await?.drop_table().await?;
        }
        // The leader's cleanup repeats this if it fails.
        drop(self.drop_leftovers().await);
        self.wait_for_nodes().await;
        Ok(())
    }
}
