//! Errors of table operations.

use mnemon_store::memory::Shortage;
use mnemon_store::{Occupied, OpError, StoreError, TableId};

use crate::directory::{database_number, partition_number};
use crate::history::time_text;

/// The prefix of "the table with ID 7", which an error shows when the table's name is unknown.
const UNNAMED: &str = "the table with ID ";

/// An error from a table operation. Unless a variant states otherwise, the operation had no effect.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum TableError {
    /// No table has this name.
    #[error("there is no table {0:?}; create it or list the tables that exist")]
    NoTable(String),
    /// The operation needs a format level that the cluster has not reached, because an upgrade is unfinished.
    #[error(
        "the operation needs format level {level}, which these nodes have not announced: {}; upgrade or start them, \
         or raise their max_format_level", nodes.join(", ")
    )]
    NeedsUpgrade {
        /// The required level.
        level: u16,
        /// The nodes that run an older version, have a lower limit or are unreachable.
        nodes: Vec<String>,
    },
    /// A table with this name already exists.
    #[error("table {0:?} already exists; {how}", how = table_exists_advice(.0))]
    TableExists(String),
    /// A table cannot be replicated because another node has a local table or keys under the same name.
    #[error(
        "node {node:?} already has {what} stored locally under the name {table:?}; export that data and \
         drop or clear it there, or replicate the table from that node instead",
        what = local_data(*.keys)
    )]
    Occupied {
        /// The table.
        table: String,
        /// The node.
        node: String,
        /// The number of keys in the node's database of that name, or `None` if it has a table.
        keys: Option<u64>,
    },
    /// The table exists in the cluster, but this node has no replica.
    #[error("this node has no copy of table {table:?}; use a node that has one: {nodes}")]
    NoCopy {
        /// The table.
        table: String,
        /// The names of the nodes that have copies.
        nodes: String,
    },
    /// Another node rejected the request with this message.
    #[error("{0}")]
    Elsewhere(String),
    /// The schema is invalid.
    #[error("bad schema: {0}")]
    BadSchema(String),
    /// The record does not match the table's schema.
    #[error("invalid record for table {table:?}: {cause}")]
    BadRecord {
        /// The table.
        table: String,
        /// A description of the mismatch.
        cause: String,
    },
    /// The key's type differs from the table's key type, so no record can match it.
    #[error(
        "table {table:?} has keys of type {expected}, but the given key is {given}; use a key of the same type as in the records"
    )]
    BadKey {
        /// The table.
        table: String,
        /// The type of its keys.
        expected: String,
        /// The key that was given, with its type.
        given: String,
    },
    /// The condition or pattern is invalid.
    #[error("bad query: {0}")]
    BadQuery(String),
    /// The table is read-only.
    #[error("table {0:?} is read-only; change its access mode first")]
    ReadOnly(String),
    /// The table is marked as protected.
    #[error(
        "table {0:?} is protected from changes that discard its data; remove the mark first with T.PROTECT (in Rust, `Node::set_protected`)"
    )]
    Protected(String),
    /// The table's records are still being read from the disk.
    #[error("{subject} is being loaded ({percent} %); wait for it to finish and retry", subject = describe_table(.table))]
    Loading {
        /// The table.
        table: String,
        /// The percentage loaded so far.
        percent: u8,
    },
    /// The table's records cannot be read from the disk.
    #[error("table {table:?} could not be loaded: {cause}")]
    NotLoaded {
        /// The table.
        table: String,
        /// Why loading stopped, including the table and file at fault. That may be a different table.
        cause: String,
    },
    /// One of the table's files in the data directory is damaged, so its records cannot be read. Other tables
    /// are unaffected.
    #[error(
        "{subject} is damaged: {cause}; stop the node and inspect it with `mnemon repair --dry-run`, \
         restore the table from a backup, or clear or drop it",
        subject = describe_table(.table)
    )]
    Damaged {
        /// The table.
        table: String,
        /// A description of the damage, including the file.
        cause: String,
    },
    /// A change of the table was cancelled before it took effect.
    #[error("the change of table {0:?} was cancelled; the table is unchanged")]
    Cancelled(String),
    /// The table has no running change to cancel.
    #[error("table {0:?} has no running change to cancel; the change has finished or was never started")]
    NoChange(String),
    /// The table is being created, or its records are being transformed, moved or restored.
    #[error("{} is being created, transformed, moved or restored; retry when that has finished", describe_table(.0))]
    Transforming(String),
    /// The attribute has no index.
    #[error("table {table:?} has no index on {attribute:?}; add one, or use a query or pattern instead")]
    NoIndex {
        /// The table.
        table: String,
        /// The attribute.
        attribute: String,
    },
    /// The attribute has an index already.
    #[error("table {table:?} already has an index on {attribute:?}")]
    IndexExists {
        /// The table.
        table: String,
        /// The attribute.
        attribute: String,
    },
    /// Two records would have the same values in a unique index. The write or change had no effect.
    #[error("two records of table {table:?} would have the same {index:?}, which must be unique")]
    Duplicate {
        /// The table.
        table: String,
        /// The attributes of the index, joined with `+`.
        index: String,
    },
    /// The table does not support the operation.
    #[error("operation not supported on table {table:?}: {cause}")]
    Unsupported {
        /// The table.
        table: String,
        /// The reason.
        cause: &'static str,
    },
    /// The operation is invalid for the stored value.
    #[error("table {table:?}: {cause}")]
    Refused {
        /// The table.
        table: String,
        /// The reason.
        cause: OpError,
    },
    /// A transaction read more rows than can be validated.
    #[error(
        "the transaction read more than {0} rows; use a read-only transaction, which reads a snapshot, or \
         split the work into smaller transactions"
    )]
    TooLarge(usize),
    /// A join needs more memory than its limit of this many bytes.
    #[error(
        "the join exceeds its memory limit of {0} bytes; put the largest table first, index the joined \
         attributes, or narrow it with conditions or a limit"
    )]
    JoinTooLarge(usize),
    /// The result of a search exceeds this many bytes.
    #[error("the matching records exceed {0} bytes; ask for fewer with a limit or a narrower condition")]
    SearchTooLarge(usize),
    /// The transaction used a local or eventual table together with a table that is stored differently.
    #[error(
        "table {0:?} cannot share a transaction with the other tables, because one of them is local or eventual; \
         replicate local tables with `Node::place_table`, or use separate transactions"
    )]
    CrossGroup(String),
    /// Like `CrossGroup`, if one of the tables is partitioned. Also returned for two partitions of an eventual table.
    #[error(
        "this part of table {0:?} cannot share a transaction with the other rows, because a table is local or \
         eventual; replicate local tables with `Node::place_table`, and put the same hash tag, such as {{user1}}, in \
         the string keys of an eventual table"
    )]
    CrossPartition(String),
    /// Data that the transaction read has changed. The transaction is retried.
    #[error("data that the transaction read has changed; the transaction will be retried")]
    Conflict,
    /// An Erlang transaction has locked rows that the transaction uses. Only a client that takes such locks itself sees this.
    #[doc(hidden)]
    #[error("another transaction has locked the rows; retry the transaction")]
    Locked,
    /// The transaction was aborted and had no effect.
    #[error("the transaction was aborted: {0}")]
    Aborted(String),
    /// A handle or cursor was used after its transaction had ended.
    #[error("the transaction has already ended; use its handle only inside the transaction's closure")]
    NoTransaction,
    /// A read-only transaction attempted a write.
    #[error("the transaction was declared read-only; use a read-write transaction to write")]
    ReadOnlyTransaction,
    /// The loader of a `fetch` failed or panicked. Every waiting caller receives this error.
    #[error("loading failed: {0}")]
    LoadFailed(String),
    /// A savepoint has failed, and rolling it back would also have undone other writes. Nothing was committed.
    #[error(
        "a savepoint failed while another part of the transaction was writing, so nothing was committed; await each \
         savepoint before you start other writes or savepoints"
    )]
    OverlappingSavepoint,
    /// The snapshot was closed before the reader was done.
    #[error("{0}")]
    SnapshotExpired(StoreError),
    /// The table keeps no history.
    #[error("table {0:?} keeps no history; turn it on with T.HISTORY (in Rust, `Node::set_history`)")]
    NoHistory(String),
    /// Changes after a cursor are gone, or the cursor belongs to another table or to earlier contents of this one.
    #[error(
        "table {table:?} no longer has all changes after this cursor, and its history now starts at {}; \
         start again with a snapshot", time_text(*.since_ms)
    )]
    HistoryLost {
        /// The table.
        table: String,
        /// When its history starts, in milliseconds since the epoch.
        since_ms: u64,
    },
    /// The text is not a cursor.
    #[error(
        "this is not a cursor; the history of table {table:?} starts at {}, so pass a cursor that its feed has \
         returned since then, or start with a snapshot", time_text(*.since_ms)
    )]
    BadCursor {
        /// The table.
        table: String,
        /// When its history starts, in milliseconds since the epoch.
        since_ms: u64,
    },
    /// A time is before the start of a table's history, or in the future.
    #[error(
        "the history of table {table:?} does not include this time; choose one from {} to {}",
        time_text(*.since_ms), time_text(*.until_ms)
    )]
    OutsideHistory {
        /// The table.
        table: String,
        /// The earliest available time, in milliseconds since the epoch.
        since_ms: u64,
        /// The latest.
        until_ms: u64,
    },
    /// The consumer's position is no longer the one at which the batch was read.
    #[error("consumer {name:?} of table {table:?} has moved since this batch was read; read the next batch")]
    ConsumerMoved {
        /// The table.
        table: String,
        /// The consumer.
        name: String,
    },
    /// A term, record or JSON text is invalid.
    #[error(transparent)]
    Term(#[from] mnemon_term::Error),
    /// The disk is full. Reads continue, and writes resume once space is available.
    #[error("{0}")]
    DiscFull(StoreError),
    /// The write does not fit in the memory of a node that has the table. Reads and deletes continue, and writes
    /// resume once memory is available.
    #[error("{}", StoreError::OutOfMemory(.0.clone()))]
    OutOfMemory(Shortage),
    /// The operation may or may not have taken effect, for example because the disk failed after the commit
    /// was applied, or the quorum was lost after it was proposed.
    #[error("{0}")]
    OutcomeUnknown(StoreError),
    /// A quorum of the table's nodes is unreachable. Nothing was applied.
    #[error("{0}")]
    NoQuorum(StoreError),
    /// Another error from the storage layer.
    #[error(transparent)]
    Store(StoreError),
}

