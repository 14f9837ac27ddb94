//! Subscriptions: a table's changes as Rust values.
//!
//! Events from `mnemon_table` describe whole rows. A bag's row holds all records of a key, so added and
//! removed records are found by comparing the old and new rows. Ordering and delivery guarantees are those of
//! `mnemon_table`'s feed.

use std::collections::{HashSet, VecDeque};

use futures_util::{Stream, StreamExt as _, stream};
use mnemon_store::{Cause, Row};
use mnemon_table::{Detail, TableError as Error};
use mnemon_term::RecordRef;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Table;
use crate::budget;

/// One change of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<T> {
    /// A record was written.
    Written {
        /// The commit clock. Events of one commit share it and are delivered consecutively.
        clock: u64,
        /// The previous record. Always `None` in a bag, where a write never replaces a record.
        old: Option<T>,
        /// The new record.
        new: T,
    },
    /// A record was removed.
    Deleted {
        /// The clock of the commit.
        clock: u64,
        /// Why: [`Cause::Delete`], [`Cause::Expired`] or [`Cause::Evicted`].
        cause: Cause,
        /// The removed record.
        old: T,
    },
    /// The table was cleared.
    Cleared {
        /// The clock of the commit.
        clock: u64,
    },
    /// Events may be missing, because the subscriber fell behind, or the table moved or was unreachable. To
    /// resynchronize, call [`Table::snapshot`] and continue with the events after the snapshot's clock. A
    /// partitioned table has no common clock, so read it again with a query instead.
    Lagged,
}

/// A stream of a table's changes since [`Table::subscribe`] was called, in commit order. Drop it to
/// unsubscribe.
#[derive(Debug)]
pub struct Subscription<T> {
    changes: mnemon_table::Subscription,
    table: Table<T>,
    /// Undelivered events of the most recently received change.
    ready: VecDeque<Result<Event<T>, Error>>,
}

impl<T: Serialize + DeserializeOwned> Table<T> {
    /// Subscribes to all future changes of the table, whether made by this program or by Redis clients.
    /// Writers never wait for a subscriber: once 4,096 commits or 64 MiB are queued, further events are dropped and
    /// the subscriber receives [`Event::Lagged`].
    ///
    /// If the table is partitioned or has no replica on this node, the subscription starts in the background,
    /// and [`Event::Lagged`] marks the point from which all changes are delivered.
    ///
    /// # Errors
    /// [`Error::NoTable`].
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use mnemon::{Event, Node};
    ///
    /// let node = Node::builder().start().await?;
    /// let stock = node.create_table::<(String, u64)>("stock").await?;
    /// let mut changes = stock.subscribe()?;
    ///
    /// stock.write(&("nuts".into(), 40)).await?;
    /// let Some(Event::Written { new: (article, pieces), .. }) = changes.recv().await? else { panic!() };
    /// assert_eq!((article.as_str(), pieces), ("nuts", 40));
    /// # Ok(()) }
    /// ```
    pub fn subscribe(&self) -> Result<Subscription<T>, Error> {
        self.subscribe_with_queue(mnemon_table::DEFAULT_QUEUE)
    }

    /// Like [`subscribe`](Self::subscribe), with a queue capacity of `commits` (at least one). The queue
    /// holds up to 64 MiB, or 1 KiB per commit if that is more.
    ///
    /// # Errors
    /// [`Error::NoTable`].
    pub fn subscribe_with_queue(&self, commits: usize) -> Result<Subscription<T>, Error> {
        let changes = self.untyped().subscribe(Detail::Detailed, Some(commits))?;
        Ok(Subscription { changes, table: self.clone(), ready: VecDeque::new() })
    }
}

impl<T: DeserializeOwned> Subscription<T> {
    /// Returns the commit clock at which the subscription starts. Every later commit is reported. Returns 0 if
    /// the table is partitioned or has no replica on this node.
    #[must_use]
    pub fn clock(&self) -> u64 {
        self.changes.clock()
    }

