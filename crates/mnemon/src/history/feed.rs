//! A feed, and its batches.

use mnemon_table::history::{self, Cursor, DEFAULT_BATCH};
use serde::de::DeserializeOwned;

use super::{Change, decode};
use crate::{Error, Table};

/// The next changes of a table. A batch ends between two transactions, unless one has more than 10,000 changes or several
/// megabytes in a partition.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Batch<T> {
    /// The changes in order. A snapshot's records arrive as insertions.
    pub changes: Vec<Change<T>>,
    /// Whether a snapshot begins, so that the reader must first forget all its records. A snapshot can begin again if the
    /// table moves.
    pub is_reset: bool,
    /// Whether the snapshot is complete with this batch.
    pub ends_snapshot: bool,
    /// The place after this batch.
    pub cursor: Cursor,
    /// The consumer that has read the batch, and its position before.
    pub(super) read_by: Option<(history::Consumer, Cursor)>,
}

impl<T: DeserializeOwned> Batch<T> {
    pub(super) fn decode(table: &Table<T>, batch: history::Batch) -> Result<Self, Error> {
        let changes =
            batch.changes.iter().map(|change| decode(table, change, |_| true)).collect::<Result<_, _>>()?;
        let history::Batch { is_reset, ends_snapshot, cursor, .. } = batch;
        Ok(Self { changes, is_reset, ends_snapshot, cursor, read_by: None })
    }
}

/// A reader of a table's changes. It has no state on the nodes, and does not keep changes from being trimmed.
#[derive(Debug)]
pub struct Feed<T> {
    table: Table<T>,
    cursor: Cursor,
    batch_size: usize,
}

impl<T: DeserializeOwned> Table<T> {
    /// Opens a feed at [`Cursor::snapshot`], at [`Cursor::now`], or at the cursor of an earlier batch.
    ///
    /// # Errors
    /// [`Error::NoHistory`], [`Error::HistoryLost`], [`Error::BadCursor`], [`Error::NoQuorum`].
    pub async fn feed(&self, start: impl Into<Cursor>) -> Result<Feed<T>, Error> {
        let cursor = Box::pin(history::settle(self.untyped(), &start.into())).await?;
        Ok(Feed { table: self.clone(), cursor, batch_size: DEFAULT_BATCH })
    }
}

impl<T: DeserializeOwned> Feed<T> {
    /// Ends each batch with the transaction that reaches this number of changes. Default: 1,000.
    #[must_use]
    pub fn batch_size(self, changes: usize) -> Self {
        Self { batch_size: changes, ..self }
    }

    /// The place after the last batch.
    #[must_use]
    pub fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Waits for the next batch. The feed stays where it is if this fails or is cancelled.
    ///
    /// # Errors
    /// [`Error::HistoryLost`], after which only a new snapshot helps; [`Error::NoQuorum`] while a partition is unavailable.
    pub async fn next(&mut self) -> Result<Batch<T>, Error> {
        let batch =
            Box::pin(history::read_waiting(self.table.untyped(), &self.cursor, self.batch_size, None))
                .await?;
        Batch::decode(&self.table, batch).inspect(|batch| self.cursor = batch.cursor.clone())
    }
}
