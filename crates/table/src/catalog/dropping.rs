//! Dropping tables that are stored on a subset of the nodes: first the name, on all nodes, then the rows.
//!
//! The drop is complete once the main group has removed the name. Rows without a name are orphans, which
//! `cleanup.rs` deletes.

use std::sync::Arc;

use mnemon_store::group::EVENTUAL_GROUP;
use mnemon_store::{SchemaChange, TableId};

use super::placeholders::{PARTITIONS, Placeholder};
use super::{Catalog, database_number};
use crate::error::TableError;
use crate::table::Table;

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
        self.forget_partitions(&name);
        if let Some(table) = self.tables.load().get(&name).filter(|table| table.is_shared()).cloned() {
            if table.id().group() == Some(EVENTUAL_GROUP) {
                // This deletes only the replica on this node.
                drop(table.replica().change_schema(&SchemaChange::Drop { table: table.id() }));
            }
            table.mark_dropped();
            self.show(|tables| tables.remove(&name));
            self.feed.close(table.id());
        }
    }

    /// Whether dropping this table only removes its name, because this node has no replica. For a numbered
    /// database, that is allowed only if all its replicas are lost.
    pub(super) fn drops_only_name(&self, name: &str) -> bool {
        match database_number(name) {
            Some(_) => self.is_lost(name),
            None => self.remote_group(name).is_some_and(|group| group != PARTITIONS),
        }
    }

    /// Whether all replicas of a table are lost, so that only its name remains to be dropped.
    #[must_use]
    pub fn is_lost(&self, name: &str) -> bool {
        let group = self.remote_group(name).filter(|group| *group != PARTITIONS && !self.is_partition(name));
        let group = group.zip(self.placer(name).ok());
        group.is_some_and(|(group, placer)| placer.nodes(group).is_empty())
    }

    pub(super) async fn drop_name(&self, name: &str) -> Result<(), TableError> {
        let Some(Placeholder { id, .. }) = self.places.lock().placeholders.get(name).copied() else {
            return Err(TableError::NoTable(name.to_owned()));
        };
        self.main_group(name)?.change_schema(&SchemaChange::Drop { table: id }).await?;
        self.wait_for_nodes().await;
        Ok(())
    }

    /// Drops a table of a data group. Succeeds once the name is gone, even if the rows must be deleted later.
    pub(super) async fn drop_placed(&self, table: &Arc<Table>) -> Result<(), TableError> {
        let (name, group) = (table.name(), table.id().group().zip(self.group_of_store(table.store())));
        self.drop_name(&name).await?;
        if let Some((number, group)) = group
            && let Err(cause) = self.drop_orphans((number, &group), std::slice::from_ref(&name), None).await
        {
            tracing::warn!(table = name, %cause, "the table was dropped, but its rows remain until the nodes that store them have a quorum");
        }
        Ok(())
    }
}
