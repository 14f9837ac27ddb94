//! Dropping tables that some nodes of a cluster have: the name first, on all nodes, then the rows.
//!
//! What must stay true: a name that is gone is gone everywhere, also when its rows are still there; who takes the name next drops them.

use std::sync::Arc;

use mnemon_store::group::EVENTUAL_GROUP;
use mnemon_store::{Group, SchemaChange, StoreError, TableId};

use super::placeholders::{PARTITIONS, Placeholder};
use super::{Catalog, is_partition};
use crate::error::TableError;
use crate::schema::partition_of;
use crate::table::Table;

impl Catalog {
    /// Drops what was left in a group of a table that no node has seen: its maker ended before its name was open. To be called by who has
    /// reserved the name.
    pub(super) async fn drop_unnamed(
        &self,
        (number, group): (u32, &dyn Group),
        name: &str,
    ) -> Result<(), TableError> {
        group.read().await?;
        let left = self.places.lock().unnamed.remove(&(number, name.to_owned()));
        let Some(table) = left else { return Ok(()) };
        match group.change_schema(&SchemaChange::Drop { table }).await {
            Err(StoreError::NoTable(_)) => Ok(()),
            answer => Ok(answer?),
        }
    }

    /// A table was dropped: if it was a placeholder, so is the table that it stood for.
    pub(super) fn forget_placeholder(&self, id: TableId) {
        let name = {
            let mut places = self.places.lock();
            places.unnamed.retain(|_, table| *table != id);
            let placeholder = places.placeholders.iter().find(|(_, of)| of.id == id);
            let Some(name) = placeholder.map(|(name, _)| name.clone()) else { return };
            places.placeholders.remove(&name);
            places.eventual.retain(|_, partition| partition.placeholder != id);
            if let Some(remote) = places.remote.remove(&name) {
                remote.mark_dropped();
            }
            name
        };
        self.forget_partitions(&name);
        if let Some(table) = self.tables.load().get(&name).cloned() {
            if table.id().group() == Some(EVENTUAL_GROUP) || partition_of(&name).is_some() {
                // Each node drops its own rows, and the first one those of a partition.
                drop(table.replica().change_schema(&SchemaChange::Drop { table: table.id() }));
            } else if let Some(group) = table.id().group() {
                // Its rows go next. If that fails, who takes the name finds them.
                self.places.lock().unnamed.insert((group, name.clone()), table.id());
            }
            table.mark_dropped();
            self.show(|tables| tables.remove(&name));
            self.feed.close(table.id());
        }
    }

    /// Whether no node of the cluster has a copy of a table any more. Then only its name is left, to be dropped.
    #[must_use]
    pub fn is_lost(&self, name: &str) -> bool {
        let group = self.remote_group(name).filter(|group| *group != PARTITIONS && !is_partition(name));
        let group = group.zip(self.placer(name).ok());
        group.is_some_and(|(group, placer)| placer.nodes(group).is_empty())
    }

    pub(super) async fn drop_name(&self, name: &str) -> Result<(), TableError> {
        let Some(Placeholder { id, .. }) = self.places.lock().placeholders.get(name).copied() else {
            return Err(TableError::NoTable(name.to_owned()));
        };
        self.main_group(name)?.change_schema(&SchemaChange::Drop { table: id }).await?;
        self.tell_all().await;
        Ok(())
    }

    /// Drops a table that a group of some nodes has: its name first, then its rows.
    pub(super) async fn drop_placed(&self, table: &Arc<Table>) -> Result<(), TableError> {
        self.drop_name(&table.name()).await?;
        match table.replica().change_schema(&SchemaChange::Drop { table: table.id() }).await {
            // Who has reserved the name since has found them.
            Err(StoreError::NoTable(_)) => Ok(()),
            answer => Ok(answer?),
        }
    }
}
