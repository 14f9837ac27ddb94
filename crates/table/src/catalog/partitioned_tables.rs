//! Creating and dropping partitioned tables. Databases (`partitions.rs`) use the same code for their partitions.
//!
//! The main group has a placeholder for the table, whose schema describes the partitioning. Each partition is
//! an ordinary replicated table, named after its parent. Requests for the whole table go through
//! `crate::partitioned`.
//!
//! Invariant: the name is reserved before the first partition is created, opened after the last one, and
//! dropped before the partitions. Partitions without a table are therefore leftovers, which are dropped when
//! the name is reused, or by the main group's leader. A delayed request of an interrupted attempt can also
//! create a leftover whose number is outside the table's current layout.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use mnemon_store::{GuardedChange, SchemaChange, StoreError, TableId};

use super::partitions::spread;
use super::placeholders::table_named;
use super::placing::aside;
use super::{Catalog, Partitioned, database_number, partition_number};
use crate::error::TableError;
use crate::schema::{Consistency, Placement, Schema, partition_of};

/// Returns the parent table's name, given the name of a partition.
#[must_use]
pub fn table_of_partition(name: &str) -> Option<&str> {
    partition_of(name).map(|(table, _)| table)
}

/// The error cause for writing or altering a partition directly.
const PART: &str = "it is a partition; use the table or database that it belongs to";

/// Rejects a partition name where a whole table is required. Writing or altering a partition directly could
/// misplace or lose records.
///
/// # Errors
/// `Unsupported` if `name` is a partition of a table.
pub fn check_whole(name: &str) -> Result<(), TableError> {
    match partition_of(name) {
        Some(_) => Err(TableError::Unsupported { table: name.to_owned(), cause: PART }),
        None => Ok(()),
    }
}

impl Catalog {
    /// Returns a table's partitioning, if it is partitioned.
    #[must_use]
    pub fn partitioned_table(&self, name: &str) -> Option<Arc<Partitioned>> {
        self.partitioned_tables.load().get(name).cloned()
    }

    /// The names of all partitioned tables.
    #[must_use]
    pub fn partitioned_tables(&self) -> Vec<String> {
        self.partitioned_tables.load().keys().cloned().collect()
    }

    /// All partitioned tables and databases, with their names.
    #[must_use]
    pub fn everything_partitioned(&self) -> Vec<(String, Arc<Partitioned>)> {
        let databases = self.all_partitioned();
        let databases = databases.iter().map(|(number, of)| (format!("db{number}"), of.clone()));
        let tables = self.partitioned_tables.load();
        databases.chain(tables.iter().map(|(name, of)| (name.clone(), of.clone()))).collect()
    }

