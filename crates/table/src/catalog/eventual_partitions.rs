//! Partitions of eventual tables: which nodes have a replica of each.
//!
//! A partition's placeholder lists its replicas, so moving one is a new definition of the placeholder. Each partition is a group of its own, whose
//! number follows from that of the placeholder. Nodes make and end their replicas by that list.

use std::sync::Arc;

use mnemon_store::group::{EVENTUAL_GROUP, GROUPS_MAX};
use mnemon_store::{Group, SchemaChange, TableId};
use serde::{Deserialize, Serialize};

use super::Catalog;
use super::placeholders::Located;
use crate::error::TableError;
use crate::row_transfer::random_number;
use crate::schema::{Placement, Schema};

/// One replica of an eventual partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionReplica {
    /// The name of its node.
    pub node: String,
    /// A node that loses the partition and gets it again has another one: its earlier rows are out of date.
    pub id: u64,
}

/// An eventual partition as all nodes have agreed on it.
#[derive(Debug)]
pub struct EventualPartition {
    /// Its replicas, the oldest first.
    pub replicas: Vec<PartitionReplica>,
    pub(super) schema: Schema,
    pub(super) placeholder: TableId,
}

/// The group of the partition that has this placeholder. No Raft group has such a number, and its table is numbered as other eventual ones are.
pub(super) fn group_of_placeholder(placeholder: TableId) -> u32 {
    placeholder.number() * GROUPS_MAX + EVENTUAL_GROUP
}

/// The placeholder's definition when these nodes have the partition. Those that have it already keep their replicas.
fn located<'s>(schema: &'s Schema, nodes: &[String], present: &[PartitionReplica]) -> Located<&'s Schema> {
    let replica = |node: &String| {
        let kept = present.iter().find(|replica| replica.node == *node).cloned();
        kept.unwrap_or_else(|| PartitionReplica { node: node.clone(), id: random_number() })
    };
    Located { replicas: nodes.iter().map(replica).collect(), ..Located::new(schema, EVENTUAL_GROUP) }
}

impl Catalog {
    /// The groups of all eventual partitions. [`watch_tables`](Self::watch_tables) tells when they or their replicas change.
    #[must_use]
    pub fn eventual_partitions(&self) -> Vec<u32> {
        self.places.lock().eventual.keys().copied().collect()
    }

    /// The eventual partition that is this group.
    #[must_use]
    pub fn eventual_partition(&self, group: u32) -> Option<Arc<EventualPartition>> {
        self.places.lock().eventual.get(&group).cloned()
    }

    /// Makes an eventual partition on these nodes.
    pub(super) async fn create_eventual_partition(
        &self,
        schema: &Schema,
        nodes: &[String],
    ) -> Result<(), TableError> {
        // The schema stays when the nodes change.
        let copies = Placement::Count(u16::try_from(nodes.len()).unwrap_or(u16::MAX));
        let schema = schema.alter().version(schema.version()).placement(copies).build()?;
        self.reserve_place(schema.name(), &located(&schema, nodes, &[]), false).await?.open(None).await
    }

    /// Lets these nodes have an eventual partition, and no others. Those that are new to it load its rows from the rest.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`; `Store` when it was dropped; `BadSchema` without any node.
    pub async fn place_eventual_partition(
        &self,
        partition: &EventualPartition,
        nodes: &[String],
    ) -> Result<(), TableError> {
        let name = partition.name();
        if nodes.is_empty() {
            return Err(TableError::BadSchema(format!("partition {name:?} needs a node")));
        }
        let definition = located(&partition.schema, nodes, &partition.replicas).to_bytes()?;
        let define = SchemaChange::Define { table: partition.placeholder, definition };
        Ok(self.main_group(name)?.change_schema(&define).await?)
    }

    /// Serves an eventual partition from this node's replica, until [`remove_group`](Self::remove_group).
    pub fn serve_eventual_partition(&self, partition: &EventualPartition, replica: &Arc<dyn Group>) {
        self.add_group(replica.clone());
        for copy in replica.store().copies() {
            self.take_in(replica.store(), copy, partition.schema.clone());
        }
    }
}

impl EventualPartition {
    /// The name of its table.
    #[must_use]
    pub fn name(&self) -> &str {
        self.schema.name()
    }

    /// Makes its table in a new replica. No client sees it yet.
    ///
    /// # Errors
    /// `Store` when the replica has it already.
    pub async fn create_in(&self, replica: &dyn Group) -> Result<(), TableError> {
        replica.reserve_table(super::eventual::numbered(self.placeholder, &self.schema)?).await?;
        Ok(())
    }
}