fn local_data(keys: Option<u64>) -> Occupied {
    keys.map_or(Occupied::Table, Occupied::Keys)
}

pub(crate) fn unnamed(id: TableId) -> String {
    format!("{UNNAMED}{}", id.0)
}

/// Formats a table for an error message, as `table "name"`. A "the table with ID …" text is returned
/// unchanged.
pub(crate) fn describe_table(name: &str) -> String {
    if name.starts_with(UNNAMED) { name.to_owned() } else { format!("table {name:?}") }
}

/// Identifies a table whose stored schema cannot be decoded: by name if that is readable, otherwise by ID.
pub(crate) fn describe_stored_table(id: TableId, definition: &[u8]) -> String {
    let definition: serde_json::Value = serde_json::from_slice(definition).unwrap_or_default();
    definition.get("name").and_then(serde_json::Value::as_str).map_or_else(|| unnamed(id), describe_table)
}

/// Returns advice for a table name that is already taken.
fn table_exists_advice(name: &str) -> &'static str {
    match database_number(name) {
        Some(_) => "the numbered databases always exist; choose another name",
        None if partition_number(name).is_some() => {
            "names of this form are reserved for the partitions of databases; choose another name"
        }
        None => "use the existing table (in Rust, `open_or_create`), or choose another name",
    }
}

