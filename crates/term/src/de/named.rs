//! Deserialises a record into a struct by attribute name, regardless of order.

use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, Deserializer, IntoDeserializer as _, MapAccess, Visitor};
use serde::forward_to_deserialize_any;

use crate::de::TermDeserializer;
use crate::error::{Error, Result};
use crate::record::RecordRef;
use crate::view::{SeqIter, malformed_view_error};

/// Reads a record whose attributes have these names.
pub(crate) struct NamedDeserializer<'n, 'de, N> {
    pub(crate) record: RecordRef<'de>,
    pub(crate) names: &'n [N],
}

impl<'de, N: AsRef<str>> Deserializer<'de> for NamedDeserializer<'_, 'de, N> {
    type Error = Error;

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let terms = self.record.iter();
        visitor.visit_map(Attributes { names: self.names, terms, index: 0, arity: self.record.arity() })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }
}

/// The attributes as pairs of name and value.
struct Attributes<'n, 'de, N> {
    names: &'n [N],
    terms: SeqIter<'de>,
    /// The index of the attribute whose name is read next.
    index: usize,
    arity: usize,
}

impl<'de, N: AsRef<str>> MapAccess<'de> for Attributes<'_, 'de, N> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.index == self.arity {
            return Ok(None);
        }
        let name = self.names.get(self.index);
        let name = name.ok_or(Error::Arity { expected: self.names.len(), found: self.arity })?;
        let name: StrDeserializer<'_, Error> = name.as_ref().into_deserializer();
        seed.deserialize(name).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let index = self.index;
        self.index += 1;
        let term = self.terms.next().ok_or_else(malformed_view_error)?;
        seed.deserialize(TermDeserializer(term))
            .map_err(|error| Error::Attribute { index, source: Box::new(error) })
    }
}
