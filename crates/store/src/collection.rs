//! Values that are addressed element by element: the hashes, lists, sets and sorted sets of `db0`…`db15` and the objects of a
//! bag's key.
//!
//! All are persistent structures: a clone shares every element, so a before-image under an open snapshot costs the
//! changed path and not the value.
//!
//! Each type has a module with its structure, and below it its operations (`step`), what they do (`apply`) and its `formats`.

pub mod bag;
pub(crate) mod formats;
pub mod hash;
pub(crate) mod list;
mod pages;
mod sequence;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(crate) mod stream;

use mnemon_term::Term;
use serde::{Deserialize, Serialize};

pub use bag::Bag;
use formats::Formats;
pub use formats::bytes_of_term;
pub use hash::Hash;
pub use list::{End, List, ListEdit, positions};
pub use sequence::Sequence;
pub use set::Set;
pub use sorted_set::{LexBound, ScoreBound, SortedSet, Span};
pub use stream::{Claim, Group, Pending, Stream, StreamEntry, StreamId, StreamMetadata, StreamTrim};

/// One of the types that a collection may have.
pub trait CollectionType: Default + Sized {
    /// The collection, if it is of this type.
    fn of(collection: &Collection) -> Option<&Self>;
    /// The same, to change it.
    fn of_mut(collection: &mut Collection) -> Option<&mut Self>;
    /// As a collection of any type.
    fn into_collection(self) -> Collection;
}

/// Defines [`Collection`] and all that only passes a call on to the type.
macro_rules! collection_types {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// A value made of elements.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Collection {
            $($(#[$doc])* $name($name),)*
        }

        #[derive(Serialize, Deserialize)]
        enum Image<'a> {
            $($name(#[serde(borrow)] <$name as Formats>::Image<'a>),)*
        }

        impl Collection {
            /// How many elements there are.
            #[must_use]
            pub fn len(&self) -> usize {
                match self { $(Self::$name(own) => own.len(),)* }
            }

            /// The value's type, as Redis's `TYPE` names it.
            #[must_use]
            pub fn type_name(&self) -> &'static str {
                match self { $(Self::$name(_) => $name::NAME,)* }
            }

            /// The term that an export writes. O(elements).
            #[must_use]
            pub fn to_term(&self) -> Term {
                match self { $(Self::$name(own) => own.to_term(),)* }
            }

            /// The collection that a term of an import stands for, if any. It may be empty. O(elements).
            #[must_use]
            pub fn from_term(term: &Term) -> Option<Self> {
                None$(.or_else(|| $name::from_term(term).map(Self::$name)))*
            }

            fn memory_of_elements(&self) -> usize {
                match self { $(Self::$name(own) => own.memory(),)* }
            }

            fn to_image(&self) -> Image<'_> {
                match self { $(Self::$name(own) => Image::$name(own.to_image()),)* }
            }

            fn from_image(image: Image<'_>) -> Self {
                match image { $(Image::$name(own) => Self::$name($name::from_image(own)),)* }
            }
        }

        $(impl CollectionType for $name {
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

// The position of a type is its tag in logs, checkpoints and backups, so new ones go last.
collection_types! {
    /// Fields and their values, Redis's hash.
    Hash,
    /// The objects under one key of a bag.
    Bag,
    /// Elements in the order in which they were put, Redis's list.
    List,
    /// Members without order, Redis's set.
    Set,
    /// Members in the order of their scores, Redis's sorted set.
    SortedSet,
    /// Entries by time with groups of consumers, Redis's stream.
    Stream,
}

impl Collection {
    /// An estimate of the bytes that the collection takes: its own, which are most of those of a small one, and its elements'.
    #[must_use]
    pub fn memory(&self) -> usize {
        /// Of a shared allocation: two counts of those who hold it.
        const COUNTS: usize = 2 * size_of::<usize>();
        COUNTS + size_of::<Self>() + self.memory_of_elements()
    }

    /// Whether there is nothing. A row never holds an empty collection: its last element takes the row along. A stream without entries
    /// knows its last name, and its groups.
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
