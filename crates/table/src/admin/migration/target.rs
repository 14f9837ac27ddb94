//! Writes rows to the target of a migration, in commits of bounded size.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use mnemon_store::collection::End;
use mnemon_store::op::ListStep;
use mnemon_store::{Cause, Commit, Expiry, Op, Row, TableOp, When, row_image};

use super::fencing::MoveFence;
use super::staging::Staging;
use crate::admin::Admin;
use crate::admin::backup::bulk_load::{BulkLoad, put_row};
use crate::admin::lifecycle::partitions::NewPartitions;
use crate::error::TableError;
use crate::router::partitioned::split_commit;
use crate::router::remote::{Request, StagingStep};
use crate::router::row_stream::RowChange;
use crate::table::Table;

/// Maximum rows per commit. The other tables of the target's group wait while it is applied.
const BATCH_ROWS: usize = 1_024;
/// The size at which a commit is full. A larger row is written in chunks of this size.
const BATCH_BYTES: usize = 512 << 10;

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
    pub(super) fn groups(&self, admin: &Admin) -> BTreeSet<u32> {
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
        if changes.iter().any(|change| matches!(change, RowChange::Put(row) if row.has_field_expiry())) {
            source.require_field_expiry().await?;
        }
        self.check_lengths(changes)?;
        if let Self::Partitions(partitions) = self {
            changes.iter().for_each(|change| partitions.duplicates.record(change));
        }
        let (mut ops, mut bytes) = (Vec::new(), 0);
        for change in changes {
            let (op, size) = match change {
                RowChange::Put(row) if row.memory() > BATCH_BYTES => {
                    self.write_in_chunks(source, row).await?;
                    continue;
                }
                RowChange::Put(row) => (put(row), row.memory()),
                RowChange::Delete(key) => (delete(key), key.len()),
            };
            ops.push(op);
            bytes += size;
            if ops.len() == BATCH_ROWS || bytes >= BATCH_BYTES {
                self.commit(source, std::mem::take(&mut ops)).await?;
                bytes = 0;
            }
        }
        if ops.is_empty() { Ok(()) } else { self.commit(source, ops).await }
    }

    /// Rejects rows that a disk-only replica of the target could not store.
    fn check_lengths(&self, changes: &[RowChange]) -> Result<(), TableError> {
        let schema = match self {
            Self::Table(load) => load.table().schema().clone(),
            Self::Partitions(partitions) => partitions.schema.clone(),
            // Transformed and restored records have been checked against the schema.
            Self::Staged(_) => return Ok(()),
        };
        changes.iter().try_for_each(|change| match change {
            RowChange::Put(row) if schema.has_disc_only_replica() => schema.check_row_lengths(row),
            _ => Ok(()),
        })
    }

    /// Merges bag rows with the target's rows of the same keys.
    pub(super) async fn add_to_bags(&mut self, source: &Table, rows: &[Row]) -> Result<(), TableError> {
        let mut ops = Vec::new();
        rows.iter().for_each(|row| put_row(source.id(), row, &mut ops));
        for batch in ops.chunks(BATCH_ROWS) {
            self.commit(source, batch.iter().map(|put| put.op.clone()).collect()).await?;
        }
        Ok(())
    }

    /// Collects a row's image in a list under its key, and then turns the list into the row.
    async fn write_in_chunks(&mut self, source: &Table, row: &Row) -> Result<(), TableError> {
        let (key, image) = (row.key(), row_image::encode(row, Vec::new())?);
        let (mut ops, mut chunks) = (vec![delete(key)], image.chunks(BATCH_BYTES));
        while let Some(chunk) = chunks.next() {
            let step = ListStep::Push { end: End::Last, elements: vec![chunk.into()], when: When::Always };
            ops.push(Op::ChangeList { key: key.into(), step });
            if chunks.len() == 0 {
                ops.push(Op::Assemble { key: key.into(), length: image.len() as u64 });
            }
            match self.commit(source, std::mem::take(&mut ops)).await {
                // A bounded partition has evicted the first chunks, so the row counts as evicted.
                Err(TableError::Refused { .. }) if source.schema().copy_spec().is_bounded() => {
                    return self.commit(source, vec![delete(key)]).await;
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

fn put(row: &Row) -> Op<'_> {
    let (key, expiry) = (row.key().into(), row.expires_at().map_or(Expiry::Never, Expiry::At));
    match row.as_collection() {
        Some(collection) => Op::PutCollection { key, collection: collection.clone(), expiry },
        None => Op::Put { key, body: row.body().into(), expiry, when: When::Always, over_bytes_only: false },
    }
}

fn delete(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}
