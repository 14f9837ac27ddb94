//! Builds a sample of any serde type, by acting as its deserializer.
//!
//! A sample has the variants that its path names, and the first variant of every other enum. A `bool` counts as an enum.
//! Numbers and texts are derived from the names of their fields, so exchanging two fields changes the encoding.
//! Options are present and collections have one element, except where that would recurse forever.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::fmt::Display;

use mnemon_store::{Row, row_image};
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, VariantAccess, Visitor};

type Names = &'static [&'static str];

/// The path of the sample that has only first variants.
const ROOT: &str = ".";

/// Each starts a run of optional fields at the end of a struct that was pinned without them. Like a variant, a run appears
/// only in the samples whose path names one of its fields, or one of a later run.
const ADDED_FIELDS: Names = &["collations", "comparisons", "definition_history", "history_setting"];

/// The variants that samples have used, and paths to the others.
pub(super) struct Coverage {
    used: RefCell<BTreeSet<String>>,
    /// Each variant that a sample could have used, with the path to it.
    offered: RefCell<VecDeque<(String, String)>>,
}

impl Coverage {
    pub(super) fn new() -> Self {
        Self { used: RefCell::default(), offered: RefCell::new([(ROOT.to_owned(), ROOT.to_owned())].into()) }
    }

    pub(super) fn take_missing_path(&self) -> Option<String> {
        let mut offered = std::iter::from_fn(|| self.offered.borrow_mut().pop_front());
        offered.find(|(variant, _)| !self.used.borrow().contains(variant)).map(|(_, path)| path)
    }
}

/// Produces the value at one position of a sample.
#[derive(Clone)]
pub(super) struct Sampler<'s> {
    /// The path of the sample.
    target: &'s str,
    coverage: &'s Coverage,
    /// The path to this value.
    path: String,
    /// The enclosing structs and enums, each as its name and the names of its members.
    types: Vec<(&'static str, Names)>,
    /// The part of `path` within the innermost of these types.
    member: String,
}

impl<'s> Sampler<'s> {
    pub(super) fn new(target: &'s str, coverage: &'s Coverage) -> Self {
        coverage.used.borrow_mut().insert(ROOT.to_owned());
        Self { target, coverage, path: String::new(), types: Vec::new(), member: String::new() }
    }

    fn inside(mut self, name: &'static str, members: Names) -> Self {
        self.types.push((name, members));
        self.member.clear();
        self
    }

    fn child(&self, name: impl Display) -> Self {
        Self {
            path: format!("{}.{name}", self.path),
            member: format!("{}.{name}", self.member),
            ..self.clone()
        }
    }

    fn children(&self, names: impl IntoIterator<Item: Display>) -> Sequence<'s> {
        sequence(names.into_iter().map(|name| self.child(name)))
    }

    /// The name of this field or variant, or its position in a tuple.
    fn name(&self) -> &'static str {
        self.path.rsplit('.').next().unwrap_or_default().to_owned().leak()
    }

    /// Returns the sampler of the variant that leads to the target, or else of the first.
    fn choose(&self, variants: Names) -> Self {
        self.find(variants).unwrap_or_else(|| self.mark_used(self.child(variants[0])))
    }

    /// Offers each of the members to later samples, and returns the sampler of the one that leads to the target.
    fn find(&self, members: Names) -> Option<Self> {
        let mut found = None;
        for member in members.iter().map(|name| self.child(name)) {
            self.coverage.offered.borrow_mut().push_back((self.identity(&member), member.path.clone()));
            if self
                .target
                .strip_prefix(&member.path)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            {
                found = Some(self.mark_used(member));
            }
        }
        found
    }

    fn mark_used(&self, member: Self) -> Self {
        self.coverage.used.borrow_mut().insert(self.identity(&member));
        member
    }

    fn identity(&self, member: &Self) -> String {
        format!("{:?}{}", self.types.last(), member.member)
    }

    /// The content of an option or collection. It is empty in a type that is nested in itself.
    fn content(self) -> Option<Self> {
        let is_recursive = self.types.split_last().is_some_and(|(own, outer)| outer.contains(own));
        (!is_recursive).then_some(self)
    }

    /// A number that takes two bytes as a varint, unlike a `u8`.
    fn number(&self) -> u16 {
        let hash =
            self.name().bytes().fold(0_u16, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        256 + hash % 16_000
    }

    /// Records and rows validate their bytes. Any other byte string can be a record too.
    fn bytes(&self) -> Vec<u8> {
        match self.name() {
            "Row" => {
                row_image::encode(&Row::bytes(1, Some(2), b"key", b"value"), Vec::new()).expect("a valid row")
            }
            name => mnemon_term::to_record(&(name,)).expect("a valid record").into_bytes(),
        }
    }
}

