//! The schema's view of the Rust type stored in a table.
//!
//! Attribute types are weaker than a Rust type: they cannot express that a number must fit in a `u8` or that
//! a field is required. A program that creates or opens a typed table therefore registers the type with the
//! schema, and records from other writers are validated against it. The type is not persisted, so a node that
//! does not run the program knows only the attribute types.

use std::fmt;
use std::ops::RangeInclusive;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::{Arc, OnceLock};

use mnemon_term::{Record, RecordRef, Term, TermRef};

use crate::TableError;
use crate::schema::Schema;

/// The Rust type of a table's records.
pub struct RecordType {
    /// The type's name, for messages.
    pub name: &'static str,
    /// The field types, in attribute order.
    pub fields: Vec<FieldType>,
    /// Normalizes a record by decoding it as the Rust type and encoding it again.
    pub recode: Box<Recode>,
}

type Recode =
    dyn Fn(RecordRef<'_>) -> Result<Record, mnemon_term::Error> + Send + Sync + RefUnwindSafe + UnwindSafe;

/// The type of a field, to the extent that it affects encoding and counters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FieldType {
    /// An integer in this range.
    Int(RangeInclusive<i64>),
    /// Floats.
    Float,
    /// An enum with these variant names, whose variants may carry data.
    Enum(&'static [&'static str]),
    /// Text.
    Text,
    /// `true` and `false`.
    Bool,
    /// Anything else.
    Other,
}

impl FieldType {
    /// Whether the field accepts this kind of term, ignoring its value. `nil` represents `None`.
    pub(crate) fn admits(&self, term: TermRef<'_>) -> bool {
        term.is_nil()
            || match self {
                Self::Int(_) => term.is_integer(),
                Self::Float => matches!(term, TermRef::Float(_)),
                Self::Enum(_) => !matches!(term, TermRef::Int(_) | TermRef::Float(_) | TermRef::Binary(_)),
                Self::Text => matches!(term, TermRef::Binary(_) | TermRef::Atom(_)),
                Self::Bool => matches!(term, TermRef::Atom(_)),
                Self::Other => true,
            }
    }
}

impl fmt::Display for FieldType {
    /// Uses the names of the attribute types.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(_) => f.write_str("int"),
            Self::Float => f.write_str("float"),
            Self::Enum(names) => write!(f, "enum ({})", names.join(", ")),
            Self::Text => f.write_str("string"),
            Self::Bool => f.write_str("bool"),
            Self::Other => f.write_str("any"),
        }
    }
}

/// The record type of a table, shared by the versions of its schema that have the same attributes.
#[derive(Clone, Default)]
pub(crate) struct RecordTypeCell(Arc<OnceLock<Option<RecordType>>>);

impl Schema {
    /// Registers the Rust type of the table's records, or `None` if the table was created for untyped
    /// records. Only the first call has an effect until the attributes change.
    pub fn set_record_type(&self, record_type: Option<RecordType>) {
        let _ = self.0.record_type.0.set(record_type);
    }

    /// The Rust type with which this program created or first opened the table.
    #[must_use]
    pub fn record_type(&self) -> Option<&RecordType> {
        self.0.record_type.0.get()?.as_ref()
    }

    /// The Rust type of the attribute at this position, as far as this node knows it.
    pub(crate) fn field_type(&self, place: u16) -> &FieldType {
        self.record_type().and_then(|known| known.fields.get(usize::from(place))).unwrap_or(&FieldType::Other)
    }

    /// Validates an untyped record against the attributes and the table's Rust type. Returns it as that type
    /// would encode it, so that each value has one canonical form.
    ///
    /// # Errors
    /// `BadRecord` as for [`check`](Self::check), and if the record is not a valid value of the type.
    pub fn admit(&self, record: Record) -> Result<Record, TableError> {
        self.check(record.as_ref())?;
        let Some(record_type) = self.record_type() else { return Ok(record) };
        let recoded = (record_type.recode)(record.as_ref()).map_err(|error| {
            let cause = format!("the record is not a valid `{}`: {}", record_type.name, self.explain(&error));
            TableError::BadRecord { table: self.name().to_owned(), cause }
        })?;
        if recoded != record {
            self.check(recoded.as_ref())?;
        }
        Ok(recoded)
    }

    /// Converts a client's search value for this attribute to the form that the table's Rust type stores.
    #[must_use]
    pub fn spell(&self, place: u16, value: Term) -> Term {
        let field = self.record_type().and_then(|known| known.fields.get(usize::from(place)));
        match (field, value.view()) {
            (Some(FieldType::Enum(names)), TermRef::Binary(_)) => {
                let name = value.as_str().and_then(|text| names.iter().find(|name| **name == text));
                name.map_or(value.clone(), |name| Term::atom(name))
            }
            #[allow(clippy::cast_precision_loss, reason = "exact in this range")]
            (Some(FieldType::Float), TermRef::Int(number)) if number.unsigned_abs() <= 1 << 53 => {
                Term::float(number as f64).unwrap_or(value)
            }
            (Some(FieldType::Float), term) if let Some(large) = term.as_large_int() => {
                Term::float(large as f64).unwrap_or(value)
            }
            _ => value,
        }
    }

    /// The range of the attribute's integer field, if it is narrower than `i64`.
    #[must_use]
    pub fn counter_range(&self, place: u16) -> Option<RangeInclusive<i64>> {
        match self.record_type()?.fields.get(usize::from(place))? {
            FieldType::Int(range) if *range != (i64::MIN..=i64::MAX) => Some(range.clone()),
            _ => None,
        }
    }

    /// Describes a record error, using the attribute's name instead of its position.
    #[must_use]
    pub fn explain(&self, error: &mnemon_term::Error) -> String {
        match error {
            mnemon_term::Error::Attribute { index, source } => match self.attributes().get(*index) {
                Some(attribute) => format!("attribute {:?}: {source}", attribute.name()),
                None => error.to_string(),
            },
            other => other.to_string(),
        }
    }
}

impl PartialEq for RecordTypeCell {
    /// The registered type does not affect schema equality.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for RecordTypeCell {}

impl fmt::Debug for RecordTypeCell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.get().and_then(Option::as_ref).map_or("none", |known| known.name))
    }
}

impl fmt::Debug for RecordType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordType")
            .field("name", &self.name)
            .field("fields", &self.fields)
            .finish_non_exhaustive()
    }
}
