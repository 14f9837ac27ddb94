//! Key bytes of serde values. Scalars are encoded directly, and compound values through their encoded term.

use std::fmt;

use serde::Serialize;
use serde::ser::{Impossible, Serializer};

use crate::error::{Error, Result};
use crate::key::{KeyBytes, Keying};
use crate::ser::scalar::scalars;
use crate::ser::{ATOM, encoded};
use crate::view::{TermRef, malformed_view_error};
use crate::wire;

/// The key bytes of a value.
pub(crate) fn of<T: Serialize + ?Sized>(value: &T, keying: Keying) -> Result<KeyBytes> {
    match value.serialize(ScalarSerializer { target: Key(keying), atom: false }) {
        Ok(key) => Ok(key),
        Err(KeyError::Failed(error)) => Err(error),
        Err(KeyError::Compound | KeyError::Other) => {
            let bytes = encoded(value)?;
            let (term, _) = wire::read(&bytes, 0).ok_or_else(malformed_view_error)?;
            Ok(KeyBytes::of(term, keying))
        }
    }
}

/// Returns the value as an integer if it serialises as one.
pub(crate) fn int<T: Serialize + ?Sized>(value: &T) -> Option<i64> {
    value.serialize(ScalarSerializer { target: Int, atom: false }).ok()
}

/// The conversion to apply to a scalar.
trait Target {
    type Output;

    /// Whether the target rejects text, so that `Display` values need not be formatted.
    const IS_NUMBER: bool = false;

    fn make(self, term: TermRef<'_>) -> Result<Self::Output, KeyError>;
}

/// Converts a scalar to its key bytes.
struct Key(Keying);

impl Target for Key {
    type Output = KeyBytes;

    fn make(self, term: TermRef<'_>) -> Result<KeyBytes, KeyError> {
        Ok(KeyBytes::of(term, self.0))
    }
}

/// Converts a scalar to an integer, if it is one.
struct Int;

impl Target for Int {
    type Output = i64;

    const IS_NUMBER: bool = true;

    #[inline]
    fn make(self, term: TermRef<'_>) -> Result<i64, KeyError> {
        term.as_int().ok_or(KeyError::Other)
    }
}

/// The reason that a value could not be converted.
#[derive(Debug)]
enum KeyError {
    Compound,
    Other,
    Failed(Error),
}

impl From<Error> for KeyError {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Compound => f.write_str("the value is compound"),
            Self::Other => f.write_str("the value is not an integer"),
            Self::Failed(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for KeyError {}

impl serde::ser::Error for KeyError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::Failed(serde::ser::Error::custom(message))
    }
}

struct ScalarSerializer<M> {
    target: M,
    /// Whether text is an atom's name.
    atom: bool,
}

impl<M: Target> ScalarSerializer<M> {
    fn put(self, term: TermRef<'_>) -> Result<M::Output, KeyError> {
        self.target.make(term)
    }

    fn put_text(self, text: &str) -> Result<M::Output, KeyError> {
        if !self.atom {
            return self.put(TermRef::from(text));
        }
        crate::atom::check_name(text)?;
        self.put(TermRef::Atom(text))
    }
}

impl<M: Target> Serializer for ScalarSerializer<M> {
    type Ok = M::Output;
    type Error = KeyError;
    type SerializeSeq = Impossible<M::Output, KeyError>;
    type SerializeTuple = Impossible<M::Output, KeyError>;
    type SerializeTupleStruct = Impossible<M::Output, KeyError>;
    type SerializeTupleVariant = Impossible<M::Output, KeyError>;
    type SerializeMap = Impossible<M::Output, KeyError>;
    type SerializeStruct = Impossible<M::Output, KeyError>;
    type SerializeStructVariant = Impossible<M::Output, KeyError>;

    scalars!(put);

    fn collect_str<T: fmt::Display + ?Sized>(self, value: &T) -> Result<M::Output, KeyError> {
        if M::IS_NUMBER { Err(KeyError::Other) } else { self.serialize_str(&value.to_string()) }
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<M::Output, KeyError> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<M::Output, KeyError> {
        value.serialize(ScalarSerializer { atom: name == ATOM, ..self })
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<M::Output, KeyError> {
        Err(KeyError::Compound)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self::SerializeSeq, KeyError> {
        Err(KeyError::Compound)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self::SerializeTuple, KeyError> {
        Err(KeyError::Compound)
    }

    fn serialize_tuple_struct(
        self,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleStruct, KeyError> {
        Err(KeyError::Compound)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeTupleVariant, KeyError> {
        Err(KeyError::Compound)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self::SerializeMap, KeyError> {
        Err(KeyError::Compound)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self::SerializeStruct, KeyError> {
        Err(KeyError::Compound)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self::SerializeStructVariant, KeyError> {
        Err(KeyError::Compound)
    }
}