    /// Waits for the next event. Returns `None` once the table is dropped or the node has stopped. Cancel safe: dropping the future
    /// loses no event.
    ///
    /// # Errors
    /// [`Error::Term`] for a record that is not a `T`. The next call continues with the following event.
    pub async fn recv(&mut self) -> Result<Option<Event<T>>, Error> {
        budget::consume().await;
        while self.ready.is_empty() {
            match self.changes.recv().await {
                Some(change) => self.ready.extend(events(&self.table, change)),
                None => return Ok(None),
            }
        }
        self.ready.pop_front().transpose()
    }

    /// Converts the subscription to a stream of the results of [`recv`](Self::recv).
    pub fn into_stream(self) -> impl Stream<Item = Result<Event<T>, Error>> + Unpin {
        let next = |mut events: Self| async { Some((events.recv().await.transpose()?, events)) };
        Box::pin(stream::unfold(self, next).fuse())
    }

    /// Returns the next event if one is available, without waiting.
    ///
    /// # Errors
    /// Same as [`recv`](Self::recv).
    pub fn try_recv(&mut self) -> Result<Option<Event<T>>, Error> {
        while self.ready.is_empty() {
            match self.changes.try_recv() {
                Some(change) => self.ready.extend(events(&self.table, change)),
                None => return Ok(None),
            }
        }
        self.ready.pop_front().transpose()
    }
}

/// Converts a row change into one event per record.
fn events<T: DeserializeOwned>(
    table: &Table<T>,
    change: mnemon_table::Event,
) -> Vec<Result<Event<T>, Error>> {
    match change {
        mnemon_table::Event::Row { clock, cause, old, new } => {
            let is_bag = [&old, &new].into_iter().flatten().any(|row| row.is_collection());
            if is_bag {
                bag_events(table, clock, cause, old.as_ref(), new.as_ref())
            } else {
                row_event(table, clock, cause, old.as_ref(), new.as_ref()).transpose().into_iter().collect()
            }
        }
        mnemon_table::Event::Cleared { clock } => vec![Ok(Event::Cleared { clock })],
        mnemon_table::Event::Lagged => vec![Ok(Event::Lagged)],
        // Field events occur only for hashes in the numbered databases, which hold no records.
        _ => Vec::new(),
    }
}

fn row_event<T: DeserializeOwned>(
    table: &Table<T>,
    clock: u64,
    cause: Cause,
    old: Option<&Row>,
    new: Option<&Row>,
) -> Result<Option<Event<T>>, Error> {
    let decode = |row: &Row| table.value(row.version(), RecordRef::trusted(row.body()));
    Ok(match (old, new) {
        // If the old record cannot be decoded as `T`, report the write as an insert.
        (old, Some(new)) => {
            Some(Event::Written { clock, old: old.and_then(|row| decode(row).ok()), new: decode(new)? })
        }
        (Some(old), None) => Some(Event::Deleted { clock, cause, old: decode(old)? }),
        (None, None) => None,
    })
}

fn bag_events<T: DeserializeOwned>(
    table: &Table<T>,
    clock: u64,
    cause: Cause,
    old: Option<&Row>,
    new: Option<&Row>,
) -> Vec<Result<Event<T>, Error>> {
    let objects = |row: Option<&Row>| -> Vec<Box<[u8]>> {
        row.into_iter().flat_map(Row::records).map(Box::from).collect()
    };
    let (old_version, new_version) = (old.map_or(0, Row::version), new.map_or(0, Row::version));
    let (old, new) = (objects(old), objects(new));
    let decode = |version, body: &[u8]| table.value(version, RecordRef::trusted(body));
    // The store reports removing one record from a bag as a write to its row.
    let cause = if new.is_empty() { cause } else { Cause::Delete };
    let (before, after): (HashSet<_>, HashSet<_>) = (old.iter().collect(), new.iter().collect());
    let gone = old.iter().filter(|body| !after.contains(body));
    let come = new.iter().filter(|body| !before.contains(body));
    gone.map(|body| Ok(Event::Deleted { clock, cause, old: decode(old_version, body)? }))
        .chain(come.map(|body| Ok(Event::Written { clock, old: None, new: decode(new_version, body)? })))
        .collect()
}
