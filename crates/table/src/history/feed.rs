//! Merges the changes of a table's partitions into one feed.

use std::sync::Arc;

use futures_util::future::select_all;
use mnemon_store::Stamp;
use mnemon_store::history::{Change, PageLimits, Position};
use tokio::time::{Instant, sleep};

use super::cursor::{Cursor, Place, RowsPlace};
use super::period::{FENCE_POLL, Period};
use super::questions::{Answer, Question, ask, ask_some};
use crate::error::TableError;
use crate::schema::Schema;
use crate::table::Table;

/// The number of changes after which a batch ends, unless the reader asks for another.
pub const DEFAULT_BATCH: usize = 1_000;
/// A commit with more changes in one partition may span several batches.
const WHOLE_COMMIT: usize = 10_000;
/// Each partition is asked for at least this many changes, in case it has all of them.
const MIN_SHARE: usize = 64;

/// The next changes of a feed.
#[derive(Clone, Debug)]
pub struct Batch {
    /// The changes, ordered by stamp and key, or rows of a snapshot as insertions.
    pub changes: Vec<Change>,
    /// Whether a snapshot begins with this batch, so that the reader must forget all rows that it has.
    pub is_reset: bool,
    /// Whether the snapshot is complete with this batch.
    pub ends_snapshot: bool,
    /// The cursor at which the batch was read.
    pub from: Cursor,
    /// The cursor after it.
    pub cursor: Cursor,
    /// The schema of the records.
    pub schema: Arc<Schema>,
    /// If the batch is empty, the table has no change between the cursor and this stamp.
    quiet_until: Stamp,
}

impl Batch {
    /// Whether the reader has nothing to do.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && !self.is_reset && !self.ends_snapshot
    }
}

/// The changes of all partitions between two positions.
struct Merged {
    changes: Vec<Change>,
    until: Position,
    period: Period,
    /// Whether the partitions have no more closed changes.
    is_drained: bool,
}

/// Reads the next batch without waiting for new changes. It ends with the commit that reaches `wanted` changes.
///
/// # Errors
/// `HistoryLost`, `BadCursor`, `NoHistory`, `NoTable`, `NoQuorum`.
pub async fn read(table: &Table, from: &Cursor, wanted: usize) -> Result<Batch, TableError> {
    read_closing(table, from, wanted, Stamp::NONE).await
}

/// Checks the start of a feed, and fixes the moment that "now" means.
///
/// # Errors
/// Same as [`read`].
pub async fn settle(table: &Table, start: &Cursor) -> Result<Cursor, TableError> {
    match start.place() {
        Some(Place::Snapshot) => Period::current(table).await.map(|_| Cursor::snapshot()),
        Some(Place::Now) => read(table, start, 1).await.map(|batch| batch.cursor),
        _ => read(table, start, 1).await.map(|_| start.clone()),
    }
}

/// Like [`read`], but waits for a batch that is not empty, at most until a deadline.
///
/// # Errors
/// Same as `read`.
pub async fn read_waiting(
    table: &Table,
    from: &Cursor,
    wanted: usize,
    until: Option<Instant>,
) -> Result<Batch, TableError> {
    let mut batch = read(table, from, wanted).await?;
    let mut seen = Stamp::NONE;
    while let Some(Place::Changes(_, after)) = batch.cursor.place().filter(|_| batch.is_empty()) {
        if until.is_some_and(|until| until <= Instant::now()) {
            break;
        }
        let after = after.stamp.max(batch.quiet_until);
        let waiting = async {
            if seen > after {
                // A fence or a prepared transaction holds the change back.
                sleep(FENCE_POLL).await;
            }
            await_change(table, after).await
        };
        seen = match until {
            None => waiting.await,
            Some(until) if let Ok(seen) = tokio::time::timeout_at(until, waiting).await => seen,
            Some(_) => break,
        };
        batch = read_closing(table, &batch.cursor, wanted, seen).await?;
    }
    Ok(Batch { from: from.clone(), ..batch })
}

/// Waits a limited time for a change above a stamp, and returns the newest stamp of some partition.
async fn await_change(table: &Table, after: Stamp) -> Stamp {
    let (question, partitions) = (Question::Await(after), table.current().destinations());
    let (first, ..) = select_all(partitions.into_iter().map(|to| Box::pin(ask(table, to, &question)))).await;
    // The next read reports any error that lasts.
    first.map_or(Stamp::NONE, |answer| answer.status.newest)
}

