//! Probes the individual fields of a type to find their aliases and types.

use std::fmt;

use mnemon_table::schema::FieldType;
use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, IntoDeserializer as _, MapAccess, SeqAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::sample::{Sample, SampleStrings};

/// The result of a probe, returned from `deserialize` as an error.
#[derive(Debug)]
pub(super) enum ProbeResult {
    /// Two names refer to the same field.
    SameField,
    /// The probed field has this type.
    HasType(FieldType),
    /// The type rejected the sample input.
    Refused,
}

impl fmt::Display for ProbeResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl std::error::Error for ProbeResult {}

impl de::Error for ProbeResult {
    fn custom<M: fmt::Display>(_: M) -> Self {
        Self::Refused
    }

    fn duplicate_field(_: &'static str) -> Self {
        Self::SameField
    }
}

/// Returns the field index for each name that a struct lists. Aliases of a field are listed together and
/// share an index.
pub(crate) fn places<'de, T: Deserialize<'de>>(names: &'static [&'static str]) -> Vec<usize> {
    let mut place = 0;
    let next = names.windows(2).map(|pair| {
        place += usize::from(!is_same_field::<T>(pair[0], pair[1]));
        place
    });
    let mut places = vec![0];
    places.extend(next);
    places
}

/// Whether two names refer to the same field. A field that rejects every sample value is treated as the same
/// field as its neighbour.
fn is_same_field<'de, T: Deserialize<'de>>(first: &str, second: &str) -> bool {
    for (given, asked) in [(first, second), (second, first)] {
        match find::<T>(ProbeInput::Named { given: Some(given), asked }) {
            ProbeResult::SameField => return true,
            ProbeResult::HasType(_) => return false,
            ProbeResult::Refused => {}
        }
    }
    true
}

/// Returns the type of the named field.
pub(crate) fn named<'de, T: Deserialize<'de>>(name: &str) -> FieldType {
    of(find::<T>(ProbeInput::Named { given: None, asked: name }))
}

/// Returns the type of the tuple element at `place`.
pub(crate) fn at<'de, T: Deserialize<'de>>(place: usize) -> FieldType {
    of(find::<T>(ProbeInput::At { place }))
}

fn of(finding: ProbeResult) -> FieldType {
    if let ProbeResult::HasType(held) = finding { held } else { FieldType::Other }
}

fn find<'de, T: Deserialize<'de>>(script: ProbeInput<'_>) -> ProbeResult {
    let texts = SampleStrings::default();
    loop {
        match T::deserialize(ProbeDeserializer { script, texts: &texts }) {
            Err(ProbeResult::Refused) if texts.retry() => {}
            Err(finding) => return finding,
            Ok(_) => return ProbeResult::Refused,
        }
    }
}

/// The input presented to the probed type.
#[derive(Clone, Copy)]
enum ProbeInput<'s> {
    /// A sample value for the field `given`, followed by a probe of the field `asked`.
    Named { given: Option<&'s str>, asked: &'s str },
    /// Sample elements up to `place`, which is probed.
    At { place: usize },
}

#[derive(Clone, Copy)]
struct ProbeDeserializer<'s> {
    script: ProbeInput<'s>,
    texts: &'s SampleStrings,
}

impl<'de> Deserializer<'de> for ProbeDeserializer<'_> {
    type Error = ProbeResult;

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit unit_struct seq tuple
        tuple_struct map struct enum identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeResult> {
        match self.script {
            ProbeInput::Named { .. } => visitor.visit_map(self),
            ProbeInput::At { .. } => visitor.visit_seq(self),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeResult> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, ProbeResult> {
        visitor.visit_newtype_struct(self)
    }
}

impl<'de> MapAccess<'de> for ProbeDeserializer<'_> {
    type Error = ProbeResult;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, ProbeResult> {
        let ProbeInput::Named { given, asked } = self.script else { return Ok(None) };
        let name: de::value::StrDeserializer<'_, ProbeResult> = given.unwrap_or(asked).into_deserializer();
        seed.deserialize(name).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, ProbeResult> {
        match self.script {
            ProbeInput::Named { given: Some(_), asked } => {
                let value = seed.deserialize(Sample::new(self.texts))?;
                self.script = ProbeInput::Named { given: None, asked };
                Ok(value)
            }
            _ => seed.deserialize(FieldTypeProbe),
        }
    }
}

impl<'de> SeqAccess<'de> for ProbeDeserializer<'_> {
    type Error = ProbeResult;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, ProbeResult> {
        match self.script {
            ProbeInput::At { place: 0 } | ProbeInput::Named { .. } => {
                seed.deserialize(FieldTypeProbe).map(Some)
            }
            ProbeInput::At { place } => {
                self.script = ProbeInput::At { place: place - 1 };
                seed.deserialize(Sample::new(self.texts)).map(Some)
            }
        }
    }
}

