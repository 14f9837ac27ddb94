//! The reads and writes of a transaction. Each runs on this node's replica, or is sent to a node that has one.

use mnemon_store::{Kind, Row, Snapshot};
use mnemon_term::{Record, RecordRef, Term, TermRef};

use super::Transaction;
use super::serve::Action;
use crate::error::TableError;
use crate::local::LocalTable;
use crate::local::reading::{self, KeyRange, Step};
use crate::object::{Object, objects};
use crate::prepared::Prepared;
use crate::query::{Pattern, Query};
use crate::router::remote::{Read, Reply, Write};
use crate::selection;
use crate::table::Table;
use crate::table_version::TableVersion;

impl Transaction {
    /// The record under a key, with this transaction's own writes; in a bag, the first.
    ///
    /// # Errors
    /// `Conflict` if the attempt must be retried (return it from the closure), `NoTransaction`, `TooLarge`, `CrossGroup`.
    pub async fn read(&self, table: &Table, key: &Term) -> Result<Option<Object>, TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) =
                self.run_elsewhere(table, &|| Ok(Action::Read(Read::Lookup(key.clone())).into())).await?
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
            && let Some(reply) =
                self.run_elsewhere(table, &|| Ok(Action::Read(Read::Lookup(key.clone())).into())).await?
        {
            return reply.objects();
        }
        self.reading(table, |view, table| reading::lookup(view, table, key))
    }

    /// Writes a record; in a bag, adds it.
    ///
    /// # Errors
    /// `BadRecord`, `ReadOnly`, `ReadOnlyTransaction`; as `read`.
    pub async fn write(
        &self,
        table: &Table,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<(), TableError> {
        self.write_with_ttl(table, record.into(), None).await
    }

    /// Like `write`. `ttl_ms` overrides the table's time to live.
    ///
    /// # Errors
    /// As `write`.
    pub async fn write_with_ttl(
        &self,
        table: &Table,
        Prepared { value: record, schema_epoch }: Prepared<RecordRef<'_>>,
        ttl_ms: Option<u64>,
    ) -> Result<(), TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) = self
                .run_elsewhere(table, &|| {
                    Ok(Prepared::new(
                        schema_epoch,
                        Action::Write(Write::Put { record: record.to_record()?, ttl_ms }),
                    ))
                })
                .await?
        {
            return reply.flag().map(drop);
        }
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let key = current.record_key(record)?;
        attempt.write(&current, &key, record, current.expires_at(ttl_ms))
    }

    /// Writes a record only if its key is absent. Returns whether it was written.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn insert_new(
        &self,
        table: &Table,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<bool, TableError> {
        let Prepared { value: record, schema_epoch } = record.into();
        if !self.is_local_to_group(table)
            && let Some(reply) = self
                .run_elsewhere(table, &|| {
                    Ok(Prepared::new(schema_epoch, Action::Write(Write::InsertNew(record.to_record()?))))
                })
                .await?
        {
            return reply.flag();
        }
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let key = current.record_key(record)?;
        if attempt.row(&current, &key)?.is_some() {
            return Ok(false);
        }
        attempt.write(&current, &key, record, current.default_expires_at()).map(|()| true)
    }

    /// Deletes all records under a key.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn delete(&self, table: &Table, key: &Term) -> Result<(), TableError> {
        if !self.is_local_to_group(table)
            && let Some(reply) =
                self.run_elsewhere(table, &|| Ok(Action::Write(Write::Delete(key.clone())).into())).await?
        {
            return reply.flag().map(drop);
        }
        let (mut attempt, current) = self.enter_for_write(table, u64::MAX)?;
        attempt.delete(&current, &current.key(key));
        Ok(())
    }

    /// Deletes the record that equals this one.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn delete_object(
        &self,
        table: &Table,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<(), TableError> {
        let Prepared { value: record, schema_epoch } = record.into();
        if !self.is_local_to_group(table)
            && let Some(reply) = self
                .run_elsewhere(table, &|| {
                    Ok(Prepared::new(schema_epoch, Action::Write(Write::DeleteObject(record.to_record()?))))
                })
                .await?
        {
            return reply.flag().map(drop);
        }
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let key = current.record_key(record)?;
        attempt.delete_object(&current, &key, record)
    }

    /// Adds to an integer attribute and returns the new value. A missing record is created with nil in its other attributes.
    ///
    /// # Errors
    /// `Refused`; as `write`.
    pub async fn update_counter(
        &self,
        table: &Table,
        key: &Term,
        attribute: impl Into<Prepared<u16>>,
        by: i64,
    ) -> Result<i64, TableError> {
        let Prepared { value: attribute, schema_epoch } = attribute.into();
        if !self.is_local_to_group(table)
            && let Some(reply) = self
                .run_elsewhere(table, &|| {
                    Ok(Prepared::new(
                        schema_epoch,
                        Action::Write(Write::Count { key: key.clone(), attribute, by }),
                    ))
                })
                .await?
        {
            return reply.count();
        }
        let (mut attempt, current) = self.enter_for_write(table, schema_epoch)?;
        let bytes = current.key(key);
        let row = attempt.row(&current, &bytes)?;
        let (sum, record, expires_at) = current.counted(row.as_ref(), key, attribute, by)?;
        attempt.write(&current, &bytes, record.as_ref(), expires_at)?;
        Ok(sum)
    }

    /// The first key; see [`TableVersion::first`].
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
                .run_elsewhere(table, &|| {
                    Ok(Action::Read(Read::Step(step, key.cloned().into_iter().collect())).into())
                })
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
            && let Some(reply) =
                self.run_elsewhere(table, &|| Ok(Action::Read(Read::Range(range.clone())).into())).await?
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
            && let Some(reply) = self.run_elsewhere(table, &|| Ok(Action::Read(read()).into())).await?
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
            && let Some(reply) =
                self.run_elsewhere(table, &|| Ok(Action::Read(Read::Match(pattern.clone())).into())).await?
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
            && let Some(reply) = self
                .run_elsewhere(table, &|| Ok(Action::Read(selection::request(table, query)?).into()))
                .await?
        {
            return selection::complete(table, query, reply.objects()?);
        }
        self.reading(table, |view, table| selection::select(view, table, query))
    }

    /// Whether the transaction reads the table from a snapshot on this node.
    pub(crate) async fn has_snapshot_of(&self, table: &Table) -> Result<bool, TableError> {
        if !self.0.read_only || table.is_remote() {
            return Ok(false);
        }
        // The first read decides where the transaction runs.
        self.select(table, &Query::all().limit(0)).await?;
        Ok(self.is_in_group(table) && self.0.attempt.lock().remote.is_none())
    }

    /// Reads the snapshot that [`has_snapshot_of`](Self::has_snapshot_of) has found.
    pub(crate) fn read_snapshot<T>(
        &self,
        table: &Table,
        read: impl FnOnce(&LocalTable, &Snapshot) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        let (attempt, current) = self.enter(table)?;
        read(&current, attempt.snapshot.as_ref().ok_or(TableError::NoTransaction)?)
    }

    /// Runs a read that is given as data.
    pub(crate) async fn run_read(&self, table: &Table, read: &Read) -> Result<Reply, TableError> {
        match self.run_elsewhere(table, &|| Ok(Action::Read(read.clone()).into())).await? {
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
            && let Some(reply) =
                self.run_elsewhere(table, &|| Ok(Action::Read(Read::Select(Query::all())).into())).await?
        {
            return Ok(reply.objects()?.iter().fold(start, step));
        }
        self.reading(table, |view, table| reading::fold(view, table, start, step))
    }
}