/// The explanation in the error for an operation that an eventually consistent table does not support.
pub(crate) const NEEDS_CONSENSUS: &str = "it is eventually consistent and each node writes it independently, so \
    conditional writes, reads in transactions and transformations are unavailable; use a table with consistency strong";

impl TableError {
    /// Ignores damage, for a step that needs none of the table's rows.
    pub(crate) fn unless_damaged(self) -> Result<(), Self> {
        if matches!(self, Self::Damaged { .. }) { Ok(()) } else { Err(self) }
    }

    /// The first error among the parts of a commit. `Duplicate` comes last, because a retry may remove its cause.
    pub(crate) fn first_of<T>(parts: Vec<Result<T, Self>>) -> Result<(), Self> {
        let errors = parts.into_iter().filter_map(Result::err);
        errors.min_by_key(|error| matches!(error, Self::Duplicate { .. })).map_or(Ok(()), Err)
    }

    /// The error for an operation that needs consensus on an eventual table.
    #[doc(hidden)]
    #[must_use]
    pub fn eventual(table: &str) -> Self {
        Self::Unsupported { table: table.to_owned(), cause: NEEDS_CONSENSUS }
    }

    /// The error for a transformation that an eventual table does not support.
    pub(crate) fn fixed_attributes(table: &str) -> Self {
        let cause = "an eventually consistent table can only get new attributes at the end, each with a constant \
                     default; for other changes, export it and import it into a new table";
        Self::Unsupported { table: table.to_owned(), cause }
    }

