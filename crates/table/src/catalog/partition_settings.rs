//! Brings the settings of strong partitions up to their table's goal (`goal.rs`).
//!
//! The node that changes the goal asks each partition to apply it. The leader of a partition's group also does so
//! whenever it finds a difference, which completes interrupted changes and repairs outdated copies.
//!
//! Invariant: these updates never return a partition to an earlier goal. An update reads the partition's
//! definition, then the current goal, and takes effect only if that definition is unchanged.

use mnemon_store::StoreError;

use super::goal::StoredDefinition;
use super::placing::APPLY_TIMEOUT;
use super::{Catalog, table_of_partition};
use crate::error::TableError;
use crate::remote::{Reply, Request};
use crate::schema::Schema;
use crate::table_version::TableVersion;

impl Catalog {
    /// The goal of the table whose layout includes this partition. A partition that is being filled has none.
    fn goal_of_partition(&self, partition: &Schema) -> Option<Schema> {
        let table = table_of_partition(partition.name())?;
        let is_in_layout = self.partitioned_table(table)?.names().iter().any(|name| name == partition.name());
        let goal = self.goal(table)?;
        (is_in_layout && partition.can_follow(goal.schema())).then(|| goal.schema().clone())
    }

    /// Returns a partition's schema with the settings and attributes of its table. Other schemas are returned unchanged.
    pub(super) fn with_table_settings(&self, schema: Schema) -> Schema {
        let Some(goal) = self.goal_of_partition(&schema) else { return schema };
        // The settings are valid, because the table has the same attributes.
        schema
            .with_attributes_of(&goal)
            .with_settings(goal.partition_settings(), schema.version().max(goal.version()))
            .unwrap_or(schema)
    }

    /// Applies a table's goal to its partitions. They are updated one at a time, because building an index
    /// occupies the thread of the partition's group.
    pub(super) async fn update_partitions(&self, name: &str) -> Result<(), TableError> {
        let table = self.table_anywhere(name)?;
        let is_strong = !table.schema().is_eventual();
        let Some(of) = table.partitions().filter(|_| is_strong).cloned() else { return Ok(()) };
        for index in 0..of.names().len() {
            table.ask_at(of.destination(index), Request::ApplySettings).await?.flag()?;
        }
        Ok(())
    }

    /// Updates the partitions that differ from their goal, in the groups that this node leads.
    pub(super) async fn repair_partition_settings(&self) -> Result<(), TableError> {
        let tables = self.partitioned_tables.load_full();
        for (name, of) in tables.iter() {
            let Some(goal) = self.goal(name).filter(|goal| !goal.schema().is_eventual()) else { continue };
            let wanted = goal.schema().partition_settings();
            for partition in of.names().iter() {
                let Some(partition) = self.partition_here(partition) else { continue };
                let partition: &TableVersion = &partition;
                let is_led = partition.replica().deletes_expired() && !partition.copy().is_write_locked();
                if is_led && (partition.schema().settings() != wanted || !partition.has_all_indexes()) {
                    partition.apply_goal(self).await?;
                }
            }
        }
        Ok(())
    }
}

impl TableVersion {
    /// Applies the table's goal to this partition, and waits for its other replicas.
    pub(crate) async fn apply_table_settings(&self) -> Result<Reply, TableError> {
        let catalog = self.catalog()?;
        self.apply_goal(&catalog).await?;
        if let Some(group) = catalog.group_of_store(self.store()) {
            group.copied(None, Some(APPLY_TIMEOUT)).await;
        }
        Ok(Reply::Flag(true))
    }

    /// Stores a new version even if the settings are already right. A delayed update to an earlier goal then has
    /// no effect.
    async fn apply_goal(&self, catalog: &Catalog) -> Result<(), TableError> {
        self.read_barrier().await?;
        let stored = StoredDefinition::parse(self.id(), self.copy().definition())?;
        self.router.moves.agreed().await?;
        self.check_exists()?;
        let interfered = || TableError::Transforming(self.name());
        let goal = catalog.goal_of_partition(stored.schema()).ok_or_else(interfered)?;
        let version = self.next_schema_version().max(stored.schema().version() + 1);
        let schema = stored.schema().with_settings(goal.partition_settings(), version)?;
        let redefine = stored.replace(schema, goal.index_ids().to_vec())?;
        self.replica().change_guarded(redefine).await.map_err(|refused| match refused {
            // `explain` would report a fenced table as read-only if it is both, and the router would not retry.
            StoreError::Conflict { .. } | StoreError::WriteLocked(_) => interfered(),
            other => self.explain(other),
        })
    }

    /// Whether the store has exactly the indexes that the schema lists.
    fn has_all_indexes(&self) -> bool {
        let mut built = self.copy().indexed();
        built.sort_unstable();
        built == self.schema().index_ids()
    }

    /// Whether this is a partition whose table has an index on the attribute at this position.
    pub(crate) fn expects_index(&self, place: u16) -> bool {
        let goal = self.router.catalog().and_then(|catalog| catalog.goal_of_partition(&self.schema()));
        goal.is_some_and(|goal| goal.indexes().contains(&place))
    }
}
