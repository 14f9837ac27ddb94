//! Moves a replicated table to other nodes while it is in use.
//!
//! If the table is alone in its group, the group's membership changes, which is transparent to clients.
//! Otherwise the rows are copied to the group of the new nodes, while reads continue and writes wait.
//! One entry in the main group's log then switches the name to the new rows.

use std::sync::Arc;

use mnemon_store::{Store, TableId};
use serde::{Deserialize, Serialize};

use super::changes::ChangeGuard;
use super::moving::copy_rows;
use super::placeholders::MAIN;
use super::placer::GroupPlace;
use super::{Catalog, check_whole};
use crate::error::TableError;
use crate::remote::Alteration;
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

/// A change to the set of nodes that store a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyChange {
    /// Adds a replica on the named node.
    Add(String),
    /// Removes the replica on the named node.
    Drop(String),
    /// Moves a replica between nodes.
    Move {
        /// The node that has the replica.
        from: String,
        /// The node that receives the replica.
        to: String,
    },
}

impl CopyChange {
    /// Returns the table's nodes after the change.
    ///
    /// # Errors
    /// A message explaining why the change is invalid.
    fn apply(self, mut nodes: Vec<String>) -> Result<Vec<String>, String> {
        let place = |nodes: &[String], name: &str| {
            let place = nodes.iter().position(|node| node == name);
            place.ok_or_else(|| {
                format!("node {name:?} has no copy; the nodes with a copy are {}", nodes.join(", "))
            })
        };
        let (gone, new) = match self {
            Self::Add(new) => (None, Some(new)),
            Self::Drop(gone) => (Some(gone), None),
            Self::Move { from, to } => (Some(from), Some(to)),
        };
        if let Some(new) = new.as_ref().filter(|new| nodes.contains(new)) {
            return Err(format!("node {new:?} already has a copy"));
        }
        if let Some(gone) = gone {
            let place = place(&nodes, &gone)?;
            nodes.remove(place);
        }
        nodes.extend(new);
        if nodes.is_empty() {
            Err("cannot remove the last copy; drop the table instead".to_owned())
        } else {
            Ok(nodes)
        }
    }
}

impl Catalog {
    /// Changes which nodes store a table, like Mnesia's `add_table_copy`, `del_table_copy` and
    /// `move_table_copy`. Otherwise behaves like `place_table`.
    ///
    /// # Errors
    /// `BadSchema` for an invalid change, and the errors of [`place_table`](Self::place_table).
    pub async fn change_copies(self: &Arc<Self>, name: &str, change: CopyChange) -> Result<(), TableError> {
        check_whole(name)?;
        // Catch up with the main group, because another node may have just changed the placement.
        if let Ok(main) = self.main_group(name) {
            main.read().await?;
        }
        let table = match self.table(name) {
            Err(TableError::NoCopy { .. }) => {
                return self.alter_elsewhere(name, Alteration::Copies(change)).await;
            }
            found => found?,
        };
        let Some(holders) = self.holders(&table) else {
            let cause = "the table exists only on this node; replicate it first with `Node::place_table` (command: T.PLACE table COPIES n)";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        };
        // Use the committed placement, since the actual replicas may be ahead of it or behind it.
        let agreed = self.placer(name)?.nodes(table.id().group().unwrap_or(MAIN));
        let nodes = match agreed.is_empty() {
            true => holders.voters.into_iter().chain(holders.followers).collect(),
            false => agreed,
        };
        if let CopyChange::Move { from, to } = &change
            && nodes.len() == 1
        {
            // Add before dropping, so that the new node has a replica to copy from.
            Box::pin(self.change_copies(name, CopyChange::Add(to.clone()))).await?;
            let dropped = Box::pin(self.change_copies(name, CopyChange::Drop(from.clone()))).await;
            return dropped.map_err(|cause| cause.after_partial(&format!("node {to:?} has received a copy")));
        }
        let nodes =
            change.apply(nodes).map_err(|cause| TableError::BadSchema(format!("table {name:?}: {cause}")))?;
        self.place_table(name, Placement::Nodes(nodes)).await
    }

