//! Collations, which order stored terms as Rust orders the values that they encode.
//!
//! A collation maps a term to *sort bytes*, whose `memcmp` order is the order of the values. Keys and indexes store
//! these bytes, so the mapping must never change. They extend the [key bytes](crate::key) by two tags:
//!
//! | bytes | term |
//! |---|---|
//! | `02` | `nil`, which stands for `None` |
//! | `03`, parts, `00` | a term of the expected form; each part is a number, a text or a nested value |
//! | its key bytes | any other term, such as a variant that was added later |
//!
//! Invariant: two terms have the same sort bytes only if they encode equal values. No sort bytes are a prefix of others.

mod address;
mod decimal;
mod time;

use serde::{Deserialize, Serialize};

use crate::key::{self, END, Keying, NONE, SOME};
use crate::{MapRef, RecordRef, Term, TermRef};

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
            Self::Plain => plain(term, out),
            Self::Default(_, inner) => inner.encode(self.resolve(term), out),
            _ => self.encode_optional(term, out),
        }
    }

    fn encode_optional(&self, term: TermRef<'_>, out: &mut Vec<u8>) {
        let is_variant =
            || matches!(self, Self::Enum(variants) if variants.iter().any(|of| of.is_named(term)));
        if term.is_nil() && !is_variant() {
            return out.push(NONE);
        }
        let start = out.len();
        out.push(SOME);
        if self.encode_parts(term, out).is_some() {
            out.push(END);
        } else {
            out.truncate(start);
            plain(term, out);
        }
    }

    /// Returns `None` if the term does not have the expected form.
    fn encode_parts(&self, term: TermRef<'_>, out: &mut Vec<u8>) -> Option<()> {
        match (self, term) {
            (Self::Time | Self::ZonedTime, _) => time::encode(term, out)?,
            (Self::Decimal, _) => decimal::encode(term, out)?,
            (Self::Address, _) => address::encode(term.as_str()?, out)?,
            (Self::Tuple(parts), TermRef::Tuple(values) | TermRef::List(values)) => {
                encode_each(parts, values.iter(), out)
            }
            (Self::List(element), TermRef::Tuple(values) | TermRef::List(values)) => {
                values.iter().for_each(|value| element.encode_optional(value, out));
            }
            (Self::Set(element), TermRef::Tuple(values) | TermRef::List(values)) => {
                append_sorted(values.iter().map(|value| element.sort_bytes(value)), out);
            }
            (Self::Map(keys, values), TermRef::Map(pairs)) => {
                let entry = |(key, value)| [keys.sort_bytes(key), values.sort_bytes(value)].concat();
                append_sorted(pairs.iter().map(entry), out);
            }
            (Self::Struct(fields), TermRef::Map(pairs)) => encode_struct(fields, pairs, out),
            (Self::Enum(variants), TermRef::Tuple(values)) => {
                encode_variant(variants, values.get(0)?, values.iter().skip(1), out)?;
            }
            (Self::Enum(variants), _) => encode_variant(variants, term, std::iter::empty(), out)?,
            (Self::Reverse(inner), _) => append_reversed(inner.sort_bytes(term), out),
            _ => return None,
        }
        Some(())
    }

    /// Whether the Rust type may have stored two equal values as different terms.
    pub fn has_synonyms(&self) -> bool {
        match self {
            Self::Plain | Self::Nullable | Self::Time | Self::Address => false,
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

#[inline]
fn plain<'t>(term: impl Into<TermRef<'t>>, out: &mut Vec<u8>) {
    key::encode(term, Keying::Numeric, out);
}

fn encode_each<'t>(parts: &[Collation], values: impl Iterator<Item = TermRef<'t>>, out: &mut Vec<u8>) {
    for (position, value) in values.enumerate() {
        parts.get(position).unwrap_or(&Collation::Plain).encode_optional(value, out);
    }
}

fn encode_struct(fields: &[Member<Collation>], pairs: MapRef<'_>, out: &mut Vec<u8>) {
    let mut known = 0;
    for field in fields {
        let value = pairs.iter().find(|(name, _)| field.is_named(*name));
        known += usize::from(value.is_some());
        field.content.encode_optional(value.map_or(TermRef::NIL, |(_, value)| value), out);
    }
    if known == pairs.len() {
        return;
    }
    // The fields that a newer program has added also distinguish its keys.
    for (name, value) in pairs {
        if !value.is_nil() && !fields.iter().any(|field| field.is_named(name)) {
            plain(name, out);
            plain(value, out);
        }
    }
}

fn encode_variant<'t>(
    variants: &[Member<Vec<Collation>>],
    name: TermRef<'_>,
    values: impl Iterator<Item = TermRef<'t>>,
    out: &mut Vec<u8>,
) -> Option<()> {
    let (rank, variant) = (0_i64..).zip(variants).find(|(_, variant)| variant.is_named(name))?;
    plain(rank, out);
    encode_each(&variant.content, values, out);
    Some(())
}

fn append_sorted(parts: impl Iterator<Item = Vec<u8>>, out: &mut Vec<u8>) {
    let mut parts = Vec::from_iter(parts);
    parts.sort_unstable();
    out.extend(parts.into_iter().flatten());
}

/// Complementing the bytes reverses their order, because none are a prefix of others.
fn append_reversed(mut bytes: Vec<u8>, out: &mut Vec<u8>) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
    plain(bytes.as_slice(), out);
}
