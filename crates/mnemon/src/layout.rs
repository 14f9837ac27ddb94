//! The layout of a Rust type in the records of one schema. It encodes and decodes whole records.
//!
//! A type whose fields are in the order of the attributes is read by position. Any other is read by name: one whose fields
//! have been reordered, or that of an older program, which lacks the attributes that a newer one has appended.
//!
//! Invariant: a record that is written can be read by the same type.

mod matching;
mod reading;
mod unknown_fields;
mod value;
mod variants;
mod writing;

pub(crate) use matching::{LayoutMismatch, fits, order_of, place_of_field, unknown_attributes, with_fields};
pub(crate) use unknown_fields::keep_unknown_fields;
pub use value::ValueCodec;
pub(crate) use variants::decode_term;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use mnemon_table::TableError as Error;
use mnemon_table::schema::{FieldType, RecordType, Schema};
use mnemon_term::{Notes, Record, RecordRef, Term};
use serde::de::DeserializeOwned;

use crate::field_info::{FieldInfo, fields_of};
use crate::shape::names_of;

/// Stored for an omitted field that would read `nil` as another value, as in an Erlang record.
pub(crate) const UNDEFINED: Term = Term::atom("undefined");

/// Serializes a value, with its fields in the order of their declaration.
pub(crate) type Serializer<T> = fn(&T, &mut Notes) -> mnemon_term::Result<Record>;
/// [`Layout::recode`] for one type.
pub(crate) type Recode = fn(&Layout, RecordRef<'_>) -> mnemon_term::Result<Record>;

pub(crate) struct Layout {
    fields: Arc<[FieldInfo]>,
    /// The source of each attribute's value.
    sources: Vec<Source>,
    /// The field name of each attribute. Empty unless the type is a struct.
    names: Vec<String>,
    is_positional: bool,
    has_hidden_parts: bool,
    /// Set once a write has shown that the type's values need no further checks.
    is_regular: AtomicBool,
    /// For each field, the term that is stored when `skip_serializing_if` omits it.
    omitted: Vec<OnceLock<Term>>,
    /// Set once one of those terms may stand for a struct.
    has_omitted_structs: AtomicBool,
}

#[derive(PartialEq)]
enum Source {
    /// The field with this index.
    Field(usize),
    /// The type has no field for the attribute, which has this default.
    Unknown(Term),
}

impl Layout {
    /// # Errors
    /// `BadSchema` if the records cannot be read as `T`.
    pub(crate) fn new<T: DeserializeOwned>(schema: &Schema, fields: Arc<[FieldInfo]>) -> Result<Self, Error> {
        let order = order_of::<T>(schema).map_err(|misfit| misfit.into_error(schema.name()))?;
        Ok(Self::with_order(schema, fields, &order))
    }

    /// For reading a `T` that may have additional fields.
    pub(crate) fn for_reading<T: DeserializeOwned>(schema: &Schema) -> Result<Self, Error> {
        let order = match order_of::<T>(schema) {
            Err(LayoutMismatch::NewFields(_)) => matching::by_name(schema, &names_of::<T>()),
            order => order.map_err(|misfit| misfit.into_error(schema.name()))?,
        };
        Ok(Self::with_order(schema, fields_of::<T>(&[]), &order))
    }

    fn with_order(schema: &Schema, fields: Arc<[FieldInfo]>, order: &[Option<usize>]) -> Self {
        let defaults = std::iter::repeat_n(Term::nil(), schema.required_arity()).chain(schema.defaults());
        let source =
            |(field, default): (&Option<usize>, _)| field.map_or(Source::Unknown(default), Source::Field);
        let name = |(field, stored): (&Option<usize>, &str)| match field {
            Some(field) => Some((*fields.get(*field)?.names.first()?).to_owned()),
            None => Some(stored.to_owned()),
        };
        Self {
            sources: order.iter().zip(defaults).map(source).collect(),
            names: order.iter().zip(schema.field_names()).filter_map(name).collect(),
            is_positional: fields.is_empty() || order.iter().copied().eq((0..fields.len()).map(Some)),
            has_hidden_parts: fields.iter().any(|field| field.has_hidden_parts),
            is_regular: AtomicBool::new(false),
            omitted: fields.iter().map(|_| OnceLock::new()).collect(),
            has_omitted_structs: AtomicBool::new(false),
            fields,
        }
    }

    /// The field that the attribute at this position stores.
    pub(crate) fn field_at(&self, place: u16) -> Option<&FieldInfo> {
        match self.sources.get(usize::from(place))? {
            Source::Field(index) => self.fields.get(*index),
            Source::Unknown(_) => None,
        }
    }

    /// The fields, with the positions of their attributes.
    pub(crate) fn placed_fields(&self) -> impl Iterator<Item = (u16, &FieldInfo)> {
        (0..=u16::MAX).take(self.sources.len()).filter_map(|place| Some((place, self.field_at(place)?)))
    }

    /// The positions of the attributes for which the type has no field.
    fn unknown(&self) -> impl Iterator<Item = usize> {
        (0..self.sources.len()).filter(|place| matches!(self.sources[*place], Source::Unknown(_)))
    }

    #[inline]
    pub(crate) fn has_unknown(&self) -> bool {
        !self.is_positional && self.unknown().next().is_some()
    }

    /// Whether `skip_serializing_if` has omitted a field of some value.
    pub(crate) fn has_omitted_fields(&self) -> bool {
        self.omitted.iter().any(|term| term.get().is_some())
    }

    /// Whether a record without maps may yet be a value with structs.
    #[inline]
    pub(crate) fn has_omitted_structs(&self) -> bool {
        self.has_omitted_structs.load(Relaxed)
    }

    /// The position of the first unknown attribute, if all later ones are unknown too.
    pub(crate) fn unknown_tail(&self) -> Option<u8> {
        let first = self.unknown().next()?;
        u8::try_from(first).ok().filter(|_| first + self.unknown().count() == self.sources.len())
    }

    /// Returns a schema of this layout with the collations that its fields need.
    pub(crate) fn collate(&self, schema: &Schema) -> Schema {
        let needed = |place| self.field_at(place).map(|field| field.collation_at(schema, place));
        schema.with_collations(|place| needed(place).unwrap_or(schema.collation(place)).clone())
    }

    /// Describes the type for the schema, which checks the records of other writers against it.
    pub(crate) fn record_type(self: Arc<Self>, name: &'static str, recode: Recode) -> RecordType {
        let field_type =
            |place| self.field_at(place).map_or(FieldType::Other, |field| field.field_type.clone());
        let fields = (0..=u16::MAX).take(self.sources.len()).map(field_type).collect();
        let normalize =
            move |record: RecordRef<'_>| keep_unknown_fields(record, recode(&self, record)?, &self, recode);
        RecordType { name, fields, recode: Box::new(normalize) }
    }
}
