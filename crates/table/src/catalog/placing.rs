//! Tables that go to several nodes of a cluster: new ones, and those that one node had for itself.
//!
//! The name is reserved on all nodes first. Each says what it has of its own under that name, and lets nothing come to be there
//! meanwhile. Then the rows are brought into the reserved table, and one entry of the group's log opens it everywhere.
//!
//! How the rows of the nodes make way for it is said in `name_conflicts.rs`.

use std::sync::Arc;
use std::time::Duration;

use mnemon_store::{Group, NewTable, Occupied, SchemaJob, Store, StoreError, TableId};
use tokio::sync::MutexGuard;

use super::changes::Listed;
use super::moving::{RowMapping, copy_rows};
use super::placeholders::{Located, MAIN};
use super::reservation::ReservedName;
use super::{BulkLoad, Catalog, GroupPlace, database_number, definition, partition_number};
use crate::error::TableError;
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;

/// The end of such a name.
pub(super) const ASIDE: char = '~';

/// The name under which a table is filled that takes the place of this one. No table can be called so.
pub(super) fn aside(name: &str) -> String {
    format!("{name}{ASIDE}")
}

/// The number that a table has in every group, if its name says one.
fn number_of(name: &str) -> Option<u32> {
    let of_partition = || partition_number(name).map(|(_, number)| number);
    database_number(name).map(|number| number as u32).or_else(of_partition)
}

/// What a group is told of a table that it is to have under this name.
pub(super) fn new_table(name: &str, schema: &Schema) -> Result<NewTable, TableError> {
    Ok(NewTable {
        name: name.to_owned(),
        number: number_of(schema.name()),
        version: schema.version(),
        spec: schema.copy_spec(),
        indexes: schema.indexes().to_vec(),
        definition: definition(schema)?,
    })
}

/// How long other nodes are waited for that can be reached, until they have a new table.
const TELL_WITHIN: Duration = Duration::from_secs(5);

