//! The locks in the logs of groups with which a transaction makes the writers on all nodes wait.

use std::collections::{BTreeMap, BTreeSet};

use mnemon_store::TableId;
use mnemon_store::two_phase::Claim;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::catalog::Catalog;
use crate::router::Destination;
use crate::transaction::retry_queues::ContestedRow;

/// A row, table or partition that an attempt has used.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RowLock {
    pub(crate) to: Destination,
    pub(super) key: Option<ByteBuf>,
    pub(super) is_exclusive: bool,
    /// Whether `key` holds the values of a unique index.
    pub(super) is_value: bool,
}

impl RowLock {
    /// The lock for a row or a scan. A row that was only read is locked for writing too, because the attempt may
    /// have ended before its write.
    pub(crate) fn new(to: Destination, key: Option<&[u8]>) -> Self {
        Self::with_mode(to, key, key.is_some())
    }

    pub(crate) fn with_mode(to: Destination, key: Option<&[u8]>, is_exclusive: bool) -> Self {
        Self { to, key: key.map(ByteBuf::from), is_exclusive, is_value: false }
    }

    /// The same lock on the stored table of its destination.
    pub(crate) fn claim(&self, table: TableId) -> Claim {
        Claim { table, key: self.key.clone(), is_exclusive: self.is_exclusive, is_value: self.is_value }
    }

    /// The lock for writing to all rows.
    pub(crate) fn exclusive(to: Destination) -> Self {
        Self { to, key: None, is_exclusive: true, is_value: false }
    }

    pub(super) fn value(to: Destination, value: &[u8]) -> Self {
        Self { to, key: Some(ByteBuf::from(value)), is_exclusive: false, is_value: true }
    }

    /// The same lock on the whole table or partition.
    pub(crate) fn widened(self) -> Self {
        Self { key: None, is_value: false, ..self }
    }

    pub(crate) fn has_key(&self) -> bool {
        self.key.is_some()
    }

    /// Whether this is an [`exclusive`](Self::exclusive) lock.
    pub(crate) fn is_whole(&self) -> bool {
        self.key.is_none() && self.is_exclusive
    }
}

impl Catalog {
    /// The locks for rows of this node's replicas.
    pub(crate) fn row_locks<'r>(&self, rows: impl IntoIterator<Item = &'r ContestedRow>) -> Vec<RowLock> {
        let mut names = BTreeMap::new();
        let lock = |(table, key): &ContestedRow| {
            let name = names
                .entry(*table)
                .or_insert_with(|| self.directory().table_with_id(*table).map(|table| table.name()));
            Some(RowLock::new(Destination::whole(name.clone()?), key.as_deref()))
        };
        rows.into_iter().filter_map(lock).collect()
    }

    /// The locks to request for these rows, of which some may no longer be in a Raft group.
    ///
    /// A write lock on one partition of a table with a unique index extends to all partitions. Otherwise, the holders of
    /// two partitions would keep rejecting each other's value claims.
    pub(crate) fn lockable(&self, mut rows: BTreeSet<RowLock>) -> Vec<RowLock> {
        let whole = rows.iter().filter(|row| row.is_whole() && row.to.is_partition());
        let names = BTreeSet::from_iter(whole.map(|row| row.to.table().to_owned()));
        for table in names.iter().flat_map(|name| self.get(name)) {
            if table.schema().has_unique_index() {
                rows.extend(table.destinations().into_iter().map(RowLock::exclusive));
            }
        }
        rows.into_iter().filter(|row| self.directory().raft_group(&row.to).is_some()).collect()
    }
}
