//! Transactions on one partition of a partitioned table, which may be on another node.
//!
//! Each read atomically fetches its row together with all rows read earlier, and the attempt conflicts if any
//! of those has changed. The closure therefore sees a consistent state, as in other transactions. A node that
//! has the partition applies the commit.
//!
//! Invariant: a transaction uses exactly one partition, even if several happen to be on the same node, so
//! that it keeps working after partitions move.

use std::collections::BTreeMap;
use std::sync::Weak;

use mnemon_store::{Commit, Row};
use serde_bytes::ByteBuf;

use crate::catalog::{Placer, table_of_partition};
use crate::error::TableError;
use crate::partitioned::{Answering, asking};
use crate::remote::{Reply, Request};
use crate::table::Table;
use crate::transaction::{Attempt, Phase, Transaction};

/// The partition that a transaction uses, and the rows read from it.
pub(crate) struct PartitionRead {
    placer: Weak<dyn Placer>,
    name: String,
    rows: BTreeMap<Vec<u8>, Option<Row>>,
}

impl PartitionRead {
    /// Returns a previously fetched row.
    pub(super) fn row(&self, key: &[u8]) -> Option<Row> {
        self.rows.get(key).cloned().flatten()
    }

    /// Sends a commit to a node that has the partition.
    pub(super) fn submit(&self, commit: &Commit<'_>) -> Result<Answering<Reply>, TableError> {
        Ok(asking(self.placer.clone(), self.name.clone(), Request::Commit(commit.encode()?)))
    }
}

impl Transaction {
    /// Fetches a row of a partitioned table and verifies that all earlier reads are unchanged. Does nothing
    /// for other tables.
    ///
    /// # Errors
    /// `CrossPartition` if the attempt already uses another partition or table; `Conflict` if an earlier read
    /// has changed; `NoQuorum`.
    pub(super) async fn fetch_row(&self, table: &Table, key: Vec<u8>) -> Result<(), TableError> {
        let Some((remote, of)) = table.remote.as_ref().and_then(|remote| Some((remote, table.partitions()?)))
        else {
            return Ok(());
        };
        let name = of.names().get(of.of_row(&key)).cloned().unwrap_or_default();
        let (wanted, placer) = {
            let mut attempt = self.0.attempt.lock();
            match attempt.phase {
                Phase::Running => {}
                Phase::Conflicted => return Err(TableError::Conflict),
                Phase::Ended => return Err(TableError::NoTransaction),
            }
            if !attempt.is_on(&name) {
                return Err(attempt.conflict_if_moved(table, TableError::CrossPartition(table.name())));
            }
            let placer = remote.placer.clone();
            let read = attempt.partition.get_or_insert_with(|| {
                Box::new(PartitionRead { placer: placer.clone(), name: name.clone(), rows: BTreeMap::new() })
            });
            if read.rows.contains_key(&key) {
                return Ok(());
            }
            let wanted: Vec<ByteBuf> = read.rows.keys().chain([&key]).cloned().map(ByteBuf::from).collect();
            (wanted, placer)
        };
        let found = asking(placer, name, Request::RowsUnder(wanted)).await?.rows()?;
        let mut found: BTreeMap<Vec<u8>, Row> =
            found.into_iter().map(|row| (row.key().to_vec(), row)).collect();
        let mut attempt = self.0.attempt.lock();
        let version = |row: Option<&Row>| row.map_or(0, Row::version);
        let changed = attempt.partition.as_ref().and_then(|read| {
            let is_changed =
                |(key, row): &(&Vec<u8>, &Option<Row>)| version(row.as_ref()) != version(found.get(*key));
            read.rows.iter().find(is_changed).map(|(key, _)| key.clone())
        });
        if let Some(changed) = changed {
            return Err(attempt.mark_conflict(table.id(), Some(&changed)));
        }
        if let Some(read) = &mut attempt.partition {
            let row = found.remove(&key);
            read.rows.insert(key, row);
        }
        Ok(())
    }
}

impl Transaction {
    /// The error for a table outside the transaction's replication group: `CrossGroup`, or `Conflict` if the
    /// table moved to another group during this attempt.
    #[cold]
    pub(super) fn cross_group_error(&self, table: &Table) -> TableError {
        let refused = TableError::CrossGroup(table.name());
        let mut attempt = self.0.attempt.lock();
        if attempt.phase == Phase::Ended || table.store().catalog_id() != self.0.catalog {
            return refused;
        }
        // An attempt that has used no table was just bound to this table's group, so the table must have
        // moved since.
        if attempt.is_unused() {
            attempt.mark_conflict(table.id(), None)
        } else {
            attempt.conflict_if_moved(table, refused)
        }
    }
}

impl Attempt {
    /// Fails the attempt with a conflict if it used the table at a previous location. Otherwise returns
    /// `refused`.
    #[cold]
    pub(super) fn conflict_if_moved(&mut self, table: &Table, refused: TableError) -> TableError {
        let lasting_ids = [table.first_version().lasting_id(), table.lasting_id()];
        let has_moved = self
            .schemas
            .iter()
            .any(|noted| lasting_ids.contains(&noted.lasting) && noted.table != table.id());
        let divided = self.partition.as_ref().and_then(|read| table_of_partition(&read.name));
        let was_united = table.partitions().is_none() && divided == Some(table.name().as_str());
        if has_moved || was_united { self.mark_conflict(table.id(), None) } else { refused }
    }

    /// Whether the attempt may use this partition.
    fn is_on(&self, partition: &str) -> bool {
        self.partition.as_ref().map_or_else(|| self.is_unused(), |read| read.name == partition)
    }
}
