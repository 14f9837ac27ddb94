//! Named consumers. A consumer is a row with its cursor, so a transaction can move it together with its effects.

use std::sync::Arc;

use mnemon_term::{Record, RecordRef, Term, TermRef};

use super::cursor::{Cursor, Place};
use super::feed::settle;
use super::questions::{Question, ask_some};
use super::{Period, Position};
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::object::Object;
use crate::query::Query;
use crate::system_table::SystemTable;
use crate::table::Table;
use crate::transaction::Transaction;

/// Separates the names of the table and the consumer in a key. No table name has it.
const SEPARATOR: char = '/';
const MAX_NAME_BYTES: usize = 255;

/// Where a consumer keeps its position. A transaction cannot write both local and replicated tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// On all nodes of a cluster.
    Shared,
    /// On this node.
    Local,
}

/// A named reader of a table's feed.
#[derive(Clone, Debug)]
pub struct Consumer {
    table: String,
    name: String,
    positions: Arc<Table>,
}

/// How far a consumer is behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerStatus {
    /// The table that it reads.
    pub table: String,
    /// Its name.
    pub name: String,
    /// Its position.
    pub cursor: Cursor,
    /// How much of the history's age or size its unread changes take, or `None` if some are lost.
    pub backlog_percent: Option<u64>,
}

impl Keeping {
    fn table(self) -> SystemTable {
        if self == Self::Shared { SystemTable::CONSUMERS } else { SystemTable::LOCAL_CONSUMERS }
    }
}

fn text_at(record: RecordRef<'_>, place: usize) -> Option<&str> {
    if let Some(TermRef::Binary(text)) = record.get(place) { str::from_utf8(text).ok() } else { None }
}

impl Consumer {
    /// Finds the place of a consumer's position. The consumer need not exist.
    ///
    /// # Errors
    /// `BadQuery` for a name that is empty or too long; `NoQuorum`.
    pub async fn named(
        catalog: &Catalog,
        table: &str,
        name: &str,
        keeping: Keeping,
    ) -> Result<Self, TableError> {
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) {
            return Err(TableError::BadQuery(format!(
                "the name of a consumer must have 1 to {MAX_NAME_BYTES} bytes"
            )));
        }
        Ok(Self::in_table(Box::pin(catalog.system_table(keeping.table())).await?, table, name))
    }

    /// Like `named`, given the table that has the positions.
    #[must_use]
    pub fn in_table(positions: Arc<Table>, table: &str, name: &str) -> Self {
        Self { table: table.to_owned(), name: name.to_owned(), positions }
    }

    /// The key of the position.
    #[must_use]
    pub fn key(&self) -> Term {
        format!("{}{SEPARATOR}{}", self.table, self.name).into()
    }

    fn record(&self, cursor: &Cursor) -> Result<Record, TableError> {
        Ok(Record::new(&[self.key(), cursor.as_str().into()])?)
    }

    /// The record that replaces the stored one when a batch is acknowledged.
    ///
    /// # Errors
    /// `ConsumerMoved` unless the position is `from`; `BadQuery` if `to` is not a cursor.
    pub fn advance(
        &self,
        stored: Option<RecordRef<'_>>,
        from: &Cursor,
        to: &Cursor,
    ) -> Result<Record, TableError> {
        if matches!(to.place(), None | Some(Place::Now)) {
            let cause = "the new position is not a cursor; pass the one that came with the batch";
            return Err(TableError::BadQuery(cause.to_owned()));
        }
        if stored.and_then(|stored| text_at(stored, 1)) != Some(from.as_str()) {
            return Err(TableError::ConsumerMoved { table: self.table.clone(), name: self.name.clone() });
        }
        self.record(to)
    }

    /// Returns the position. A new consumer gets `start`.
    ///
    /// # Errors
    /// Same as [`settle`].
    pub async fn position(&self, table: &Table, start: &Cursor) -> Result<Cursor, TableError> {
        loop {
            if let Some(stored) = self.positions.read(&self.key()).await? {
                return Ok(text_at(stored.record(), 1).unwrap_or_default().into());
            }
            self.positions.insert_new(self.record(&settle(table, start).await?)?.as_ref()).await?;
        }
    }

    /// Moves the consumer, whatever its position, or creates it.
    ///
    /// # Errors
    /// Same as [`settle`].
    pub async fn reset(&self, table: &Table, start: &Cursor) -> Result<(), TableError> {
        self.positions.write(self.record(&settle(table, start).await?)?.as_ref()).await
    }

    /// Deletes the consumer, and returns whether it existed.
    ///
    /// # Errors
    /// `NoQuorum`, `OutcomeUnknown`.
    pub async fn remove(&self) -> Result<bool, TableError> {
        self.positions.delete(&self.key()).await
    }

    /// Moves the position in a transaction.
    ///
    /// # Errors
    /// `ConsumerMoved` unless it is at `from`; the errors of a transaction's read and write.
    pub async fn acknowledge(
        &self,
        transaction: &Transaction,
        from: &Cursor,
        to: &Cursor,
    ) -> Result<(), TableError> {
        let stored = transaction.read(&self.positions, &self.key()).await?;
        let record = self.advance(stored.as_ref().map(Object::record), from, to)?;
        transaction.write(&self.positions, record.as_ref()).await
    }

    /// The consumers of one table or of all, sorted by table and name. It leaves out those of tables that have no history.
    ///
    /// # Errors
    /// `NoQuorum`.
    pub async fn list(catalog: &Catalog, only: Option<&str>) -> Result<Vec<ConsumerStatus>, TableError> {
        let mut all = Vec::new();
        for positions in
            [Keeping::Shared, Keeping::Local].into_iter().filter_map(|of| of.table().get(catalog))
        {
            for stored in positions.select(&Query::all()).await? {
                let names = text_at(stored.record(), 0).and_then(|key| key.split_once(SEPARATOR));
                let Some((table, name)) = names.filter(|(table, _)| only.is_none_or(|only| only == *table))
                else {
                    continue;
                };
                let cursor = Cursor::from(text_at(stored.record(), 1).unwrap_or_default());
                let backlog_percent = match async { backlog(&*catalog.get(table)?, &cursor).await }.await {
                    Err(TableError::NoTable(_) | TableError::NoHistory(_)) => continue,
                    backlog => backlog?,
                };
                all.push(ConsumerStatus {
                    table: table.to_owned(),
                    name: name.to_owned(),
                    cursor,
                    backlog_percent,
                });
            }
        }
        all.sort_by(|one, other| (&one.table, &one.name).cmp(&(&other.table, &other.name)));
        Ok(all)
    }
}

async fn backlog(table: &Table, cursor: &Cursor) -> Result<Option<u64>, TableError> {
    let (epoch, after) = match cursor.place() {
        Some(Place::Changes(epoch, after)) => (epoch, after),
        Some(Place::Rows(rows)) => (rows.epoch, Position::after(rows.stamp)),
        Some(Place::Snapshot | Place::Now) => return Period::current(table).await.map(|_| Some(0)),
        None => return Ok(None),
    };
    let answers = ask_some(table, |all| (all, Question::Backlog(after.clone()))).await?;
    let is_kept = Period::of_answers(&answers).check(table, epoch, &after).is_ok();
    Ok(answers.iter().map(|answer| answer.number).max().filter(|_| is_kept))
}
