//! Locating and creating tables that are stored on a subset of the nodes.
//!
//! Their rows are in a data group of those nodes. The main group has a *placeholder* for each: an empty table
//! that holds the name and identifies the data group. The placeholder is reserved before the table is created
//! and opened afterwards, so a name refers to the same table on every node.
//!
//! Invariant: a table in a data group is visible only on nodes where its placeholder is open. A node without
//! a replica reports which nodes have one, and never presents an empty table.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use mnemon_store::group::EVENTUAL_GROUP;
use mnemon_store::{Group, GuardedChange, SchemaChange, Store, StoreError, TableId};
use serde::{Deserialize, Serialize};

use super::eventual_partitions::{EventualPartition, PartitionReplica, group_of_placeholder};
use super::opened::OpenedTable;
use super::placing::new_table;
use super::reservation::Claim;
use super::{Catalog, PartitionLayout, Partitioned, Placer, database_number};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;
use crate::table_version::TableVersion;

/// The main group, which includes all nodes.
pub(crate) const MAIN: u32 = 0;

/// The pseudo-group of a partitioned table or database. Its partitions have their own groups.
pub(crate) const PARTITIONS: u32 = u32::MAX;

/// How often a new table's group is chosen again because the chosen one has moved.
const PLACEMENT_RETRIES: u32 = 3;

/// This node's record of a table in a data group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placeholder {
    pub(super) group: u32,
    /// The ID of the placeholder, not of the table.
    pub(super) id: TableId,
}

/// A placeholder's definition: the schema that the table was created with, plus its location.
#[derive(Serialize, Deserialize)]
pub(super) struct Located<S> {
    #[serde(flatten)]
    pub(super) schema: S,
    /// The group that holds the rows, or 0 if this is not a placeholder.
    #[serde(default)]
    pub(super) group: u32,
    /// The layout of a partitioned table or database. In older data directories, only databases have it. Serialized
    /// under its original name.
    #[serde(rename = "division", default, skip_serializing_if = "Option::is_none")]
    pub(super) partition_layout: Option<PartitionLayout>,
    /// The replicas of an eventual partition.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) replicas: Vec<PartitionReplica>,
    /// For a table in a data group, the placeholder that it was created for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) placeholder: Option<TableId>,
}

impl<S: Serialize> Located<S> {
    pub(super) fn new(schema: S, group: u32) -> Self {
        Self { schema, group, partition_layout: None, replicas: Vec::new(), placeholder: None }
    }

    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, TableError> {
        serde_json::to_vec(self).map_err(|cause| TableError::BadSchema(cause.to_string()))
    }
}

/// Finds an open or reserved table by the name in its definition.
pub(super) fn table_named(store: &Store, name: &str) -> Option<TableId> {
    tables_named(store, name).next()
}

/// Like `table_named`, but returns both a table and its reserved replacement.
pub(super) fn tables_named(store: &Store, name: &str) -> impl Iterator<Item = TableId> {
    store.copies().into_iter().filter_map(move |copy| {
        let schema = serde_json::from_slice::<Schema>(&copy.definition()).ok()?;
        (schema.name() == name).then(|| copy.id())
    })
}

impl Catalog {
    pub(super) fn placer(&self, table: &str) -> Result<Arc<dyn Placer>, TableError> {
        self.router.placer().ok_or_else(|| {
            let cause =
                "this node is not in a cluster; start it with `NodeBuilder::cluster` (flag: --cluster), or create the table without copies";
            TableError::Unsupported { table: table.to_owned(), cause }
        })
    }

    /// Whether there may be tables without a replica on this node. Costs one memory load.
    #[must_use]
    #[inline]
    pub fn has_remote_tables(&self) -> bool {
        self.has_placeholders.load(Ordering::Relaxed)
    }

    /// Returns a table's data group, whether or not this node has a replica.
    #[must_use]
    pub fn group_of(&self, name: &str) -> Option<u32> {
        Some(self.places.lock().placeholders.get(name)?.group)
    }

    /// The ID of a table's placeholder, if it has one.
    pub(crate) fn placeholder_named(&self, name: &str) -> Option<TableId> {
        Some(self.places.lock().placeholders.get(name)?.id)
    }

