//! serde's access types for the contents of containers. It is an error if a visitor does not consume all
//! elements, so that no element is silently lost.

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeSeed, EnumAccess, IntoDeserializer as _, MapAccess, SeqAccess, VariantAccess, Visitor,
};

use crate::de::TermDeserializer;
use crate::error::{Error, Result};
use crate::view::{MapIter, MapRef, SeqIter, SeqRef, TermRef, malformed_view_error};

/// The elements of a tuple, list or record.
pub(crate) struct Elements<'de> {
    terms: SeqIter<'de>,
    len: usize,
    read: usize,
    /// Whether errors report the position as an attribute index.
    attributes: bool,
    /// For a struct, its declared number of fields, including aliases. Reading a field past the end is then
    /// an error even if the field has a default, because it means that the positions do not match.
    fields: Option<usize>,
}

impl<'de> Elements<'de> {
    pub(crate) fn new(elements: SeqRef<'de>) -> Self {
        Self::from_iter(elements.iter(), elements.len())
    }

    fn from_iter(terms: SeqIter<'de>, len: usize) -> Self {
        Self { terms, len, read: 0, attributes: false, fields: None }
    }

    #[inline]
    pub(crate) fn of_record(elements: SeqRef<'de>, fields: Option<usize>) -> Self {
        Self { attributes: true, fields, ..Self::new(elements) }
    }

    #[inline]
    pub(crate) fn visit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let value = visitor.visit_seq(&mut self)?;
        if self.read == self.len {
            Ok(value)
        } else {
            Err(Error::Arity { expected: self.read, found: self.len })
        }
    }
}

impl<'de> SeqAccess<'de> for Elements<'de> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.read == self.len {
            return match self.fields {
                Some(expected) => Err(Error::Arity { expected, found: self.len }),
                None => Ok(None),
            };
        }
        let index = self.read;
        let term = self.terms.next().ok_or_else(malformed_view_error)?;
        self.read += 1;
        let value = seed.deserialize(TermDeserializer(term));
        value.map(Some).map_err(|error| match self.attributes {
            true => Error::Attribute { index, source: Box::new(error) },
            false => error,
        })
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len.saturating_sub(self.read))
    }
}

/// The pairs of a map.
pub(crate) struct Pairs<'de> {
    pairs: MapIter<'de>,
    value: Option<TermRef<'de>>,
    left: usize,
}

impl<'de> Pairs<'de> {
    pub(crate) fn new(pairs: MapRef<'de>) -> Self {
        Self { pairs: pairs.iter(), value: None, left: pairs.len() }
    }

    pub(crate) fn visit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value> {
        let value = visitor.visit_map(&mut self)?;
        if self.left == 0 {
            Ok(value)
        } else {
            Err(Error::Shape(format!("the map has {} more entries than the target type reads", self.left)))
        }
    }
}

impl<'de> MapAccess<'de> for Pairs<'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        if self.left == 0 {
            return Ok(None);
        }
        let (key, value) = self.pairs.next().ok_or_else(malformed_view_error)?;
        self.left -= 1;
        self.value = Some(value);
        seed.deserialize(TermDeserializer(key)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        let value =
            self.value.take().ok_or_else(|| Error::Shape("a map's value was read before its key".into()))?;
        seed.deserialize(TermDeserializer(value))
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// An encoded enum variant: either an atom (its name), or a tuple of its name followed by its values.
pub(crate) struct Variant<'de> {
    pub(crate) name: TermRef<'de>,
    pub(crate) content: Option<(SeqIter<'de>, usize)>,
}

impl<'de> Variant<'de> {
    /// Returns the variant's values, or an error unless there are exactly `expected` of them.
    fn content(self, expected: usize) -> Result<SeqIter<'de>> {
        let found = self.content.as_ref().map_or(0, |(_, len)| *len);
        match self.content {
            Some((terms, _)) if found == expected => Ok(terms),
            _ => Err(Error::Shape(format!(
                "the enum variant {:?} takes {expected} values, but {found} were given; use a tuple of its name followed by its values",
                self.name
            ))),
        }
    }

    /// Returns the variant's value, or an error unless there is exactly one.
    fn only(self) -> Result<TermDeserializer<'de>> {
        self.content(1)?.next().map(TermDeserializer).ok_or_else(malformed_view_error)
    }
}

impl<'de> EnumAccess<'de> for Variant<'de> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self)> {
        let name = self.name.as_atom().or_else(|| self.name.as_str()).unwrap_or_default();
        let name: StrDeserializer<'_, Error> = name.into_deserializer();
        Ok((seed.deserialize(name)?, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        match self.content {
            None => Ok(()),
            Some((_, found)) => Err(Error::Shape(format!(
                "the enum variant {:?} takes no values, but {found} were given; write it as an atom",
                self.name
            ))),
        }
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.only()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        Elements::from_iter(self.content(len)?, len).visit(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &'static [&'static str], visitor: V) -> Result<V::Value> {
        match self.only()?.0 {
            TermRef::Map(pairs) => Pairs::new(pairs).visit(visitor),
            other => Err(TermDeserializer(other).unexpected("a map of the variant's fields")),
        }
    }
}
