//! The reasons of error replies. Clients receive them as atoms, and match on them.

use mnemon_store::{OpError, StoreError};
use mnemon_table::TableError;

/// The `Reason` of `{error, {Reason, Text}}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    AlreadyExists,
    BadCursor,
    BadQuery,
    BadRecord,
    BadRequest,
    BadSchema,
    Conflict,
    CrossGroup,
    Damaged,
    Deadlock,
    DiscFull,
    Failed,
    HistoryLost,
    Loading,
    LockLost,
    Locked,
    Moved,
    NoCopy,
    NoHistory,
    NoIndex,
    NoMemory,
    NoPermission,
    NoQuorum,
    NoTable,
    NotOpen,
    OutcomeUnknown,
    Overflow,
    Overloaded,
    ReadOnly,
    Protected,
    Refused,
    SnapshotExpired,
    TooLarge,
    Transforming,
    Unsupported,
    UnsupportedTerm,
}

impl Reason {
    /// The reason for a failed table operation.
    pub(crate) fn of(error: &TableError) -> Self {
        match error {
            TableError::NoTable(_) => Self::NoTable,
            TableError::NoCopy { .. } => Self::NoCopy,
            TableError::Duplicate { .. }
            | TableError::TableExists(_)
            | TableError::IndexExists { .. }
            | TableError::Occupied { .. } => Self::AlreadyExists,
            TableError::BadSchema(_) => Self::BadSchema,
            TableError::BadRecord { .. } | TableError::Term(_) => Self::BadRecord,
            TableError::BadQuery(_) => Self::BadQuery,
            TableError::ReadOnly(_) | TableError::ReadOnlyTransaction => Self::ReadOnly,
            TableError::Protected(_) => Self::Protected,
            TableError::NoHistory(_) => Self::NoHistory,
            TableError::HistoryLost { .. } => Self::HistoryLost,
            TableError::BadCursor { .. } => Self::BadCursor,
            TableError::NoIndex { .. } => Self::NoIndex,
            TableError::Unsupported { .. } => Self::Unsupported,
            TableError::TooLarge(_)
            | TableError::SearchTooLarge(_)
            | TableError::Store(StoreError::TooLarge { .. }) => Self::TooLarge,
            TableError::Conflict | TableError::Aborted(_) => Self::Conflict,
            TableError::Locked => Self::Locked,
            TableError::SnapshotExpired(_) => Self::SnapshotExpired,
            TableError::DiscFull(_) => Self::DiscFull,
            TableError::OutOfMemory(_) => Self::NoMemory,
            TableError::OutcomeUnknown(_) => Self::OutcomeUnknown,
            TableError::NoQuorum(_) => Self::NoQuorum,
            TableError::CrossGroup(_) | TableError::CrossPartition(_) => Self::CrossGroup,
            TableError::Loading { .. } | TableError::NotLoaded { .. } => Self::Loading,
            TableError::Damaged { .. } => Self::Damaged,
            TableError::Transforming(_) => Self::Transforming,
            TableError::Refused { cause: OpError::Overflow, .. } => Self::Overflow,
            TableError::Refused { .. } => Self::Refused,
            _ => Self::Failed,
        }
    }

    /// The atom that identifies the error to programs.
    pub(crate) fn atom(self) -> &'static str {
        match self {
            Self::AlreadyExists => "already_exists",
            Self::BadCursor => "bad_cursor",
            Self::BadQuery => "bad_query",
            Self::BadRecord => "bad_record",
            Self::BadRequest => "bad_request",
            Self::BadSchema => "bad_schema",
            Self::Conflict => "conflict",
            Self::CrossGroup => "cross_group",
            Self::Damaged => "damaged",
            Self::Deadlock => "deadlock",
            Self::DiscFull => "disc_full",
            Self::Failed => "failed",
            Self::HistoryLost => "history_lost",
            Self::Loading => "loading",
            Self::LockLost => "lock_lost",
            Self::Locked => "locked",
            Self::Moved => "moved",
            Self::NoCopy => "no_copy",
            Self::NoHistory => "no_history",
            Self::NoIndex => "no_index",
            Self::NoMemory => "no_memory",
            Self::NoPermission => "no_permission",
            Self::NoQuorum => "no_quorum",
            Self::NoTable => "no_table",
            Self::NotOpen => "not_open",
            Self::OutcomeUnknown => "outcome_unknown",
            Self::Overflow => "overflow",
            Self::Overloaded => "overloaded",
            Self::ReadOnly => "read_only",
            Self::Protected => "protected",
            Self::Refused => "refused",
            Self::SnapshotExpired => "snapshot_expired",
            Self::TooLarge => "too_large",
            Self::Transforming => "transforming",
            Self::Unsupported => "unsupported",
            Self::UnsupportedTerm => "unsupported_term",
        }
    }
}
