//! Discovers the structure of a Rust type without a value of the type.
//!
//! The type is deserialized from a probe that has no data, and its requests reveal its parts. This
//! module does not read or write records.

mod container;
mod order;
mod part;
mod probe;
mod sample;
mod values;

pub(crate) use container::Container;
pub(crate) use order::Order;
pub(crate) use part::{Part, names_of, parts_of};
pub(crate) use probe::Names;
pub(crate) use sample::sample_with_fields;
pub(crate) use values::values_of;

use mnemon_term::MAX_ARITY;
use serde::de::DeserializeOwned;

use probe::Form;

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
pub(crate) fn shape_of<T: DeserializeOwned>() -> Shape {
    let Some(request) = Part::record::<T>().request() else { return Shape::Open };
    Shape::Other(match request.form {
        Form::Struct(fields @ [_, ..]) => return Shape::Struct(fields),
        Form::Tuple(len @ 1..=MAX_ARITY) => return Shape::Tuple(len),
        Form::Any | Form::Sequence | Form::Option | Form::Newtype => return Shape::Open,
        Form::Struct(_) => "a struct without fields",
        Form::Tuple(_) => "a tuple that is empty or has too many elements for a record",
        Form::Map if request.is_derived => {
            "a struct with `flatten`. Remove `#[serde(flatten)]` to store that field as one attribute, or wrap the \
             type, as in `struct Row { id: u64, value: YourType }`"
        }
        Form::Map => "a map",
        Form::Enum(_) => "an enum",
        Form::Unit => "a unit",
        Form::Bool => "a bool",
        Form::Int(..) => "an integer",
        Form::Float => "a float",
        Form::Text => "text",
        Form::Bytes => "bytes",
    })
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
