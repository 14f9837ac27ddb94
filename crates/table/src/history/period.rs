//! The state of a whole table's history, and the choice of a stamp at which all its partitions can be read.

use std::time::{Duration, UNIX_EPOCH};

use mnemon_store::Stamp;
use mnemon_store::history::{HistoryStatus, Position};
use tokio::time::{Instant, sleep};

use super::questions::{Answer, Question, ask_some};
use crate::error::TableError;
use crate::table::Table;

/// How long a reader pauses while a fence keeps it from closing a stamp.
pub(super) const FENCE_POLL: Duration = Duration::from_millis(20);
/// How long it waits for a fence to be lifted.
const CLOSE_WITHIN: Duration = Duration::from_secs(10);
/// The last millisecond of the year 9999.
const MAX_TIME_MS: u64 = 253_402_300_799_999;

/// The changes that a table has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Period {
    /// Changes whenever the stamps may no longer mean the same changes.
    pub epoch: u64,
    /// The table has every change above this stamp.
    pub start: Stamp,
    /// No change so far has a higher stamp.
    pub newest: Stamp,
    /// No change will be added at or below this stamp.
    pub closed: Stamp,
    /// The memory of the changes in one replica of each partition.
    pub bytes: u64,
    /// Whether the limit on bytes, and not that on age, has set the start.
    pub is_full: bool,
}

/// Formats milliseconds since the epoch as in RFC 3339.
#[must_use]
pub fn time_text(time_ms: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(time_ms.min(MAX_TIME_MS))).to_string()
}

impl Period {
    /// The epoch is a sum, so that a migration can keep it for any number of partitions.
    pub(crate) fn of<'s>(partitions: impl IntoIterator<Item = &'s HistoryStatus>) -> Self {
        partitions.into_iter().fold(Self { closed: Stamp(u64::MAX), ..Self::default() }, |all, part| Self {
            epoch: all.epoch.wrapping_add(part.epoch),
            start: all.start.max(part.start),
            newest: all.newest.max(part.newest),
            closed: all.closed.min(part.closed),
            bytes: all.bytes + part.bytes,
            is_full: if part.start > all.start { part.is_full } else { all.is_full },
        })
    }

    pub(super) fn of_answers(answers: &[Answer]) -> Self {
        Self::of(answers.iter().map(|answer| &answer.status))
    }

    /// Asks all partitions. The result includes every acknowledged commit that is not still being resolved.
    ///
    /// # Errors
    /// `NoHistory`, `NoTable`, `NoQuorum`.
    pub async fn current(table: &Table) -> Result<Self, TableError> {
        Ok(Self::of_answers(&ask_some(table, |all| (all, Question::STATUS)).await?))
    }

    /// Closes a stamp in all partitions, so that later commits have higher ones. The caller has taken the stamp from a
    /// history, or has checked that it is not in the future.
    ///
    /// # Errors
    /// Same as `current`; `Transforming` if the table stays fenced.
    pub async fn close(table: &Table, stamp: Stamp) -> Result<Self, TableError> {
        let until = Instant::now() + CLOSE_WITHIN;
        loop {
            let period = Self::of_answers(&ask_some(table, |all| (all, Question::close_to(stamp))).await?);
            if period.closed >= stamp {
                return Ok(period);
            }
            if Instant::now() >= until {
                return Err(TableError::Transforming(table.name()));
            }
            sleep(FENCE_POLL).await;
        }
    }

    /// Closes a stamp that includes every acknowledged commit. It is the result's `closed`.
    ///
    /// # Errors
    /// Same as `close`.
    pub async fn close_present(table: &Table) -> Result<Self, TableError> {
        loop {
            let before = Self::current(table).await?;
            // A transaction may be acknowledged before all its groups have resolved it. Closing waits for those.
            let resolved = if before.closed >= before.newest {
                before
            } else {
                Self::close(table, before.newest).await?
            };
            let stamp = resolved.newest;
            let period = if resolved.closed >= stamp { resolved } else { Self::close(table, stamp).await? };
            if period.epoch == before.epoch {
                return Ok(Self { closed: stamp, ..period });
            }
        }
    }

    /// Checks that the table has all changes after a position of an epoch.
    pub(super) fn check(&self, table: &Table, epoch: u64, after: &Position) -> Result<(), TableError> {
        if epoch == self.epoch && *after >= Position::after(self.start) {
            Ok(())
        } else {
            Err(self.lost(table))
        }
    }

    pub(super) fn lost(&self, table: &Table) -> TableError {
        TableError::HistoryLost { table: table.name(), since_ms: self.start.time_ms() }
    }
}
