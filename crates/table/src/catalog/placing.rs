//! Creating replicated tables, and replicating local ones.
//!
//! First the name is reserved on all nodes. Each node reports any local data under that name and prevents new
//! data from being added. The rows are then loaded into the reserved table, and one entry in the group's log
//! opens it on all nodes.
//!
//! `name_conflicts.rs` describes how nodes give up their local tables.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Group, NewTable, Occupied, SchemaJob, Store, StoreError, TableId};
use tokio::sync::MutexGuard;

use super::changes::ChangeGuard;
use super::moving::{RowMapping, copy_rows};
use super::placeholders::{Located, MAIN};
use super::reservation::ReservedName;
use super::{BulkLoad, Catalog, GroupPlace, database_number, definition};
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::remote::Alteration;
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;

/// The suffix of a replacement table's temporary name.
pub(super) const ASIDE: char = '~';

/// The temporary name under which the replacement of a table is loaded. It is not a valid table name.
pub(super) fn aside(name: &str) -> String {
    format!("{name}{ASIDE}")
}

/// Describes a table for a group to create under `name`. A database has the same table number in every group.
pub(super) fn new_table(name: &str, schema: &Schema) -> Result<NewTable, TableError> {
    Ok(NewTable {
        name: name.to_owned(),
        number: database_number(schema.name()).map(|number| number as u32),
        version: schema.version(),
        spec: schema.copy_spec(),
        indexes: schema.indexes().to_vec(),
        definition: definition(schema)?,
    })
}

/// How long to wait for reachable nodes to apply a table change.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Converts the store's error for a failed name reservation.
pub(super) fn reservation_refused(name: &str, refused: StoreError) -> TableError {
    let table = name.to_owned();
    match refused {
        StoreError::Exists(_) => TableError::TableExists(table),
        StoreError::Occupied { node, occupied } => {
            let keys = if let Occupied::Keys(keys) = occupied { Some(keys) } else { None };
            TableError::Occupied { table, node, keys }
        }
        other => other.into(),
    }
}

impl Catalog {
    /// Replicates a local table or numbered database, with all its rows, to the nodes of `placement`, like
    /// Mnesia's `add_table_copy` for each of them. While the rows are copied, reads continue and writes wait.
    /// Writes fail with `Transforming` at the router's deadline. Handles and subscriptions stay valid. The
    /// change continues if the future is dropped. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `Occupied` if another node has local data under the name; `NoQuorum` if a node does not respond;
    /// `Unsupported` outside a cluster, for a `disc_only` table, for making a replicated table local, and for
    /// a partition; `NoTable`, `Loading`, `Cancelled`: nothing was changed.
    pub async fn place_table(self: &Arc<Self>, name: &str, placement: Placement) -> Result<(), TableError> {
        let alteration = Alteration::Place(placement.clone());
        let here = Box::pin(async move {
            self.check_placeable(name)?;
            self.place_any(name, placement).await
        });
        self.alter_anywhere(name, alteration, here).await
    }

    /// Like `place_table`, but also accepts partitions. For internal use by the cluster.
    ///
    /// # Errors
    /// Same as [`place_table`](Self::place_table).
    pub fn place_any<'f>(self: &'f Arc<Self>, name: &'f str, placement: Placement) -> Boxed<'f, ()> {
        Box::pin(async move {
            if self.partitioned_table(name).is_some() {
                return self.unite_table(name, placement).await;
            }
            // Catch up first, because another node may have just transformed the table.
            self.table(name)?.caught_up().await?;
            let table = self.table(name)?;
            table.check_exists()?;
            // Apply a list of node names even if it is unchanged, because some of those nodes may have left
            // the cluster.
            let is_named = matches!(placement, Placement::Nodes(_));
            if !table.is_shared() && placement == Placement::Local
                || *table.schema().placement() == placement && !is_named
            {
                return Ok(());
            }
            if table.is_shared() && placement != Placement::Local {
                let storage = table.schema().storage();
                return self.relocate(table, placement, storage).await;
            }
            if table.is_shared() {
                let cause = "a replicated table cannot be made local; export it, drop it and import it into a local table";
                return Err(TableError::Unsupported { table: name.to_owned(), cause });
            }
            let catalog = self.clone();
            let placed = tokio::spawn(async move {
                let listed = catalog.register_change(&table.name(), format!("copies {placement}"));
                let changing = catalog.changing.lock().await;
                listed.end(catalog.place(changing, &table, placement, &listed).await)
            });
            placed.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
        })
    }

