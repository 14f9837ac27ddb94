//! What can go wrong in the store.

use crate::event::TableId;
use crate::group::Occupied;

/// Why the store refused. Nothing was applied, except with `OutcomeUnknown`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A row, range or schema that the commit had read has changed since.
    #[error("what was read of table {table:?} has changed; run the transaction again")]
    Conflict {
        /// The table.
        table: TableId,
        /// The key, when one row was meant.
        key: Option<Box<[u8]>>,
    },
    /// There is no such table (any more).
    #[error("there is no table {0:?}; it was dropped")]
    NoTable(TableId),
    /// The table takes no writes while its records are given a new shape.
    #[error("table {0:?} is being transformed; try again when it is done")]
    WriteLocked(TableId),
    /// The table's rows are still being read from the disc.
    #[error("table {0:?} is being loaded from the disc; wait for it, or try again when it is done")]
    Loading(TableId),
    /// The table's rows cannot be read from the disc. It can be cleared or dropped.
    #[error("table {table:?} is damaged: {cause}; restore it from a backup, or clear or drop it")]
    Damaged {
        /// The table.
        table: TableId,
        /// Why, with the file.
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
        /// The attribute's place.
        attribute: u16,
    },
    /// The table or index is there already.
    #[error("{0} exists already")]
    Exists(String),
    /// Another node has something of its own under the name of a table that all are to have.
    #[error("node {node:?} has its own {occupied:?} under the name")]
    Occupied {
        /// The node.
        node: String,
        /// What it has.
        occupied: Occupied,
    },
    /// A key is longer than rows on disc can have.
    #[error("a key of {bytes} bytes in table {table:?}; rows on disc and their indexes have at most {limit}")]
    KeyTooLong {
        /// The table.
        table: TableId,
        /// The key's length, or that of an entry of an index: the attribute and the key.
        bytes: usize,
        /// The most.
        limit: usize,
    },
    /// A commit is larger than what nodes send each other.
    #[error(
        "a commit of {bytes} bytes; on tables that several nodes have it may have {limit}: write less at once"
    )]
    TooLarge {
        /// Its length.
        bytes: usize,
        /// The most.
        limit: usize,
    },
    /// The rows of two tables cannot change places.
    #[error("tables {0:?} and {1:?} cannot be exchanged: they are not kept in the same way")]
    Unlike(TableId, TableId),
    /// A snapshot was closed by its deadline or because its before-images had grown too large.
    #[error("the snapshot is too old: {0}; open a new one, read faster or raise the limit")]
    SnapshotExpired(&'static str),
    /// The log has no room: the disc is full. Reads go on, and writes do when there is room.
    #[error("the disc takes no more: {0}; free space or write less")]
    DiscFull(String),
    /// More waits to be written to the log than it may hold back: the disc is slower than the writers, but not full. Nothing was applied.
    #[error("the disc is still busy with earlier writes: {0}; try again")]
    DiscBusy(String),
    /// The log takes nothing any more.
    #[error("the disc failed: {0}; reads go on, restart the node when it is mended")]
    Disc(String),
    /// The commit was applied and the disc then failed, or it was proposed and its outcome did not come back: whether it will be there is
    /// not known.
    #[error("outcome unknown: {0}")]
    OutcomeUnknown(String),
    /// A commit on tables that different nodes have.
    #[error("table {0:?} is of another group than the others of the commit; use one commit a group")]
    CrossGroup(TableId),
    /// The table is written by each node at any time, so nothing that was read or found absent can be relied on, nor its schema be changed.
    #[error("table {0:?} is written by all nodes at once, so a commit cannot rely on what it has read")]
    Eventual(TableId),
    /// The table is written by each node at any time, and there is no rule by which such values would merge.
    #[error(
        "table {0:?} is written by all nodes at once, which lists, sorted sets and streams cannot be; keep them in a database whose \
         copies agree"
    )]
    Unmergeable(TableId),
    /// There is no group of nodes with this number.
    #[error("the cluster has no group number {0}")]
    NoGroup(u32),
    /// Too few of the nodes that have copies of the table can be reached to agree on anything. Nothing was proposed.
    #[error("{0}")]
    NoQuorum(String),
    /// This copy of a group has closed.
    #[error("this node's copy has closed; ask another node")]
    Closed,
    /// Bytes that should be a commit are none.
    #[error("bytes are not a commit: {0}")]
    Encoding(String),
}

impl StoreError {
    /// The disc has failed after a commit was applied and before it was synced.
    pub(crate) fn unsynced(cause: &impl std::fmt::Display) -> Self {
        Self::OutcomeUnknown(format!("the disc failed before the commit was synced: {cause}"))
    }
}
