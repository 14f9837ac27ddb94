//! Writes of one key. Each is tried on this node's replica first, and goes through the router if there is none
//! or the rows are moving.

use mnemon_store::{Cause, Expiry, Kind, Op, Outcome, When};
use mnemon_term::{Record, RecordRef, Term};

use crate::error::TableError;
use crate::local::LocalTable;
use crate::prepared::Prepared;
use crate::router::remote::{Reply, Request, Write};
use crate::table_version::TableVersion;

pub(crate) fn delete_op(key: &[u8]) -> Op<'_> {
    Op::Delete { key: key.into(), cause: Cause::Delete, version: 0 }
}

impl TableVersion {
    /// The record that a counter starts from: the key, zero in the counter, nil elsewhere. Appended attributes have
    /// their defaults, as in a record that was created before they were appended.
    pub(crate) fn initial_record(&self, key: &Term, attribute: u16) -> Result<Record, TableError> {
        let schema = self.schema();
        if attribute == 0 || usize::from(attribute) >= schema.arity() {
            let cause =
                format!("cannot increment position {attribute}: it is the key or is not an attribute");
            return Err(TableError::BadRecord { table: self.name(), cause });
        }
        let (zero, nil) = (Term::Int(0), Term::nil());
        let defaults = schema.defaults();
        let default = |place: usize| defaults.get((place + defaults.len()).checked_sub(schema.arity())?);
        let record = Record::new((0..schema.arity()).map(|place| match default(place).unwrap_or(&nil) {
            _ if place == 0 => key,
            value if place == usize::from(attribute) && *value == nil => &zero,
            value => value,
        }))?;
        schema.check(record.as_ref())?;
        Ok(record)
    }

