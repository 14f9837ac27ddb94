//! The wire form of errors, so that a remote table fails with the same errors as a local one.

use std::collections::BTreeSet;

use mnemon_control::FormatLevel;
use mnemon_store::memory::Shortage;
use mnemon_store::{OpError, StoreError};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::error::TableError;
use crate::router::Router;

impl TableError {
    /// Converts the last error of a request that works on any node. Such a request finds no replica only while
    /// the rows move, so `NoCopy` becomes the retryable `Transforming`.
    #[doc(hidden)]
    #[must_use]
    pub fn after_routing(self) -> Self {
        match self {
            Self::NoCopy { table, .. } => Self::Transforming(table),
            other => other,
        }
    }

    /// Makes the error of a partition name the whole table.
    pub(crate) fn with_table(mut self, name: String) -> Self {
        if let Some(table) = self.table_mut() {
            *table = name;
        }
        self
    }

    /// The name of the table that the error is about.
    pub(crate) fn table_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::NoTable(table)
            | Self::ReadOnly(table)
            | Self::Protected(table)
            | Self::Transforming(table)
            | Self::NoCopy { table, .. }
            | Self::BadRecord { table, .. }
            | Self::Loading { table, .. }
            | Self::Damaged { table, .. }
            | Self::Duplicate { table, .. }
            | Self::NoIndex { table, .. }
            | Self::Unsupported { table, .. }
            | Self::Refused { table, .. } => Some(table),
            _ => None,
        }
    }
}

/// The error messages and job phases of other nodes that need a `&'static str`. Each is allocated once. They are string
/// literals on the sending node, so there are few of them.
#[derive(Default)]
pub(crate) struct Causes(Mutex<BTreeSet<&'static str>>);

impl Causes {
    pub(crate) fn intern(&self, cause: String) -> &'static str {
        let mut causes = self.0.lock();
        let interned = causes.get(cause.as_str()).copied().unwrap_or_else(|| cause.leak());
        causes.insert(interned);
        interned
    }
}

/// An error without its table's name, which the receiver knows. Errors that table operations do not return, and
/// internal errors of the store, are sent as text.
#[derive(Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub enum RemoteError {
    NoTable,
    NoCopy(String),
    BadSchema(String),
    BadRecord(String),
    BadQuery(String),
    ReadOnly,
    Loading(u8),
    NotLoaded(String),
    Damaged(String),
    Cancelled,
    Transforming,
    NoIndex(String),
    IndexExists(String),
    Unsupported(String),
    Refused(OpError),
    TooLarge(usize),
    CrossGroup,
    Conflict,
    Aborted(String),
    ReadOnlyTransaction,
    SnapshotExpired(String),
    DiscFull(String),
    DiscBusy(String),
    CommitTooLarge { bytes: usize, limit: usize },
    Closed,
    OutcomeUnknown(String),
    NoQuorum(String),
    Other(String),
    TableExists,
    Occupied { node: String, keys: Option<u64> },
    Disc(String),
    Duplicate(String),
    SearchTooLarge(usize),
    Protected,
    OutOfMemory(Shortage),
    Locked,
}

impl From<TableError> for RemoteError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::NoTable(_) => Self::NoTable,
            TableError::NoCopy { nodes, .. } => Self::NoCopy(nodes),
            TableError::BadSchema(cause) => Self::BadSchema(cause),
            TableError::BadRecord { cause, .. } => Self::BadRecord(cause),
            TableError::BadQuery(cause) => Self::BadQuery(cause),
            TableError::ReadOnly(_) => Self::ReadOnly,
            TableError::Protected(_) => Self::Protected,
            TableError::Loading { percent, .. } => Self::Loading(percent),
            TableError::NotLoaded { cause, .. } => Self::NotLoaded(cause),
            TableError::Damaged { cause, .. } => Self::Damaged(cause),
            TableError::Cancelled(_) => Self::Cancelled,
            TableError::Transforming(_) => Self::Transforming,
            TableError::NoIndex { attribute, .. } => Self::NoIndex(attribute),
            TableError::IndexExists { attribute, .. } => Self::IndexExists(attribute),
            TableError::Unsupported { cause, .. } => Self::Unsupported(cause.to_owned()),
            TableError::Refused { cause, .. } => Self::Refused(cause),
            TableError::TooLarge(rows) => Self::TooLarge(rows),
            TableError::SearchTooLarge(bytes) => Self::SearchTooLarge(bytes),
            TableError::CrossGroup(_) => Self::CrossGroup,
            TableError::Conflict => Self::Conflict,
            TableError::Locked => Self::Locked,
            TableError::Aborted(cause) => Self::Aborted(cause),
            TableError::ReadOnlyTransaction => Self::ReadOnlyTransaction,
            TableError::SnapshotExpired(StoreError::SnapshotExpired(cause)) => {
                Self::SnapshotExpired(cause.to_owned())
            }
            TableError::DiscFull(StoreError::DiscFull(cause)) => Self::DiscFull(cause),
            TableError::Store(StoreError::DiscBusy(cause)) => Self::DiscBusy(cause),
            TableError::Store(StoreError::TooLarge { bytes, limit }) => Self::CommitTooLarge { bytes, limit },
            TableError::Store(StoreError::Closed) => Self::Closed,
            TableError::OutcomeUnknown(StoreError::OutcomeUnknown(cause)) => Self::OutcomeUnknown(cause),
            TableError::NoQuorum(StoreError::NoQuorum(cause)) => Self::NoQuorum(cause),
            TableError::TableExists(_) => Self::TableExists,
            TableError::Occupied { node, keys, .. } => Self::Occupied { node, keys },
            TableError::Store(StoreError::Disc(cause)) => Self::Disc(cause),
            TableError::Duplicate { index, .. } => Self::Duplicate(index),
            other => Self::Other(other.to_string()),
        }
    }
}

