//! The identity of a log entry.

use raft::eraftpb::Entry;
use serde::{Deserialize, Serialize};

/// The term and index of a log entry. Of two logs, the one whose last position is greater is more up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