/// Why a name could not be reserved.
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
    /// Gives a table or numbered database of this node, with all its rows, to the nodes that `placement` says: Mnesia's
    /// `add_table_copy` for all of them. Writers are refused with `Transforming` while the rows are copied, readers go on; handles and
    /// subscriptions stay. It goes on to its end when the caller is dropped. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// `Occupied` when another node has something of its own under the name; `NoQuorum` when one does not answer; `Unsupported` without a
    /// cluster, for a table that is kept as `disc_only`, for one that several nodes have and one is to have, and for a partition; `NoTable`,
    /// `Loading`, `Cancelled`: nothing was changed.
    pub async fn place_table(self: &Arc<Self>, name: &str, placement: Placement) -> Result<(), TableError> {
        self.check_placeable(name)?;
        self.place_any(name, placement).await
    }

    /// The same for the nodes' own work, which places partitions too.
    ///
    /// # Errors
    /// As [`place_table`](Self::place_table).
    pub async fn place_any(self: &Arc<Self>, name: &str, placement: Placement) -> Result<(), TableError> {
        if self.partitioned_table(name).is_some() {
            return self.unite_table(name, placement).await;
        }
        // Another node may have transformed it just before.
        self.table(name)?.caught_up().await?;
        let table = self.table(name)?;
        table.check_exists()?;
        // Nodes that were named may have left since.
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
            let cause = "several nodes have it; export it, drop it and import it into a table of this node";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        let catalog = self.clone();
        let placed = tokio::spawn(async move {
            let listed = catalog.list_change(&table.name(), format!("copies {placement}"));
            let changing = catalog.changing.lock().await;
            listed.end(catalog.place(changing, &table, placement, &listed).await)
        });
        placed.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    async fn place(
        &self,
        changing: MutexGuard<'_, ()>,
        own: &Arc<Table>,
        placement: Placement,
        listed: &Listed<'_>,
    ) -> Result<(), TableError> {
        listed.begin()?;
        let own = &own.newest_handle();
        own.check_exists()?;
        own.check_own("another change has just replicated it; retry")?;
        let storage = if own.is_database() { Storage::Disc } else { own.schema().storage() };
        if storage == Storage::DiscOnly {
            let cause = "tables of several nodes are kept as disc or as ram; change it with T.STORAGE first";
            return Err(TableError::Unsupported { table: own.name(), cause });
        }
        let schema = own.schema().alter().placement(placement).storage(storage);
        let schema = schema.version(own.next_schema_version()).build()?;
        let mut bulk_load = self.reserve(changing, schema, None, true).await?;
        // Ends the commits under way; from here on nobody writes.
        let sealed = own.next_schema_version();
        self.set_version(own, sealed, true).await?;
        let placed = self.bring(own, &mut bulk_load, listed.job()).await;
        // When the outcome is not known, the rows here wait for those of the group, or for the next start.
        if placed.as_ref().is_err_and(|refused| !matches!(refused, TableError::OutcomeUnknown(_))) {
            // What has gone wrong is told already.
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
        // On disc before the table opens: after a crash in between its rows are those of the group, if that has it.
        self.mark_given_up(own, true)?;
        self.store().all_synced().await?;
        bulk_load.complete(job).await
    }

    /// Makes a table that several nodes have.
    pub(super) async fn create_shared(
        &self,
        changing: MutexGuard<'_, ()>,
        schema: Schema,
    ) -> Result<Arc<Table>, TableError> {
        let name = schema.name().to_owned();
        // A node that is away has nothing of the kind, or keeps it and says so when it is back.
        let mut bulk_load = self.reserve(changing, schema, None, false).await?;
        bulk_load.complete(&Arc::default()).await?;
        self.table(&name)
    }

    /// Waits until all nodes that can be reached know which tables there are.
    pub(super) async fn tell_all(&self) {
        let main = self.groups.load().first().cloned();
        if let Some(main) = main {
            main.copied(None, Some(TELL_WITHIN)).await;
        }
    }

    /// Gives the records of a table that all nodes have another shape: they are brought into a table that nobody sees, which then takes the
    /// place of the old one on all nodes. Readers go on meanwhile, and writers are refused. Gives how many there were.
    pub(crate) async fn transform_shared(
        &self,
        changing: MutexGuard<'_, ()>,
        source: &Schema,
        schema: Schema,
        mapping: RowMapping,
        listed: &Listed<'_>,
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

    /// Begins to fill a table of all nodes, in the place of that one if there is one; nobody writes to that from here on.
    /// Fails with `Transforming` if `source` is given and is no longer the schema of the old table.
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
                // Another node is at it.
                self.wait_for_reserved(&aside(&name)).await;
                Err(TableError::Transforming(name))
            }
            reserved => {
                let mut bulk_load = reserved?;
                if let Some(old) = &old {
                    // This node has now applied every earlier transformation, and the reservation excludes later ones.
                    source.map_or(Ok(()), |source| old.check_schema_is(source))?;
                    bulk_load.fence_replaced(old).await?;
                }
                Ok(bulk_load)
            }
        }
    }

    /// Lets all who use a table of all nodes go over to the one that has its records now.
    pub(super) fn follow_replacement(&self, store: &Store, old: TableId, new: TableId) {
        if self.is_of_all(store) && self.follow_to_group(store, old, new) {
            return;
        }
        let Some(own) = self.tables().into_iter().find(|table| table.id() == old) else {
            // The placeholder has not opened on this node yet.
            self.forget_opened(old);
            return self.follow(store, new);
        };
        let Some((group, copy)) = self.group_with(store).zip(store.copy(new).ok()) else { return };
        if !self.is_of_all(store) {
            self.note_opened(&own.name(), new, None);
        }
        self.end_aside(&own.name());
        match serde_json::from_slice::<Schema>(&copy.definition()) {
            Ok(schema) => {
                let (made_at, shape) = (copy.made_at(), schema.clone());
                let next = Table::after(&own, schema, copy, group);
                next.begin_shape_after(made_at, &shape);
                self.expect_move(&own);
                self.lead_on(&own.name(), &own, &next);
            }
            Err(cause) => {
                tracing::error!(table = own.name(), %cause, "a table of the cluster has a schema that this version cannot read");
            }
        }
    }

    /// What was filled under this name's other one has its place now.
    pub(super) fn end_aside(&self, name: &str) {
        self.reserved.lock().remove(&aside(name));
        self.places.lock().beside.remove(name);
        self.moves.end(name);
    }

    /// The group of all nodes.
    pub(super) fn main_group(&self, table: &str) -> Result<Arc<dyn Group>, TableError> {
        self.groups.load().first().cloned().ok_or_else(|| {
            let cause =
                "this node is in no cluster; start it with --cluster, or make the table without copies";
            TableError::Unsupported { table: table.to_owned(), cause }
        })
    }

    /// Reserves the name and waits until all nodes have made way.
    async fn reserve<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
        replaces: Option<&Table>,
        by_all: bool,
    ) -> Result<BulkLoad<'c>, TableError> {
        let group = match replaces.map(Table::first_version) {
            Some(old) => self.group_with(old.store()).ok_or_else(|| TableError::NoTable(old.name()))?,
            None if schema.is_of_all() => self.main_group(schema.name())?,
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

    /// The same for a table that a group of some nodes is to have.
    pub(super) async fn reserve_in<'c>(
        &'c self,
        changing: MutexGuard<'c, ()>,
        schema: Schema,
        place: GroupPlace,
        by_all: bool,
    ) -> Result<BulkLoad<'c>, TableError> {
        let Some(group) = place.here else {
            let cause = "the rows are on this node, so it has to be one of those that have copies";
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
        self.drop_orphans((number, &group), std::slice::from_ref(&name), Some(placeholder.id)).await?;
        let definition =
            Located { placeholder: Some(placeholder.id), ..Located::new(&schema, MAIN) }.to_bytes()?;
        let new = NewTable { definition, ..new_table(&name, &schema)? };
        let mut bulk_load = self.reserve_of(changing, group, new, schema, false).await?;
        bulk_load.name_with(placeholder);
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
        // Given up from here on when it is dropped.
        let bulk_load = self.bulk_load_reserved(changing, filled);
        if self.is_of_all(group.store()) {
            group.vacated(table, by_all).await.map_err(|refused| reservation_refused(name, refused))?;
        }
        Ok(bulk_load)
    }
}
