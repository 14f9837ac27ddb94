//! Follows the result of a query.

use std::collections::VecDeque;

use mnemon_table::history::{self, Cursor, DEFAULT_BATCH};
use mnemon_table::query::Query;
use mnemon_term::RecordRef;
use serde::de::DeserializeOwned;

use super::decode;
use crate::{Error, Kind, Table};

/// How often one call begins a snapshot again.
const RESTARTS_MAX: u32 = 3;

/// A step from one result of a watched query to the next.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Update<T> {
    /// The whole result, which replaces any earlier one. It comes first, and again if changes were lost.
    Records(Vec<T>),
    /// A record has begun to match.
    Entered(T),
    /// A record was written, and still matches.
    Changed {
        /// The record before.
        old: T,
        /// The record now.
        new: T,
    },
    /// A record was deleted or no longer matches. This is its last matching version.
    Left(T),
}

/// The updates of a query. See [`Find::watch`](crate::Find::watch).
#[derive(Debug)]
pub struct Watch<T> {
    table: Table<T>,
    query: Query,
    cursor: Cursor,
    /// The matching records of an unfinished snapshot.
    records: Option<Vec<T>>,
    ready: VecDeque<Update<T>>,
}

impl<T: DeserializeOwned> Watch<T> {
    pub(crate) async fn open(table: Table<T>, query: Query) -> Result<Self, Error> {
        let cursor = Box::pin(history::settle(table.untyped(), &Cursor::snapshot())).await?;
        Ok(Self { table, query, cursor, records: None, ready: VecDeque::new() })
    }

    /// Waits for the next update. None is lost if this fails or is cancelled.
    ///
    /// # Errors
    /// [`Error::NoQuorum`] while a partition is unavailable; [`Error::HistoryLost`] if the history does not last as long
    /// as a scan of the table; [`Error::NoHistory`], [`Error::NoTable`].
    pub async fn next(&mut self) -> Result<Update<T>, Error> {
        let mut restarts = 0;
        loop {
            if let Some(update) = self.ready.pop_front() {
                return Ok(update);
            }
            match Box::pin(history::read_waiting(self.table.untyped(), &self.cursor, DEFAULT_BATCH, None))
                .await
            {
                Err(Error::HistoryLost { .. }) if restarts < RESTARTS_MAX => {
                    (self.cursor, restarts) = (Cursor::snapshot(), restarts + 1);
                }
                batch => self.take(&batch?)?,
            }
        }
    }

    fn take(&mut self, batch: &history::Batch) -> Result<(), Error> {
        let query = self.query.bound_to(&batch.schema)?;
        let (matches, mut updates) = (query.matcher(), Vec::new());
        for change in &batch.changes {
            if batch.schema.kind() == Kind::Bag {
                // The records of a bag have no identity, so they only enter and leave.
                let is_in = |row: &Option<history::Row>, record: RecordRef<'_>| {
                    row.as_ref()
                        .and_then(history::Row::as_bag)
                        .is_some_and(|bag| bag.contains(record.as_bytes()))
                };
                let is_kept =
                    |record: RecordRef<'_>| is_in(&change.old, record) && is_in(&change.new, record);
                let change = decode(&self.table, change, |record| matches(record) && !is_kept(record))?;
                updates.extend(
                    change
                        .old
                        .into_iter()
                        .map(Update::Left)
                        .chain(change.new.into_iter().map(Update::Entered)),
                );
                continue;
            }
            let mut change = decode(&self.table, change, &matches)?;
            updates.extend(match (change.old.pop(), change.new.pop()) {
                (Some(old), Some(new)) => Some(Update::Changed { old, new }),
                (old, new) => old.map(Update::Left).or(new.map(Update::Entered)),
            });
        }
        if batch.is_reset {
            self.records = Some(Vec::new());
        }
        match &mut self.records {
            Some(records) => records.extend(updates.into_iter().filter_map(|update| match update {
                Update::Entered(record) => Some(record),
                _ => None,
            })),
            None => self.ready.extend(updates),
        }
        self.ready.extend(self.records.take_if(|_| batch.ends_snapshot).map(Update::Records));
        self.cursor = batch.cursor.clone();
        Ok(())
    }
}
