//! Brings the settings of strong partitions up to their table's goal (`goal.rs`).
//!
//! The node that changes the goal asks each partition to apply it. The leader of a partition's group also does so
//! whenever it finds a difference, which completes interrupted changes and repairs outdated copies.
//!
//! Invariant: these updates never return a partition to an earlier goal. An update reads the partition's
//! definition, then the current goal, and takes effect only if that definition is unchanged.

use mnemon_store::StoreError;

use crate::admin::Admin;
use crate::directory::{APPLY_TIMEOUT, StoredDefinition};
use crate::error::TableError;
use crate::local::LocalTable;
use crate::router::remote::{Reply, Request};

impl Admin {
    /// Applies a table's goal to its partitions. They are updated one at a time, because building an index
    /// occupies the thread of the partition's group.
    pub(super) async fn update_partitions(&self, name: &str) -> Result<(), TableError> {
        let table = self.directory.get(name)?;
        let is_strong = !table.schema().is_eventual();
        let Some(of) = table.partitions().filter(|_| is_strong).cloned() else { return Ok(()) };
        for index in 0..of.names().len() {
            table.ask_at(of.destination(index), Request::ApplySettings).await?.flag()?;
        }
        Ok(())
    }

    /// Updates the partitions that differ from their goal, in the groups that this node leads.
    pub(in crate::admin) async fn repair_partition_settings(&self) -> Result<(), TableError> {
        for (name, of) in &self.directory().everything_partitioned() {
            let Some(goal) = self.directory().goal(name).filter(|goal| !goal.schema().is_eventual()) else {
                continue;
            };
            let wanted = goal.schema().partition_settings();
            for partition in of.names().iter() {
                let Some(partition) = self.directory().partition_here(partition) else { continue };
                let Some(partition) = partition.here() else { continue };
                let is_led = partition.replica().deletes_expired() && !partition.is_write_locked();
                if is_led && (partition.schema().settings() != wanted || !has_all_indexes(partition)) {
                    self.apply_goal(partition).await?;
                }
            }
        }
        Ok(())
    }

    /// Applies the table's goal to a partition, and waits for its other replicas.
    pub(crate) async fn apply_table_settings(&self, replica: &LocalTable) -> Result<Reply, TableError> {
        self.apply_goal(replica).await?;
        if let Some(group) = self.groups().of_store(replica.store()) {
            group.copied(None, Some(APPLY_TIMEOUT)).await;
        }
        Ok(Reply::Flag(true))
    }

    /// Stores a new version even if the settings are already right. A delayed update to an earlier goal then has
    /// no effect.
    async fn apply_goal(&self, replica: &LocalTable) -> Result<(), TableError> {
        replica.read_barrier().await?;
        let stored = StoredDefinition::parse(replica.id(), replica.copy().definition())?;
        self.router.moves.agreed().await?;
        replica.check_exists()?;
        let interfered = || TableError::Transforming(replica.name());
        let goal = self.directory().goal_of_partition(stored.schema()).ok_or_else(interfered)?;
        let version = replica.next_schema_version().max(stored.schema().version() + 1);
        let schema = stored.schema().with_settings(goal.partition_settings(), version)?;
        debug_assert!(
            schema.version() > stored.schema().version(),
            "a partition never returns to an earlier schema"
        );
        let redefine = stored.replace(schema, goal.index_ids().to_vec())?;
        replica.replica().change_guarded(redefine).await.map_err(|refused| match refused {
            // `explain` would report a fenced table as read-only if it is both, and the router would not retry.
            StoreError::Conflict { .. } | StoreError::WriteLocked(_) => interfered(),
            other => replica.explain(other),
        })
    }
}

/// Whether the store has exactly the indexes that the schema lists.
fn has_all_indexes(replica: &LocalTable) -> bool {
    let mut built = replica.copy().indexed();
    built.sort_unstable();
    built == replica.schema().index_ids()
}
