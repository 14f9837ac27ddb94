//! Conversion between Rust values and the encoded keys and records stored in tables.
//!
//! Keys and records are encoded and decoded directly, without an intermediate term tree. `mnemon_term`
//! defines the encoding, and `layout` maps a type's fields to record positions.

use std::borrow::Cow;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use mnemon_store::{Collection, Row, Value};
use mnemon_table::schema::{FieldOrder, FieldType, Schema, read_as, write_as};
use mnemon_table::{Object, Table, TableError};
use mnemon_term::key::{KeyBytes, NumberKey};
use mnemon_term::{RecordRef, Term, to_int, to_key, to_term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoded::{Encoded, Merger};
use crate::layout::{decode, key_type, order_of, record_type};
use crate::shape::{Shape, shape_of};

/// Encodes a key for lookup in the table.
pub(crate) fn key_bytes<K: Serialize + ?Sized>(table: &Table, key: &K) -> Result<KeyBytes, TableError> {
    Ok(to_key(key, table.kind().keying())?)
}

/// Returns the row stored under a key.
#[inline]
pub(crate) fn row<K: Serialize + ?Sized>(table: &Table, key: &K) -> Result<Option<Row>, TableError> {
    match to_int(key) {
        // Encoding an integer key in place avoids a copy, which saves a third of the time of a read from a
        // large table.
        Some(key) => table.row(&NumberKey::of_int(key, table.kind().keying())),
        None => table.row(&key_bytes(table, key)?),
    }
}

/// Converts a key or value for APIs that take terms.
#[inline]
pub(crate) fn term<V: Serialize + ?Sized>(value: &V) -> Result<Term, TableError> {
    Ok(to_term(value)?)
}

/// The encoded records of a row: a single record or, in a bag, all records of the key in insertion order.
pub(crate) fn bodies(row: &Row) -> impl Iterator<Item = &[u8]> {
    let (one, bag) = match row.value() {
        Value::Bytes(body) => (Some(body), None),
        Value::Collection(Collection::Bag(bag)) => (None, Some(bag)),
        Value::Collection(_) => (None, None),
    };
    one.into_iter().chain(bag.into_iter().flat_map(|bag| bag.iter()))
}

/// Encodes and decodes records for one table handle.
#[derive(Clone)]
pub(crate) struct Codec {
    /// Positions of the type's fields in a record; `None` if they are in declaration order.
    order: Option<Arc<FieldOrder>>,
    /// The version of the table's record layout (`shape()`) when the handle was created, or `None` if a
    /// transformation was running. If the table's current layout version differs, `order` may be outdated, so
    /// the field order is looked up for each record.
    shape: Option<u32>,
    /// Whether the Rust type has fixed fields, unlike `Vec<Term>`. Values of such a type are not validated
    /// against the schema's record type, because a program may store several types in one table.
    is_typed: bool,
    /// The type of the key field.
    key: FieldType,
    /// The number of the table's migrations when the handle was created.
    migrations: usize,
    /// The field orders that were last looked up for reading and for writing.
    recent: Arc<[RecentOrder; 2]>,
}

type RecentOrder = ArcSwapOption<(Arc<Schema>, Option<Arc<FieldOrder>>)>;

impl Codec {
    /// # Errors
    /// `BadSchema` if the table's records cannot be read as `T`.
    pub(crate) fn new<T: Serialize + DeserializeOwned>(table: &Table) -> Result<Self, TableError> {
        // An odd layout version means that a transformation is rewriting the records.
        let shape = Some(table.shape()).filter(|shape| shape % 2 == 0);
        let schema = table.schema();
        let order = order_of::<T>(&schema).map_err(|misfit| misfit.into_error(schema.name()))?;
        if schema.record_type().is_none()
            && let Some(record_type) = record_type::<T>(&schema, order.clone())
        {
            schema.set_record_type(Some(record_type));
        }
        let is_typed = !matches!(shape_of::<T>(), Shape::Open);
        let key = key_type::<T>(order.as_deref());
        Ok(Self {
            order,
            shape,
            is_typed,
            key,
            migrations: schema.migrations().len(),
            recent: Arc::default(),
        })
    }

    /// Refuses a schema whose records may have another meaning than when the handle was created.
    pub(crate) fn check_migrations(&self, schema: &Schema) -> Result<(), TableError> {
        if self.is_typed && self.migrations != schema.migrations().len() {
            return Err(TableError::BadSchema(format!(
                "table {:?} was migrated or restored after this program opened it; open it again with its migrations",
                schema.name()
            )));
        }
        Ok(())
    }

    /// The field order for a schema that may be newer or older than the handle.
    fn order_in<T: DeserializeOwned>(
        &self,
        schema: &Arc<Schema>,
        recent: &RecentOrder,
    ) -> Result<Option<Arc<FieldOrder>>, TableError> {
        if let Some((known, order)) = recent.load().as_deref()
            && Arc::ptr_eq(known, schema)
        {
            return Ok(order.clone());
        }
        self.check_migrations(schema)?;
        let order = order_of::<T>(schema).map_err(|misfit| misfit.into_error(schema.name()))?;
        recent.store(Some(Arc::new((schema.clone(), order.clone()))));
        Ok(order)
    }

    /// Checks that `key` has the table's key type. Called only after a miss, so successful reads do not pay
    /// for it.
    ///
    /// # Errors
    /// `BadKey`.
    #[inline(never)]
    pub(crate) fn check_key(&self, table: &Table, key: &Term) -> Result<(), TableError> {
        table.schema().check_key_of(key, &self.key)
    }

    /// Decodes a record that was written at commit clock `version`.
    ///
    /// # Errors
    /// `Term`, naming the table and key, if the record is not a valid `T`.
    #[inline]
    pub(crate) fn value<T: DeserializeOwned>(
        &self,
        table: &Table,
        version: u64,
        record: RecordRef<'_>,
    ) -> Result<T, TableError> {
        // Check the layout version after reading the record. A new version is published before any record is
        // written in the new layout, so this order cannot miss a change.
        if Some(table.shape()) == self.shape
            && let Ok(value) = read_as(record, self.order.as_deref())
        {
            return Ok(value);
        }
        self.decode_with_own_schema(table, version, record)
    }

    /// Decodes a record using the schema it was written with.
    #[cold]
    fn decode_with_own_schema<T: DeserializeOwned>(
        &self,
        table: &Table,
        version: u64,
        record: RecordRef<'_>,
    ) -> Result<T, TableError> {
        let schema = table.schema_of(version);
        // The version of a loaded record, or of one from an eventual partition, does not identify its schema.
        let is_older = record.arity() < schema.arity();
        let extended = is_older.then(|| schema.extend_record(record.to_record()?)).and_then(Result::ok);
        let record = extended.as_ref().map_or(record, |extended| extended.as_ref());
        let read = match self.order_in::<T>(&schema, &self.recent[0]) {
            Ok(order) => decode(record, &schema, order.as_deref()),
            Err(misfit) => Err(mnemon_term::Error::Shape(misfit.to_string())),
        };
        read.map_err(|error| unreadable(table, version, record, &error))
    }

    /// Decodes the first record of a row.
    #[inline]
    pub(crate) fn first<T: DeserializeOwned>(
        &self,
        table: &Table,
        row: &Row,
    ) -> Result<Option<T>, TableError> {
        match row.value() {
            // Fast path for all tables except bags. It avoids building the `bodies` iterator, which is larger
            // than the record that it yields.
            Value::Bytes(body) => self.value(table, row.version(), RecordRef::trusted(body)).map(Some),
            Value::Collection(_) => {
                let body = bodies(row).next();
                body.map(|body| self.value(table, row.version(), RecordRef::trusted(body))).transpose()
            }
        }
    }

    /// Decodes all records of a row.
    pub(crate) fn all<T: DeserializeOwned>(&self, table: &Table, row: &Row) -> Result<Vec<T>, TableError> {
        bodies(row).map(|body| self.value(table, row.version(), RecordRef::trusted(body))).collect()
    }

    /// Decodes the results of a query.
    ///
    /// # Errors
    /// Same as [`DecodeErrors::end`].
    pub(crate) fn values<T: DeserializeOwned>(
        &self,
        table: &Table,
        objects: &[Object],
    ) -> Result<Vec<T>, TableError> {
        let mut readable = DecodeErrors::default();
        let value = |object: &Object| readable.take(self.value(table, object.version(), object.record()));
        let values = objects.iter().filter_map(value).collect();
        readable.end(table)?;
        Ok(values)
    }

    /// Encodes a value as a record.
    ///
    /// # Errors
    /// `BadRecord` if the value cannot be encoded, or if the table's Rust type could not read the result.
    #[inline]
    pub(crate) fn encode<T>(&self, table: &Table, value: &T) -> Result<Encoded<'_>, TableError>
    where
        T: Serialize + DeserializeOwned,
    {
        let (schema_epoch, shape) = (table.schema_epoch(), table.shape());
        let order = if Some(shape) == self.shape {
            Cow::Borrowed(&self.order)
        } else {
            Cow::Owned(self.order_in::<T>(&table.schema(), &self.recent[1])?)
        };
        let record = write_as(value, order.as_deref()).map_err(|cause| bad_record(table, &cause))?;
        if !self.is_typed {
            return Ok(Encoded { record: table.schema().admit(record)?, schema_epoch, shape, merger: None });
        }
        let merger = Merger::if_needed::<T>(&record, order);
        Ok(Encoded { record, schema_epoch, shape, merger })
    }
}

/// Tracks decoding errors in a multi-record read, so that one unreadable record does not hide the others.
#[derive(Default)]
pub(crate) struct DecodeErrors {
    any: bool,
    error: Option<TableError>,
}

impl DecodeErrors {
    #[inline]
    pub(crate) fn take<T>(&mut self, value: Result<T, TableError>) -> Option<T> {
        match value {
            Ok(value) => {
                self.any = true;
                Some(value)
            }
            Err(error) => {
                self.error.get_or_insert(error);
                None
            }
        }
    }

    /// Logs a warning if any records were skipped.
    ///
    /// # Errors
    /// The first record's error, if no record could be decoded.
    pub(crate) fn end(self, table: &Table) -> Result<(), TableError> {
        match self.error {
            None => Ok(()),
            Some(error) if self.any => {
                table.warn_unreadable(&error);
                Ok(())
            }
            Some(error) => Err(error),
        }
    }
}

fn bad_record(table: &Table, cause: &mnemon_term::Error) -> TableError {
    TableError::BadRecord { table: table.name(), cause: cause.to_string() }
}

/// Builds the error for a record that cannot be decoded, naming its table and key.
#[cold]
fn unreadable(table: &Table, version: u64, record: RecordRef<'_>, error: &mnemon_term::Error) -> TableError {
    let key = record.key().map(|key| format!("{key:?}")).unwrap_or_default();
    let key: String = key.chars().take(64).collect();
    let schema = table.schema_of(version);
    let text = format!("table {:?}, key {key}: {}", schema.name(), schema.explain(error));
    TableError::Term(mnemon_term::Error::Shape(text))
}
