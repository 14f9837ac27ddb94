//! A deserializer that leads a type to one of its parts, and reports what that part asks for.

use std::any::type_name;
use std::cell::Cell;
use std::fmt;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use serde::de::value::{MapDeserializer, StrDeserializer};
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

use super::sample::{Choices, Sample, Variant};

pub(crate) type Names = &'static [&'static str];

/// Follows a path through one type.
pub(super) type Prober = fn(&[Step<'_>]) -> Finding;

/// A step of a path. The last four kinds end it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step<'s> {
    /// The content of an option or a newtype.
    Content,
    /// A field of a struct, or a variant of an enum.
    Member(&'s str),
    /// An element of a tuple or a sequence. In a map, 0 is the key and 1 the value.
    Element(usize),
    /// Finds the identity of a field or variant.
    Identify(&'s str),
    /// Finds the discriminant of a variant.
    Discriminant(&'static str),
    /// Offers a struct that has only these fields.
    OfferFields(&'s [&'s str]),
    /// Offers a text.
    OfferText(&'s str),
}

#[derive(Clone, Copy, Default)]
pub(super) enum Finding {
    Request(Request),
    /// A number that only the aliases of a member share.
    Identity(u64),
    Discriminant(i128),
    Accepted,
    /// The offer was refused, or the path cannot be followed.
    #[default]
    Nothing,
}

/// What a part asks its deserializer for. The names of types are those of [`type_name`].
#[derive(Clone, Copy)]
pub(super) struct Request {
    pub(super) form: Form,
    /// The type of the part. It is empty if serde does not reveal it.
    pub(super) declared_type: &'static str,
    /// The type that is being read, from which the part may be converted.
    pub(super) read_type: &'static str,
    /// Whether serde has derived the implementation that reads it.
    pub(super) is_derived: bool,
}

impl Request {
    /// Whether the part has `#[serde(with)]`.
    pub(super) fn has_format(&self) -> bool {
        // The name ends with the wrapper's lifetime and parameters.
        self.declared_type.contains("::__DeserializeWith")
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Any,
    Unit,
    Bool,
    /// An integer between these bounds, as far as an `i64` can hold them.
    Int(i64, i64),
    Float,
    Text,
    Bytes,
    Option,
    Newtype,
    Sequence,
    Tuple(usize),
    Map,
    Struct(Names),
    Enum(Names),
}

/// The error that ends a probe.
#[derive(Debug)]
pub(super) struct Stop;

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the probe has ended")
    }
}

impl std::error::Error for Stop {}

impl de::Error for Stop {
    fn custom<M: fmt::Display>(_: M) -> Self {
        Self
    }
}

/// The [`Prober`] of `T`.
pub(super) fn probe<T: DeserializeOwned>(path: &[Step<'_>]) -> Finding {
    let (finding, choices) = (&Cell::default(), &Choices::default());
    loop {
        drop(T::deserialize(Probe { path, declared_type: type_name::<T>(), finding, choices }));
        if !matches!(finding.get(), Finding::Nothing) || !choices.retry() {
            return finding.get();
        }
    }
}

#[derive(Clone, Copy)]
struct Probe<'p> {
    path: &'p [Step<'p>],
    declared_type: &'static str,
    /// The type may discard an error, so the result does not travel in one.
    finding: &'p Cell<Finding>,
    choices: &'p Choices,
}

impl Probe<'_> {
    fn report<'de, V: Visitor<'de>>(self, form: Form, _: V) -> Result<V::Value, Stop> {
        Err(self.report_names(form, type_name::<V::Value>(), type_name::<V>()))
    }

    fn report_names(self, form: Form, read_type: &'static str, visitor: &str) -> Stop {
        if self.path.is_empty() {
            let is_derived = visitor.contains("::__Visitor");
            self.finding.set(Finding::Request(Request {
                form,
                declared_type: self.declared_type,
                read_type,
                is_derived,
            }));
        }
        Stop
    }

    /// A `Discriminant` has no order, but prints its number.
    fn report_discriminant(self, discriminant: &dyn fmt::Debug) -> Stop {
        let number =
            format!("{discriminant:?}").trim_matches(|c: char| c != '-' && !c.is_ascii_digit()).parse();
        self.finding.set(number.map_or(Finding::Nothing, Finding::Discriminant));
        Stop
    }

    fn report_offer<T>(self, result: Result<T, Stop>) -> Result<T, Stop> {
        self.finding.set(if result.is_ok() { Finding::Accepted } else { Finding::Nothing });
        Err(Stop)
    }

    fn next(self, declared_type: &'static str) -> Self {
        Self { path: self.path.get(1..).unwrap_or_default(), declared_type, ..self }
    }

    fn descend<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        seed.deserialize(self.next(type_name::<S::Value>())).and(Err(Stop))
    }

    fn text<'de, V: Visitor<'de>>(self, form: Form, visitor: V) -> Result<V::Value, Stop> {
        match self.path {
            [Step::OfferText(text)] => self.report_offer(visitor.visit_str(text)),
            _ => self.report(form, visitor),
        }
    }

    fn elements<'de, V: Visitor<'de>>(self, form: Form, visitor: V) -> Result<V::Value, Stop> {
        match *self.path {
            [Step::Element(samples), ..] => visitor.visit_seq(Elements { probe: self, samples }),
            _ => self.report(form, visitor),
        }
    }

    /// Supplies the name of the member that the next step names.
    fn name<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        match self.path {
            [Step::Member(name), ..] => seed.deserialize(StrDeserializer::new(name)),
            // Derived code reads a name as a variant of this enum.
            [Step::Identify(name)] if type_name::<S::Value>().ends_with("::__Field") => {
                let member = std::mem::discriminant(&seed.deserialize(StrDeserializer::<Stop>::new(name))?);
                self.finding
                    .set(Finding::Identity(BuildHasherDefault::<DefaultHasher>::default().hash_one(member)));
                Err(Stop)
            }
            _ => Err(Stop),
        }
    }
}

