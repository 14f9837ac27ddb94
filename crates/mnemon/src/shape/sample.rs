//! Sample values to feed to a type's `Deserialize` implementation. Some properties of a type, such as the
//! type of its second field, can be observed only after it has read a value.

use std::cell::{Cell, RefCell};

use serde::de::value::MapDeserializer;
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::probe::Stop;

/// Candidate strings. Common types that parse from text accept at least one of them.
const TEXTS: [&str; 18] = [
    "a",
    "1",
    "1.0",
    "00000000-0000-0000-0000-000000000001",
    "2000-01-01T00:00:00Z",
    "2000-01-01T00:00:00",
    "2000-01-01",
    "00:00:00",
    "127.0.0.1",
    "127.0.0.1:80",
    "::1",
    "http://localhost/",
    "2000-01-01 00:00:00.0 +00:00:00",
    "2000-01-01 00:00:00.0",
    "2000-01-01T00:00:00+00:00[+00:00]",
    "[::1]:80",
    "a@example.org",
    "00000000000000000000000001",
];

/// Maximum nesting depth of a sample value.
const LEVELS_MAX: usize = 8;

/// Builds a struct with samples in the named fields, and defaults in the others.
pub(crate) fn sample_with_fields<T: DeserializeOwned>(names: &[&str]) -> Option<T> {
    let choices = Choices::default();
    loop {
        match T::deserialize(MapDeserializer::new(names.iter().map(|name| (*name, Sample::new(&choices))))) {
            Err(_) if choices.retry() => {}
            sample => return sample.ok(),
        }
    }
}

/// Tracks which of the candidate strings in `TEXTS` to supply each time the type asks for a string, and which variants.
#[derive(Default)]
pub(super) struct Choices {
    texts: RefCell<Vec<usize>>,
    asked: Cell<usize>,
    /// Whether an attempt has met a deeply nested enum, whose first variant may contain the enum itself.
    has_deep_enum: Cell<bool>,
    tries_last_variants: Cell<bool>,
}

impl Choices {
    fn next(&self) -> &'static str {
        let mut choices = self.texts.borrow_mut();
        let at = self.asked.replace(self.asked.get() + 1);
        if at == choices.len() {
            choices.push(0);
        }
        TEXTS[choices[at]]
    }

    fn variant(&self, variants: &[&'static str], levels_left: usize) -> Option<&'static str> {
        let is_deep = levels_left <= LEVELS_MAX / 2;
        self.has_deep_enum.set(self.has_deep_enum.get() || is_deep);
        if is_deep && self.tries_last_variants.get() { variants.last() } else { variants.first() }.copied()
    }

    /// Selects the next candidate for the last rejected string and resets for another attempt. Returns
    /// `false` if none is left.
    pub(super) fn retry(&self) -> bool {
        let asked = self.asked.replace(0);
        let mut choices = self.texts.borrow_mut();
        choices.truncate(asked);
        match choices.last_mut() {
            Some(last) if *last + 1 < TEXTS.len() => {
                *last += 1;
                true
            }
            _ => {
                choices.clear();
                self.has_deep_enum.get() && !self.tries_last_variants.replace(true)
            }
        }
    }
}

/// A deserializer that produces a sample of any requested type.
#[derive(Clone, Copy)]
pub(super) struct Sample<'t> {
    choices: &'t Choices,
    levels: usize,
}

impl<'t> Sample<'t> {
    pub(super) fn new(choices: &'t Choices) -> Self {
        Self { choices, levels: LEVELS_MAX }
    }

    fn within(self) -> Result<Self, Stop> {
        let levels = self.levels.checked_sub(1).ok_or(Stop)?;
        Ok(Self { levels, ..self })
    }
}

impl IntoDeserializer<'_, Stop> for Sample<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Implements deserializer methods that produce a fixed value.
macro_rules! give {
    ($($method:ident => $visit:ident $value:tt)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            visitor.$visit $value
        })*
    };
}

impl<'de> Deserializer<'de> for Sample<'_> {
    type Error = Stop;

    give! {
        deserialize_ignored_any => visit_unit()
        deserialize_bool => visit_bool(true)
        deserialize_i8 => visit_i8(1)
        deserialize_i16 => visit_i16(1)
        deserialize_i32 => visit_i32(1)
        deserialize_i64 => visit_i64(1)
        deserialize_i128 => visit_i128(1)
        deserialize_u8 => visit_u8(1)
        deserialize_u16 => visit_u16(1)
        deserialize_u32 => visit_u32(1)
        deserialize_u64 => visit_u64(1)
        deserialize_u128 => visit_u128(1)
        deserialize_f32 => visit_f32(1.0)
        deserialize_f64 => visit_f64(1.0)
        deserialize_char => visit_char('a')
        deserialize_bytes => visit_bytes(&[])
        deserialize_byte_buf => visit_bytes(&[])
        deserialize_option => visit_none()
        deserialize_unit => visit_unit()
    }

    /// Tries a number first.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        match self.choices.next() {
            text if text == TEXTS[0] => visitor.visit_i64(1),
            text => visitor.visit_str(text),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_str(self.choices.next())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_str(visitor)
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        visitor.visit_newtype_struct(self.within()?)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(SampleSequence { sample: self, left: 0 })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_map(SampleSequence { sample: self, left: 0 })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        visitor.visit_seq(SampleSequence { sample: self.within()?, left: len })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let name = self.choices.variant(variants, self.levels).ok_or(Stop)?;
        visitor.visit_enum(Variant { name, sample: self.within()? })
    }
}

/// A sequence of `left` samples.
struct SampleSequence<'t> {
    sample: Sample<'t>,
    left: usize,
}

impl<'de> SeqAccess<'de> for SampleSequence<'_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(self.sample).map(Some)
    }
}

/// Sample maps are empty.
impl<'de> MapAccess<'de> for SampleSequence<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<Option<S::Value>, Stop> {
        Ok(None)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<S::Value, Stop> {
        Err(Stop)
    }
}

/// A variant with samples as its values.
pub(super) struct Variant<'t> {
    pub(super) name: &'static str,
    pub(super) sample: Sample<'t>,
}

impl<'de, 't> EnumAccess<'de> for Variant<'t> {
    type Error = Stop;
    type Variant = Sample<'t>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Sample<'t>), Stop> {
        let name: serde::de::value::StrDeserializer<'_, Stop> = self.name.into_deserializer();
        Ok((seed.deserialize(name)?, self.sample))
    }
}

impl<'de> VariantAccess<'de> for Sample<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(fields.len(), visitor)
    }
}
