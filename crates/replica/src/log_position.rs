//! The identity of a log entry.

use raft::eraftpb::Entry;
use serde::{Deserialize, Serialize};

/// The term and index of a log entry. Of two logs, the one whose last position is greater is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(u64, u64)", into = "(u64, u64)")]
pub struct LogPosition {
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// The entry's index.
    pub index: u64,
}

impl LogPosition {
    pub(crate) fn of(entry: &Entry) -> Self {
        Self { term: entry.term, index: entry.index }
    }
}

impl From<(u64, u64)> for LogPosition {
    fn from((term, index): (u64, u64)) -> Self {
        Self { term, index }
    }
}

impl From<LogPosition> for (u64, u64) {
    fn from(position: LogPosition) -> Self {
        (position.term, position.index)
    }
}