    /// Builds the operation that adds `by` to an integer attribute. If the table has a Rust type, the result
    /// must fit the field's integer type.
    ///
    /// # Errors
    /// `Unsupported` in a bag; `BadRecord` if the attribute cannot be a counter.
    pub fn counter_op(&self, key: &Term, attribute: u16, by: i64) -> Result<Op<'static>, TableError> {
        if self.kind() == Kind::Bag {
            return Err(TableError::Unsupported { table: self.name(), cause: "bags cannot hold counters" });
        }
        let initial = self.initial_record(key, attribute)?;
        let (schema, expires_at) = (self.schema(), self.default_expires_at());
        let key = self.key_bytes(key).into();
        if schema.record_type().is_none() {
            let initial = Some(initial.into_bytes().into());
            return Ok(Op::Counter { key, attribute, by, initial, expires_at });
        }
        // If the Rust type cannot represent the initial record, the record must already exist.
        let initial = schema.admit(initial).ok().map(|record| record.into_bytes().into());
        let (min, max) = schema.counter_range(attribute).unwrap_or(i64::MIN..=i64::MAX).into_inner();
        Ok(Op::BoundedCounter { key, attribute, by, initial, expires_at, min, max })
    }

    /// Writes a record. In a bag, adds it unless an equal one exists. O(1), or O(log n) in an `ordered_set`.
    ///
    /// # Errors
    /// `BadRecord`, `ReadOnly`, `NoTable`.
    pub async fn write(&self, record: impl Into<Prepared<RecordRef<'_>>>) -> Result<(), TableError> {
        self.write_if(record.into(), None, When::Always).await.map(drop)
    }

    /// Writes a record that expires after `ttl_ms` milliseconds.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn write_with_ttl(
        &self,
        record: impl Into<Prepared<RecordRef<'_>>>,
        ttl_ms: u64,
    ) -> Result<(), TableError> {
        self.write_if(record.into(), Some(ttl_ms), When::Always).await.map(drop)
    }

    /// Writes a record only if its key is absent. Returns whether it was written.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn insert_new(&self, record: impl Into<Prepared<RecordRef<'_>>>) -> Result<bool, TableError> {
        self.write_if(record.into(), None, When::Absent).await
    }

    /// Writes a record if a condition holds, and returns whether it was written. `ttl_ms` overrides the table's time
    /// to live.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn write_if(
        &self,
        record: Prepared<RecordRef<'_>>,
        ttl_ms: Option<u64>,
        when: When,
    ) -> Result<bool, TableError> {
        let request = || put_request(record.value, ttl_ms, when);
        let Some(rows) = self.here() else {
            return self.ask_prepared(Prepared::new(record.schema_epoch, request()?)).await?.flag();
        };
        let written = stored(rows.put(LocalTable::perform, record, self.expiry(ttl_ms), when)?.await);
        if written.is_ok() {
            return written;
        }
        self.follow(written, record.schema_epoch, request, Reply::flag).await
    }

    /// Whether this table supports `When::KeepsAttributes`. The replicas of an eventual table may have
    /// different attributes, and a disk-only table must check the length of the whole record's index entries.
    #[must_use]
    pub fn can_keep_attributes(&self) -> bool {
        let schema = self.schema();
        !schema.is_eventual() && !schema.has_disc_only_replica()
    }

    #[inline]
    pub(crate) fn expiry(&self, ttl_ms: Option<u64>) -> Expiry {
        ttl_ms.map_or_else(|| self.default_expiry(), |ttl_ms| self.expiry_in(ttl_ms))
    }

    /// Deletes all records under a key. Returns whether there were any.
    ///
    /// # Errors
    /// `ReadOnly`, `NoTable`.
    pub async fn delete(&self, key: &Term) -> Result<bool, TableError> {
        let Some(rows) = self.here() else {
            return self.ask(Request::Write(Write::Delete(key.clone()))).await?.flag();
        };
        let deleted = removed(rows.perform(self.schema_epoch(), &delete_op(&self.key(key))).await);
        self.follow(deleted, u64::MAX, || Ok(Request::Write(Write::Delete(key.clone()))), Reply::flag).await
    }

    /// Deletes the record equal to `record`. Returns whether it existed.
    ///
    /// # Errors
    /// Same as `write`.
    pub async fn delete_object(
        &self,
        record: impl Into<Prepared<RecordRef<'_>>>,
    ) -> Result<bool, TableError> {
        let record = record.into();
        let request = || Ok(Request::Write(Write::DeleteObject(record.value.to_record()?)));
        let Some(rows) = self.here() else {
            return self.ask_prepared(Prepared::new(record.schema_epoch, request()?)).await?.flag();
        };
        let deleted = removed(rows.delete_record(LocalTable::perform, record)?.await);
        self.follow(deleted, record.schema_epoch, request, Reply::flag).await
    }

    /// Adds to an integer attribute and returns the new value. A missing record is created with nil in its
    /// other attributes.
    ///
    /// # Errors
    /// `Refused` if the attribute is not an integer or the result overflows 64 bits, and the errors of
    /// `write`.
    pub async fn update_counter(
        &self,
        key: &Term,
        attribute: impl Into<Prepared<u16>>,
        by: i64,
    ) -> Result<i64, TableError> {
        let attribute = attribute.into();
        let request =
            || Ok(Request::Write(Write::Count { key: key.clone(), attribute: attribute.value, by }));
        let Some(rows) = self.here() else {
            return self.ask_prepared(Prepared::new(attribute.schema_epoch, request()?)).await?.count();
        };
        let sum = counted(rows.count(LocalTable::perform, key, attribute, by)?.await);
        self.follow(sum, attribute.schema_epoch, request, Reply::count).await
    }

    /// Checks that the table or database may be dropped, cleared or restored. A damaged or lost one always may.
    ///
    /// # Errors
    /// `Protected`.
    pub fn check_unprotected(&self) -> Result<(), TableError> {
        crate::protection::check_discard(self)
    }

    /// Deletes all records. O(shards); memory is freed without blocking writers.
    ///
    /// # Errors
    /// `ReadOnly`, `Protected`, `NoTable`.
    pub async fn clear(&self) -> Result<u64, TableError> {
        self.check_unprotected()?;
        let cleared = if let Some(catalog) = self.cross_group_catalog() {
            catalog.clear_partitions(self.owner()).await
        } else if let Some(rows) = self.here() {
            self.follow(rows.clear_here().await, u64::MAX, || Ok(Request::Clear), Reply::count).await
        } else {
            self.ask(Request::Clear).await?.count()
        };
        cleared.map(|count| u64::try_from(count).unwrap_or(0))
    }
}

/// Builds the request of the lowest format level that can express a write.
fn put_request(record: RecordRef<'_>, ttl_ms: Option<u64>, when: When) -> Result<Request, TableError> {
    let record = record.to_record()?;
    Ok(Request::Write(match (when, ttl_ms) {
        (When::Always, _) => Write::Put { record, ttl_ms },
        (When::Absent, None) => Write::InsertNew(record),
        _ => Write::PutIf { record, ttl_ms, when },
    }))
}

pub(crate) fn stored(outcome: Result<Outcome, TableError>) -> Result<bool, TableError> {
    outcome.map(|outcome| matches!(outcome, Outcome::Put { stored: true, .. }))
}

pub(crate) fn removed(outcome: Result<Outcome, TableError>) -> Result<bool, TableError> {
    outcome.map(|outcome| matches!(outcome, Outcome::Removed(Some(_)) | Outcome::Changed(true)))
}

pub(crate) fn counted(outcome: Result<Outcome, TableError>) -> Result<i64, TableError> {
    outcome.map(|outcome| if let Outcome::Int(sum) = outcome { sum } else { 0 })
}
