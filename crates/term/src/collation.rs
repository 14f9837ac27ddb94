//! Collations, which order stored terms as Rust orders the values that they encode.
//!
//! A collation maps a term to *sort bytes*, whose `memcmp` order is the order of the values. Keys and indexes store
//! these bytes, so the mapping must never change.

mod address;
mod decimal;
mod sort_bytes;
mod time;

use serde::{Deserialize, Serialize};

use crate::key::SOME;
use crate::{RecordRef, Term, TermRef};
use sort_bytes::Encoder;

/// The order of the values of one Rust type. Except in `Plain` and `Default`, `nil` comes first, so the collation of a
/// type is also that of its `Option`. Logs store variants by position, so only append new ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Collation {
    /// The standard order of terms.
    #[default]
    Plain,
    /// The standard order, but with `nil` first.
    Nullable,
    /// Dates and timestamps in ISO 8601, of a type that has one text for each value.
    Time,
    /// Timestamps with any UTC offset. They are equal if they denote the same instant.
    ZonedTime,
    /// Decimal numbers of any precision, in which 1.5 equals 1.50.
    Decimal,
    /// IP and socket addresses.
    Address,
    /// A tuple with these elements.
    Tuple(Vec<Collation>),
    /// A sequence.
    List(Box<Collation>),
    /// A sequence in which the order of the elements has no meaning.
    Set(Box<Collation>),
    /// A map with these keys and values, ordered like the sorted list of its entries.
    Map(Box<Collation>, Box<Collation>),
    /// A struct with these fields, most significant first.
    Struct(Vec<Member<Collation>>),
    /// An enum with these variants in ascending order, each with the collations of its values.
    Enum(Vec<Member<Vec<Collation>>>),
    /// The opposite of an order.
    Reverse(Box<Collation>),
    /// An order in which `nil` stands for a default value, given as an encoded record with one attribute.
    Default(Vec<u8>, Box<Collation>),
    /// In a recursive type, the order of a tuple, sequence, map, struct or enum that contains the value. 0 is the
    /// innermost one.
    Enclosing(u8),
}

/// A field or a variant.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member<C> {
    /// Its name and its aliases.
    pub names: Vec<String>,
    /// The collation of its content.
    pub content: C,
}

impl<C> Member<C> {
    /// Other clients may write a field's name as an atom, and a variant's name as a string.
    fn is_named(&self, name: TermRef<'_>) -> bool {
        let name = name.as_atom().map(str::as_bytes).or_else(|| name.as_bytes());
        self.names.iter().any(|known| Some(known.as_bytes()) == name)
    }
}

impl Collation {
    /// Sorts after `None` and before every other value.
    pub const AFTER_NONE: &[u8] = &[SOME];

    /// Whether this is the standard order.
    #[inline]
    pub fn is_plain(&self) -> bool {
        matches!(self, Self::Plain)
    }

    /// Whether the sort bytes of every term but `nil` are its key bytes.
    pub fn is_plain_except_for_nil(&self) -> bool {
        match self {
            Self::Default(_, inner) => inner.is_plain_except_for_nil(),
            other => matches!(other, Self::Plain | Self::Nullable),
        }
    }

    /// Replaces `nil` with the default value, if there is one.
    #[inline]
    pub fn resolve<'t>(&'t self, term: TermRef<'t>) -> TermRef<'t> {
        match self {
            Self::Default(default, _) if term.is_nil() => RecordRef::trusted(default).key().unwrap_or(term),
            _ => term,
        }
    }

    /// The sort bytes of a term.
    pub fn sort_bytes(&self, term: TermRef<'_>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32);
        self.encode(term, &mut bytes);
        bytes
    }

    /// Appends the sort bytes of a term.
    #[inline]
    pub fn encode(&self, term: TermRef<'_>, out: &mut Vec<u8>) {
        match self {
            Self::Default(_, inner) => inner.encode(self.resolve(term), out),
            _ => Encoder::new(self).encode(term, out),
        }
    }

    /// Whether the Rust type may have stored two equal values as different terms.
    pub fn has_synonyms(&self) -> bool {
        match self {
            Self::Plain | Self::Nullable | Self::Time | Self::Address => false,
            // The caller checks the enclosing collation.
            Self::Enclosing(_) => false,
            Self::ZonedTime | Self::Decimal | Self::Set(_) | Self::Default(..) => true,
            Self::Tuple(parts) => parts.iter().any(Self::has_synonyms),
            Self::List(inner) | Self::Reverse(inner) => inner.has_synonyms(),
            Self::Map(keys, values) => keys.has_synonyms() || values.has_synonyms(),
            Self::Struct(fields) => fields.iter().any(|of| of.names.len() > 1 || of.content.has_synonyms()),
            Self::Enum(variants) => {
                variants.iter().any(|of| of.names.len() > 1 || of.content.iter().any(Self::has_synonyms))
            }
        }
    }

    /// All terms as which the Rust type may have stored a value, or `None` if they cannot be listed.
    pub fn synonyms(&self, term: &Term) -> Option<Vec<Term>> {
        match self {
            Self::Default(_, inner) => {
                let is_default = self.sort_bytes(term.view()) == self.sort_bytes(TermRef::NIL);
                let mut all = inner.synonyms(&self.resolve(term.view()).to_term().ok()?)?;
                all.extend(is_default.then(Term::nil));
                Some(all)
            }
            Self::Enum(variants)
                if let Some(variant) = variants.iter().find(|of| of.is_named(term.view())) =>
            {
                variant.names.iter().map(|name| Term::try_atom(name).ok()).collect()
            }
            _ => (term.is_nil() || !self.has_synonyms()).then(|| vec![term.clone()]),
        }
    }

    /// Whether this collation orders all values of a type with the collation `wanted` correctly. An index therefore
    /// keeps serving a program that lacks the last variants of an enum, or has appended one without data.
    pub fn covers(&self, wanted: &Self) -> bool {
        let all = |own: &[Self], wanted: &[Self]| {
            own.len() == wanted.len() && own.iter().zip(wanted).all(|(own, wanted)| own.covers(wanted))
        };
        match (self, wanted) {
            (Self::Tuple(own), Self::Tuple(wanted)) => all(own, wanted),
            (Self::Struct(own), Self::Struct(wanted)) => {
                own.len() == wanted.len()
                    && own
                        .iter()
                        .zip(wanted)
                        .all(|(own, of)| own.names == of.names && own.content.covers(&of.content))
            }
            (Self::Enum(own), Self::Enum(wanted)) => {
                let added = wanted.get(own.len()..).unwrap_or_default();
                added.len() <= 1
                    && added.iter().all(|of| of.content.is_empty() && of.names.len() == 1)
                    && own
                        .iter()
                        .zip(wanted)
                        .all(|(own, of)| own.names == of.names && all(&own.content, &of.content))
            }
            (Self::Nullable, Self::Plain) | (Self::ZonedTime, Self::Time) => true,
            _ => self == wanted,
        }
    }
}