async fn read_closing(
    table: &Table,
    from: &Cursor,
    wanted: usize,
    close_to: Stamp,
) -> Result<Batch, TableError> {
    let Some(place) = from.place() else {
        let since_ms = Period::current(table).await?.start.time_ms();
        return Err(TableError::BadCursor { table: table.name(), since_ms });
    };
    loop {
        let schema = Arc::clone(&table.current().schema());
        let empty = Batch {
            changes: Vec::new(),
            is_reset: false,
            ends_snapshot: false,
            from: from.clone(),
            cursor: from.clone(),
            schema,
            quiet_until: Stamp::NONE,
        };
        let batch = Box::pin(fill(empty, table, place.clone(), wanted.max(1), close_to)).await?;
        if table.current().schema().has_fields_of(&batch.schema) {
            return Ok(batch);
        }
    }
}

async fn fill(
    batch: Batch,
    table: &Table,
    place: Place,
    wanted: usize,
    close_to: Stamp,
) -> Result<Batch, TableError> {
    let cursor_after = |epoch, stamp| Cursor::at(&Place::Changes(epoch, Position::after(stamp)));
    let rows = match place {
        Place::Changes(epoch, after) => {
            let mut merged = merge(table, (epoch, &after), wanted, close_to).await?;
            if merged.is_drained && merged.period.closed < merged.period.newest && close_to == Stamp::NONE {
                merged = merge(table, (epoch, &after), wanted, merged.period.newest).await?;
            }
            if merged.changes.is_empty() {
                return Ok(Batch { quiet_until: merged.period.closed, ..batch });
            }
            let cursor = Cursor::at(&Place::Changes(epoch, merged.until))?;
            return Ok(Batch { changes: merged.changes, cursor, ..batch });
        }
        Place::Now => {
            let Period { epoch, closed, .. } = Period::close_present(table).await?;
            return Ok(Batch { cursor: cursor_after(epoch, closed)?, ..batch });
        }
        Place::Snapshot => {
            let Period { epoch, closed, .. } = Period::close_present(table).await?;
            RowsPlace::first(epoch, closed)
        }
        Place::Rows(rows) => rows,
    };
    let end = cursor_after(rows.epoch, rows.stamp)?;
    let page = rows.read(table, wanted).await?;
    let ends_snapshot = page.next.is_none();
    let cursor = page.next.map_or(Ok(end), |next| Cursor::at(&Place::Rows(next)))?;
    Ok(Batch { changes: page.rows, is_reset: page.is_first, ends_snapshot, cursor, ..batch })
}

/// The next changes after a position of an epoch, up to a stamp that is closed, and the position after them.
///
/// # Errors
/// Same as [`read`].
pub async fn changes_until(
    table: &Table,
    (epoch, after): (u64, &Position),
    stamp: Stamp,
) -> Result<(Vec<Change>, Position), TableError> {
    let Merged { mut changes, until, is_drained, .. } =
        merge(table, (epoch, after), WHOLE_COMMIT, stamp).await?;
    let end = Position::after(stamp);
    if is_drained && until < end {
        Period::close(table, stamp).await?;
    }
    changes.retain(|change| change.stamp <= stamp);
    Ok((changes, until.max(after.clone()).min(end)))
}

async fn merge(
    table: &Table,
    (epoch, after): (u64, &Position),
    wanted: usize,
    close_to: Stamp,
) -> Result<Merged, TableError> {
    let changes = |needs_all| {
        ask_some(table, move |all| {
            let share = wanted.div_ceil(all.len()).max(wanted.min(MIN_SHARE));
            let limits = PageLimits { wanted: share, most: share.max(WHOLE_COMMIT) };
            (all, Question::Changes { after: after.clone(), limits, close_to, needs_all })
        })
    };
    let mut answers = changes(false).await?;
    let first = Period::of_answers(&answers);
    if first.epoch == epoch && *after < Position::after(first.start) {
        // Another replica may have kept more, for example if this one has lost its file.
        answers = changes(true).await.unwrap_or(answers);
    }
    let period = Period::of_answers(&answers);
    period.check(table, epoch, after)?;
    let mut until = answers.iter().map(Answer::horizon).min().unwrap_or_default();
    let mut is_drained = until == Position::after(period.closed);
    let mut changes = Vec::from_iter(answers.into_iter().flat_map(|answer| answer.changes));
    changes.retain(|change| !until.precedes(change));
    changes.sort_by(|one, other| (one.stamp, one.key()).cmp(&(other.stamp, other.key())));
    if let Some(last) = changes.get(wanted - 1).map(|last| last.stamp) {
        changes.truncate(changes.partition_point(|change| change.stamp <= last));
        (until, is_drained) = (until.min(Position::after(last)), false);
    }
    Ok(Merged { changes, until, period, is_drained })
}
