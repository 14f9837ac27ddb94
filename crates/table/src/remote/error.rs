//! The wire form of errors, so that a remote table fails with the same errors as a local one.

use mnemon_store::{OpError, StoreError};
use serde::{Deserialize, Serialize};

use crate::catalog::NOT_IN_PARTITIONS;
use crate::error::{NEEDS_CONSENSUS, TableError};

impl TableError {
    /// Whether the operation was refused because the table is partitioned. Nothing was applied.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_unpartitioned_table(&self) -> bool {
        matches!(self, Self::Unsupported { cause: NOT_IN_PARTITIONS, .. })
    }
}

/// The errors that callers distinguish by variant. All others are sent as text.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RemoteError {
    NoTable,
    ReadOnly,
    Transforming,
    Loading(u8),
    NoIndex(String),
    BadRecord(String),
    BadQuery(String),
    Refused(OpError),
    DiscFull(String),
    NoQuorum(String),
    OutcomeUnknown(String),
    Other(String),
    SnapshotExpired,
    Conflict,
    Partitioned,
    Eventual,
}

impl From<TableError> for RemoteError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::NoTable(_) => Self::NoTable,
            TableError::ReadOnly(_) => Self::ReadOnly,
            TableError::Transforming(_) => Self::Transforming,
            TableError::Loading { percent, .. } => Self::Loading(percent),
            TableError::NoIndex { attribute, .. } => Self::NoIndex(attribute),
            TableError::BadRecord { cause, .. } => Self::BadRecord(cause),
            TableError::BadQuery(cause) => Self::BadQuery(cause),
            TableError::Refused { cause, .. } => Self::Refused(cause),
            TableError::DiscFull(StoreError::DiscFull(cause)) => Self::DiscFull(cause),
            TableError::NoQuorum(StoreError::NoQuorum(cause)) => Self::NoQuorum(cause),
            TableError::OutcomeUnknown(StoreError::OutcomeUnknown(cause)) => Self::OutcomeUnknown(cause),
            TableError::SnapshotExpired(_) => Self::SnapshotExpired,
            TableError::Conflict => Self::Conflict,
            TableError::Unsupported { cause: NEEDS_CONSENSUS, .. } => Self::Eventual,
            other if other.needs_unpartitioned_table() => Self::Partitioned,
            other => Self::Other(other.to_string()),
        }
    }
}

impl RemoteError {
    pub(crate) fn into_error(self, table: String) -> TableError {
        match self {
            Self::NoTable => TableError::NoTable(table),
            Self::ReadOnly => TableError::ReadOnly(table),
            Self::Transforming => TableError::Transforming(table),
            Self::Loading(percent) => TableError::Loading { table, percent },
            Self::NoIndex(attribute) => TableError::NoIndex { table, attribute },
            Self::BadRecord(cause) => TableError::BadRecord { table, cause },
            Self::BadQuery(cause) => TableError::BadQuery(cause),
            Self::Refused(cause) => TableError::Refused { table, cause },
            Self::DiscFull(cause) => StoreError::DiscFull(cause).into(),
            Self::NoQuorum(cause) => StoreError::NoQuorum(cause).into(),
            Self::OutcomeUnknown(cause) => StoreError::OutcomeUnknown(cause).into(),
            Self::Other(cause) => TableError::Elsewhere(cause),
            Self::SnapshotExpired => StoreError::SnapshotExpired(
                "the remote node that stores the table has closed the snapshot, or the table has moved",
            )
            .into(),
            Self::Conflict => TableError::Conflict,
            Self::Partitioned => TableError::Unsupported { table, cause: NOT_IN_PARTITIONS },
            Self::Eventual => TableError::eventual(&table),
        }
    }
}
