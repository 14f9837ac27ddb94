//! Values that are accessed by element: the hashes, lists, sets and sorted sets of `db0`…`db15`, and the
//! objects under a key of a bag.
//!
//! All are persistent data structures. A clone shares every element, so a before-image for an open snapshot
//! copies only the changed path, not the whole value. Small hashes, lists, sets and sorted sets are `packed` instead.
//!
//! Each type has a module for its data structure, with submodules for its operations (`step`), their
//! execution (`apply`) and its serialization (`formats`).

pub mod bag;
pub(crate) mod formats;
pub mod hash;
pub(crate) mod list;
pub(crate) mod packed;
mod pages;
mod sequence;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(crate) mod stream;

use std::borrow::Cow;

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

use crate::row::Row;
use crate::row_image::tokens::{Token, TokenReader, Tokens};
pub use bag::Bag;
use formats::Formats;
pub use formats::bytes_of_term;
pub use hash::Hash;
use hash::formats::ExpiringImage;
pub use list::{End, List, positions};
use packed::{Buffer, Packing};
pub use sequence::Sequence;
pub use set::Set;
pub use sorted_set::{LexBound, ScoreBound, SortedSet, Span};
pub use stream::{
    Claim, Consumer, Group, Pending, Stream, StreamEntry, StreamId, StreamMetadata, StreamTrim,
};

/// A concrete collection type.
pub trait CollectionType: Clone + Default {
    /// The value of a row, if it has this type. O(1), and allocates nothing.
    fn of_row(row: &Row) -> Option<Cow<'_, Self>>;
    /// Downcasts a collection to this type.
    fn of(collection: &Collection) -> Option<&Self>;
    /// Downcasts a collection to this type, mutably.
    fn of_mut(collection: &mut Collection) -> Option<&mut Self>;
    /// Wraps `self` in a `Collection`.
    fn into_collection(self) -> Collection;
}

/// Defines [`Collection`] and the methods that only delegate to the concrete type.
macro_rules! collection_types {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A value made of elements.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Collection {
            $($(#[$doc])* $name($name),)*
        }

        impl Collection {
            /// Returns the number of elements.
            #[must_use]
            pub fn len(&self) -> usize {
                match self { $(Self::$name(own) => own.len(),)* }
            }

            /// The value's type, as Redis's `TYPE` names it.
            #[must_use]
            pub fn type_name(&self) -> &'static str {
                match self { $(Self::$name(_) => $name::NAME,)* }
            }

            /// Converts the collection to a term for export. O(elements).
            #[must_use]
            pub fn to_term(&self) -> Term {
                match self { $(Self::$name(own) => own.to_term(),)* }
            }

            /// Converts an imported term to a collection, if it represents one. The result may be empty.
            /// O(elements).
            #[must_use]
            pub fn from_term(term: &Term) -> Option<Self> {
                None$(.or_else(|| $name::from_term(term).map(Self::$name)))*
            }

            fn memory_of_elements(&self) -> usize {
                match self { $(Self::$name(own) => own.memory(),)* }
            }

            fn to_image(&self) -> Image<'_> {
                if let Some(image) = Hash::of(self).and_then(ExpiringImage::of) {
                    return Image::ExpiringHash(image);
                }
                match self { $(Self::$name(own) => Image::$name(own.to_image()),)* }
            }

            fn from_image(image: Image<'_>) -> Self {
                match image {
                    $(Image::$name(own) => Self::$name($name::from_image(own)),)*
                    Image::ExpiringHash(own) => Self::Hash(own.into_hash()),
                }
            }
        }

        $(impl CollectionType for $name {
            #[inline]
            fn of_row(row: &Row) -> Option<Cow<'_, Self>> {
                match row.as_collection()? {
                    Cow::Borrowed(Collection::$name(own)) => Some(Cow::Borrowed(own)),
                    Cow::Owned(Collection::$name(own)) => Some(Cow::Owned(own)),
                    _ => None,
                }
            }

            fn of(collection: &Collection) -> Option<&Self> {
                if let Collection::$name(own) = collection { Some(own) } else { None }
            }

            fn of_mut(collection: &mut Collection) -> Option<&mut Self> {
                if let Collection::$name(own) = collection { Some(own) } else { None }
            }

            fn into_collection(self) -> Collection {
                Collection::$name(self)
            }
        })*
    };
}

