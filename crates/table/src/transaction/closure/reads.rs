//! The reads of a closure. Each runs on this node's replica, or on another source of the rows.

use mnemon_store::Snapshot;
use mnemon_term::{RecordRef, Term};

use super::Transaction;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::reading::{self, KeyRange, Step};
use crate::object::Object;
use crate::query::{Pattern, Query};
use crate::router::remote::{Read, Reply};
use crate::selection;
use crate::table::Table;

impl Transaction {
    /// The record under a key, with this transaction's own writes; in a bag, the first.
    ///
    /// # Errors
    /// `Conflict` if the attempt must be retried (return it from the closure), `NoTransaction`, `TooLarge`, `CrossGroup`.
    pub async fn read(&self, table: &Table, key: &Term) -> Result<Option<Object>, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self.read_elsewhere(table, &|| Ok(Read::Lookup(key.clone()))).await?
        {
            return Ok(reply.objects()?.into_iter().next());
        }
        self.reading(table, |view, table| reading::read(view, table, key))
    }

    /// All records under a key.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn lookup(&self, table: &Table, key: &Term) -> Result<Vec<Object>, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self.read_elsewhere(table, &|| Ok(Read::Lookup(key.clone()))).await?
        {
            return reply.objects();
        }
        self.reading(table, |view, table| reading::lookup(view, table, key))
    }

    /// The first key; see [`TableVersion::first`](crate::TableVersion::first).
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn first(&self, table: &Table) -> Result<Option<Term>, TableError> {
        self.step(table, Step::First, None).await
    }

    /// The last key.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn last(&self, table: &Table) -> Result<Option<Term>, TableError> {
        self.step(table, Step::Last, None).await
    }

    /// The key after this one.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn next(&self, table: &Table, key: &Term) -> Result<Option<Term>, TableError> {
        self.step(table, Step::Next, Some(key)).await
    }

    /// The key before this one.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn prev(&self, table: &Table, key: &Term) -> Result<Option<Term>, TableError> {
        self.step(table, Step::Prev, Some(key)).await
    }

    async fn step(&self, table: &Table, step: Step, key: Option<&Term>) -> Result<Option<Term>, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self
                .read_elsewhere(table, &|| Ok(Read::Step(step, key.cloned().into_iter().collect())))
                .await?
        {
            return reply.key();
        }
        self.reading(table, |view, table| reading::step(view, table, step, key))
    }

    /// The records of a range of keys. `ordered_set` only.
    ///
    /// # Errors
    /// `Unsupported`; as `read`.
    pub async fn range(&self, table: &Table, range: &KeyRange) -> Result<Vec<Object>, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self.read_elsewhere(table, &|| Ok(Read::Range(range.clone()))).await?
        {
            return reply.objects();
        }
        self.reading(table, |view, table| reading::range(view, table, range))
    }

    /// The records whose indexed attribute equals a value.
    ///
    /// # Errors
    /// `NoIndex`; as `read`.
    pub async fn index_read(
        &self,
        table: &Table,
        attribute: &str,
        value: &Term,
    ) -> Result<Vec<Object>, TableError> {
        let read = || Read::Index { attribute: attribute.to_owned(), value: value.clone() };
        if !self.is_local_to_group(table)
            && let Some(reply) = self.read_elsewhere(table, &|| Ok(read())).await?
        {
            return reply.objects();
        }
        self.reading(table, |view, table| {
            reading::index_read(view, table, &table.index_on(attribute)?, value)
        })
    }

    /// The records that match a pattern.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn match_object(&self, table: &Table, pattern: &Pattern) -> Result<Vec<Object>, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self.read_elsewhere(table, &|| Ok(Read::Match(pattern.clone()))).await?
        {
            return reply.objects();
        }
        self.reading(table, |view, table| reading::match_object(view, table, pattern))
    }

    /// The records that match a query.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn select(&self, table: &Table, query: &Query) -> Result<Vec<Object>, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self.read_elsewhere(table, &|| selection::request(table, query)).await?
        {
            return selection::complete(table, query, reply.objects()?);
        }
        self.reading(table, |view, table| selection::select(view, table, query))
    }

    /// Whether the transaction reads the table from a snapshot on this node.
    pub(crate) async fn has_snapshot_of(&self, table: &Table) -> Result<bool, TableError> {
        if !self.0.options.read_only || table.is_remote() {
            return Ok(false);
        }
        // The first read decides where the transaction runs.
        self.select(table, &Query::all().limit(0)).await?;
        Ok(self.is_in_group(table))
    }

    /// Reads the snapshot that [`has_snapshot_of`](Self::has_snapshot_of) has found.
    pub(crate) fn read_snapshot<T>(
        &self,
        table: &Table,
        read: impl FnOnce(&LocalTable, &Snapshot) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let (state, current) = self.enter(table)?;
        read(&current, state.attempt.replica.snapshot.as_ref().ok_or(TableError::NoTransaction)?)
    }

    /// Runs a read that is given as data.
    pub(crate) async fn run_read(&self, table: &Table, read: &Read) -> Result<Reply, TableError> {
        match self.read_elsewhere(table, &|| Ok(read.clone())).await? {
            Some(reply) => Ok(reply),
            None => self.reading(table, |view, table| read.run(view, table)),
        }
    }

    /// Folds all records.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn fold<A>(
        &self,
        table: &Table,
        start: A,
        mut step: impl FnMut(A, RecordRef<'_>) -> A,
    ) -> Result<A, TableError> {
        self.fold_objects(table, start, |sum, object| step(sum, object.record())).await
    }

    /// Same as `fold`, with the version of each record.
    ///
    /// # Errors
    /// Same as `read`.
    pub async fn fold_objects<A>(
        &self,
        table: &Table,
        start: A,
        step: impl FnMut(A, &Object) -> A,
    ) -> Result<A, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self.read_elsewhere(table, &|| Ok(Read::Select(Query::all()))).await?
        {
            return Ok(reply.objects()?.iter().fold(start, step));
        }
        self.reading(table, |view, table| reading::fold(view, table, start, step))
    }
}
