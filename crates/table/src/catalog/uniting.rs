//! Merges the partitions of a table into one replicated table.
//!
//! Writers wait while the records are copied, and reads continue. Invariant: the partitions are dropped only
//! after the merged table has opened, and are not written after their rows were copied.

use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_store::Fence;

use super::changes::ChangeGuard;
use super::placeholders::MAIN;
use super::placer::GroupPlace;
use super::{BulkLoad, Catalog, Partitioned};
use crate::error::TableError;
use crate::remote::{Reply, Request};
use crate::router::Destination;
use crate::row_transfer::RemoteScan;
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
        let settings = schema.settings();
        let mut bulk_load = self.reserve_moved(changing, schema, place).await?;
        let moving = self.moving(&name);
        let fence = bulk_load.fence_replaced(table).await?;
        if table.schema().settings() != settings {
            // Another node has altered the table, and the merge would undo that.
            return Err(TableError::Transforming(name));
        }
        let partitions = FencedPartitions { table, of, fence };
        let placeholders = self.partition_placeholders(&name);
        let united = match partitions.copy_all(&mut bulk_load, listed).await {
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
struct FencedPartitions<'t> {
    table: &'t Table,
    of: Arc<Partitioned>,
    fence: Fence,
}

impl FencedPartitions<'_> {
    async fn copy_all(
        &self,
        bulk_load: &mut BulkLoad<'_>,
        listed: &ChangeGuard<'_>,
    ) -> Result<(), TableError> {
        for fenced in self.ask_all(|| Request::Fence(self.fence)).await {
            fenced?;
        }
        listed.job().enter("copying records", self.table.count_rows().await?);
        for name in self.of.names() {
            let mut scan = RemoteScan::open(self.table, Destination::changing(name)).await?;
            while let Some(rows) = scan.next_page().await? {
                bulk_load.put(&rows).await?;
                listed.job().advance(rows.len() as u64);
                listed.job().check()?;
            }
        }
        Ok(())
    }

    /// Sends a request to all partitions at once.
    async fn ask_all(&self, request: impl Fn() -> Request) -> Vec<Result<Reply, TableError>> {
        let ask = |name: &String| self.table.ask_at(Destination::changing(name), request());
        let asked: Vec<_> = self.of.names().iter().map(ask).collect();
        join_all(asked).await
    }

    /// Lifts the fences after an abort. `cleanup.rs` lifts any that this misses.
    async fn unfence(&self) {
        self.ask_all(|| Request::Unfence(self.fence.id)).await;
    }
}
