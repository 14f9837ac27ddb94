//! Bulk access to remote tables: reading a snapshot of their rows, and applying prepared commits.

use std::hash::{BuildHasher as _, RandomState};

use mnemon_store::{Check, Commit, Op, Row, TableOp};

use super::Destination;
use super::remote::{Reply, Request};
use super::row_stream::RowStream;
use crate::directory::NOT_IN_PARTITIONS;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::operations::READ_DEADLINE_MS;
use crate::prepared::Prepared;
use crate::table::Table;
use crate::table_version::TableVersion;

impl TableVersion {
    /// Applies operations to a remote table. Returns the number of rows replaced.
    ///
    /// # Errors
    /// The errors of a write; `Transforming` if the schema has changed since the operations were prepared;
    /// `OutcomeUnknown` if only some partitions applied their operations.
    pub(crate) async fn commit_elsewhere(&self, ops: Prepared<Vec<TableOp<'_>>>) -> Result<u64, TableError> {
        let commit = Commit { ops: ops.value, with_before: true, ..Commit::default() }.encode()?;
        self.ask_prepared(Prepared::new(ops.schema_epoch, Request::Commit(commit))).await?.size()
    }
}

impl Table {
    /// Visits all rows of a snapshot in pages, wherever they are stored. Returns the snapshot's commit clock.
    ///
    /// # Errors
    /// `Unsupported` if the table has several partitions; `SnapshotExpired`, `NoQuorum`.
    pub async fn visit_snapshot(&self, mut visit: impl FnMut(&[Row])) -> Result<u64, TableError> {
        let version = self.caught_up_version().await?;
        if let Some(rows) = version.here() {
            let snapshot = rows.settled_snapshot(READ_DEADLINE_MS).await?;
            for page in self.pages(&snapshot) {
                visit(&page?);
            }
            return Ok(snapshot.clock());
        }
        let Ok([only]) = <[Destination; 1]>::try_from(self.destinations()) else {
            return Err(TableError::Unsupported { table: self.name(), cause: NOT_IN_PARTITIONS });
        };
        let mut scan = RowStream::of_snapshot(self, only).await?;
        while let Some(rows) = scan.next_rows().await? {
            visit(&rows);
        }
        Ok(scan.clock)
    }
}

/// A random ID for use between nodes. It has 63 bits, because requests encode numbers
/// as `i64`.
pub(crate) fn random_number() -> u64 {
    RandomState::new().hash_one(0) >> 1
}

impl LocalTable {
    /// Applies operations that another node prepared for this table, replacing their table IDs with the local
    /// one. `epoch` is the schema epoch in which the sender's schema was checked.
    ///
    /// # Errors
    /// `Refused` for the first operation that is invalid for its row; the errors of a write.
    pub(crate) async fn apply_commit(&self, bytes: &[u8], epoch: u64) -> Result<Reply, TableError> {
        self.check_exists()?;
        let Commit { mut ops, with_before, .. } = Commit::decode(bytes)?;
        for op in &mut ops {
            if matches!(op.op, Op::Swap { .. }) {
                let cause = "the table's rows cannot be swapped with those of a table on another node";
                return Err(TableError::Unsupported { table: self.name(), cause });
            }
            op.table = self.id();
        }
        let keys: Vec<Vec<u8>> = ops.iter().filter_map(|op| op.op.key().map(<[u8]>::to_vec)).collect();
        let checks = vec![Check::SchemaEpoch { table: self.id(), epoch }];
        let commit = Commit { time_ms: self.now_ms(), checks, ops, with_before };
        let committed = self.replica().commit(&commit);
        let applied = committed.await.map_err(|refused| self.explain(refused))?;
        let replaced = self.count_replaced(applied.before);
        for outcome in applied.outcomes {
            outcome.map_err(|cause| TableError::Refused { table: self.name(), cause })?;
        }
        keys.iter().for_each(|key| self.evict_if_over_limit(Some(key)));
        Ok(Reply::of_count(replaced))
    }
}
