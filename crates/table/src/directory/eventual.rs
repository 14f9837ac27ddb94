//! Partitions of eventual tables: which nodes have a replica of each.
//!
//! A partition's placeholder lists its replicas, so moving a replica redefines the placeholder. Each
//! partition is a separate group, whose number is derived from the placeholder's. Nodes create and remove
//! their replicas according to that list.

use std::sync::Arc;

use mnemon_store::{Group, GroupId, StoreError, TableId};
use serde::{Deserialize, Serialize};

use super::Directory;
use super::encoding::new_table;
use crate::error::TableError;
use crate::schema::{Consistency, Schema};

/// One replica of an eventual partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionReplica {
    /// The name of the node that holds the replica.
    pub node: String,
    /// Identifies the replica. A node that loses the partition and later regains it gets a new ID, because
    /// its earlier rows are stale.
    pub id: u64,
}

/// An eventual partition as recorded in the main group.
#[derive(Debug)]
pub struct EventualPartition {
    /// The partition's replicas, oldest first.
    pub replicas: Vec<PartitionReplica>,
    pub(crate) schema: Schema,
    pub(crate) placeholder: TableId,
    /// The placeholder's definition, from which the other fields were read.
    pub(crate) definition: Vec<u8>,
}

impl EventualPartition {
    /// The name of the partition's table.
    #[must_use]
    pub fn name(&self) -> &str {
        self.schema.name()
    }

    /// Creates the partition's table in a new replica. It is not yet visible to clients.
    ///
    /// # Errors
    /// `Store` if the replica already has the table.
    pub fn create_in(&self, replica: &dyn Group) -> Result<(), TableError> {
        create_in(replica, self.placeholder, &self.schema).map(drop)
    }
}

/// Creates the table for a placeholder in a replica. Its table number is the same on all nodes.
pub(super) fn create_in(
    replica: &dyn Group,
    placeholder: TableId,
    schema: &Schema,
) -> Result<TableId, TableError> {
    let mut new = new_table(schema)?;
    let is_database = new.number.is_some() || schema.is_database_partition();
    new.number.get_or_insert(placeholder.number());
    let created = if is_database {
        replica.reserve_table(new)
    } else {
        replica.reserve_records(new, schema.record_shape())
    };
    Ok(created.ready().ok_or(StoreError::Closed)??)
}

impl Directory {
    /// The groups of all eventual partitions. [`Catalog::watch_tables`](crate::Catalog::watch_tables) signals changes to them or
    /// their replicas.
    #[must_use]
    pub fn eventual_partitions(&self) -> Vec<GroupId> {
        self.eventual.keys().copied().collect()
    }

    /// Returns the eventual partition with this group number.
    #[must_use]
    pub fn eventual_partition(&self, group: GroupId) -> Option<Arc<EventualPartition>> {
        self.eventual.get(&group).cloned()
    }

    /// Gives a replica that does not serve yet the current attributes and indexes of its table, and returns the
    /// partition's current schema. This is cheap while the replica is empty.
    pub fn align_eventual_partition(&self, partition: &EventualPartition, replica: &dyn Group) -> Schema {
        let schema = self.with_table_settings(partition.schema.clone());
        for copy in replica.store().copies() {
            replica.extend_records(copy.id(), schema.record_shape(), &|| ());
            if let Err(cause) = replica.store().align_indexes(&copy, schema.index_ids()) {
                tracing::error!(table = schema.name(), %cause, "could not build the indexes of a partition");
            }
        }
        schema
    }
}

impl Schema {
    /// Whether the table is eventually consistent.
    #[must_use]
    pub fn is_eventual(&self) -> bool {
        self.consistency() == Consistency::Eventual
    }
}
