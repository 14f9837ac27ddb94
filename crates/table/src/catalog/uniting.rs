//! Merges the partitions of a table into one replicated table.
//!
//! Writers wait while the records are copied, and reads continue. Invariant: the partitions are dropped only
//! after the merged table has opened, and are not written after their rows were copied.

use std::sync::{Arc, Weak};

use mnemon_store::Fence;

use super::changes::ChangeGuard;
use super::placeholders::MAIN;
use super::placer::GroupPlace;
use super::{BulkLoad, Catalog, Partitioned, Placer};
use crate::error::TableError;
use crate::partitioned::asking;
use crate::remote::{Reply, Request};
use crate::schema::{Placement, Schema, Storage};
use crate::table::Table;

impl Catalog {
    /// Merges all partitions into one table on the nodes of `placement`.
    pub(super) async fn unite_table(
        self: &Arc<Self>,
        name: &str,
        placement: Placement,
    ) -> Result<(), TableError> {
        if placement == Placement::Local {
            let cause = "a replicated table cannot be made local; export it, drop it and import it into a local table";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        let table = self.table_anywhere(name)?.newest_handle();
        if table.schema().is_eventual() {
            let cause = "the partitions of an eventually consistent table cannot be merged; export it, and import it into a new table";
            return Err(TableError::Unsupported { table: name.to_owned(), cause });
        }
        let schema = table.schema().unpartitioned()?.alter().storage(table.schema().storage());
        let schema = schema.placement(placement.clone()).version(table.next_schema_version()).build()?;
        let placer = self.placer(name)?;
        let place = if schema.belongs_to_main_group() {
            GroupPlace { number: MAIN, here: Some(self.main_group(name)?) }
        } else {
            placer.group(name, &placement, schema.storage() == Storage::Ram).await?
        };
        if place.here.is_none() {
            // Delegate the copy to one of the target nodes.
            return placer.place(place.number, MAIN, name, &placement).await;
        }
        let catalog = self.clone();
        let united = tokio::spawn(async move {
            let listed = catalog.register_change(&table.name(), format!("copies {placement}"));
            listed.end(catalog.copy_partitions(&table, schema, place, &listed).await)
        });
        united.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string())))
    }

    async fn copy_partitions(
        &self,
        table: &Arc<Table>,
        schema: Schema,
        place: GroupPlace,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        let name = table.name();
        let of = self.partitioned_table(&name).ok_or_else(|| TableError::NoTable(name.clone()))?;
        let changing = self.changing.lock().await;
        listed.begin()?;
        let mut bulk_load = self.reserve_moved(changing, schema, place).await?;
        let moving = self.moving(&name);
        let fence = bulk_load.fence_replaced(table).await?;
        let partitions = FencedPartitions { placer: Arc::downgrade(&self.placer(&name)?), of, fence };
        let placeholders = self.partition_placeholders(&name);
        let united = match partitions.copy_all(table, &mut bulk_load, listed).await {
            Ok(()) => bulk_load.complete(listed.job()).await,
            failed => failed,
        };
        match &united {
            Ok(()) => self.drop_placeholders(&name, placeholders).await,
            // Keep the table marked as moving until the main group has either completed or aborted the merge.
            Err(TableError::OutcomeUnknown(_)) => std::mem::forget(moving),
            Err(_) => partitions.unfence().await,
        }
        united
    }
}

/// The partitions of a table that is being merged.
struct FencedPartitions {
    placer: Weak<dyn Placer>,
    of: Arc<Partitioned>,
    fence: Fence,
}

impl FencedPartitions {
    async fn copy_all(
        &self,
        table: &Table,
        bulk_load: &mut BulkLoad<'_>,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        for fenced in self.ask_all(Request::Fence(self.fence)).await {
            fenced?;
        }
        listed.job().enter("copying records", table.count_rows().await?);
        for partition in 0..self.of.names().len() {
            self.copy(partition, bulk_load, listed).await?;
        }
        Ok(())
    }

    async fn ask(&self, partition: usize, request: Request) -> Result<Reply, TableError> {
        let name = self.of.names().get(partition).cloned().unwrap_or_default();
        asking(self.placer.clone(), name, request).await
    }

    /// Sends a request to all partitions at once.
    async fn ask_all(&self, request: Request) -> Vec<Result<Reply, TableError>> {
        let ask = |name: &String| tokio::spawn(asking(self.placer.clone(), name.clone(), request.clone()));
        let asked: Vec<_> = self.of.names().iter().map(ask).collect();
        let mut replies = Vec::with_capacity(asked.len());
        for reply in asked {
            replies.push(reply.await.unwrap_or_else(|stopped| Err(TableError::Aborted(stopped.to_string()))));
        }
        replies
    }

    /// Lifts the fences after an abort. `cleanup.rs` lifts any that this misses.
    async fn unfence(&self) {
        self.ask_all(Request::Unfence(self.fence.id)).await;
    }

    async fn copy(
        &self,
        partition: usize,
        bulk_load: &mut BulkLoad<'_>,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        let scan = self.fence.id;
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
}