/// Implements methods of `Deserializer` that take only a visitor.
macro_rules! visit {
    ($this:ident, $visitor:ident: $($($method:ident)|+ => $body:expr,)*) => {$($(
        fn $method<V: Visitor<'static>>($this, $visitor: V) -> Result<V::Value, Error> {
            $body
        }
    )+)*};
}

impl Deserializer<'static> for Sampler<'_> {
    type Error = Error;

    visit! { self, visitor:
        deserialize_any => visitor.visit_u16(self.number()),
        deserialize_u8 => visitor.visit_u8(self.number() as u8 | 0x80),
        deserialize_bool => visitor.visit_bool(self.choose(&["false", "true"]).name() == "true"),
        deserialize_str | deserialize_string => visitor.visit_borrowed_str(self.name()),
        deserialize_bytes | deserialize_byte_buf => visitor.visit_borrowed_bytes(self.bytes().leak()),
        deserialize_unit => visitor.visit_unit(),
        deserialize_option => match self.content() {
            Some(content) => visitor.visit_some(content),
            None => visitor.visit_none(),
        },
        deserialize_seq => visitor.visit_seq(sequence(self.content())),
        deserialize_map => {
            let entry = self.content().map(|entry| (entry.child("key"), entry));
            visitor.visit_map(MapDeserializer::new(entry.into_iter()))
        },
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'static>>
        i8 i16 i32 i64 i128 u16 u32 u64 u128 f32 f64 char unit_struct identifier ignored_any
    }

    fn deserialize_newtype_struct<V: Visitor<'static>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'static>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.tuple_variant(len, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'static>>(
        self,
        name: &str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        // An index without collations is a single number.
        if name == "IndexId" {
            return self.deserialize_u64(visitor);
        }
        self.tuple_variant(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'static>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.inside(name, fields).struct_variant(fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'static>>(
        self,
        name: &'static str,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(self.inside(name, variants).choose(variants))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

impl EnumAccess<'static> for Sampler<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        seed.deserialize(self.name().into_deserializer()).map(|variant| (variant, self))
    }
}

impl VariantAccess<'static> for Sampler<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'static>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'static>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.children(0..len))
    }

    fn struct_variant<V: Visitor<'static>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        let end_of_run = |from: usize| {
            from + fields[from..].iter().take_while(|name| !ADDED_FIELDS.contains(name)).count()
        };
        let named = self.find(&fields[end_of_run(0)..]).map(|member| member.name());
        let from = fields.iter().position(|name| Some(*name) == named).map_or(0, |at| at + 1);
        visitor.visit_seq(self.children(&fields[..end_of_run(from)]))
    }
}

impl IntoDeserializer<'static> for Sampler<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

type Sequence<'s> = SeqDeserializer<std::vec::IntoIter<Sampler<'s>>, Error>;

fn sequence<'s>(elements: impl IntoIterator<Item = Sampler<'s>>) -> Sequence<'s> {
    SeqDeserializer::new(Vec::from_iter(elements).into_iter())
}
