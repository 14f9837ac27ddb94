//! Writes rows to the target of a migration, in commits of bounded size.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use mnemon_store::history::HistoryStep;
use mnemon_store::{Commit, GroupId, Op, Row, TableOp};

use super::fencing::MoveFence;
use super::staging::Staging;
use crate::admin::Admin;
use crate::admin::backup::bulk_load::row_ops::{Batch, add_to_bag, delete, put};
use crate::admin::backup::bulk_load::{BulkLoad, large_row};
use crate::admin::lifecycle::partitions::NewPartitions;
use crate::error::TableError;
use crate::history;
use crate::router::partitioned::split_commit;
use crate::router::remote::{Request, StagingStep};
use crate::router::row_stream::RowChange;
use crate::schema::Schema;
use crate::table::Table;

/// Maximum rows per commit. The other tables of the target's group wait while it is applied.
const BATCH_ROWS: usize = 1_024;

/// The new rows of a table, which no client can see before the switch.
pub(in crate::admin) enum Target<'c> {
    /// A reserved table with a replica on this node.
    Table(Box<BulkLoad<'c>>),
    /// Partitions on any nodes. They are reached through the handle of the source.
    Partitions(NewPartitions),
    /// Rows in the source's own group.
    Staged(Staging),
}

impl Target<'_> {
    /// The groups that were chosen for the new rows.
    pub(super) fn groups(&self, admin: &Admin) -> BTreeSet<GroupId> {
        match self {
            Self::Table(load) => admin.router.group_of_id(load.table().id()).into_iter().collect(),
            Self::Partitions(partitions) => {
                partitions.destinations.iter().filter_map(|to| admin.directory().raft_group(to)).collect()
            }
            Self::Staged(_) => BTreeSet::new(),
        }
    }

    /// Applies changes, each of which has another key.
    pub(super) async fn write(&mut self, source: &Table, changes: &[RowChange]) -> Result<(), TableError> {
        self.check_lengths(changes)?;
        if let Self::Partitions(partitions) = self {
            changes.iter().for_each(|change| partitions.duplicates.record(change));
        }
        let limits = source.store().limits();
        let mut batch = Batch::new(BATCH_ROWS, limits);
        for change in changes {
            match change {
                RowChange::Put(row) if row.memory() > limits.piece_bytes() => {
                    self.put_large(source, row).await?
                }
                RowChange::Put(row) => batch.push(put(row)),
                RowChange::Delete(key) => batch.push(delete(key)),
            }
            if let Some(ops) = batch.take_if_full() {
                self.commit(source, ops).await?;
            }
        }
        let Some(ops) = batch.take() else { return Ok(()) };
        self.commit(source, ops).await
    }

    /// The schema of the new rows, unless they are staged.
    fn schema(&self) -> Option<Arc<Schema>> {
        match self {
            Self::Table(load) => Some(load.table().schema().clone()),
            Self::Partitions(partitions) => Some(partitions.schema.clone()),
            Self::Staged(_) => None,
        }
    }

    /// Rejects rows that a disk-only replica of the target could not store.
    fn check_lengths(&self, changes: &[RowChange]) -> Result<(), TableError> {
        // Staged records were transformed or restored, and so have been checked against the schema.
        let Some(schema) = self.schema() else { return Ok(()) };
        changes.iter().try_for_each(|change| match change {
            RowChange::Put(row) if schema.has_disc_only_replica() => schema.check_row_lengths(row),
            _ => Ok(()),
        })
    }

    /// Merges bag rows with the target's rows of the same keys.
    pub(super) async fn add_to_bags(&mut self, source: &Table, rows: &[Row]) -> Result<(), TableError> {
        let mut batch = Batch::new(BATCH_ROWS, source.store().limits());
        for row in rows {
            let additions = add_to_bag(row).unwrap_or_else(|| Box::new(std::iter::once(put(row))));
            for op in additions {
                batch.push(op);
                if let Some(ops) = batch.take_if_full() {
                    self.commit(source, ops).await?;
                }
            }
        }
        let Some(ops) = batch.take() else { return Ok(()) };
        self.commit(source, ops).await
    }

    async fn put_large(&mut self, source: &Table, row: &Row) -> Result<(), TableError> {
        let schema = self.schema().unwrap_or_else(|| source.schema().clone());
        for ops in large_row::commits(row, &schema, source.store().limits()) {
            match self.commit(source, ops).await {
                Err(cause) if large_row::was_evicted(&cause, &schema) => {
                    return self.commit(source, vec![delete(row.key())]).await;
                }
                committed => committed?,
            }
        }
        Ok(())
    }

    async fn commit(&mut self, source: &Table, ops: Vec<Op<'_>>) -> Result<(), TableError> {
        let on = |table| ops.into_iter().map(|op| TableOp { table, op }).collect();
        match self {
            Self::Table(load) => load.submit(on(load.table().id())).await,
            Self::Staged(staging) => {
                let commit = Commit { ops: on(source.id()), ..Commit::default() }.encode()?;
                staging.run(StagingStep::Write(commit)).await
            }
            Self::Partitions(NewPartitions { of, destinations, .. }) => {
                let parts = split_commit(of, Commit { ops: on(source.id()), ..Commit::default() })?;
                let send = |(index, commit): (usize, _)| source.ask_at(destinations[index].clone(), commit);
                // After a `Duplicate`, the rows are written again, so no part may still be running.
                TableError::first_of(join_all(Vec::from_iter(parts.into_iter().map(send))).await)
            }
        }
    }

    /// The number of partitions, or 1.
    pub(super) fn parts(&self) -> usize {
        if let Self::Partitions(partitions) = self { partitions.destinations.len() } else { 1 }
    }

    /// The partition that receives an encoded key.
    pub(super) fn part_of(&self, key: &[u8]) -> usize {
        if let Self::Partitions(partitions) = self { partitions.of.of_row(key) } else { 0 }
    }

    /// Applies a step to the history of one partition.
    pub(super) async fn change_history(
        &self,
        source: &Table,
        part: usize,
        step: HistoryStep,
    ) -> Result<(), TableError> {
        let encoded = || history::encode(&step);
        match self {
            Self::Table(load) => Ok(load.table().replica().change_history(load.table().id(), step).await?),
            Self::Staged(staging) => staging.run(StagingStep::History(encoded()?)).await,
            Self::Partitions(NewPartitions { destinations, .. }) => {
                source.ask_at(destinations[part].clone(), Request::HistoryStep(encoded()?)).await.map(drop)
            }
        }
    }

    /// Deletes all rows.
    pub(super) async fn clear(&mut self, source: &Table) -> Result<(), TableError> {
        let Self::Partitions(partitions) = self else { return self.commit(source, vec![Op::Clear]).await };
        partitions.duplicates.clear();
        // Unlike `Request::Clear`, a commit also works on a read-only table.
        let clear = Commit { ops: vec![TableOp { table: source.id(), op: Op::Clear }], ..Commit::default() }
            .encode()?;
        for to in &partitions.destinations {
            source.ask_at(to.clone(), Request::Commit(clear.clone())).await?;
        }
        Ok(())
    }

    /// Opens the target on all nodes, in place of the fenced table if there is one.
    pub(super) async fn switch(&mut self, mut fence: Option<MoveFence>) -> Result<(), TableError> {
        match self {
            Self::Table(load) => {
                load.replace_fenced(fence);
                load.open_reserved().await
            }
            Self::Partitions(partitions) => partitions.reserved.open(fence.as_mut()).await,
            Self::Staged(staging) => staging.run(StagingStep::Switch).await,
        }
    }
}
