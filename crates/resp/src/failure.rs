//! The typed outcome of a command that the server could not complete.
//!
//! Retries are decided by this type alone. An error that comes from a script, from a command's arguments or from
//! stored data has no [`Failure`], so it is never retried, whatever its text says.

use mnemon_table::TableError;
use mnemon_table::router::{Outcome, Rejected};
use serde::{Deserialize, Serialize};

/// Whether a command that failed may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// Nothing was applied, and another attempt may succeed.
    Rejected(Rejected),
    /// Nothing was applied, because the disk is full.
    DiscFull,
    /// The command may have been applied in whole or in part, or may still be.
    Unknown,
}

impl Failure {
    /// Classifies a table error. Returns `None` if the request or the data caused it.
    pub(crate) fn of(error: &TableError) -> Option<Self> {
        match Outcome::of(error) {
            Outcome::Rejected(rejected) => Some(Self::Rejected(rejected)),
            Outcome::Unknown => Some(Self::Unknown),
            Outcome::Done => matches!(error, TableError::DiscFull(_)).then_some(Self::DiscFull),
        }
    }
}