/// A deserializer that reports which type a field requests.
struct FieldTypeProbe;

/// Implements deserializer methods that report a field type.
macro_rules! find {
    ($($method:ident => $held:expr;)*) => {
        $(fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, ProbeResult> {
            Err(ProbeResult::HasType($held))
        })*
    };
}

impl<'de> Deserializer<'de> for FieldTypeProbe {
    type Error = ProbeResult;

    forward_to_deserialize_any! {
        bytes byte_buf unit unit_struct seq tuple tuple_struct map struct identifier ignored_any
    }

    find! {
        deserialize_any => FieldType::Other;
        deserialize_bool => FieldType::Bool;
        deserialize_char => FieldType::Text;
        deserialize_str => FieldType::Text;
        deserialize_string => FieldType::Text;
        deserialize_i8 => FieldType::Int(i8::MIN.into()..=i8::MAX.into());
        deserialize_i16 => FieldType::Int(i16::MIN.into()..=i16::MAX.into());
        deserialize_i32 => FieldType::Int(i32::MIN.into()..=i32::MAX.into());
        deserialize_i64 => FieldType::Int(i64::MIN..=i64::MAX);
        deserialize_i128 => FieldType::Int(i64::MIN..=i64::MAX);
        deserialize_u8 => FieldType::Int(0..=u8::MAX.into());
        deserialize_u16 => FieldType::Int(0..=u16::MAX.into());
        deserialize_u32 => FieldType::Int(0..=u32::MAX.into());
        deserialize_u64 => FieldType::Int(0..=i64::MAX);
        deserialize_u128 => FieldType::Int(0..=i64::MAX);
        deserialize_f32 => FieldType::Float;
        deserialize_f64 => FieldType::Float;
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ProbeResult> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, ProbeResult> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, ProbeResult> {
        Err(ProbeResult::HasType(FieldType::Enum(variants)))
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use serde::Deserialize;

    use super::*;

    #[derive(Deserialize)]
    #[allow(dead_code, reason = "the fields are only probed, never read")]
    enum Kind {
        Book,
        Disc { sides: u8 },
    }

    #[test]
    #[allow(dead_code, reason = "the fields are only probed, never read")]
    fn aliases_share_the_place_of_their_field() {
        #[derive(Deserialize)]
        struct User {
            #[serde(alias = "number", alias = "a")]
            id: u32,
            from: IpAddr,
            #[serde(alias = "nick", alias = "zz")]
            name: String,
            kind: Kind,
            #[serde(default)]
            note: Option<Box<User>>,
        }
        let names = &["a", "id", "number", "from", "name", "nick", "zz", "kind", "note"];
        assert_eq!(places::<User>(names), [0, 0, 0, 1, 2, 2, 2, 3, 4]);
    }

    #[test]
    #[allow(dead_code, reason = "the fields are only probed, never read")]
    fn field_types_are_detected() {
        #[derive(Deserialize)]
        struct Item {
            id: u8,
            price: Option<f32>,
            kind: Kind,
            name: String,
        }
        assert_eq!(named::<Item>("id"), FieldType::Int(0..=255));
        assert_eq!(named::<Item>("price"), FieldType::Float);
        assert_eq!(named::<Item>("kind"), FieldType::Enum(&["Book", "Disc"]));
        assert_eq!(named::<Item>("name"), FieldType::Text);
        assert_eq!(named::<Item>("nothing"), FieldType::Other);
        type Row = (String, IpAddr, (Kind, Vec<u8>), i16);
        assert_eq!(at::<Row>(3), FieldType::Int(-32_768..=32_767));
        assert_eq!(at::<Row>(0), FieldType::Text);
        assert_eq!(at::<Row>(1), FieldType::Text);
        assert_eq!(at::<Row>(2), FieldType::Other);
    }
}
