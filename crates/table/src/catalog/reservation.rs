//! Reserves a name in the main group, as a placeholder that no client sees until it is opened.

use std::sync::Arc;

use mnemon_store::{Group, GuardedChange, NewTable, SchemaChange, TableId};

use super::Catalog;
use super::fencing::MoveFences;
use super::placeholders::{Located, PARTITIONS};
use super::placing::{aside, reservation_refused};
use crate::error::TableError;
use crate::schema::Schema;

/// A reserved placeholder. Dropping this releases the name unless the placeholder was opened.
pub(super) struct ReservedName {
    main: Arc<dyn Group>,
    pub(super) id: TableId,
    version: u64,
    definition: Vec<u8>,
    is_open: bool,
}

impl ReservedName {
    /// Whether the placeholder still exists, so that no other node has taken over.
    pub(super) fn is_held(&self) -> bool {
        self.main.store().copy(self.id).is_ok()
    }

    /// Makes the table visible on all nodes. With `fences`, it replaces the fenced table.
    pub(super) async fn open(&mut self, fences: Option<&mut MoveFences>) -> Result<(), TableError> {
        match fences {
            Some(fences) => fences.switch(self.id, self.definition.clone()).await?,
            None => {
                let open = SchemaChange::Version { table: self.id, version: self.version + 1, sealed: false };
                self.main.change_schema(&open).await?;
            }
        }
        self.is_open = true;
        Ok(())
    }
}

impl Drop for ReservedName {
    fn drop(&mut self) {
        if !self.is_open {
            // If the outcome of `open` is unknown, this release follows it in the log and does nothing if
            // `open` succeeded.
            drop(self.main.change_guarded(GuardedChange::Release(self.id)));
        }
    }
}

impl Catalog {
    /// Reserves a name and waits until the other nodes have freed it. With `by_all`, unreachable nodes must
    /// respond as well.
    pub(super) async fn reserve_place(
        &self,
        name: &str,
        located: &Located<&Schema>,
        by_all: bool,
    ) -> Result<ReservedName, TableError> {
        let (main, version, definition) =
            (self.main_group(name)?, located.schema.version(), located.to_bytes()?);
        let new = NewTable {
            name: name.to_owned(),
            number: None,
            version,
            spec: located.schema.copy_spec(),
            indexes: Vec::new(),
            definition: definition.clone(),
        };
        let id = main.reserve_table(new).await.map_err(|refused| reservation_refused(name, refused))?;
        let reserved = ReservedName { main, id, version, definition, is_open: false };
        reserved.main.vacated(id, by_all).await.map_err(|refused| reservation_refused(name, refused))?;
        Ok(reserved)
    }

    /// Reserves the placeholder that will replace a replicated table once the table has moved to `group`.
    /// Only one node at a time can hold this reservation.
    pub(super) async fn reserve_successor(
        &self,
        schema: &Schema,
        group: u32,
    ) -> Result<ReservedName, TableError> {
        let name = schema.name();
        let located = Located { by: Some(self.placer(name)?.own_name()), ..Located::new(schema, group) };
        let reserved = match self.reserve_place(&aside(name), &located, false).await {
            Err(TableError::TableExists(_)) if self.take_over(name).await? => {
                self.reserve_place(&aside(name), &located, false).await
            }
            reserved => reserved,
        };
        reserved.map_err(|refused| match refused {
            TableError::TableExists(_) => TableError::Transforming(name.to_owned()),
            other => other,
        })
    }

    /// Reserves the name of a partitioned table that does not replace a replicated one.
    ///
    /// Partitions are addressed by name, so this fails while a node is still partitioning or merging a
    /// dropped table of the same name.
    pub(super) async fn reserve_partitioned(
        &self,
        schema: &Schema,
        by_all: bool,
    ) -> Result<ReservedName, TableError> {
        let name = schema.name();
        let reserved = self.reserve_place(name, &Located::new(schema, PARTITIONS), by_all).await?;
        if self.router.moves.has(name) && !self.take_over(name).await? {
            return Err(TableError::Transforming(name.to_owned()));
        }
        Ok(reserved)
    }

    /// Revokes the reservation of a node that has stopped. A node that is paused or cut off keeps its
    /// reservation, because it could resume writing to the partitions that it was filling.
    pub(super) async fn take_over(&self, name: &str) -> Result<bool, TableError> {
        let Some(reservation) = self.abandoned_successor(name) else { return Ok(false) };
        self.main_group(name)?.change_guarded(GuardedChange::Revoke(reservation)).await?;
        Ok(true)
    }

    /// The placeholder that is reserved to replace a table, if the node that reserved it has stopped.
    pub(super) fn abandoned_successor(&self, name: &str) -> Option<TableId> {
        let reservation = self.places.lock().beside.get(name).copied()?;
        let (main, placer) = (self.main_group(name).ok()?, self.placer(name).ok()?);
        let copy = main.store().copy(reservation).ok()?;
        let by = serde_json::from_slice::<Located<Schema>>(&copy.definition()).ok()?.by?;
        placer.has_stopped(&by).then_some(reservation)
    }
}
