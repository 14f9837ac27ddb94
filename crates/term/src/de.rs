//! Deserialises terms and records into serde values, directly from the encoded bytes. Follows the conventions
//! of [`crate::ser`].

mod access;
pub(crate) mod exact;
mod named;
mod record;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Deserialize, Deserializer, Error as _, Visitor};
use serde::forward_to_deserialize_any;

use crate::de::access::{Elements, Pairs, Variant};
use crate::de::exact::ExactDeserializer;
use crate::error::{Error, Result};
use crate::record::RecordRef;
use crate::ser::{ATOM, TERM};
use crate::view::TermRef;

/// Deserialises a record into a struct or tuple by field position, reversing [`to_record`](crate::to_record).
/// Strings and bytes can be borrowed from the record.
///
/// # Errors
/// [`Error::Arity`] if the numbers of attributes and fields differ; [`Error::Attribute`], with the position,
/// if an attribute does not fit its field; [`Error::Shape`] if the type is not a struct, tuple or sequence.
///
/// ```
/// use mnemon_term::{from_record, to_record};
///
/// let record = to_record(&(1, "one", vec![0.5]))?;
/// let (id, name, weights): (u8, &str, Vec<f32>) = from_record(record.as_ref())?;
/// assert_eq!((id, name, weights), (1, "one", vec![0.5]));
/// # Ok::<(), mnemon_term::Error>(())
/// ```
pub fn from_record<'de, T: Deserialize<'de>>(record: RecordRef<'de>) -> Result<T> {
    T::deserialize(record::RecordDeserializer(record))
}

/// Deserialises a record with the given attribute names into a struct. Fields are matched by name, so their
/// order does not matter. A field without an attribute takes its serde default, if it has one. Attributes
/// without a field are skipped.
///
/// # Errors
/// [`Error::Attribute`], with the position, if an attribute does not fit its field; [`Error::Shape`] if a
/// field is missing or the type is not a struct.
///
/// ```
/// use mnemon_term::{from_named_record, to_record};
/// use serde::Deserialize;
///
/// #[derive(Debug, PartialEq, Deserialize)]
/// struct User { name: String, id: u32, email: Option<String> }
///
/// let record = to_record(&(7, "Ada"))?;
/// let user: User = from_named_record(record.as_ref(), &["id", "name"])?;
/// assert_eq!(user, User { name: "Ada".into(), id: 7, email: None });
/// # Ok::<(), mnemon_term::Error>(())
/// ```
pub fn from_named_record<'de, T: Deserialize<'de>>(
    record: RecordRef<'de>,
    names: &[impl AsRef<str>],
) -> Result<T> {
    T::deserialize(named::NamedDeserializer { record, names })
}

/// Deserialises a term (a `&Term` or a [`TermRef`]), reversing [`to_term`](crate::to_term).
///
/// # Errors
/// [`Error::Shape`] saying what was expected and found, [`Error::Malformed`] for malformed trusted bytes.
pub fn from_term<'de, T: Deserialize<'de>>(term: impl Into<TermRef<'de>>) -> Result<T> {
    T::deserialize(TermDeserializer(term.into()))
}

/// Reads one term.
#[derive(Clone, Copy)]
pub(crate) struct TermDeserializer<'de>(pub(crate) TermRef<'de>);

impl<'de> TermDeserializer<'de> {
    fn unexpected(self, expected: &str) -> Error {
        Error::Shape(format!("expected {expected}, found the {} {}", self.0.kind(), excerpt(self.0)))
    }
}

/// The start of a term's text, for messages.
fn excerpt(term: TermRef<'_>) -> String {
    let mut text = match term {
        // Avoid formatting a large container only to show its start.
        TermRef::Tuple(terms) | TermRef::List(terms) => format!("of {} elements", terms.len()),
        TermRef::Map(pairs) => format!("of {} pairs", pairs.len()),
        TermRef::Binary(bytes) => format!("{:?}", TermRef::Binary(bytes.get(..64).unwrap_or(bytes))),
        scalar => format!("{scalar:?}"),
    };
    if text.chars().nth(64).is_some() {
        text = text.chars().take(64).chain(['…']).collect();
    }
    text
}

