//! The typed outcome of a command that the server could not complete.
//!
//! Retries are decided by these types alone. An error that comes from a script, from a command's arguments or from stored data has no
//! [`Failure`], so it is never retried, whatever its text says.

use mnemon_store::StoreError;
use mnemon_table::TableError;

/// Whether a command that failed may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Nothing was applied, and nothing will be.
    Rejected(Rejection),
    /// The command may have been applied in whole or in part, or may still be.
    Unknown,
}

/// Why a command was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The table is being moved, transformed or restored, or the disk is busy.
    Busy,
    /// The node has no copy of the table.
    NoCopy,
    /// The node is still loading the table.
    Loading,
    /// A quorum of the table's nodes is unreachable.
    NoQuorum,
    /// The table does not exist.
    NoTable,
    /// The table is partitioned, and the command was planned for an unpartitioned table.
    Partitioned,
    /// The disk is full.
    DiscFull,
    /// The replica is closed, damaged or otherwise unusable.
    Unavailable,
}

impl Failure {
    /// Classifies a table error. Returns `None` if the request or the data caused it.
    pub(crate) fn of(error: &TableError) -> Option<Self> {
        Some(Self::Rejected(match error {
            TableError::OutcomeUnknown(_) => return Some(Self::Unknown),
            TableError::Transforming(_) | TableError::Store(StoreError::DiscBusy(_)) => Rejection::Busy,
            TableError::NoCopy { .. } => Rejection::NoCopy,
            TableError::Loading { .. } => Rejection::Loading,
            TableError::NoQuorum(_) => Rejection::NoQuorum,
            TableError::NoTable(_) => Rejection::NoTable,
            TableError::DiscFull(_) => Rejection::DiscFull,
            TableError::Store(StoreError::TooLarge { .. }) => return None,
            TableError::Damaged { .. } | TableError::NotLoaded { .. } | TableError::Store(_) => {
                Rejection::Unavailable
            }
            other if other.needs_unpartitioned_table() => Rejection::Partitioned,
            _ => return None,
        }))
    }
}
