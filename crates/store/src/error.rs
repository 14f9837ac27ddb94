//! Store errors.

use crate::event::TableId;
use crate::group::Occupied;

/// An error from the store. Nothing was applied, except possibly with `OutcomeUnknown`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A row, range or schema that the commit had read has changed since.
    #[error("what was read of table {table:?} has changed; run the transaction again")]
    Conflict {
        /// The table.
        table: TableId,
        /// The key, if the conflict is on a single row.
        key: Option<Box<[u8]>>,
    },
    /// The table does not exist or was dropped.
    #[error("there is no table {0:?}; it was dropped")]
    NoTable(TableId),
    /// The table rejects writes while its records are being transformed.
    #[error("table {0:?} is being transformed; try again when it is done")]
    WriteLocked(TableId),
    /// The table's rows are still being loaded from disk.
    #[error("table {0:?} is being loaded from the disc; wait for it, or try again when it is done")]
    Loading(TableId),
    /// The table's rows cannot be read from disk. The table can be cleared or dropped.
    #[error("table {table:?} is damaged: {cause}; restore it from a backup, or clear or drop it")]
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
    #[error("table {table:?} has no index on attribute {attribute}; add one or match without it")]
    NoIndex {
        /// The table.
        table: TableId,
        /// The attribute's position.
        attribute: u16,
    },
    /// The table or index already exists.
    #[error("{0} exists already")]
    Exists(String),
    /// Another node has local data under the name of a table that is to be replicated to all nodes.
    #[error("node {node:?} has its own {occupied:?} under the name")]
    Occupied {
        /// The node.
        node: String,
        /// The conflicting local data.
        occupied: Occupied,
    },
    /// A key is too long for a disk-only table.
    #[error("a key of {bytes} bytes in table {table:?}; rows on disc and their indexes have at most {limit}")]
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
        "a commit of {bytes} bytes; on tables that several nodes have it may have {limit}: write less at once"
    )]
    TooLarge {
        /// Its length.
        bytes: usize,
        /// The maximum length.
        limit: usize,
    },
    /// The two tables cannot be swapped.
    #[error("tables {0:?} and {1:?} cannot be exchanged: they are not kept in the same way")]
    Unlike(TableId, TableId),
    /// A snapshot was closed by its deadline or because its before-images had grown too large.
    #[error("the snapshot is too old: {0}; open a new one, read faster or raise the limit")]
    SnapshotExpired(&'static str),
    /// The log cannot grow because the disk is full. Reads continue, and writes resume when space is
    /// available.
    #[error("the disc takes no more: {0}; free space or write less")]
    DiscFull(String),
    /// The log's write backlog is at its limit: the disk is slower than the writers, but not full. Nothing
    /// was applied.
    #[error("the disc is still busy with earlier writes: {0}; try again")]
    DiscBusy(String),
    /// The log has failed and accepts no more writes.
    #[error("the disc failed: {0}; reads go on, restart the node when it is mended")]
    Disc(String),
    /// The commit may or may not take effect: either the disk failed after it was applied, or it was proposed
    /// and no result was received.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// The commit touches tables in different replication groups.
    #[error("table {0:?} is of another group than the others of the commit; use one commit a group")]
    CrossGroup(TableId),
    /// The table is eventually consistent, so a commit cannot rely on rows being unchanged or absent, and the
    /// schema cannot be changed.
    #[error("table {0:?} is written by all nodes at once, so a commit cannot rely on what it has read")]
    Eventual(TableId),
    /// The table is eventually consistent, and values of this type have no merge rule.
    #[error(
        "table {0:?} is written by all nodes at once, which lists, sorted sets and streams cannot be; keep them in a database whose \
         copies agree"
    )]
    Unmergeable(TableId),
    /// No replication group has this number.
    #[error("the cluster has no group number {0}")]
    NoGroup(u32),
    /// A quorum of the table's replicas is unreachable. Nothing was proposed.
    #[error("{0}")]
    NoQuorum(String),
    /// This node's replica of the group has been closed.
    #[error("this node's copy has closed; ask another node")]
    Closed,
    /// The bytes are not a valid commit.
    #[error("bytes are not a commit: {0}")]
    Encoding(String),
}

impl StoreError {
    /// The error for a disk failure after a commit was applied and before it was synced.
    pub(crate) fn unsynced(cause: &impl std::fmt::Display) -> Self {
        Self::OutcomeUnknown(format!("the disc failed before the commit was synced: {cause}"))
    }
}
