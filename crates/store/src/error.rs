//! Store errors.

use crate::event::TableId;
use crate::group::Occupied;
use crate::group_id::GroupId;
use crate::index_id::IndexId;
use crate::memory::Shortage;

/// An error from the store. Nothing was applied, except possibly with `OutcomeUnknown`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A row, range or schema that the commit had read has changed since.
    #[error("the data read from the table with ID {} has changed; retry the transaction", .table.0)]
    Conflict {
        /// The table.
        table: TableId,
        /// The key, if the conflict is on a single row.
        key: Option<Box<[u8]>>,
    },
    /// The table does not exist or was dropped.
    #[error("the table with ID {} does not exist; it may have been dropped or moved", .0.0)]
    NoTable(TableId),
    /// The table rejects writes while its records are being transformed.
    #[error("the table with ID {} is locked while it is transformed, moved or restored; retry when that has finished", .0.0)]
    WriteLocked(TableId),
    /// An explicit lock of another transaction excludes the commit, or the commit's own transaction has lost one.
    #[error("rows of the table with ID {} are locked by another transaction; retry", .0.0)]
    Locked(TableId),
    /// The table's rows are still being loaded from disk.
    #[error("the table with ID {} is being loaded from disk; retry when it has loaded", .0.0)]
    Loading(TableId),
    /// The table's rows cannot be read from disk. The table can be cleared or dropped.
    #[error("the table with ID {} is damaged: {cause}; restore it from a backup, or clear or drop it", .table.0)]
    Damaged {
        /// The table.
        table: TableId,
        /// The cause, including the file name.
        cause: String,
    },
    /// The change of a table was cancelled before it took effect; the table is as it was.
    #[error("the change was cancelled")]
    Cancelled,
    /// There is no index on this attribute.
    #[error(
        "the index on attribute {index} was dropped or is newer than the snapshot; retry, or use a query that needs no index"
    )]
    NoIndex {
        /// The table.
        table: TableId,
        /// The index.
        index: IndexId,
    },
    /// Two rows would have the same values in a unique index.
    #[error("two records would have the same values in the unique index on attribute {index}")]
    Duplicate {
        /// The table.
        table: TableId,
        /// The index.
        index: IndexId,
    },
    /// The table or index already exists.
    #[error("{0} already exists")]
    Exists(String),
    /// Another node has local data under the name of a table that is to be replicated to all nodes.
    #[error(
        "node {node:?} already has {occupied} stored locally under the same name; export that data and drop or clear it there"
    )]
    Occupied {
        /// The node.
        node: String,
        /// The conflicting local data.
        occupied: Occupied,
    },
    /// A key is too long for a disk-only table.
    #[error(
        "a key of {bytes} bytes is too long for the table with ID {}; disk-only tables and their indexes \
         allow at most {limit} bytes",
        .table.0
    )]
    KeyTooLong {
        /// The table.
        table: TableId,
        /// The length of the key, or of an index entry (attribute plus key).
        bytes: usize,
        /// The maximum length.
        limit: usize,
    },
    /// A commit exceeds the size limit for messages between nodes.
    #[error(
        "a commit of {bytes} bytes exceeds the limit of {limit} bytes for replicated tables; split the write"
    )]
    TooLarge {
        /// Its length.
        bytes: usize,
        /// The maximum length.
        limit: usize,
    },
    /// A write does not fit in the memory of this node, or of another that has a replica. Reads and deletes continue.
    #[error("not enough memory for the write: {0}")]
    OutOfMemory(Shortage),
    /// The two tables cannot be swapped.
    #[error(
        "the two tables cannot be swapped; both must be sets with the same storage, and neither may be disk-only, indexed or limited in size"
    )]
    Unlike(TableId, TableId),
    /// A snapshot was closed by its deadline or because its before-images had grown too large.
    #[error("the snapshot can no longer be read: {0}; retry with a new snapshot")]
    SnapshotExpired(&'static str),
    /// The log cannot grow because the disk is full. Reads continue, and writes resume when space is
    /// available.
    #[error("cannot write to the disk: {0}; free space on it or reduce the write load")]
    DiscFull(String),
    /// The disk has stalled, or is so much slower than the writers that the log's backlog is at its limit. Nothing
    /// was applied.
    #[error("{0}")]
    DiscBusy(String),
    /// The log has failed and accepts no more writes.
    #[error(
        "storage error: {0}; reads continue, but writes may fail until you fix the cause and restart the node"
    )]
    Disc(String),
    /// The commit may or may not take effect: either the disk failed or stalled after it was applied, or it was proposed
    /// and no result was received.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// The commit touches tables in different replication groups.
    #[error(
        "the table with ID {} is in a different replication group from the commit's other tables; use one \
         commit per group",
        .0.0
    )]
    CrossGroup(TableId),
    /// The table is eventually consistent, so a commit cannot rely on rows being unchanged or absent, and the
    /// schema cannot be changed.
    #[error("the table with ID {} is eventually consistent, so it does not support schema changes or writes that depend on a read", .0.0)]
    Eventual(TableId),
    /// The table is eventually consistent, and values of this type have no merge rule.
    #[error(
        "the table with ID {} is eventually consistent and cannot hold lists, sorted sets, streams or expiring \
         hash fields; use a strongly consistent database",
        .0.0
    )]
    Unmergeable(TableId),
    /// No replication group has this number.
    #[error("the cluster has no replication group {0}")]
    NoGroup(GroupId),
    /// A quorum of the table's replicas is unreachable. Nothing was proposed.
    #[error("{0}")]
    NoQuorum(String),
    /// This node's replica of the group has been closed.
    #[error("this node's replica of the table has shut down; use another node")]
    Closed,
    /// Stored or received data cannot be decoded.
    #[error("cannot decode stored or replicated data: {0}")]
    Encoding(String),
}

impl StoreError {
    /// The error for a forwarded write that its sender has withdrawn.
    #[must_use]
    pub fn withdrawn() -> Self {
        Self::NoQuorum("the connection to a node that has the table was lost".to_owned())
    }

    /// The error for a request that has waited too long for the locks of a transaction.
    #[must_use]
    pub fn lock_timeout() -> Self {
        let cause = "the rows are locked by a transaction that is still running, or that also uses a table without a \
                     quorum; retry, and check `mnemon ctl alarms`";
        Self::NoQuorum(cause.to_owned())
    }

    /// The error for a disk failure after a commit was applied and before it was synced.
    pub fn unsynced(cause: &impl std::fmt::Display) -> Self {
        Self::OutcomeUnknown(format!("the disk failed before the commit was synced: {cause}"))
    }
}