    async fn place(
        &self,
        changing: MutexGuard<'_, ()>,
        own: &Arc<Table>,
        placement: Placement,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        listed.begin()?;
        let own = &own.newest_handle();
        own.check_exists()?;
        own.check_local("another request has just replicated the table; retry")?;
        let storage = if own.is_database() { Storage::Disc } else { own.schema().storage() };
        if storage == Storage::DiscOnly {
            let cause = "replicated tables must use disc or ram storage; change the table's storage first with \
                 `Catalog::change_table_storage` (command: T.STORAGE)";
            return Err(TableError::Unsupported { table: own.name(), cause });
        }
        let schema = own.schema().alter().placement(placement).storage(storage);
        let schema = schema.version(own.next_schema_version()).build()?;
        let mut bulk_load = self.reserve(changing, schema, None, true).await?;
        let _moving = self.moving(&own.name());
        // Wait for running commits and block further writes.
        let sealed = own.next_schema_version();
        self.set_version(own, sealed, true).await?;
        let placed = self.bring(own, &mut bulk_load, listed.job()).await;
        // If the outcome is unknown, the local table stays locked until the replicated one opens or the node
        // restarts.
        if placed.as_ref().is_err_and(|refused| !matches!(refused, TableError::OutcomeUnknown(_))) {
            // Best effort: the original error is the one to return.
            drop(self.mark_given_up(own, false));
            drop(self.set_version(own, sealed + 1, false).await);
        }
        placed
    }

    async fn bring(
        &self,
        own: &Arc<Table>,
        bulk_load: &mut BulkLoad<'_>,
        job: &Arc<SchemaJob>,
    ) -> Result<(), TableError> {
        copy_rows(own, bulk_load, None, job).await?;
        // Durably mark the local table as replaced before the replicated one becomes visible. After a crash,
        // the replicated table is authoritative if it became visible.
        self.mark_given_up(own, true)?;
        self.store().all_synced().await?;
        bulk_load.complete(job).await
    }

    /// Creates a replicated table.
    pub(super) async fn create_shared(
        &self,
        changing: MutexGuard<'_, ()>,
        schema: Schema,
    ) -> Result<Arc<Table>, TableError> {
        let name = schema.name().to_owned();
        // Do not wait for nodes that are down. If one has a conflicting local table, it keeps it and reports
        // it on rejoining.
        let mut bulk_load = self.reserve(changing, schema, None, false).await?;
        bulk_load.complete(&Arc::default()).await?;
        self.table_anywhere(&name)
    }

    /// Waits until all reachable nodes have applied the current set of tables.
    pub(super) async fn wait_for_nodes(&self) {
        let main = self.groups.load().first().cloned();
        if let Some(main) = main {
            main.copied(None, Some(APPLY_TIMEOUT)).await;
        }
    }

    /// Transforms a replicated table. The records are converted into a hidden table, which then replaces the
    /// old one on all nodes. Reads continue, and writes are rejected. Returns the number of records.
    pub(crate) async fn transform_shared(
        &self,
        changing: MutexGuard<'_, ()>,
        source: &Schema,
        schema: Schema,
        mapping: RowMapping,
        listed: &ChangeGuard<'_>,
    ) -> Result<u64, TableError> {
        listed.begin()?;
        let old = self.user_table(schema.name())?.newest_handle();
        let mut bulk_load = self.begin_shared(changing, Some(old.clone()), Some(source), schema).await?;
        let count = copy_rows(&old, &mut bulk_load, Some(mapping), listed.job()).await?;
        bulk_load.complete(listed.job()).await?;
        drop(bulk_load);
        let remembered = self.remember_schema(&old).await;
        remembered.map_err(|cause| cause.after_partial("the records were transformed"))?;
        Ok(count)
    }