impl RemoteError {
    pub(crate) fn into_error(self, table: String, causes: &Causes) -> TableError {
        match self {
            Self::NoTable => TableError::NoTable(table),
            Self::NoCopy(nodes) => TableError::NoCopy { table, nodes },
            Self::BadSchema(cause) => TableError::BadSchema(cause),
            Self::BadRecord(cause) => TableError::BadRecord { table, cause },
            Self::BadQuery(cause) => TableError::BadQuery(cause),
            Self::ReadOnly => TableError::ReadOnly(table),
            Self::Protected => TableError::Protected(table),
            Self::Loading(percent) => TableError::Loading { table, percent },
            Self::NotLoaded(cause) => TableError::NotLoaded { table, cause },
            Self::Damaged(cause) => TableError::Damaged { table, cause },
            Self::Cancelled => TableError::Cancelled(table),
            Self::Transforming => TableError::Transforming(table),
            Self::NoIndex(attribute) => TableError::NoIndex { table, attribute },
            Self::Duplicate(index) => TableError::Duplicate { table, index },
            Self::IndexExists(attribute) => TableError::IndexExists { table, attribute },
            Self::Unsupported(cause) => TableError::Unsupported { table, cause: causes.intern(cause) },
            Self::Refused(cause) => TableError::Refused { table, cause },
            Self::TooLarge(rows) => TableError::TooLarge(rows),
            Self::SearchTooLarge(bytes) => TableError::SearchTooLarge(bytes),
            Self::CrossGroup => TableError::CrossGroup(table),
            Self::Conflict => TableError::Conflict,
            Self::Locked => TableError::Locked,
            Self::Aborted(cause) => TableError::Aborted(cause),
            Self::ReadOnlyTransaction => TableError::ReadOnlyTransaction,
            Self::SnapshotExpired(cause) => StoreError::SnapshotExpired(causes.intern(cause)).into(),
            Self::DiscFull(cause) => StoreError::DiscFull(cause).into(),
            Self::DiscBusy(cause) => StoreError::DiscBusy(cause).into(),
            Self::CommitTooLarge { bytes, limit } => StoreError::TooLarge { bytes, limit }.into(),
            Self::Closed => StoreError::Closed.into(),
            Self::OutcomeUnknown(cause) => StoreError::OutcomeUnknown(cause).into(),
            Self::NoQuorum(cause) => StoreError::NoQuorum(cause).into(),
            Self::Other(cause) => TableError::Elsewhere(cause),
            Self::TableExists => TableError::TableExists(table),
            Self::Occupied { node, keys } => TableError::Occupied { table, node, keys },
            Self::Disc(cause) => StoreError::Disc(cause).into(),
            Self::OutOfMemory(shortage) => TableError::OutOfMemory(shortage),
        }
    }
}

impl Router {
    /// Converts the error of a write to the most exact form that all nodes can decode.
    pub(crate) fn remote_error(&self, error: TableError) -> RemoteError {
        match error {
            TableError::OutOfMemory(shortage) if self.has_level(FormatLevel::SAFE_DEFAULTS) => {
                RemoteError::OutOfMemory(shortage)
            }
            other => other.into(),
        }
    }

    /// Restores an error that another node has reported for `table`.
    #[must_use]
    pub fn restore_error(&self, error: RemoteError, table: &str) -> TableError {
        error.into_error(table.to_owned(), &self.causes)
    }
}

#[cfg(test)]
mod tests {
    use mnemon_term::{from_record, to_record};

    use super::*;

    #[test]
    fn a_routed_request_that_finds_no_replica_is_retryable() {
        let missing = TableError::NoCopy { table: "t".to_owned(), nodes: "n1".to_owned() };
        assert!(missing.after_routing().is_retryable());
        assert_eq!(TableError::ReadOnlyTransaction.after_routing(), TableError::ReadOnlyTransaction);
    }

    #[test]
    fn errors_keep_their_type_between_nodes() {
        let (table, causes) = (|| "t".to_owned(), Causes::default());
        for error in [
            TableError::Unsupported { table: table(), cause: "bags cannot hold counters" },
            TableError::Duplicate { table: table(), index: "a".to_owned() },
            TableError::IndexExists { table: table(), attribute: "a".to_owned() },
            TableError::TableExists(table()),
            TableError::Occupied { table: table(), node: "n2".to_owned(), keys: Some(3) },
            StoreError::Disc("the device is gone".to_owned()).into(),
            TableError::TooLarge(10_000),
            TableError::ReadOnlyTransaction,
            StoreError::SnapshotExpired("it is too old").into(),
            StoreError::TooLarge { bytes: 2, limit: 1 }.into(),
            StoreError::Closed.into(),
        ] {
            let sent = to_record(&(RemoteError::from(error.clone()),)).unwrap();
            let (received,): (RemoteError,) = from_record(sent.as_ref()).unwrap();
            assert_eq!(received.into_error(table(), &causes), error);
        }
    }
}