    /// Whether the name belongs to a table of the cluster, as opposed to a local or missing one.
    #[must_use]
    pub fn is_replicated(&self, name: &str) -> bool {
        // While a move is being applied, its table may have neither a placeholder nor a handle.
        let _following = self.following.lock();
        self.group_of(name).is_some() || self.handle_here(name).is_some_and(|table| table.is_shared())
    }

    /// Returns a table's data group if this node has no replica.
    #[must_use]
    pub fn remote_group(&self, name: &str) -> Option<u32> {
        if !self.has_remote_tables() {
            return None;
        }
        let group = self.group_of(name)?;
        (!self.has_copy(name, group)).then_some(group)
    }

    /// Returns a table's data group if this node has a replica.
    #[must_use]
    pub fn placed_here(&self, name: &str) -> Option<u32> {
        let group = self.group_of(name)?;
        self.has_copy(name, group).then_some(group)
    }

    /// The sorted names of the tables that have no replica on this node.
    #[must_use]
    pub fn remote_tables(&self) -> Vec<String> {
        let mut names: Vec<String> = self.places.lock().placeholders.keys().cloned().collect();
        names.retain(|name| self.remote_group(name).is_some());
        names.sort_unstable();
        names
    }

    /// Returns this catalog's handle for a table or database, ignoring its placeholder.
    pub(super) fn handle_here(&self, name: &str) -> Option<Arc<Table>> {
        match database_number(name) {
            Some(number) => self.databases[number].get().cloned(),
            None => self.tables.load().get(name).cloned(),
        }
    }

    /// Whether this node has a replica of the named table in `group`.
    fn has_copy(&self, name: &str, group: u32) -> bool {
        let table = self.handle_here(name);
        let groups = self.groups.load();
        let is_leaving = self.places.lock().leaving.contains_key(&group);
        table.filter(|_| !is_leaving).is_some_and(|table| {
            table.id().is_in(group)
                && !table.is_dropped()
                && groups.iter().any(|group| std::ptr::eq(group.store(), table.store()))
        })
    }

    /// Returns the error for a table that has no replica on this node.
    pub(super) fn no_copy(&self, name: &str, group: u32) -> TableError {
        if let Some(divided) = self.is_divided(name, group) {
            return divided;
        }
        let (table, placer) = (name.to_owned(), self.placer(name));
        match placer {
            Ok(placer) if placer.is_to_be_here(group) => TableError::Loading { table, percent: 0 },
            Ok(placer) => TableError::NoCopy { table, nodes: placer.nodes(group).join(", ") },
            Err(cause) => cause,
        }
    }

