//! A table's recent changes: feeds that resume, named consumers, watched queries and earlier versions of a record.
//!
//! [`Node::set_history`](crate::Node::set_history) turns history on. A [`Feed`] then delivers each change once and in
//! order, across restarts, failovers and moves, or fails with [`Error::HistoryLost`].
//!
//! ```
//! # #[derive(serde::Serialize, serde::Deserialize, mnemon::Record)] struct Order { id: u64, total: u32 }
//! # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = mnemon::Node::builder().start().await?;
//! use mnemon::history::{Cursor, History};
//!
//! let orders = node.open_or_create::<Order>("orders").await?;
//! node.set_history("orders", History::default()).await?;
//! let cursor = orders.feed(Cursor::now()).await?.cursor().clone();
//! orders.write(&Order { id: 1, total: 30 }).await?;
//!
//! // The cursor is text, so another process can continue from it.
//! let batch = orders.feed(cursor).await?.next().await?;
//! assert_eq!(batch.changes[0].new[0].total, 30);
//! # Ok(()) }
//! ```

mod consumer;
mod feed;
mod watch;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mnemon_table::history::{self, DEFAULT_LIMITS, HistoryLimits, Row};
use mnemon_term::RecordRef;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::table::to_ms;
use crate::{Cause, Error, Table};

pub use consumer::Consumer;
pub use feed::{Batch, Feed};
#[doc(inline)]
pub use mnemon_table::history::Cursor;
pub use watch::{Update, Watch};

/// How much history a table keeps. The limit that is reached first applies. Default: 24 hours and 64 MiB.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct History(pub(crate) HistoryLimits);

impl Default for History {
    fn default() -> Self {
        Self(DEFAULT_LIMITS)
    }
}

impl History {
    /// Sets the age of the oldest change.
    pub fn keep(self, age: Duration) -> Self {
        Self(HistoryLimits { age_ms: to_ms(age), ..self.0 })
    }

    /// Sets the memory of all changes in one replica. The partitions of a table share it equally.
    pub fn max_bytes(self, bytes: u64) -> Self {
        Self(HistoryLimits { bytes, ..self.0 })
    }
}

/// The net effect of one commit on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change<T> {
    /// Orders the commits of all tables. The changes of one transaction have the same stamp.
    pub stamp: u64,
    /// Why the records changed.
    pub cause: Cause,
    /// The key's records before the commit. Only a bag has more than one.
    pub old: Vec<T>,
    /// Its records afterwards.
    pub new: Vec<T>,
}

impl<T> Change<T> {
    /// The time of the commit.
    #[must_use]
    pub fn time(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(history::Stamp(self.stamp).time_ms())
    }
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// The changes of a key that the history has, newest first. O(changes of its partition).
    ///
    /// # Errors
    /// [`Error::NoHistory`], [`Error::NoQuorum`].
    pub async fn versions<K: Serialize + ?Sized>(&self, key: &K) -> Result<Vec<Change<T>>, Error> {
        let key = self.keys().term(key)?;
        self.check_key(&key)?;
        let changes = history::versions(self.untyped(), &self.untyped().key_bytes(&key), usize::MAX).await?;
        changes.iter().map(|change| decode(self, change, |_| true)).collect()
    }
}

/// Decodes the wanted records of a change. All rows of a history have the table's current attributes.
fn decode<T: DeserializeOwned>(
    table: &Table<T>,
    change: &history::Change,
    is_wanted: impl Fn(RecordRef<'_>) -> bool,
) -> Result<Change<T>, Error> {
    let values = |row: &Option<Row>| {
        let records =
            row.iter().flat_map(Row::records).map(RecordRef::trusted).filter(|record| is_wanted(*record));
        records.map(|record| table.value(0, record)).collect::<Result<_, _>>()
    };
    Ok(Change {
        stamp: change.stamp.0,
        cause: change.cause,
        old: values(&change.old)?,
        new: values(&change.new)?,
    })
}
