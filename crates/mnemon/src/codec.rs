//! Converts between Rust values and the records of a table, whose schema may change while a handle exists.
//!
//! Records are encoded and decoded directly, without an intermediate term tree. `mnemon_term` defines the encoding, and
//! `layout` maps a type's fields to the attributes of one schema.

use std::any::type_name;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use mnemon_store::{Row, Value};
use mnemon_table::schema::Schema;
use mnemon_table::{Catalog, Table, TableError};
use mnemon_term::{RecordRef, Term, from_record, to_record_with_notes, to_term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::derive_support::DeclaredField;
use crate::encoded::Encoded;
use crate::field_info::{FieldInfo, fields_of};
use crate::keys::Keys;
use crate::layout::{Layout, Serializer};
use crate::migration_guard::MigrationGuard;

/// Converts a value for APIs that take terms.
#[inline]
pub(crate) fn term<V: Serialize + ?Sized>(value: &V) -> Result<Term, TableError> {
    Ok(to_term(value)?)
}

/// Encodes and decodes records for one table handle and its clones.
pub(crate) struct Codec<T> {
    /// Empty for a type without fixed fields, such as `Vec<Term>`. Only its values are validated against the schema's
    /// record type, because a program may store several types in one table.
    fields: Arc<[FieldInfo]>,
    /// The fields with the knowledge of `#[derive(Record)]`, which `fields` has only if the table was opened with `define`.
    declared_fields: OnceLock<Arc<[FieldInfo]>>,
    layout: Arc<Layout>,
    /// The table's `shape()` to which `layout` applies, or `None` if a transformation was running.
    shape: Option<u32>,
    /// The layouts that were last looked up for the schema of a record, and for the current schema.
    recent: [RecentLayout; 2],
    // These functions serve callers that lack the bounds on `T`.
    serializer: Serializer<T>,
    lay_out: fn(&Schema, Arc<[FieldInfo]>) -> Result<Layout, TableError>,
    /// Whether equal values of some field can be stored as different terms.
    pub(crate) has_synonyms: bool,
    pub(crate) keys: Keys,
    pub(crate) guard: MigrationGuard,
}

type RecentLayout = ArcSwapOption<(Arc<Schema>, Arc<Layout>)>;

impl<T> Codec<T> {
    /// The layout for the table's current schema, which the caller has read.
    pub(crate) fn current_layout(
        &self,
        table: &Table,
        schema: &Arc<Schema>,
    ) -> Result<Arc<Layout>, TableError> {
        self.layout_in(table, schema, &self.recent[1])
    }

    /// The layout for a schema that may be newer or older than the handle.
    fn layout_in(
        &self,
        table: &Table,
        schema: &Arc<Schema>,
        recent: &RecentLayout,
    ) -> Result<Arc<Layout>, TableError> {
        if let Some((known, layout)) = recent.load().as_deref()
            && Arc::ptr_eq(known, schema)
        {
            return Ok(layout.clone());
        }
        self.guard.check_schema(table, schema)?;
        let layout = Arc::new((self.lay_out)(schema, self.fields.clone())?);
        recent.store(Some(Arc::new((schema.clone(), layout.clone()))));
        Ok(layout)
    }

    /// Whether all fields compare in the standard order of terms.
    pub(crate) fn is_plain(&self) -> bool {
        self.fields.iter().all(|field| {
            let comparison = &field.typing.comparison;
            comparison.is_plain() && comparison.synonyms.is_none() && field.typing.form.is_none()
        })
    }

    pub(crate) fn key_field(&self) -> Option<&FieldInfo> {
        self.layout.field_at(0)
    }
}

impl<T: DeserializeOwned> Codec<T> {
    /// # Errors
    /// `BadSchema` if the table's records cannot be read as `T`.
    pub(crate) fn new(catalog: &Catalog, table: &Table, fields: Arc<[FieldInfo]>) -> Result<Self, TableError>
    where
        T: Serialize,
    {
        // An odd layout version means that a transformation is rewriting the records.
        let shape = Some(table.shape()).filter(|shape| shape % 2 == 0);
        let schema = table.schema();
        let layout = Arc::new(Layout::new::<T>(&schema, fields.clone())?);
        if schema.record_type().is_none() && !fields.is_empty() {
            schema.set_record_type(Some(layout.clone().record_type(type_name::<T>(), Layout::recode::<T>)));
        }
        Ok(Self {
            has_synonyms: fields
                .iter()
                .map(|field| &field.typing.comparison)
                .any(|of| of.collation.has_synonyms() || of.synonyms.is_some()),
            keys: Keys::new(layout.field_at(0)),
            guard: MigrationGuard::new(catalog, &schema, !fields.is_empty()),
            fields,
            declared_fields: OnceLock::new(),
            layout,
            shape,
            recent: Default::default(),
            serializer: to_record_with_notes,
            lay_out: Layout::new::<T>,
        })
    }

    /// The fields of a type that derives `Record`.
    pub(crate) fn declared_fields(&self, declared: &[DeclaredField]) -> &[FieldInfo] {
        if declared.is_empty() {
            &self.fields
        } else {
            self.declared_fields.get_or_init(|| fields_of::<T>(declared))
        }
    }

    /// Decodes a record that was written at commit clock `version`.
    ///
    /// # Errors
    /// `Term`, naming the table and key, if the record is not a valid `T`.
    #[inline(always)]
    pub(crate) fn value(&self, table: &Table, version: u64, record: RecordRef<'_>) -> Result<T, TableError> {
        // Check the layout version after reading the record. A new version is published before any record is
        // written in the new layout, so this order cannot miss a change.
        if Some(table.shape()) == self.shape
            && self.layout.is_direct()
            && let Ok(value) = from_record(record)
        {
            return Ok(value);
        }
        self.decode_with_layout(table, version, record)
    }

    #[inline(never)]
    fn decode_with_layout(
        &self,
        table: &Table,
        version: u64,
        record: RecordRef<'_>,
    ) -> Result<T, TableError> {
        if Some(table.shape()) == self.shape
            && let Ok(value) = self.layout.read(record, Some(self.serializer))
        {
            return Ok(value);
        }
        self.decode_with_own_schema(table, version, record)
    }

    /// Decodes a record using the schema it was written with.
    #[cold]
    fn decode_with_own_schema(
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
        let read = match self.layout_in(table, &schema, &self.recent[0]) {
            Ok(layout) => layout.read(record, Some(self.serializer)),
            Err(misfit) => Err(mnemon_term::Error::Shape(misfit.to_string())),
        };
        read.map_err(|error| unreadable(table, version, record, &error))
    }

    /// Decodes the first record of a row.
    // A call would copy the value once more.
    #[inline(always)]
    pub(crate) fn first(&self, table: &Table, row: &Row) -> Result<Option<T>, TableError> {
        match row.value() {
            // Fast path for all tables except bags. It avoids building the `bodies` iterator, which is larger
            // than the record that it yields.
            Value::Bytes(body) => self.value(table, row.version(), RecordRef::trusted(body)).map(Some),
            Value::Collection(_) => {
                let body = row.records().next();
                body.map(|body| self.value(table, row.version(), RecordRef::trusted(body))).transpose()
            }
        }
    }

    /// Decodes all records of a row.
    pub(crate) fn all(&self, table: &Table, row: &Row) -> Result<Vec<T>, TableError> {
        row.records().map(|body| self.value(table, row.version(), RecordRef::trusted(body))).collect()
    }

    /// Encodes a value as a record.
    ///
    /// # Errors
    /// `BadRecord` if the value cannot be encoded, or if the table's Rust type could not read the result.
    #[inline]
    pub(crate) fn encode(&self, table: &Table, value: &T) -> Result<Encoded<'_>, TableError>
    where
        T: Serialize,
    {
        let (schema_epoch, shape) = (table.schema_epoch(), table.shape());
        let layout = if Some(shape) == self.shape {
            Cow::Borrowed(&self.layout)
        } else {
            Cow::Owned(self.current_layout(table, &table.schema())?)
        };
        let record = layout.write(value).map_err(|cause| bad_record(table, &cause))?;
        if self.fields.is_empty() {
            return Ok(Encoded {
                record: table.schema().admit(record)?,
                schema_epoch,
                shape,
                layout,
                recode: None,
            });
        }
        Ok(Encoded { record, schema_epoch, shape, layout, recode: Some(Layout::recode::<T>) })
    }
}

fn bad_record(table: &Table, cause: &mnemon_term::Error) -> TableError {
    TableError::BadRecord { table: table.name(), cause: cause.to_string() }
}

/// Builds the error for a record that cannot be decoded, naming its table and key.
#[cold]
fn unreadable(table: &Table, version: u64, record: RecordRef<'_>, error: &mnemon_term::Error) -> TableError {
    TableError::Term(mnemon_term::Error::Shape(describe(&table.schema_of(version), record, error)))
}

/// Describes an error in a record, with its table and key.
pub(crate) fn describe(schema: &Schema, record: RecordRef<'_>, error: &mnemon_term::Error) -> String {
    let key = record.key().map(|key| format!("{key:?}")).unwrap_or_default();
    format!("table {:?}, key {key:.64}: {}", schema.name(), schema.explain(error))
}