/// The position of a variant is its tag in logs, checkpoints and backups, so add new ones at the end.
#[derive(Serialize, Deserialize)]
enum Image<'a> {
    Hash(#[serde(borrow)] <Hash as Formats>::Image<'a>),
    Bag(#[serde(borrow)] <Bag as Formats>::Image<'a>),
    List(#[serde(borrow)] <List as Formats>::Image<'a>),
    Set(#[serde(borrow)] <Set as Formats>::Image<'a>),
    SortedSet(#[serde(borrow)] <SortedSet as Formats>::Image<'a>),
    Stream(#[serde(borrow)] <Stream as Formats>::Image<'a>),
    ExpiringHash(#[serde(borrow)] ExpiringImage<'a>),
}

impl Collection {
    /// The fields of the collection's [`Image`], starting with its tag.
    pub(crate) fn tokens(&self) -> Tokens<'_> {
        let (tag, fields) = match self {
            Self::Hash(own) => {
                ExpiringImage::tokens(own).map_or_else(|| (0, own.tokens()), |fields| (6, fields))
            }
            Self::Bag(own) => (1, own.tokens()),
            Self::List(own) => (2, own.tokens()),
            Self::Set(own) => (3, own.tokens()),
            Self::SortedSet(own) => (4, own.tokens()),
            Self::Stream(own) => (5, own.tokens()),
        };
        Box::new(std::iter::once(Token::Number(tag)).chain(fields))
    }

    /// The inverse of `tokens`.
    pub(crate) fn read(from: &mut TokenReader<'_, '_>) -> Option<Self> {
        match from.number()? {
            0 => Hash::read(from).map(Self::Hash),
            1 => Bag::read(from).map(Self::Bag),
            2 => List::read(from).map(Self::List),
            3 => Set::read(from).map(Self::Set),
            4 => SortedSet::read(from).map(Self::SortedSet),
            5 => Stream::read(from).map(Self::Stream),
            6 => ExpiringImage::read(from).map(Self::Hash),
            _ => None,
        }
    }
}

collection_types! {
    /// Fields and their values, Redis's hash.
    Hash,
    /// The objects under one key of a bag.
    Bag,
    /// Elements in insertion order, Redis's list.
    List,
    /// Unordered members, Redis's set.
    Set,
    /// Members ordered by score, Redis's sorted set.
    SortedSet,
    /// Time-ordered entries with consumer groups, Redis's stream.
    Stream,
}

impl Collection {
    /// The bytes of a collection that fits into its row.
    pub(crate) fn packed(&self) -> Option<(Packing, &[u8])> {
        match self {
            Self::Hash(hash) => Some((Packing::Hash, hash.packed()?)),
            Self::List(list) => Some((Packing::List, list.elements.packed()?)),
            Self::Set(set) => set.packed(),
            Self::SortedSet(set) => Some((Packing::SortedSet, set.packed()?)),
            Self::Bag(_) | Self::Stream(_) => None,
        }
    }

    /// The inverse of `packed`.
    #[inline]
    pub(crate) fn unpack(packing: Packing, bytes: Buffer) -> Self {
        match packing {
            Packing::Hash => Self::Hash(Hash::unpack(bytes)),
            Packing::List => Self::List(List { elements: Sequence::unpack(bytes) }),
            Packing::Set => Self::Set(Set::unpack(bytes)),
            Packing::Integers => Self::Set(Set::unpack_integers(bytes)),
            Packing::SortedSet => Self::SortedSet(SortedSet::unpack(bytes)),
        }
    }

    /// Whether this is a hash that stores a field with an expiry time.
    #[must_use]
    #[inline]
    pub fn has_field_expiry(&self) -> bool {
        Hash::of(self).is_some_and(Hash::has_field_expiry)
    }

    /// Whether an eventual table can store this value.
    #[must_use]
    pub fn is_mergeable(&self) -> bool {
        matches!(self, Self::Hash(_) | Self::Set(_) | Self::Bag(_)) && !self.has_field_expiry()
    }

    /// Estimates the memory used by the elements and by the collection itself.
    #[must_use]
    pub fn memory(&self) -> usize {
        /// The two reference counts of an `Arc`.
        const COUNTS: usize = 2 * size_of::<usize>();
        COUNTS + size_of::<Self>() + self.memory_of_elements()
    }

    /// Whether the collection is empty. A row never holds an empty collection: removing the last element
    /// deletes the row. A stream is never empty in this sense, because it keeps its last ID and its groups.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0 && !matches!(self, Self::Stream(_))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_collection_with_its_reference_counts_fits_the_112_byte_size_class() {
        assert!(size_of::<super::Collection>() + 16 <= 112);
    }
}