/// Implements deserializer methods by passing their form to a method of the probe.
macro_rules! forms {
    ($($($method:ident)|+ => $handler:ident($form:expr);)*) => {$($(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
            self.$handler($form, visitor)
        }
    )+)*};
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Stop;

    forms! {
        deserialize_any => text(Form::Any);
        deserialize_char | deserialize_str | deserialize_string | deserialize_identifier => text(Form::Text);
        deserialize_unit | deserialize_ignored_any => report(Form::Unit);
        deserialize_bool => report(Form::Bool);
        deserialize_i8 => report(Form::Int(i8::MIN.into(), i8::MAX.into()));
        deserialize_i16 => report(Form::Int(i16::MIN.into(), i16::MAX.into()));
        deserialize_i32 => report(Form::Int(i32::MIN.into(), i32::MAX.into()));
        deserialize_i64 | deserialize_i128 => report(Form::Int(i64::MIN, i64::MAX));
        deserialize_u8 => report(Form::Int(0, u8::MAX.into()));
        deserialize_u16 => report(Form::Int(0, u16::MAX.into()));
        deserialize_u32 => report(Form::Int(0, u32::MAX.into()));
        deserialize_u64 | deserialize_u128 => report(Form::Int(0, i64::MAX));
        deserialize_f32 | deserialize_f64 => report(Form::Float);
        deserialize_bytes | deserialize_byte_buf => report(Form::Bytes);
        deserialize_seq => elements(Form::Sequence);
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Stop> {
        self.report(Form::Unit, visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        match self.path {
            [Step::Content, ..] => visitor.visit_some(self.next(without_option(type_name::<V::Value>()))),
            _ => self.report(Form::Option, visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Stop> {
        match self.path {
            [Step::Content, ..] => visitor.visit_newtype_struct(self.next("")),
            _ => self.elements(Form::Newtype, visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.tuple_variant(len, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.tuple_variant(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        match *self.path {
            [Step::Element(samples), ..] => visitor.visit_map(Elements { probe: self, samples }),
            _ => self.report(Form::Map, visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.struct_variant(fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        match *self.path {
            [] => self.report(Form::Enum(variants), visitor),
            [Step::Discriminant(name)] => {
                let value = visitor.visit_enum(Variant { name, sample: Sample::new(self.choices) })?;
                Err(self.report_discriminant(&std::mem::discriminant(&value)))
            }
            _ => visitor.visit_enum(self),
        }
    }
}

/// Removes an outer `Option` from the name of a type.
pub(super) fn without_option(name: &str) -> &str {
    name.strip_prefix("core::option::Option<").and_then(|inner| inner.strip_suffix('>')).unwrap_or(name)
}

/// The first and the last segment of a type's path. The modules between them are not stable.
pub(super) fn crate_and_name(type_name: &str) -> Option<(&str, &str)> {
    let path = without_option(type_name).split('<').next()?;
    Some((path.split_once("::")?.0, path.rsplit_once("::")?.1))
}

impl<'de> MapAccess<'de> for Probe<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        self.name(seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        self.descend(seed)
    }
}

impl<'de> EnumAccess<'de> for Probe<'_> {
    type Error = Stop;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Stop> {
        Ok((self.name(seed)?, self.next("")))
    }
}

/// A variant is probed as the tuple of its values, or as a struct.
impl<'de> VariantAccess<'de> for Probe<'_> {
    type Error = Stop;

    fn unit_variant(self) -> Result<(), Stop> {
        Err(self.report_names(Form::Tuple(0), "", ""))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Stop> {
        if self.path.is_empty() { Err(self.report_names(Form::Tuple(1), "", "")) } else { self.descend(seed) }
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Stop> {
        self.elements(Form::Tuple(len), visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Stop> {
        match self.path {
            [] => self.report(Form::Struct(fields), visitor),
            [Step::OfferFields(names)] => {
                let samples = Vec::from_iter(names.iter().map(|name| (*name, Sample::new(self.choices))));
                self.report_offer(visitor.visit_map(MapDeserializer::new(samples.into_iter())))
            }
            _ => visitor.visit_map(self),
        }
    }
}

/// A number of samples, followed by the probed element.
struct Elements<'p> {
    probe: Probe<'p>,
    samples: usize,
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Stop;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        self.next_value_seed(seed).map(Some)
    }
}

impl<'de> MapAccess<'de> for Elements<'_> {
    type Error = Stop;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Stop> {
        self.next_value_seed(seed).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Stop> {
        let Some(left) = self.samples.checked_sub(1) else { return self.probe.descend(seed) };
        self.samples = left;
        seed.deserialize(Sample::new(self.probe.choices))
    }
}
