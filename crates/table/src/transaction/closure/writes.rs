//! The writes of a closure. They are buffered in its attempt, wherever the rows are.

use mnemon_store::{Kind, Row};
use mnemon_term::key::KeyBytes;
use mnemon_term::{Record, RecordRef, Term, TermRef};

use super::Transaction;
use crate::error::TableError;
use crate::object::objects;
use crate::prepared::Prepared;
use crate::table::Table;
use crate::table_version::TableVersion;
use crate::transaction::attempt::Records;

/// The record or key that identifies the row of a write.
#[derive(Clone, Copy)]
enum Subject<'s> {
    Key(&'s Term),
    Record(RecordRef<'s>),
}

impl Subject<'_> {
    /// The encoded key. Validates a record.
    #[inline]
    fn key(self, table: &TableVersion) -> Result<KeyBytes, TableError> {
        match self {
            Self::Key(key) => Ok(table.key(key)),
            Self::Record(record) => table.record_key(record),
        }
    }
}

/// Whether a write depends on the row under its key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    Nothing,
    RowOfBag,
    Row,
}

impl Transaction {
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
    /// Same as `write`.
    pub async fn write_with_ttl(
        &self,
        table: &Table,
        Prepared { value: record, schema_epoch }: Prepared<RecordRef<'_>>,
        ttl_ms: Option<u64>,
    ) -> Result<(), TableError> {
        let write = |records: &mut Records<'_>, key: &[u8]| {
            records.write(key, record, records.table.expires_at(ttl_ms))
        };
        self.change(table, schema_epoch, (Subject::Record(record), Needs::RowOfBag), write).await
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
        let insert = |records: &mut Records<'_>, key: &[u8]| match records.row(key)? {
            Some(_) => Ok(false),
            None => records.write(key, record, records.table.default_expires_at()).map(|()| true),
        };
        self.change(table, schema_epoch, (Subject::Record(record), Needs::Row), insert).await
    }

    /// Deletes all records under a key.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn delete(&self, table: &Table, key: &Term) -> Result<(), TableError> {
        let delete = |records: &mut Records<'_>, key: &[u8]| {
            records.delete(key);
            Ok(())
        };
        self.change(table, u64::MAX, (Subject::Key(key), Needs::Nothing), delete).await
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
        let delete = |records: &mut Records<'_>, key: &[u8]| records.delete_object(key, record);
        self.change(table, schema_epoch, (Subject::Record(record), Needs::Row), delete).await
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
        let count = |records: &mut Records<'_>, bytes: &[u8]| {
            let row = records.row(bytes)?;
            let (sum, record, expires_at) = records.table.counted(row.as_ref(), key, attribute, by)?;
            records.write(bytes, record.as_ref(), expires_at).map(|()| sum)
        };
        self.change(table, schema_epoch, (Subject::Key(key), Needs::Row), count).await
    }

    /// Runs a write that was prepared at `schema_epoch`. `write` receives the encoded key.
    #[inline]
    async fn change<T>(
        &self,
        table: &Table,
        schema_epoch: u64,
        (subject, needs): (Subject<'_>, Needs),
        write: impl FnOnce(&mut Records<'_>, &[u8]) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        if self.0.options.read_only {
            return self.0.state.lock().check_running().and(Err(TableError::ReadOnlyTransaction));
        }
        let mut handle = None;
        if !self.is_local_to_group(table) {
            let key = |table: &TableVersion| subject.key(table).ok().map(|key| key.to_vec());
            // A refusal may be due to an outdated schema, which fetching a row reveals.
            let needs_row = |table: &TableVersion| {
                needs == Needs::Row
                    || needs == Needs::RowOfBag && table.kind() == Kind::Bag
                    || table.is_transactional() && (table.is_read_only() || subject.key(table).is_err())
            };
            handle = self.prepare_write_elsewhere(table, &key, &needs_row).await?;
        }
        let (mut state, replica) = match handle {
            Some(_) => (self.0.state.lock(), None),
            None => self.enter(table).map(|(state, replica)| (state, Some(replica)))?,
        };
        let table: &TableVersion = match (&handle, &replica) {
            (Some(handle), _) => handle.first_version(),
            (None, Some(replica)) => replica,
            (None, None) => unreachable!("`enter` has returned the replica"),
        };
        if table.check_epoch(schema_epoch).is_err() {
            return Err(state.attempt.mark_conflict(table.id(), None));
        }
        if table.is_read_only() {
            return Err(TableError::ReadOnly(table.name()));
        }
        state.scopes.record_change();
        write(
            &mut Records { attempt: &mut state.attempt, table, replica: replica.as_deref() },
            &subject.key(table)?,
        )
    }
}

impl TableVersion {
    /// The expiry time of a record written now. `ttl_ms` overrides the table's time to live.
    #[inline]
    fn expires_at(&self, ttl_ms: Option<u64>) -> Option<u64> {
        ttl_ms.map(|ttl_ms| self.now_ms().saturating_add(ttl_ms)).or_else(|| self.default_expires_at())
    }

    /// Applies a counter update to a row, and returns the new value, the new record and its expiry time.
    fn counted(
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
