//! Partitions of eventual tables: which nodes have a replica of each.
//!
//! A partition's placeholder lists its replicas, so moving a replica redefines the placeholder. Each
//! partition is a separate group, whose number is derived from the placeholder's. Nodes create and remove
//! their replicas according to that list.

use std::sync::Arc;

use mnemon_store::group::{EVENTUAL_GROUP, GROUPS_MAX};
use mnemon_store::{Group, GuardedChange, TableId};
use serde::{Deserialize, Serialize};

use super::Catalog;
use super::placeholders::Located;
use super::reservation::Claim;
use crate::boxed::Boxed;
use crate::error::TableError;
use crate::row_transfer::random_number;
use crate::schema::{Placement, Schema};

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
    pub(super) schema: Schema,
    pub(super) placeholder: TableId,
    /// The placeholder's definition, from which the other fields were read.
    pub(super) definition: Vec<u8>,
}

/// Derives a partition's group number from the ID of its placeholder. The number never collides with that of
/// a Raft group. The partition's table is numbered like other eventually consistent tables.
pub(super) fn group_of_placeholder(placeholder: TableId) -> u32 {
    placeholder.number() * GROUPS_MAX + EVENTUAL_GROUP
}

/// The placeholder definition that places the partition on `nodes`. Nodes that already have a replica keep
/// it.
fn located<'s>(schema: &'s Schema, nodes: &[String], present: &[PartitionReplica]) -> Located<&'s Schema> {
    let replica = |node: &String| {
        let kept = present.iter().find(|replica| replica.node == *node).cloned();
        kept.unwrap_or_else(|| PartitionReplica { node: node.clone(), id: random_number() })
    };
    Located { replicas: nodes.iter().map(replica).collect(), ..Located::new(schema, EVENTUAL_GROUP) }
}

impl Catalog {
    /// The groups of all eventual partitions. [`watch_tables`](Self::watch_tables) signals changes to them or
    /// their replicas.
    #[must_use]
    pub fn eventual_partitions(&self) -> Vec<u32> {
        self.places.lock().eventual.keys().copied().collect()
    }

    /// Returns the eventual partition with this group number.
    #[must_use]
    pub fn eventual_partition(&self, group: u32) -> Option<Arc<EventualPartition>> {
        self.places.lock().eventual.get(&group).cloned()
    }

    /// Creates an eventual partition on `nodes`.
    pub(super) async fn create_eventual_partition(
        &self,
        schema: &Schema,
        nodes: &[String],
    ) -> Result<(), TableError> {
        // Store only the replica count, so that the schema does not change when replicas move.
        let copies = Placement::Count(u16::try_from(nodes.len()).unwrap_or(u16::MAX));
        let schema = schema.alter().version(schema.version()).placement(copies).build()?;
        self.reserve_place(&located(&schema, nodes, &[]), Claim::NEW).await?.open(None).await
    }

    /// Places an eventual partition on exactly `nodes`. New replicas load their rows from the existing ones.
    ///
    /// The change applies only if `partition` is still current. Otherwise a former leader's delayed proposal could
    /// remove the replicas that have the rows.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`; `Conflict` if the partition has moved; `Store` if it was dropped; `BadSchema` if
    /// `nodes` is empty.
    pub fn place_eventual_partition<'f>(
        &'f self,
        partition: &'f EventualPartition,
        nodes: &'f [String],
    ) -> Boxed<'f, ()> {
        Box::pin(async move {
            let name = partition.name();
            if nodes.is_empty() {
                return Err(TableError::BadSchema(format!(
                    "partition {name:?} must be placed on at least one node"
                )));
            }
            let definition = located(&partition.schema, nodes, &partition.replicas).to_bytes()?;
            let (table, expected) = (partition.placeholder, partition.definition.clone());
            let change = GuardedChange::Redefine { table, expected, definition, indexes: Vec::new() };
            Ok(self.main_group(name)?.change_guarded(change).await?)
        })
    }

    /// Serves an eventual partition from this node's replica, until [`remove_group`](Self::remove_group).
    pub fn serve_eventual_partition(&self, partition: &EventualPartition, replica: &Arc<dyn Group>) {
        // The table's settings must not change until the replica is in the catalog, where a change finds it.
        let _following = self.following.lock();
        let schema = self.align_eventual_partition(partition, &**replica);
        self.add_group(replica.clone());
        for copy in replica.store().copies() {
            self.take_in(replica.store(), copy, schema.clone());
        }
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
        super::eventual::create_in(replica, self.placeholder, &self.schema).map(drop)
    }
}
