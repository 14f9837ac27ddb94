//! Serialization of hashes. The text form is an unordered map of the fields.

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use super::Hash;
use crate::collection::formats::{Formats, binary, bytes_of_term};
use crate::encoding;
use crate::op::Fields;

#[derive(Serialize, Deserialize)]
pub(crate) struct Image<'a> {
    large: bool,
    #[serde(borrow, serialize_with = "encoding::pairs")]
    elements: Fields<'a>,
}

impl Formats for Hash {
    const NAME: &'static str = "hash";

    type Image<'a> = Image<'a>;

    fn to_image(&self) -> Image<'_> {
        let elements = self.iter().map(|element| (element.field().into(), element.value().into()));
        Image { large: self.is_large(), elements: elements.collect() }
    }

    fn from_image(image: Image<'_>) -> Self {
        let mut hash = Self::default();
        if image.large {
            hash.enlarge();
        }
        for (field, value) in &image.elements {
            hash.insert(field, value);
        }
        hash
    }

    fn to_term(&self) -> Term {
        Term::map(self.iter().map(|element| (binary(element.field()), binary(element.value()))))
    }

    fn from_term(term: &Term) -> Option<Self> {
        let Term::Map(fields) = term else { return None };
        let mut hash = Self::default();
        for (field, value) in fields.iter() {
            hash.insert(&bytes_of_term(field)?, &bytes_of_term(value)?);
        }
        Some(hash)
    }
}
