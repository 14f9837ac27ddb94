//! A feed whose position is stored in the database.

use mnemon_table::history::{self, Cursor, DEFAULT_BATCH, Keeping};
use serde::de::DeserializeOwned;

use super::Batch;
use crate::{Error, Table, Transaction};

/// A named reader of a table's changes. [`Transaction::ack`] moves its position together with its effects, so each change
/// takes effect in the database exactly once, even if several instances run. Other effects happen at least once.
#[derive(Debug)]
pub struct Consumer<T> {
    table: Table<T>,
    stored: history::Consumer,
    start: Cursor,
    batch_size: usize,
}

impl<T: DeserializeOwned> Table<T> {
    /// Opens a consumer. A new one begins at `start`. In a cluster, its position is on all nodes, so its transactions can
    /// write replicated tables.
    ///
    /// # Errors
    /// [`Error::NoHistory`], [`Error::BadCursor`], [`Error::NoQuorum`].
    pub async fn consumer(&self, name: &str, start: impl Into<Cursor>) -> Result<Consumer<T>, Error> {
        Box::pin(Consumer::open(self, name, start.into(), Keeping::Shared)).await
    }

    /// Like [`consumer`](Self::consumer), with the position on this node, for transactions that write local tables.
    ///
    /// # Errors
    /// Same as `consumer`.
    pub async fn local_consumer(&self, name: &str, start: impl Into<Cursor>) -> Result<Consumer<T>, Error> {
        Box::pin(Consumer::open(self, name, start.into(), Keeping::Local)).await
    }
}

impl<T: DeserializeOwned> Consumer<T> {
    async fn open(table: &Table<T>, name: &str, start: Cursor, keeping: Keeping) -> Result<Self, Error> {
        let stored =
            history::Consumer::named(&*table.catalog()?, &table.untyped().name(), name, keeping).await?;
        stored.position(table.untyped(), &start).await?;
        Ok(Self { table: table.clone(), stored, start, batch_size: DEFAULT_BATCH })
    }

    /// See [`Feed::batch_size`](super::Feed::batch_size).
    #[must_use]
    pub fn batch_size(self, changes: usize) -> Self {
        Self { batch_size: changes, ..self }
    }

    /// Waits for the batch after the stored position. Its changes are delivered again until a batch is acknowledged.
    ///
    /// # Errors
    /// [`Error::HistoryLost`], after which the consumer needs a [`reset`](Self::reset); [`Error::NoQuorum`].
    pub async fn next(&self) -> Result<Batch<T>, Error> {
        let from = self.stored.position(self.table.untyped(), &self.start).await?;
        let batch =
            Box::pin(history::read_waiting(self.table.untyped(), &from, self.batch_size, None)).await?;
        Ok(Batch { read_by: Some((self.stored.clone(), from)), ..Batch::decode(&self.table, batch)? })
    }

    /// Moves the consumer to another place, such as [`Cursor::snapshot`].
    ///
    /// # Errors
    /// Same as [`Table::feed`].
    pub async fn reset(&self, start: impl Into<Cursor>) -> Result<(), Error> {
        Box::pin(self.stored.reset(self.table.untyped(), &start.into())).await
    }

    /// Deletes the position, which also ends any alarm about it.
    ///
    /// # Errors
    /// [`Error::NoQuorum`].
    pub async fn remove(self) -> Result<(), Error> {
        self.stored.remove().await.map(drop)
    }
}

impl Transaction {
    /// Moves a consumer past a batch when this transaction commits.
    ///
    /// # Errors
    /// [`Error::ConsumerMoved`] if these changes were acknowledged already, for example by another instance. Return it, so
    /// that the transaction is aborted, and read the next batch. [`Error::BadQuery`] for the batch of a feed.
    pub async fn ack<T>(&self, batch: &Batch<T>) -> Result<(), Error> {
        let Some((consumer, from)) = &batch.read_by else {
            return Err(Error::BadQuery("only the batch of a consumer can be acknowledged".to_owned()));
        };
        consumer.acknowledge(self.untyped(), from, &batch.cursor).await
    }
}