    /// Starts loading a replicated table. If it replaces `old`, that table is fenced against writes. Fails
    /// with `Transforming` if `source` is given and is no longer the schema of the old table.
    pub(super) async fn begin_shared<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        old: Option<Arc<Table>>,
        source: Option<&Schema>,
        schema: Schema,
    ) -> Result<BulkLoad<'c>, TableError> {
        let name = schema.name().to_owned();
        if old.as_ref().is_some_and(|old| old.schema().is_eventual()) {
            return Err(TableError::eventual(&name));
        }
        let version = old.as_ref().map_or(1, |old| old.next_schema_version());
        let placement =
            old.as_ref().map_or(schema.placement().clone(), |old| old.schema().placement().clone());
        let storage = match old.as_ref().map_or(schema.storage(), |old| old.schema().storage()) {
            Storage::DiscOnly => Storage::Disc,
            kept => kept,
        };
        let schema = schema.alter().storage(storage).placement(placement).version(version).build()?;
        match self.reserve(changing, schema, old.as_deref(), false).await {
            Err(TableError::TableExists(_)) => {
                // Another node is already replacing the table.
                self.wait_for_reserved(&aside(&name)).await;
                Err(TableError::Transforming(name))
            }
            reserved => {
                let mut bulk_load = reserved?;
                if let Some(old) = &old {
                    // This node has now applied every earlier transformation, and its reservation prevents
                    // new ones.
                    source.map_or(Ok(()), |source| old.check_schema_is(source))?;
                    bulk_load.fence_replaced(old).await?;
                }
                Ok(bulk_load)
            }
        }
    }

    /// Starts loading a new table of a data group. If this node is not in the group, the table is first created
    /// on the group's nodes, and so is visible during the load.
    pub(super) fn begin_placed<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
    ) -> Boxed<'c, BulkLoad<'c>> {
        Box::pin(async move {
            let schema = schema.alter().version(1).build()?;
            let (name, placer) = (schema.name().to_owned(), self.placer(schema.name())?);
            let place = placer.group(&name, schema.placement(), schema.storage() == Storage::Ram).await?;
            if place.here.is_some() {
                return self.reserve_in(changing, schema, place, false).await;
            }
            drop(changing);
            placer.create(place.number, schema).await?;
            self.bulk_load_in_place(&name).await
        })
    }

    /// Redirects all users of a replicated table to its replacement.
    pub(super) fn follow_replacement(&self, store: &Store, old: TableId, new: TableId) {
        if self.belongs_to_main_group(store) && self.follow_to_group(store, old, new) {
            return;
        }
        let Some(own) = self.tables().into_iter().find(|table| table.id() == old) else {
            // The placeholder has not opened on this node yet.
            self.forget_opened(old);
            return self.follow(store, new);
        };
        let Some((group, copy)) = self.group_of_store(store).zip(store.copy(new).ok()) else { return };
        if self.belongs_to_main_group(store) {
            self.end_aside(&own.name());
        } else {
            self.note_opened(&own.name(), new, None);
            // The main group may already have reserved a move, which must stay marked.
            self.reserved.lock().remove(&aside(&own.name()));
        }
        match serde_json::from_slice::<Schema>(&copy.definition()) {
            Ok(schema) => {
                let (created_at_clock, shape) = (copy.created_at_clock(), schema.clone());
                let next = Table::after(&own, schema, copy, group);
                next.begin_layout_change_after(created_at_clock, &shape);
                self.expect_move(&own);
                self.lead_on(&own.name(), &own, &next);
            }
            Err(cause) => {
                tracing::error!(table = own.name(), %cause, "this version of Mnemon cannot read the schema of a replicated table");
            }
        }
    }

    /// Releases the temporary name after the replacement table has taken over.
    pub(super) fn end_aside(&self, name: &str) {
        self.reserved.lock().remove(&aside(name));
        self.places.lock().beside.remove(name);
        self.router.moves.end(name);
    }

    /// Returns the main group.
    pub(super) fn main_group(&self, table: &str) -> Result<Arc<dyn Group>, TableError> {
        self.groups.load().first().cloned().ok_or_else(|| {
            let cause =
                "this node is not in a cluster; start it with `NodeBuilder::cluster` (flag: --cluster), or create the table without copies";
            TableError::Unsupported { table: table.to_owned(), cause }
        })
    }

    /// Reserves the name and waits until all nodes have freed it.
    async fn reserve<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
        replaces: Option<&Table>,
        by_all: bool,
    ) -> Result<BulkLoad<'c>, TableError> {
        let group = match replaces.map(Table::first_version) {
            Some(old) => self.group_of_store(old.store()).ok_or_else(|| TableError::NoTable(old.name()))?,
            None if schema.belongs_to_main_group() => self.main_group(schema.name())?,
            None => {
                let in_ram = schema.storage() == Storage::Ram;
                let placer = self.placer(schema.name())?;
                let place = placer.group(schema.name(), schema.placement(), in_ram).await?;
                return self.reserve_in(changing, schema, place, by_all).await;
            }
        };
        let name = if replaces.is_some() { aside(schema.name()) } else { schema.name().to_owned() };
        self.reserve_of(changing, group, new_table(&name, &schema)?, schema, by_all).await
    }

    /// Like `reserve`, for a table in a data group.
    pub(super) async fn reserve_in<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
        place: GroupPlace,
        by_all: bool,
    ) -> Result<BulkLoad<'c>, TableError> {
        let Some(group) = place.here else {
            let cause = "the table's rows are on this node, so the placement must include this node";
            return Err(TableError::Unsupported { table: schema.name().to_owned(), cause });
        };
        let name = self.reserve_place(schema.name(), &Located::new(&schema, place.number), by_all).await?;
        self.reserve_rows(changing, schema, (place.number, group), name).await
    }

    /// Reserves the table that a replicated table is copied into, in another group.
    pub(super) async fn reserve_moved<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
        place: GroupPlace,
    ) -> Result<BulkLoad<'c>, TableError> {
        let name = schema.name().to_owned();
        let group = place.here.ok_or_else(|| TableError::NoTable(name.clone()))?;
        let reserved = if place.number == MAIN {
            self.reserve_of(changing, group, new_table(&aside(&name), &schema)?, schema, false).await
        } else {
            let placeholder = self.reserve_successor(&schema, place.number).await?;
            self.reserve_rows(changing, schema, (place.number, group), placeholder).await
        };
        reserved.map_err(|refused| match refused {
            // Another node is moving the table, or was interrupted while it did.
            TableError::TableExists(_) => TableError::Transforming(name),
            other => other,
        })
    }

    /// Reserves the table in a data group that a reserved placeholder refers to.
    async fn reserve_rows<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
        (number, group): (u32, Arc<dyn Group>),
        placeholder: ReservedName,
    ) -> Result<BulkLoad<'c>, TableError> {
        let name = schema.name().to_owned();
        // The reserved placeholder stops the group from moving from now on, but the group may have moved to
        // other nodes since it was chosen.
        if !self.placer(&name)?.has_placement(number, schema.placement()) {
            let cause =
                format!("the replica group chosen for table {name:?} has just moved to other nodes; retry");
            return Err(StoreError::NoQuorum(cause).into());
        }
        self.drop_orphans((number, &group), std::slice::from_ref(&name), Some(placeholder.id)).await?;
        let definition =
            Located { placeholder: Some(placeholder.id), ..Located::new(&schema, MAIN) }.to_bytes()?;
        let new = NewTable { definition, ..new_table(&name, &schema)? };
        let mut bulk_load = self.reserve_of(changing, group, new, schema, false).await?;
        bulk_load.attach_reserved_name(placeholder);
        Ok(bulk_load)
    }

    async fn reserve_of<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        group: Arc<dyn Group>,
        new: NewTable,
        schema: Schema,
        by_all: bool,
    ) -> Result<BulkLoad<'c>, TableError> {
        let name = &new.name.clone();
        let table = group.reserve_table(new).await.map_err(|refused| reservation_refused(name, refused))?;
        let filled = Table::new(schema, group.store().copy(table)?, group.clone(), self.shared());
        // From here on, dropping `bulk_load` releases the reservation.
        let bulk_load = self.bulk_load_reserved(changing, filled);
        if self.belongs_to_main_group(group.store()) {
            group.vacated(table, by_all).await.map_err(|refused| reservation_refused(name, refused))?;
        }
        Ok(bulk_load)
    }
}
