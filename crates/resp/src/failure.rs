//! The typed outcome of a command that the server could not complete.
//!
//! Retries are decided by this type alone. An error that comes from a script, from a command's arguments or from
//! stored data has no [`Failure`], so it is never retried, whatever its text says.

use mnemon_store::StoreError;
use mnemon_store::memory::Shortage;
use mnemon_table::router::{Outcome, Rejected};
use mnemon_table::{TableError, table_of_partition};
use serde::{Deserialize, Serialize};

use crate::answer::Answer;
use crate::command::argument::arg;
use crate::command::{Command, Context, Family};
use crate::protocol::Args;

/// Whether a command that failed may have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Failure {
    /// Nothing was applied, and another attempt may succeed.
    Rejected(Rejected),
    /// Nothing was applied, because the disk is full.
    DiscFull,
    /// The command may have been applied in whole or in part, or may still be.
    Unknown,
    /// Nothing was applied, because the command needs several groups. Sent only if the caller may repeat it across groups.
    CrossGroup,
    /// Nothing was applied, because the node lacks the script with this digest.
    NoScript,
    /// Nothing was applied, because other writers kept interfering.
    Aborted,
    /// Nothing was applied, because memory is short. Other nodes receive it as an ordinary error.
    #[serde(skip)]
    OutOfMemory,
}

impl Failure {
    /// Classifies a table error. Returns `None` if the request or the data caused it.
    pub(crate) fn of(error: &TableError) -> Option<Self> {
        match Outcome::of(error) {
            Outcome::Rejected(rejected) => Some(Self::Rejected(rejected)),
            Outcome::Unknown => Some(Self::Unknown),
            Outcome::Done => match error {
                TableError::CrossGroup(_) => Some(Self::CrossGroup),
                TableError::DiscFull(_) => Some(Self::DiscFull),
                TableError::OutOfMemory(_) => Some(Self::OutOfMemory),
                TableError::Aborted(_) | TableError::Conflict => Some(Self::Aborted),
                _ => None,
            },
        }
    }
}

/// Whether a command was rejected because it needs several groups.
pub(crate) fn is_cross_group(answer: &Answer) -> bool {
    matches!(answer, Answer::Failed(Failure::CrossGroup, _))
}

/// The error for a whole transaction or script, if one of its commands could not reach its rows or get its memory. Only an
/// error that is due to the request or the data lets the other commands commit.
pub(crate) fn unavailability(
    answer: &Answer,
    command: &Command,
    args: Args<'_>,
    context: &Context<'_>,
) -> Option<TableError> {
    if matches!(answer, Answer::Failed(Failure::OutOfMemory, _)) {
        return Some(TableError::OutOfMemory(Shortage::default()));
    }
    if command.family == Family::Table && is_cross_group(answer) {
        return Some(TableError::CrossGroup(String::from_utf8_lossy(arg(args, 1)).into_owned()));
    }
    let Answer::Failed(Failure::Rejected(rejected), text) = answer else { return None };
    let table = match command.family {
        Family::Table => String::from_utf8_lossy(arg(args, 1)).into_owned(),
        _ => context.database.name(),
    };
    let has_moved =
        || context.catalog.directory().is_replicated(table_of_partition(&table).unwrap_or(&table));
    let was_partitioned =
        || !context.is_cross_group && context.catalog.directory().partitioned_table(&table).is_some();
    Some(match rejected {
        Rejected::NoTable if has_moved() => TableError::Transforming(table),
        Rejected::Unsupported if was_partitioned() => TableError::Transforming(table),
        Rejected::NoTable | Rejected::Unsupported => return None,
        Rejected::Loading => TableError::Loading { table, percent: 0 },
        Rejected::Locked | Rejected::NoReplica | Rejected::StaleSchema => TableError::Transforming(table),
        Rejected::NoQuorum => StoreError::NoQuorum(format!("cannot read table {table:?}")).into(),
        Rejected::Unavailable => TableError::Aborted(text.to_string()),
    })
}