    /// Returns whether retrying the same request may succeed.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::Conflict
                | Self::Aborted(_)
                | Self::Transforming(_)
                | Self::Loading { .. }
                | Self::SnapshotExpired(_)
                | Self::DiscFull(_)
                | Self::OutOfMemory(_)
                | Self::NoQuorum(_)
                | Self::Store(StoreError::DiscBusy(_))
        )
    }

    /// Whether the operation may have taken effect, or may still do so. Repeat it only if it is idempotent.
    #[must_use]
    pub fn is_outcome_unknown(&self) -> bool {
        matches!(self, Self::OutcomeUnknown(_))
    }

    /// Converts an error to `OutcomeUnknown` because an earlier step of the operation, described by `done`,
    /// was already applied. Any other variant would wrongly promise that nothing was applied.
    #[doc(hidden)]
    #[must_use]
    pub fn after_partial(self, done: &str) -> Self {
        Self::OutcomeUnknown(StoreError::OutcomeUnknown(format!("{done}, but a later step failed: {self}")))
    }

    /// Converts the error of a step that only prepares a table change. An unknown outcome becomes a definite
    /// failure, because the change cannot take effect even if the step is applied later.
    pub(crate) fn before_switch(self) -> Self {
        match self {
            Self::OutcomeUnknown(StoreError::OutcomeUnknown(cause)) => {
                StoreError::NoQuorum(format!("the change was aborted and had no effect: {cause}")).into()
            }
            other => other,
        }
    }

    /// Converts a store error from reading `table`. Adds the table's name, because the store knows only its
    /// number.
    pub(crate) fn reading(table: String, error: StoreError) -> Self {
        match error {
            StoreError::Loading(_) => Self::Loading { table, percent: 0 },
            StoreError::Damaged { cause, .. } => Self::Damaged { table, cause },
            other => other.into(),
        }
    }

    /// Converts the error of a scan that has already returned records. It cannot follow rows that have moved.
    pub(crate) fn during_scan(self) -> Self {
        match self {
            Self::Transforming(_) => Self::moved_since_snapshot(),
            other => other,
        }
    }

    pub(crate) fn moved_since_snapshot() -> Self {
        StoreError::SnapshotExpired("the table was moved after the snapshot was opened").into()
    }

    /// The error for a record whose key or index entry is too long for a disk-only table.
    pub(crate) fn key_too_long(table: &str, bytes: usize, limit: usize) -> Self {
        let cause = format!(
            "a key of {bytes} bytes is too long; keys and index entries of disk-only tables can have at most {limit} bytes"
        );
        Self::BadRecord { table: table.to_owned(), cause }
    }

    pub(crate) fn needs_cluster(table: &str) -> Self {
        let cause = "this node is not in a cluster; start it with `NodeBuilder::cluster` (flag: --cluster), or create the table without copies";
        Self::Unsupported { table: table.to_owned(), cause }
    }
}

impl From<StoreError> for TableError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Conflict { .. } => Self::Conflict,
            StoreError::Locked(_) => Self::Locked,
            expired @ StoreError::SnapshotExpired(_) => Self::SnapshotExpired(expired),
            full @ StoreError::DiscFull(_) => Self::DiscFull(full),
            StoreError::OutOfMemory(shortage) => Self::OutOfMemory(shortage),
            unknown @ StoreError::OutcomeUnknown(_) => Self::OutcomeUnknown(unknown),
            missing @ StoreError::NoQuorum(_) => Self::NoQuorum(missing),
            StoreError::Loading(table) => Self::Loading { table: unnamed(table), percent: 0 },
            StoreError::Damaged { table, cause } => Self::Damaged { table: unnamed(table), cause },
            StoreError::Duplicate { table, index } => {
                Self::Duplicate { table: unnamed(table), index: index.to_string() }
            }
            other => Self::Store(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Occupied, StoreError, TableError, TableId, describe_stored_table};

    #[test]
    fn a_table_is_identified_by_its_id_only_if_its_name_is_unknown() {
        let loading = StoreError::Loading(TableId(17));
        let named = TableError::reading("users".to_owned(), loading.clone()).to_string();
        assert!(named.starts_with("table \"users\" is being loaded"), "{named}");
        let unnamed = TableError::from(loading).to_string();
        assert!(unnamed.starts_with("the table with ID 17 is being loaded"), "{unnamed}");
        assert_eq!(describe_stored_table(TableId(17), br#"{"name":"users","kind":7}"#), "table \"users\"");
        assert_eq!(describe_stored_table(TableId(17), b"{"), "the table with ID 17");
    }

    #[test]
    fn the_occupied_error_describes_the_local_data() {
        let text = StoreError::Occupied { node: "n2".to_owned(), occupied: Occupied::Keys(3) }.to_string();
        assert!(text.starts_with("node \"n2\" already has 3 keys"), "{text}");
    }

    #[test]
    fn table_exists_error_does_not_suggest_dropping() {
        let advice = |name: &str| TableError::TableExists(name.to_owned()).to_string();
        assert!(advice("users").contains("open_or_create") && !advice("users").contains("drop"));
        assert!(advice("db0").contains("another name") && !advice("db0").contains("open_or_create"));
    }
}
