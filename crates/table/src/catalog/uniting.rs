//! Making a partitioned table whole again, on all nodes or some of them.
//!
//! Writers wait while the records are copied; readers go on. What must stay true: the partitions are dropped after the whole table has opened,
//! and nobody has written to them since their rows were copied.

use std::sync::{Arc, Weak};

use super::changes::Listed;
use super::placeholders::MAIN;
use super::placer::GroupPlace;
use super::{BulkLoad, Catalog, Partitioned, Placer};
use crate::error::TableError;
use crate::partitioned::asking;
use crate::remote::{Reply, Request};
use crate::row_transfer::random_number;
use crate::schema::{Placement, Schema, Storage, partition_of};
use crate::table::Table;

impl Catalog {
    /// Brings the records of all partitions together on the nodes of a placement.
    pub(super) async fn unite_table(
        self: &Arc<Self>,
        name: &str,
        placement: Placement,
    ) -> Result<(), TableError> {
        if placement == Placement::Local {
            let cause = "several nodes have it; export it, drop it and import it into a table of this node";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        let table = self.table_anywhere(name)?;
        if table.schema().is_eventual() {
            let cause = "an eventual table keeps its partitions; export it, and import it into a new table";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        let schema = table.schema().unpartitioned()?.alter().storage(table.schema().storage());
        let schema = schema.placement(placement.clone()).version(table.next_schema_version()).build()?;
        let placer = self.placer(name)?;
        let place = if schema.is_of_all() {
            GroupPlace { number: MAIN, here: Some(self.main_group(name)?) }
        } else {
            placer.group(name, &placement, schema.storage() == Storage::Ram).await?
        };
        if place.here.is_none() {
            // One of those that are to have it copies the records.
            return placer.place(place.number, MAIN, name, &placement).await;
        }
        let catalog = self.clone();
        let united = tokio::spawn(async move {
            let listed = catalog.list_change(&table.name(), format!("copies {placement}"));
            listed.end(catalog.copy_partitions(&table, schema, place, &listed).await)
        });
        united.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    async fn copy_partitions(
        &self,
        table: &Arc<Table>,
        schema: Schema,
        place: GroupPlace,
        listed: &Listed<'_>,
    ) -> Result<(), TableError> {
        let name = table.name();
        let of = self.partitioned_table(&name).ok_or_else(|| TableError::NoTable(name.clone()))?;
        let changing = self.changing.lock().await;
        listed.begin()?;
        let reserved = self.reserve_moved(changing, schema, place, table.clone()).await;
        let mut bulk_load = reserved.map_err(|refused| match refused {
            // Another node is at it, or has ended half-way.
            TableError::TableExists(_) => TableError::Transforming(name.clone()),
            other => other,
        })?;
        let moving = self.moving(&name);
        let closed = ClosedPartitions::close(Arc::downgrade(&self.placer(&name)?), of).await?;
        listed.job().enter("copying records", table.count_rows().await?);
        for partition in 0..closed.of.names().len() {
            closed.copy(partition, &mut bulk_load, listed).await?;
        }
        closed.check().await?;
        let completed = bulk_load.complete(listed.job()).await;
        if matches!(completed, Err(TableError::OutcomeUnknown(_))) {
            // The whole table may still come. Until that is known nobody may write to the partitions.
            std::mem::forget(moving);
        }
        completed?;
        self.drop_partitions(&name).await;
        Ok(())
    }
}

/// Partitions that take no writes while their table is moving.
struct ClosedPartitions {
    placer: Weak<dyn Placer>,
    of: Arc<Partitioned>,
    owner: u64,
    /// The versions of their schemas meanwhile.
    versions: Vec<i64>,
}

impl ClosedPartitions {
    async fn close(placer: Weak<dyn Placer>, of: Arc<Partitioned>) -> Result<Self, TableError> {
        let owner = random_number();
        let mut closed = Self { placer, of, owner, versions: Vec::new() };
        closed.versions = closed.hold_writers().await?;
        Ok(closed)
    }

    async fn ask(&self, partition: usize, request: Request) -> Result<Reply, TableError> {
        let name = self.of.names().get(partition).cloned().unwrap_or_default();
        asking(self.placer.clone(), name, request).await
    }

    /// Keeps writers out of all partitions. Gives their versions.
    async fn hold_writers(&self) -> Result<Vec<i64>, TableError> {
        let ask = |name: &String| {
            tokio::spawn(asking(self.placer.clone(), name.clone(), Request::HoldWriters(self.owner)))
        };
        let asked: Vec<_> = self.of.names().iter().map(ask).collect();
        let mut versions = Vec::with_capacity(asked.len());
        for answer in asked {
            let answer = answer.await.map_err(|stopped| TableError::Aborted(stopped.to_string()))?;
            versions.push(answer?.count()?);
        }
        Ok(versions)
    }

    async fn copy(
        &self,
        partition: usize,
        bulk_load: &mut BulkLoad<'_>,
        listed: &Listed<'_>,
    ) -> Result<(), TableError> {
        let scan = self.owner;
        self.ask(partition, Request::Page { scan, page: 0 }).await?;
        for page in 1.. {
            let rows = self.ask(partition, Request::Page { scan, page }).await?.rows()?;
            if rows.is_empty() {
                break;
            }
            bulk_load.put(&rows).await?;
            listed.job().advance(rows.len() as u64);
            listed.job().check()?;
        }
        self.ask(partition, Request::CloseScan(scan)).await.map(drop)
    }

    /// Makes certain that nobody has written since the partitions were closed: a node that has started again lets writers in.
    async fn check(&self) -> Result<(), TableError> {
        if self.hold_writers().await? == self.versions {
            return Ok(());
        }
        let name = self.of.names().first().and_then(|name| partition_of(name)).map(|(table, _)| table);
        Err(TableError::Transforming(name.unwrap_or_default().to_owned()))
    }
}