    /// Changes the placement or storage of a replicated table.
    pub(super) async fn relocate(
        self: &Arc<Self>,
        table: Arc<Table>,
        placement: Placement,
        storage: Storage,
    ) -> Result<(), TableError> {
        let handle = table.newest_handle();
        // Use one table version for all steps. If this node loses its replica, the handle is redirected to
        // the placeholder.
        let table = handle.first_version();
        table.check_exists()?;
        let (name, own_group) = (table.name(), table.id().group().unwrap_or(MAIN));
        let placer = self.placer(&name)?;
        let schema = table.schema().alter().placement(placement.clone()).storage(storage).build()?;
        let is_kept_alike = storage == table.schema().storage();
        if own_group != MAIN && !schema.belongs_to_main_group() && is_kept_alike && self.is_alone(own_group) {
            // Record the new placement first, because this node may not be a member of the group after the
            // move.
            let before = table.schema().placement().clone();
            self.note_placement(table, placement.clone()).await?;
            match placer.move_group(own_group, &name, &placement).await {
                Ok(true) => return Ok(()),
                Err(unknown @ TableError::OutcomeUnknown(_)) => return Err(unknown),
                refused => {
                    let restored = self.note_placement(table, before).await;
                    restored.map_err(|cause| cause.after_partial("the new placement was recorded"))?;
                    refused?;
                }
            }
        }
        let place = if schema.belongs_to_main_group() {
            GroupPlace { number: MAIN, here: Some(self.main_group(&name)?) }
        } else {
            placer.group(&name, &placement, storage == Storage::Ram).await?
        };
        if place.number == own_group {
            return Ok(());
        }
        if place.here.is_none() && !is_kept_alike {
            let cause = "the storage can be changed only on a node that has a copy of the table";
            return Err(TableError::Unsupported { table: name, cause });
        }
        if place.here.is_none() {
            return self.move_without_replica(&name, (own_group, place.number), placement).await;
        }
        let catalog = self.clone();
        let moved = tokio::spawn(async move {
            let listed = catalog.register_change(&name, format!("copies {placement}, storage {storage}"));
            listed.end(catalog.copy_to_group(&handle, schema, place, &listed).await)
        });
        moved.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    /// Delegates a move to a node that is in both the old and the new group. If there is none, first adds a replica
    /// on one of the new nodes.
    async fn move_without_replica(
        self: &Arc<Self>,
        name: &str,
        (from, to): (u32, u32),
        placement: Placement,
    ) -> Result<(), TableError> {
        let placer = self.placer(name)?;
        let (mut nodes, new, up) = (placer.nodes(from), placer.nodes(to), placer.nodes_up());
        let is_disjoint = from != MAIN && !nodes.is_empty() && !new.iter().any(|node| nodes.contains(node));
        let Some(added) = new.into_iter().find(|node| is_disjoint && up.contains(node)) else {
            return placer.place(to, from, name, &placement).await;
        };
        let done = format!("node {added:?} has received a copy");
        // The first node founds the group, so it must be running.
        nodes.sort_by_key(|node| !up.contains(node));
        nodes.push(added);
        self.place_any(name, Placement::Nodes(nodes)).await?;
        self.place_any(name, placement).await.map_err(|cause| cause.after_partial(&done))
    }

    async fn note_placement(&self, table: &TableVersion, placement: Placement) -> Result<(), TableError> {
        let version = table.next_schema_version();
        let schema = table.schema().alter().placement(placement).version(version).build()?;
        self.install(table, schema).await
    }

    async fn copy_to_group(
        &self,
        old: &Arc<Table>,
        schema: Schema,
        place: GroupPlace,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        let changing = self.changing.lock().await;
        listed.begin()?;
        let source = old.first_version();
        source.check_exists()?;
        let before = Arc::clone(&source.schema());
        let now = before.alter().placement(schema.placement().clone()).storage(schema.storage());
        let schema = now.version(source.next_schema_version()).build()?;
        let mut bulk_load = self.reserve_moved(changing, schema, place).await?;
        // The other nodes mark the table when they apply the reservation.
        let name = source.name();
        let _moving = (!self.is_partition(&name)).then(|| self.moving(&name));
        bulk_load.fence_replaced(old).await?;
        if **source.schema() != *before {
            // Another node has altered the table, and the copy would undo that.
            return Err(TableError::Transforming(source.name()));
        }
        copy_rows(old, &mut bulk_load, None, listed.job()).await?;
        // The old rows stay fenced until `cleanup.rs` deletes them.
        bulk_load.complete(listed.job()).await
    }

    /// Applies a table's move to another group. Returns `false` if the replacement was only a transformation.
    pub(super) fn follow_to_group(&self, main: &Store, old: TableId, new: TableId) -> bool {
        let Ok(copy) = main.copy(new) else { return false };
        let Some((schema, place)) = self.take_place(old, new, &copy.definition()) else { return false };
        let name = schema.name().to_owned();
        match place {
            None => self.take_in(main, copy, schema),
            Some(group) if self.take_in_opened(&name, group) => {}
            Some(_) => {
                // The table is now stored only on other nodes.
                let known = self.tables.load().get(&name).cloned();
                if let Some(known) = known.filter(|known| known.is_shared()) {
                    self.let_go(&known);
                }
            }
        }
        // End the move only after the handles are redirected, so that a waiting writer sees either the
        // running move or the new location.
        self.end_aside(&name);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_added_dropped_and_moved_and_the_last_one_stays() {
        let nodes = |names: &str| names.split(',').map(str::to_owned).collect::<Vec<_>>();
        let (n1, n3) = (|| "n1".to_owned(), || "n3".to_owned());
        assert_eq!(CopyChange::Add(n3()).apply(nodes("n1,n2")), Ok(nodes("n1,n2,n3")));
        assert_eq!(CopyChange::Drop(n1()).apply(nodes("n1,n2")), Ok(nodes("n2")));
        assert_eq!(CopyChange::Move { from: n1(), to: n3() }.apply(nodes("n1,n2")), Ok(nodes("n2,n3")));
        let refused = |change: CopyChange, names| change.apply(nodes(names)).unwrap_err();
        assert!(refused(CopyChange::Add(n1()), "n1,n2").contains("already"));
        assert!(refused(CopyChange::Drop(n3()), "n1,n2").contains("n1, n2"));
        assert!(refused(CopyChange::Drop(n1()), "n1").contains("last copy"));
    }
}