    /// Creates a table in a data group, either here or through one of the group's nodes. Returns `None` if
    /// this node has no replica.
    pub(super) async fn create_placed(&self, schema: Schema) -> Result<Option<Arc<Table>>, TableError> {
        if schema.is_eventual()
            && let Placement::Nodes(nodes) = schema.placement()
        {
            return self.create_eventual_partition(&schema, nodes).await.map(|()| None);
        }
        let name = schema.name().to_owned();
        let placer = self.placer(&name)?;
        let mut retries = 0..PLACEMENT_RETRIES;
        let mut bulk_load = loop {
            let place = self.group_for(&schema).await?;
            if place.here.is_none() {
                placer.create(place.number, schema).await?;
                return Ok(None);
            }
            // Partitions are created concurrently, possibly by a caller that holds the lock.
            let changing = if schema.has_reserved_name() { None } else { Some(self.changing.lock().await) };
            let group = place.number;
            match self.reserve_in(changing, schema.clone(), place, Claim::NEW).await {
                // The group was moved after it was chosen, for example by rebalancing. Choose again.
                Err(TableError::NoQuorum(_))
                    if !placer.has_placement(group, schema.placement()) && retries.next().is_some() => {}
                reserved => break reserved?,
            }
        };
        bulk_load.complete(&Arc::default()).await?;
        match self.table(&name) {
            // The group has already moved to other nodes.
            Err(TableError::NoCopy { .. }) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Stores a RAM table's schema in its placeholder, so that it survives the loss of all replicas.
    pub(super) async fn remember_schema(&self, table: &TableVersion) -> Result<(), TableError> {
        let schema = table.schema().clone();
        let placeholder = self.place_of(table).filter(|_| schema.storage() == Storage::Ram);
        let Some(Placeholder { id: placeholder, group }) = placeholder else { return Ok(()) };
        let definition = Located::new(&*schema, group).to_bytes()?;
        let main = self.main_group(schema.name())?;
        let defined = main.change_schema(&SchemaChange::Define { table: placeholder, definition }).await;
        defined.map_err(|refused| table.explain(refused))
    }

    /// Recreates the missing tables of a RAM group, empty, after all replicas that had them have stopped. Call it
    /// while this node has the group's only replica. Each table accepts writes as soon as it exists. After a
    /// failure, another call creates the remaining tables.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`.
    pub fn make_tables_again<'f>(&'f self, number: u32, group: &'f Arc<dyn Group>) -> Boxed<'f, ()> {
        Box::pin(async move {
            let exists = |name: &str| self.places.lock().opened.contains_key(&(number, name.to_owned()));
            let is_missing = |name: &String| self.places.lock().referenced_table(number, name).is_none();
            for name in self.tables_of_group(number).into_iter().filter(is_missing) {
                let (main, is_needed) = (self.main_group(&name)?, self.abort_moves(&name).await?);
                let placeholder = self.places.lock().placeholders.get(&name).copied();
                let Some(Placeholder { id, .. }) = placeholder.filter(|of| is_needed && of.group == number)
                else {
                    continue;
                };
                let located = serde_json::from_slice::<Located<Schema>>(&main.store().copy(id)?.definition());
                let Located { schema, .. } =
                    located.map_err(|cause| TableError::BadSchema(cause.to_string()))?;
                let schema = self.with_table_settings(schema);
                let superseded = self.places.lock().superseded_table(number, &name);
                if let Some(table) = superseded {
                    group.change_guarded(GuardedChange::Drop { table, as_of: group.position() }).await?;
                }
                let table = match group.reserve_table(new_table(&schema)?).await {
                    Err(StoreError::Exists(_)) if exists(&name) => continue,
                    // The name was reserved by an earlier call, or by a move whose rows are incomplete here.
                    Err(cause @ StoreError::Exists(_)) => {
                        let reserved = table_named(group.store(), &name).ok_or(cause)?;
                        group.change_guarded(GuardedChange::Revoke(reserved)).await?;
                        group.reserve_table(new_table(&schema)?).await?
                    }
                    reserved => reserved?,
                };
                let version = schema.version() + 1;
                group.change_schema(&SchemaChange::Version { table, version, sealed: false }).await?;
            }
            Ok(())
        })
    }

    /// Records a newly opened table of the main group if it is a placeholder. Returns whether it is one.
    pub(super) fn note_placeholder(&self, id: TableId, definition: &[u8]) -> bool {
        let Some((schema, Some(group))) = self.take_place(id, id, definition) else { return false };
        let name = schema.name().to_owned();
        self.reserved.lock().remove(&name);
        if let Some(number) = database_number(&name)
            && let Err(occupied) = self.give_up_database(self.database(number))
        {
            tracing::error!(
                table = name,
                ?occupied,
                "this node has local keys in a database that the cluster replicates"
            );
        }
        if group == EVENTUAL_GROUP {
            self.open_eventual(id, &schema);
        }
        if group == PARTITIONS {
            self.give_way_to_partitions(&name);
        }
        self.follow_goal(id, &schema);
        if !self.take_in_opened(&name, group) {
            if let Some(own) = self.handle_here(&name).filter(|own| own.is_numbered() && !own.is_shared()) {
                // The clients of the local database continue on the replicated one.
                self.feed.close(own.id());
                own.end_sessions();
            }
            // Wake tasks that are waiting for the table.
            self.show(|_| None);
        }
        true
    }

    /// Records a table's new location after its ID in the main group changed from `old` to `new`. Returns the
    /// schema and the table's data group, which is `None` for the main group. The whole result is `None` if
    /// the table was in the main group and stays there.
    pub(super) fn take_place(
        &self,
        old: TableId,
        new: TableId,
        definition: &[u8],
    ) -> Option<(Schema, Option<u32>)> {
        let Located { schema, mut group, partition_layout, replicas, .. } =
            serde_json::from_slice::<Located<Schema>>(definition).ok()?;
        let layout =
            partition_layout.or_else(|| PartitionLayout::of(&schema, None)).filter(|_| group == PARTITIONS);
        self.note_partitions(
            schema.name(),
            layout.map(|layout| Partitioned::new(schema.name(), layout, new)),
        );
        let mut places = self.places.lock();
        if group == MAIN {
            let had_place = places.placeholders.get(schema.name()).is_some_and(|of| of.id == old);
            had_place.then(|| places.set_placeholder(schema.name(), None))?;
            return Some((schema, None));
        }
        if !replicas.is_empty() {
            group = group_of_placeholder(new);
            let partition = EventualPartition {
                replicas,
                schema: schema.clone(),
                placeholder: new,
                definition: definition.to_vec(),
            };
            places.eventual.insert(group, Arc::new(partition));
        }
        places.set_placeholder(schema.name(), Some(Placeholder { group, id: new }));
        self.has_placeholders.store(true, Ordering::SeqCst);
        let known = places.remote.get(schema.name()).cloned();
        if let Some(remote) = known.as_ref().and_then(|table| table.remote.as_ref()) {
            // Each layout has its own handle.
            let is_repartitioned = group == PARTITIONS && old != new;
            if remote.partitions.is_some() == (group == PARTITIONS) && !is_repartitioned {
                remote.set_group(group);
            } else {
                places.remote.remove(schema.name());
                drop(places);
                self.renew_remote(schema.name(), known.as_ref());
            }
        }
        Some((schema, Some(group)))
    }

    /// The sorted names of the tables in a data group.
    #[must_use]
    pub fn tables_of_group(&self, group: u32) -> Vec<String> {
        let places = self.places.lock();
        let of_group = places.placeholders.iter().filter(|(_, of)| of.group == group);
        let mut names: Vec<String> = of_group.map(|(name, _)| name.clone()).collect();
        names.sort_unstable();
        names
    }

    /// The placeholder that points to the group holding this table version. `None` if the table has moved
    /// since, or has no placeholder.
    pub(super) fn placeholder_of(&self, table: &TableVersion) -> Option<TableId> {
        Some(self.place_of(table)?.id)
    }

    fn place_of(&self, table: &TableVersion) -> Option<Placeholder> {
        let placeholder = self.places.lock().placeholders.get(&table.name()).copied()?;
        // An eventual partition has the slot of all eventual tables, but its placeholder holds more than a schema.
        let is_in_group =
            table.id().is_in(placeholder.group) && self.eventual_partition(placeholder.group).is_none();
        is_in_group.then_some(placeholder)
    }

    /// Whether this node is about to remove its replica of any group.
    pub(super) fn is_any_leaving(&self) -> bool {
        !self.places.lock().leaving.is_empty()
    }

    /// Whether a store belongs to the main group.
    pub(super) fn belongs_to_main_group(&self, store: &Store) -> bool {
        self.groups.load().first().is_some_and(|main| std::ptr::eq(main.store(), store))
    }
}

/// The locations of tables in data groups.
#[derive(Default)]
pub(super) struct Places {
    pub(super) placeholders: HashMap<String, Placeholder>,
    /// Eventual partitions, by their groups.
    pub(super) eventual: BTreeMap<u32, Arc<EventualPartition>>,
    /// The open tables in this node's data groups, by group and name, whether or not a placeholder refers to them.
    pub(super) opened: HashMap<(u32, String), OpenedTable>,
    /// Groups and names whose table was dropped or has moved away, and whose rows may still exist.
    pub(super) dropped: BTreeSet<(u32, String)>,
    /// Groups whose local replica is about to be removed, with their tables.
    pub(super) leaving: BTreeMap<u32, Vec<Arc<Table>>>,
    /// Handles of remote tables that are in use on this node.
    pub(super) remote: HashMap<String, Arc<Table>>,
    /// Reserved tables in the main group, keyed by the name of the table that each will replace.
    pub(super) beside: HashMap<String, TableId>,
}

#[cfg(test)]
mod tests {
    use mnemon_sim::formats::pin_json_text;

    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        include_str!("../../tests/formats/placeholders.jsonl")
            .lines()
            .for_each(pin_json_text::<Located<Schema>>);
    }
}
