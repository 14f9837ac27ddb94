//! Discovers the record shape of a Rust type without a value of the type.
//!
//! The type is deserialized from a probe that has no data, and its first request reveals its shape. This
//! module does not read or write records.

mod fields;
mod sample;

pub(crate) use fields::{at as field_at, named as field_named, places as field_indexes};
pub(crate) use sample::sample_with_fields;

use std::fmt;

use mnemon_term::MAX_ARITY;
use serde::de::{self, Deserialize, Deserializer, Visitor};
use serde::forward_to_deserialize_any;

/// Maximum number of wrappers (newtypes, options) to unwrap around a record type.
const WRAPPERS_MAX: usize = 16;

/// The form that a type requests from a deserializer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// A struct with these field names, in declaration order and including aliases.
    Struct(&'static [&'static str]),
    /// A tuple or tuple struct of this length.
    Tuple(usize),
    /// A sequence of any length, or any value.
    Open,
    /// A type that cannot be a record, with a description.
    Other(&'static str),
}

/// Returns the shape of `T`.
pub(crate) fn shape_of<'de, T: Deserialize<'de>>() -> Shape {
    match T::deserialize(Probe { left: WRAPPERS_MAX }) {
        Err(ReportedShape(shape)) => shape,
        // The type deserialized without reading any input.
        Ok(_) => Shape::Open,
    }
}

impl Shape {
    /// Checks that records with these attributes can be read as this shape. Struct field names are not
    /// checked.
    ///
    /// # Errors
    /// A description of the mismatch.
    pub(crate) fn fits(&self, names: &[&str]) -> Result<(), String> {
        let found = names.len();
        match self {
            Self::Open => Ok(()),
            Self::Other(what) => Err(format!(
                "a record must be a struct (without `flatten`) or a tuple, but the type is {what}"
            )),
            Self::Tuple(expected) if *expected == found => Ok(()),
            Self::Tuple(expected) => Err(format!(
                "the type is a tuple of {expected} elements, but the table has the {found} attributes {}",
                names.join(", ")
            )),
            // Struct field names are checked in the `layout` module.
            Self::Struct(_) => Ok(()),
        }
    }
}

/// A deserializer without data that reports the first request it receives.
struct Probe {
    left: usize,
}

/// The error used to return the shape from `deserialize`.
#[derive(Debug)]
struct ReportedShape(Shape);

impl fmt::Display for ReportedShape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

impl std::error::Error for ReportedShape {}

impl de::Error for ReportedShape {
    fn custom<M: fmt::Display>(_: M) -> Self {
        Self(Shape::Open)
    }
}

impl Probe {
    fn deeper(self) -> Result<Self, ReportedShape> {
        let left = self.left.checked_sub(1).ok_or(ReportedShape(Shape::Open))?;
        Ok(Self { left })
    }
}

/// Implements deserializer methods that report `Shape::Other`.
macro_rules! other {
    ($($method:ident => $what:literal)*) => {
        $(fn $method<V: Visitor<'de>>(self, _: V) -> Result<V::Value, ReportedShape> {
            Err(ReportedShape(Shape::Other($what)))
        })*
    };
}

impl<'de> Deserializer<'de> for Probe {
    type Error = ReportedShape;

    forward_to_deserialize_any! { seq identifier ignored_any }

    other! {
        deserialize_bool => "a bool"
        deserialize_i8 => "an integer"
        deserialize_i16 => "an integer"
        deserialize_i32 => "an integer"
        deserialize_i64 => "an integer"
        deserialize_i128 => "an integer"
        deserialize_u8 => "an integer"
        deserialize_u16 => "an integer"
        deserialize_u32 => "an integer"
        deserialize_u64 => "an integer"
        deserialize_u128 => "an integer"
        deserialize_f32 => "a float"
        deserialize_f64 => "a float"
        deserialize_char => "a char"
        deserialize_str => "text"
        deserialize_string => "text"
        deserialize_bytes => "bytes"
        deserialize_byte_buf => "bytes"
        deserialize_unit => "a unit"
        deserialize_map => "a map, or a struct with `flatten`"
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, ReportedShape> {
        Err(ReportedShape(Shape::Open))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: V,
    ) -> Result<V::Value, ReportedShape> {
        Err(ReportedShape(Shape::Other("a unit struct")))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, ReportedShape> {
        Err(ReportedShape(Shape::Other("an enum")))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ReportedShape> {
        visitor.visit_some(self.deeper()?)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, ReportedShape> {
        visitor.visit_newtype_struct(self.deeper()?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, ReportedShape> {
        Err(ReportedShape(match fields.len() {
            0 => Shape::Other("a struct without fields"),
            _ => Shape::Struct(fields),
        }))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, _: V) -> Result<V::Value, ReportedShape> {
        Err(ReportedShape(match len {
            1..=MAX_ARITY => Shape::Tuple(len),
            _ => Shape::Other("a tuple that is empty or has too many elements for a record"),
        }))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, ReportedShape> {
        self.deserialize_tuple(len, visitor)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    use super::*;

    #[test]
    #[allow(dead_code, reason = "the fields are only probed, never read")]
    fn shapes_are_detected_without_a_value() {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct User {
            id: u32,
            #[serde(skip)]
            cached: bool,
            full_name: String,
        }
        #[derive(Deserialize)]
        struct Wrapper(User);
        #[derive(Deserialize)]
        struct Pair(u8, u8);
        #[derive(Deserialize)]
        enum State {
            On,
        }
        #[derive(Deserialize)]
        struct Flat {
            #[serde(flatten)]
            rest: BTreeMap<String, u8>,
        }
        #[derive(Deserialize)]
        #[serde(from = "(u32, String)")]
        struct FromPair;
        impl From<(u32, String)> for FromPair {
            fn from(_: (u32, String)) -> Self {
                Self
            }
        }
        let fields = Shape::Struct(&["id", "fullName"]);
        assert_eq!(shape_of::<User>(), fields);
        assert_eq!(shape_of::<Wrapper>(), fields);
        assert_eq!(shape_of::<Box<User>>(), fields);
        assert_eq!(shape_of::<Pair>(), Shape::Tuple(2));
        assert_eq!(shape_of::<FromPair>(), Shape::Tuple(2));
        assert_eq!(shape_of::<(u8, String, f64)>(), Shape::Tuple(3));
        assert_eq!(shape_of::<Vec<u8>>(), Shape::Open);
        assert_eq!(shape_of::<Vec<mnemon_term::Term>>(), Shape::Open);
        assert_eq!(shape_of::<State>(), Shape::Other("an enum"));
        assert!(matches!(shape_of::<Flat>(), Shape::Other(_)));
        assert!(matches!(shape_of::<String>(), Shape::Other("text")));
        assert_eq!(shape_of::<()>(), Shape::Other("a unit"));
        assert_eq!(shape_of::<[u8; 3]>(), Shape::Tuple(3));
    }

    #[test]
    fn a_type_fits_as_many_attributes_as_it_has_elements() {
        assert!(Shape::Tuple(2).fits(&["key"]).is_err_and(|why| why.contains("2 elements")));
        assert_eq!(Shape::Tuple(1).fits(&["key"]), Ok(()));
        assert!(Shape::Other("text").fits(&["key"]).is_err());
        assert_eq!(Shape::Open.fits(&["key"]), Ok(()));
    }

    #[test]
    fn probing_a_recursive_type_terminates() {
        #[derive(Deserialize)]
        #[allow(dead_code, reason = "the type is only probed, never constructed")]
        struct Endless(Box<Endless>);
        assert_eq!(shape_of::<Endless>(), Shape::Open);
    }
}
