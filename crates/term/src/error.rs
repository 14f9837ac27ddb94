//! The crate's error type. Every message states the problem and a remedy. Retrying with the same input never
//! helps.

use crate::wire::{MAX_ARITY, MAX_DEPTH};

/// The result of every fallible function of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error in a value, in encoded bytes, in JSON or in a serde conversion.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A float was NaN or infinite.
    #[error("a float must be finite, not NaN or infinite; use an atom for such values")]
    NotFinite,
    /// An atom's name is longer than Erlang allows.
    #[error("an atom of {chars} characters exceeds the limit of {max}; use a binary for longer text", max = crate::Atom::MAX_CHARS)]
    AtomTooLong {
        /// The number of characters in the rejected name.
        chars: usize,
    },
    /// Containers are nested deeper than [`MAX_DEPTH`].
    #[error("the value is nested deeper than {MAX_DEPTH} levels; flatten it")]
    TooDeep,
    /// A binary or container is too large for its length field.
    #[error("{what} must be smaller than 4 GiB; split the value")]
    TooLarge {
        /// A description of the oversized value.
        what: &'static str,
    },
    /// A record without any attribute.
    #[error("the record is empty; it needs at least a key attribute")]
    EmptyRecord,
    /// A record with more than [`MAX_ARITY`] attributes.
    #[error("the record has more than {MAX_ARITY} attributes; nest some of them in a map")]
    TooManyAttributes,
    /// Bytes that are not a record.
    #[error("malformed record bytes at offset {offset}: {reason}")]
    Malformed {
        /// Offset from the start of the record.
        offset: usize,
        /// A description of the problem.
        reason: &'static str,
    },
    /// The record has no attribute at the requested position.
    #[error(
        "the record has {arity} attributes, so there is no attribute at position {index} (counted from 0)"
    )]
    NoSuchAttribute {
        /// The requested position, from 0.
        index: usize,
        /// How many attributes the record has.
        arity: usize,
    },
    /// The number of values differs from the number of attributes.
    #[error("expected {expected} attributes, found {found}; give one value for each attribute")]
    Arity {
        /// The expected number.
        expected: usize,
        /// The actual number.
        found: usize,
    },
    /// Text that is not JSON, or JSON of the wrong shape.
    #[error("invalid JSON: {0}")]
    Json(String),
    /// A JSON integer outside the range of `i64`.
    #[error(
        "the integer {0} is outside of the range from -2^63 to 2^128 - 1; write it as a float (1.0e30) or as a string"
    )]
    JsonInteger(String),
    /// A tagged object (one key, starting with `$`) has an unknown tag or an invalid value.
    #[error(
        "invalid JSON type tag {tag:?}: {reason}; the valid tags are $atom (a string), $tuple (an array), $binary (base64) and $map (an array of [key, value])"
    )]
    JsonTag {
        /// The tag as written.
        tag: String,
        /// The reason for the rejection.
        reason: &'static str,
    },
    /// A JSON record names an attribute the table lacks.
    #[error("unknown attribute {name:?}; the attributes are {known}")]
    UnknownAttribute {
        /// The name as written.
        name: String,
        /// The known names, joined by commas.
        known: String,
    },
    /// A JSON record names an attribute twice.
    #[error("attribute {name:?} is given twice; give it once")]
    DuplicateAttribute {
        /// The name as written.
        name: String,
    },
    /// A JSON record lacks its key.
    #[error("the key attribute {name:?} is missing; every record needs its key")]
    MissingKey {
        /// The name of the key attribute.
        name: String,
    },
    /// An integer of a serde type outside of the supported range.
    #[error("the integer {0} is outside of the range from -2^63 to 2^128 - 1; use a float or a string")]
    IntegerRange(String),
    /// A serde type that does not fit the conventions, or a term that does not fit the serde type.
    #[error("{0}")]
    Shape(String),
    /// The name of a variant that the enum does not have.
    #[error("{0}")]
    UnknownVariant(String),
    /// An error in one attribute of a record read into a serde type.
    #[error("attribute at position {index} (counted from 0): {source}")]
    Attribute {
        /// The position, from 0.
        index: usize,
        /// The underlying error.
        source: Box<Error>,
    },
}

impl serde::ser::Error for Error {
    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self::Shape(message.to_string())
    }
}

impl serde::de::Error for Error {
    fn unknown_variant(name: &str, known: &'static [&'static str]) -> Self {
        Self::UnknownVariant(serde::de::value::Error::unknown_variant(name, known).to_string())
    }

    fn custom<T: std::fmt::Display>(message: T) -> Self {
        Self::Shape(message.to_string())
    }
}
