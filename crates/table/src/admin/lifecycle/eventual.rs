//! Creates eventual tables and their partitions, adds attributes to them, and moves their replicas.

use std::sync::Arc;

use mnemon_store::{GroupId, GuardedChange, SchemaJob};

use super::reservation::Claim;
use crate::admin::Admin;
use crate::boxed::Boxed;
use crate::directory::{EventualPartition, Located, PartitionReplica, database_number};
use crate::error::TableError;
use crate::router::row_transfer::random_number;
use crate::schema::{Placement, Schema};
use crate::table::Table;

impl Admin {
    /// Creates an eventual table.
    pub(super) async fn create_eventual(&self, schema: Schema) -> Result<Arc<Table>, TableError> {
        let changing = self.changing.lock().await;
        let name = schema.name().to_owned();
        if self.directory().user_replica(&name).is_some() || database_number(&name).is_some() {
            return Err(TableError::TableExists(name));
        }
        let located = Located::new(&schema, GroupId::EVENTUAL);
        self.reserve_place(&located, Claim::NEW).await?.open(None).await?;
        drop(changing);
        self.groups().wait_for_nodes().await;
        self.directory().replica(&name)
    }

    /// Replaces the schema `source` of an eventual table with one that has more attributes. Returns the number of rows.
    pub(crate) async fn add_eventual_attributes(
        &self,
        source: &Schema,
        schema: Schema,
    ) -> Result<u64, TableError> {
        let name = source.name();
        let rows = self.directory.get(name)?.count_rows().await?;
        let change = |goal: &Schema| {
            if goal == source { Ok(schema) } else { Err(TableError::Transforming(name.to_owned())) }
        };
        self.change_goal(name, &SchemaJob::default(), change).await.map(|()| rows)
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
            Ok(self.groups().main(name)?.change_guarded(change).await?)
        })
    }
}

/// The placeholder definition that places the partition on `nodes`. Nodes that already have a replica keep
/// it.
fn located<'s>(schema: &'s Schema, nodes: &[String], present: &[PartitionReplica]) -> Located<&'s Schema> {
    let replica = |node: &String| {
        let kept = present.iter().find(|replica| replica.node == *node).cloned();
        kept.unwrap_or_else(|| PartitionReplica { node: node.clone(), id: random_number() })
    };
    Located { replicas: nodes.iter().map(replica).collect(), ..Located::new(schema, GroupId::EVENTUAL) }
}