impl<'de> Deserializer<'de> for TermDeserializer<'de> {
    type Error = Error;

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 unit unit_struct map ignored_any
    }

    #[inline]
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.0 {
            TermRef::Int(value) => visitor.visit_i64(value),
            TermRef::Float(value) => visitor.visit_f64(value),
            TermRef::Atom("nil") => visitor.visit_unit(),
            TermRef::Atom("true") => visitor.visit_bool(true),
            TermRef::Atom("false") => visitor.visit_bool(false),
            TermRef::Atom(name) => {
                match self.0.as_large_int().map(|large| u64::try_from(large).or(Err(large))) {
                    None => visitor.visit_borrowed_str(name),
                    Some(Ok(large)) => visitor.visit_u64(large),
                    Some(Err(large)) => visitor.visit_u128(large),
                }
            }
            TermRef::Binary(bytes) => match std::str::from_utf8(bytes) {
                Ok(text) => visitor.visit_borrowed_str(text),
                Err(_) => visitor.visit_borrowed_bytes(bytes),
            },
            TermRef::Tuple(elements) | TermRef::List(elements) => Elements::new(elements).visit(visitor),
            TermRef::Map(pairs) => Pairs::new(pairs).visit(visitor),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_f64(visitor)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        const EXACT: i64 = 1 << 53;
        match self.0 {
            #[allow(clippy::cast_precision_loss, reason = "exact in this range")]
            TermRef::Int(value) if (-EXACT..=EXACT).contains(&value) => visitor.visit_f64(value as f64),
            TermRef::Float(value) => visitor.visit_f64(value),
            _ => Err(self.unexpected("a float")),
        }
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    #[inline]
    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        // Reject atoms. The string would be written back as a binary, which is a different term and a
        // different key.
        match self.0.as_str() {
            Some(text) => visitor.visit_borrowed_str(text),
            None => Err(self.unexpected("text (a UTF-8 binary)")),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.0 {
            TermRef::Binary(bytes) => visitor.visit_borrowed_bytes(bytes),
            _ => Err(self.unexpected("a binary")),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.0.is_nil() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        match (name, self.0) {
            (TERM, term) => visitor.visit_newtype_struct(ExactDeserializer(term)),
            (ATOM, TermRef::Atom(name)) => visitor.visit_borrowed_str(name),
            (ATOM, _) => Err(self.unexpected("an atom")),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.0 {
            TermRef::Tuple(elements) | TermRef::List(elements) => Elements::new(elements).visit(visitor),
            _ => Err(self.unexpected("a list or tuple")),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        match self.0 {
            TermRef::Tuple(elements) | TermRef::List(elements) if elements.len() == len => {
                Elements::new(elements).visit(visitor)
            }
            _ => Err(self.unexpected(&format!("a tuple or list of {len} elements"))),
        }
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        match self.0 {
            TermRef::Map(pairs) => Pairs::new(pairs).visit(visitor),
            _ => Err(self.unexpected(&format!("a map for the struct {name}"))),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let variant = match self.0 {
            TermRef::Map(pairs) if pairs.len() == 1 => {
                return visitor.visit_enum(MapAccessDeserializer::new(Pairs::new(pairs)));
            }
            TermRef::Atom(_) => Some(Variant { name: self.0, content: None }),
            TermRef::Binary(_) => Some(Variant { name: self.0, content: None }),
            TermRef::Tuple(elements) => elements.get(0).filter(|name| name.as_atom().is_some()).map(|name| {
                let mut content = elements.iter();
                content.next();
                Variant { name, content: Some((content, elements.len().saturating_sub(1))) }
            }),
            _ => None,
        };
        match variant {
            Some(variant) => visitor.visit_enum(variant),
            None => Err(self.unexpected(&format!(
                "a variant of the enum {name} (an atom, or a tuple that starts with an atom)"
            ))),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.0 {
            TermRef::Atom(name) => visitor.visit_borrowed_str(name),
            TermRef::Binary(bytes) => {
                let text = std::str::from_utf8(bytes)
                    .map_err(|_| Error::custom("a field or variant name is not valid UTF-8"))?;
                visitor.visit_borrowed_str(text)
            }
            // A map may have keys that are not names. A struct ignores them like unknown fields.
            _ => visitor.visit_bytes(&[0xFF]),
        }
    }
}