    /// Describes the effect of one node failure on a partitioned table or database. `None` if it stays
    /// available.
    #[must_use]
    pub fn risk_of(&self, of: &Partitioned) -> Option<&'static str> {
        let layout = of.partition_layout;
        let nodes = self.placer("").map_or(1, |placer| placer.all_nodes().len());
        match layout.copies {
            1 if layout.in_ram => Some("one copy: if a node fails, the keys stored on it are lost"),
            1 => Some("one copy: while a node is down, the keys stored on it are unavailable"),
            _ if nodes == 2 && layout.consistency == Consistency::Strong => {
                Some("two nodes: losing one stops writes")
            }
            _ => None,
        }
    }

    /// Like `check_whole`, but also rejects database partitions. User tables with similar names
    /// are accepted.
    pub(super) fn check_placeable(&self, name: &str) -> Result<(), TableError> {
        check_whole(name)?;
        if partition_number(name).is_some() && self.table(name)?.is_database() {
            return Err(TableError::Unsupported { table: name.to_owned(), cause: PART });
        }
        Ok(())
    }

    pub(super) fn forget_partitions(&self, name: &str) {
        if self.partitioned_table(name).is_some() {
            self.partitioned_tables.rcu(|all| {
                let mut all = BTreeMap::clone(all);
                all.remove(name);
                all
            });
        }
    }

    /// Creates a partitioned table.
    ///
    /// # Errors
    /// `TableExists`, `Occupied`, `NoQuorum`; `BadSchema` for more copies than nodes.
    pub(super) async fn create_partitioned(&self, schema: Schema) -> Result<(), TableError> {
        let placements = self.placements_of_partitions(&schema)?;
        let mut reserved = self.reserve_partitioned(&schema, false).await?;
        let _moving = self.moving(schema.name());
        match self.create_partitions(&schema, placements).await {
            Ok(()) => reserved.open(None).await?,
            Err(cause) => {
                self.drop_partitions(schema.name()).await;
                return Err(cause);
            }
        }
        self.wait_for_nodes().await;
        Ok(())
    }

    /// Chooses the initial nodes of each partition.
    ///
    /// # Errors
    /// `BadSchema` for no copies, or more copies than nodes.
    pub(super) fn placements_of_partitions(&self, schema: &Schema) -> Result<Vec<Placement>, TableError> {
        let (name, count) = (schema.name(), schema.partitions().unwrap_or(1));
        let placer = self.placer(name)?;
        let nodes = placer.all_nodes();
        let copies = if let Placement::Count(copies) = schema.placement() { *copies } else { 1 };
        if copies == 0 {
            return Err(TableError::BadSchema(format!(
                "table {name:?}: each partition needs at least 1 copy"
            )));
        }
        if usize::from(copies) > nodes.len() {
            let (has, nodes) = (nodes.len(), nodes.join(", "));
            let cause = format!(
                "table {name:?}: {copies} copies were requested, but the cluster has {has} nodes: {nodes}"
            );
            return Err(TableError::BadSchema(cause));
        }
        // Prefer nodes that are up. The others receive their share when they rejoin.
        let up = placer.nodes_up();
        let nodes = if usize::from(copies) <= up.len() { up } else { nodes };
        Ok(spread(count, copies, &nodes))
    }

    /// Creates all partitions of a table whose name is reserved.
    pub(super) async fn create_partitions(
        &self,
        schema: &Schema,
        placements: Vec<Placement>,
    ) -> Result<(), TableError> {
        let partitions = (0..).zip(placements).map(|(number, placement)| schema.partition(number, placement));
        let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
        self.replace_partitions(schema.name(), partitions).await
    }

    /// Creates the partitions of a table or database that the caller has reserved. Existing partitions are
    /// leftovers and are dropped first.
    pub(super) async fn replace_partitions(
        &self,
        whole: &str,
        partitions: Vec<Schema>,
    ) -> Result<(), TableError> {
        self.drop_partitions(whole).await;
        for partition in partitions {
            self.create_partition(partition).await?;
        }
        Ok(())
    }

    async fn create_partition(&self, schema: Schema) -> Result<(), TableError> {
        let created = match self.create_placed(schema.clone()).await {
            // Left over from an interrupted create or drop.
            Err(TableError::TableExists(name)) => match self.free_partition_name(&name).await {
                Ok(()) => self.create_placed(schema).await,
                Err(cause) => Err(cause),
            },
            created => created,
        };
        match created {
            // A request of an interrupted attempt is still running on another node, and has reserved the name.
            Err(TableError::NoTable(name) | TableError::TableExists(name)) => {
                Err(TableError::Transforming(table_of_partition(&name).unwrap_or(&name).to_owned()))
            }
            created => created.map(drop),
        }
    }

    /// Drops the leftover partition of this name, or revokes the name's reservation. A node that was killed
    /// while it created the partition would otherwise hold the name until it restarts.
    async fn free_partition_name(&self, name: &str) -> Result<(), TableError> {
        let main = self.main_group(name)?;
        match (self.drop_name(name).await, table_named(main.store(), name)) {
            (Err(TableError::NoTable(_)), Some(reserved)) => {
                Ok(main.change_guarded(GuardedChange::Revoke(reserved)).await?)
            }
            (dropped, _) => dropped,
        }
    }

    /// Drops a partitioned table and all its partitions.
    pub(super) async fn drop_partitioned(&self, name: &str) -> Result<(), TableError> {
        let partitions = self.partition_placeholders(name);
        self.drop_name(name).await?;
        self.drop_placeholders(name, partitions).await;
        Ok(())
    }

    /// Drops the partitions of a table or database that is not partitioned. The caller must know that no other
    /// node is creating them, usually because it holds the reservation.
    pub(super) async fn drop_partitions(&self, table: &str) {
        // List the partitions before checking the table. If a partitioned table appears between the two
        // steps, its partitions are then kept.
        let (partitions, partitioned) = match database_number(table) {
            Some(number) => (self.database_partition_placeholders(number), self.partitioned(number)),
            None => (self.partition_placeholders(table), self.partitioned_table(table)),
        };
        if partitioned.is_none() {
            self.drop_placeholders(table, partitions).await;
        }
    }

    /// The placeholders of a database's partitions, without those of user tables that have similar names.
    fn database_partition_placeholders(&self, database: usize) -> Vec<TableId> {
        let mut placeholders: Vec<TableId> = {
            let places = self.places.lock();
            let is_of_database = |name: &str| partition_number(name).is_some_and(|(of, _)| of == database);
            places.placeholders.iter().filter(|(name, _)| is_of_database(name)).map(|(_, of)| of.id).collect()
        };
        placeholders.retain(|id| self.is_database_partition(*id));
        placeholders
    }

    /// Whether this placeholder has the schema of a database's partition.
    pub(super) fn is_database_partition(&self, placeholder: TableId) -> bool {
        let Ok(main) = self.main_group("") else { return false };
        let definition = main.store().copy(placeholder).map(|copy| copy.definition()).unwrap_or_default();
        serde_json::from_slice(&definition).is_ok_and(|schema: Schema| schema.is_database_partition())
    }

    /// The placeholders of a table's partitions.
    ///
    /// Collect them before the table's name is released. Afterwards another node can create a new table whose
    /// partitions have the same names.
    pub(super) fn partition_placeholders(&self, table: &str) -> Vec<TableId> {
        let places = self.places.lock();
        let of_table = places.placeholders.iter().filter(|(name, _)| table_of_partition(name) == Some(table));
        of_table.map(|(_, placeholder)| placeholder.id).collect()
    }

    /// Drops placeholders of partitions. Any that remain are dropped later by [`drop_remains`](Self::drop_remains).
    pub(super) async fn drop_placeholders(&self, table: &str, placeholders: Vec<TableId>) {
        let Some(main) = self.main_group(table).ok().filter(|_| !placeholders.is_empty()) else { return };
        let drops: Vec<_> =
            placeholders.into_iter().map(|table| main.change_schema(&SchemaChange::Drop { table })).collect();
        for dropped in drops {
            match dropped.await {
                Ok(()) | Err(StoreError::NoTable(_)) => {}
                Err(cause) => {
                    return tracing::warn!(table, %cause, "unused partitions could not be dropped; this will be retried");
                }
            }
        }
        self.wait_for_nodes().await;
    }

    /// Whether the table is partitioned and its layout includes this partition number.
    fn has_partition(&self, table: &str, number: u32) -> bool {
        self.partitioned_table(table).is_some_and(|of| number < of.partition_layout.count)
    }

    /// Whether a node has reserved the table's name or its replacement, and may be creating partitions.
    fn is_reserved(&self, table: &str) -> bool {
        let names = [table.to_owned(), aside(table)];
        names.iter().any(|name| self.reserved.lock().contains(name)) || self.router.moves.has(table)
    }

    /// Whether this is the name of a partition that neither its table nor a running change uses.
    pub(super) fn is_leftover(&self, name: &str) -> bool {
        // Check the reservation first. A change that succeeds publishes its layout before the reservation ends.
        partition_of(name)
            .is_some_and(|(table, number)| !self.is_reserved(table) && !self.has_partition(table, number))
    }

    /// The names and placeholders of the partitions of all tables.
    fn all_partition_placeholders(&self) -> Vec<(String, TableId)> {
        let places = self.places.lock();
        let partitions = places.placeholders.iter().filter(|(name, _)| partition_of(name).is_some());
        partitions.map(|(name, placeholder)| (name.clone(), placeholder.id)).collect()
    }

    /// Returns the tables with leftover partitions that no running change will use. A change whose node has
    /// stopped is not running, although it still holds its reservation.
    #[must_use]
    pub fn tables_with_remains(&self) -> BTreeSet<String> {
        let partitions = self.all_partition_placeholders();
        let mut tables: BTreeSet<String> = partitions
            .iter()
            .filter_map(|(name, _)| partition_of(name))
            .filter(|(table, number)| !self.has_partition(table, *number))
            .map(|(table, _)| table.to_owned())
            .collect();
        tables.retain(|table| !self.is_reserved(table) || self.abandoned_successor(table).is_some());
        tables
    }

    /// Drops a table's leftover partitions.
    pub async fn drop_remains(&self, table: &str) {
        // Once the revocation is committed, the stopped node's change can no longer complete.
        if let Err(cause) = self.take_over(table).await {
            return tracing::debug!(table, %cause, "could not abort the table change of a stopped node; will retry");
        }
        let leftovers = self.leftover_placeholders(table);
        if leftovers.is_empty() {
            return;
        }
        tracing::warn!(
            table,
            "dropping unused partitions that were left behind when a node stopped during a table change"
        );
        self.drop_placeholders(table, leftovers).await;
    }

    /// The placeholders of a table's leftover partitions. They are listed before they are checked, so the
    /// partitions of a change that starts in between are not included.
    fn leftover_placeholders(&self, table: &str) -> Vec<TableId> {
        let mut partitions = self.all_partition_placeholders();
        partitions.retain(|(name, _)| table_of_partition(name) == Some(table) && self.is_leftover(name));
        partitions.into_iter().map(|(_, placeholder)| placeholder).collect()
    }

    /// Returns the schema for recreating a partition.
    pub(super) fn schema_of_partition(&self, name: &str, placement: Placement) -> Result<Schema, TableError> {
        let (table, number) = partition_of(name).ok_or_else(|| TableError::NoTable(name.to_owned()))?;
        self.table_anywhere(table)?.schema().partition(number, placement)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_store::{Durability, SystemClock};

    use super::*;
    use crate::catalog::CopyChange;
    use crate::catalog::placeholders::{PARTITIONS, Placeholder};
    use crate::schema::{AccessMode, Storage, parse_attributes};

    #[tokio::test]
    async fn a_partition_outside_the_layout_is_a_leftover_unless_the_table_is_reserved() {
        let catalog = Catalog::local(Box::new(SystemClock));
        let schema = Schema::builder("t").placement(Placement::Count(1)).partitioned(2).build().unwrap();
        catalog.note_partitions(&schema, PARTITIONS, None);
        let add = |name: &str, id| {
            catalog.places.lock().placeholders.insert(name.to_owned(), Placeholder { group: 1, id });
        };
        add("t~0", TableId(100));
        add("t~1", TableId(101));
        assert!(catalog.tables_with_remains().is_empty());

        add("t~2", TableId(102));
        assert_eq!(catalog.tables_with_remains(), BTreeSet::from(["t".to_owned()]));
        assert_eq!(catalog.leftover_placeholders("t"), [TableId(102)]);

        catalog.reserved.lock().insert(aside("t"));
        assert!(catalog.tables_with_remains().is_empty());
        assert!(catalog.leftover_placeholders("t").is_empty());
    }

    #[tokio::test]
    async fn a_partition_is_not_dropped_altered_or_moved_by_itself() {
        let catalog = Arc::new(Catalog::local(Box::new(SystemClock)));
        let whole =
            Schema::builder("t").attributes(parse_attributes("id,v").unwrap()).index("v").build().unwrap();
        catalog.create(whole.partition(3, Placement::Local).unwrap()).await.unwrap();
        let ram = (Storage::Ram, Durability::default());
        let answers = [
            catalog.drop_table("t~3").await,
            catalog.add_table_index("t~3", "id").await,
            catalog.del_table_index("t~3", "v").await,
            catalog.change_table_ttl("t~3", Some(1)).await,
            catalog.change_table_access_mode("t~3", AccessMode::ReadOnly).await,
            catalog.change_table_storage("t~3", ram.0, ram.1).await,
            catalog.place_table("t~3", Placement::All).await,
            catalog.change_copies("t~3", CopyChange::Add("n2".to_owned())).await,
        ];
        for (place, answer) in answers.into_iter().enumerate() {
            assert!(
                matches!(answer, Err(TableError::Unsupported { cause: PART, .. })),
                "{place}: {answer:?}"
            );
        }
        assert_eq!(catalog.table("t~3").unwrap().schema().indexes(), [1]);
    }
}
