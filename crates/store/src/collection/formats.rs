//! Serialized forms of a collection: an image for logs, checkpoints and backups, and a term for text exports.
//!
//! An image records whether the collection uses its large representation. That determines the iteration
//! order, which must be the same on every replica.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_term::Term;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Collection, Image};
use crate::row_image::tokens::{TokenReader, Tokens};

/// The serialized forms of one collection type.
pub(super) trait Formats: Sized {
    /// The name in the reply to `TYPE`, and in exports.
    const NAME: &'static str;

    /// The serialized form of the type. The order of its fields is part of the file formats.
    type Image<'a>;

    fn to_image(&self) -> Self::Image<'_>;

    fn from_image(image: Self::Image<'_>) -> Self;

    /// The fields of the image, for a collection that is too large to encode at once.
    fn tokens(&self) -> Tokens<'_>;

    /// The inverse of `tokens`.
    fn read(from: &mut TokenReader<'_, '_>) -> Option<Self>;

    fn to_term(&self) -> Term;

    /// `None` if the term is malformed or of another type.
    fn from_term(term: &Term) -> Option<Self>;
}

pub(crate) fn serialize<S: Serializer>(collection: &Arc<Collection>, to: S) -> Result<S::Ok, S::Error> {
    collection.to_image().serialize(to)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Collection>, D::Error> {
    Image::deserialize(from).map(Collection::from_image).map(Arc::new)
}

/// Returns the bytes of an imported key, string or element. An integer is converted to its decimal digits, as
/// in Redis.
#[must_use]
pub fn bytes_of_term(term: &Term) -> Option<Cow<'_, [u8]>> {
    match term {
        Term::Binary(bytes) => Some(bytes.into()),
        Term::Int(number) => Some(number.to_string().into_bytes().into()),
        _ => None,
    }
}

pub(super) fn bytes_of_terms(terms: &[Term]) -> Option<Vec<Cow<'_, [u8]>>> {
    terms.iter().map(bytes_of_term).collect()
}

pub(super) fn binary(bytes: &[u8]) -> Term {
    Term::Binary(bytes.to_vec())
}

/// The tuple `{name, [element, …]}`.
pub(super) fn tagged(name: &'static str, elements: impl Iterator<Item = Term>) -> Term {
    Term::tuple([Term::atom(name), Term::list(elements)])
}

/// Returns the elements of a tuple built by `tagged`.
pub(super) fn untagged<'t>(name: &str, term: &'t Term) -> Option<&'t [Term]> {
    let Term::Tuple(parts) = term else { return None };
    match &**parts {
        [Term::Atom(tag), Term::List(elements)] if tag.as_str() == name => Some(elements),
        _ => None,
    }
}