impl TableVersion {
    /// The expiry time of a record written now. `ttl_ms` overrides the table's time to live.
    #[inline]
    pub(super) fn expires_at(&self, ttl_ms: Option<u64>) -> Option<u64> {
        ttl_ms.map(|ttl_ms| self.now_ms().saturating_add(ttl_ms)).or_else(|| self.default_expires_at())
    }

    /// Applies a counter update to a row, and returns the new value, the new record and its expiry time.
    pub(super) fn counted(
        &self,
        row: Option<&Row>,
        key: &Term,
        attribute: u16,
        by: i64,
    ) -> Result<(i64, Record, Option<u64>), TableError> {
        let refused = |cause| TableError::Refused { table: self.name(), cause };
        if self.kind() == Kind::Bag {
            return Err(TableError::Unsupported { table: self.name(), cause: "bags cannot hold counters" });
        }
        let place = usize::from(attribute);
        let record = match row.and_then(|row| objects(row).into_iter().next()) {
            Some(object) => object.to_record()?,
            None => {
                let initial = self.initial_record(key, attribute)?;
                self.schema().admit(initial).map_err(|_| refused(mnemon_store::OpError::Missing))?
            }
        };
        let Some(TermRef::Int(present)) = record.as_ref().get(place).filter(|_| place > 0) else {
            return Err(refused(mnemon_store::OpError::NotACounter));
        };
        let sum = present.checked_add(by).ok_or_else(|| refused(mnemon_store::OpError::Overflow))?;
        let schema = self.schema();
        if schema.counter_range(attribute).is_some_and(|range| !range.contains(&sum)) {
            return Err(refused(mnemon_store::OpError::OutOfRange { sum }));
        }
        let expires_at = row.map_or_else(|| self.default_expires_at(), Row::expires_at);
        Ok((sum, record.as_ref().with(place, &Term::Int(sum))?, expires_at))
    }
}
