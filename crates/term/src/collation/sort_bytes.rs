//! Encodes a term as sort bytes, which extend the [key bytes](crate::key) by two tags:
//!
//! | bytes | term |
//! |---|---|
//! | `02` | `nil`, which stands for `None` |
//! | `03`, parts, `00` | a term of the expected form; each part is a number, a text or a nested value |
//! | its key bytes | any other term, such as a variant that was added later |
//!
//! Invariant: two terms have the same sort bytes only if they encode equal values. No sort bytes are a prefix of others.

use super::{Collation, Member, address, decimal, time};
use crate::key::{self, END, Keying, NONE, SOME};
use crate::{MapRef, TermRef};

/// Encodes terms with one collation. It links to the enclosing collations, to which recursive types refer.
#[derive(Clone, Copy)]
pub(super) struct Encoder<'c> {
    collation: &'c Collation,
    enclosing: Option<&'c Self>,
}

impl<'c> Encoder<'c> {
    #[inline]
    pub(super) fn new(collation: &'c Collation) -> Self {
        Self { collation, enclosing: None }
    }

    /// The encoder of a part of this one's term. Each step takes a smaller term, so recursion ends.
    fn part(&'c self, collation: &'c Collation) -> Self {
        Self { collation, enclosing: Some(self) }
    }

    fn bytes(&self, term: TermRef<'_>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32);
        self.encode(term, &mut bytes);
        bytes
    }

    #[inline]
    pub(super) fn encode(&self, term: TermRef<'_>, out: &mut Vec<u8>) {
        if self.collation.is_plain() { plain(term, out) } else { self.encode_optional(term, out) }
    }

    fn encode_optional(&self, term: TermRef<'_>, out: &mut Vec<u8>) {
        if let Collation::Enclosing(levels) = *self.collation
            && let Some(target) = std::iter::successors(self.enclosing, |of| of.enclosing).nth(levels.into())
        {
            return target.encode_optional(term, out);
        }
        let is_variant =
            || matches!(self.collation, Collation::Enum(all) if all.iter().any(|of| of.is_named(term)));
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
        match (self.collation, term) {
            (Collation::Time | Collation::ZonedTime, _) => time::encode(term, out)?,
            (Collation::Decimal, _) => decimal::encode(term, out)?,
            (Collation::Address, _) => address::encode(term.as_str()?, out)?,
            (Collation::Tuple(parts), TermRef::Tuple(values) | TermRef::List(values)) => {
                self.encode_each(parts, values.iter(), out)
            }
            (Collation::List(element), TermRef::Tuple(values) | TermRef::List(values)) => {
                values.iter().for_each(|value| self.part(element).encode_optional(value, out));
            }
            (Collation::Set(element), TermRef::Tuple(values) | TermRef::List(values)) => {
                append_sorted(values.iter().map(|value| self.part(element).bytes(value)), out);
            }
            (Collation::Map(keys, values), TermRef::Map(pairs)) => {
                let entry =
                    |(key, value)| [self.part(keys).bytes(key), self.part(values).bytes(value)].concat();
                append_sorted(pairs.iter().map(entry), out);
            }
            (Collation::Struct(fields), TermRef::Map(pairs)) => self.encode_struct(fields, pairs, out),
            (Collation::Enum(variants), TermRef::Tuple(values)) => {
                self.encode_variant(variants, values.get(0)?, values.iter().skip(1), out)?;
            }
            (Collation::Enum(variants), _) => self.encode_variant(variants, term, std::iter::empty(), out)?,
            // Recursion never passes through a reversal, because each one may double the number of bytes.
            (Collation::Reverse(inner), _) => append_reversed(Encoder::new(inner).bytes(term), out),
            _ => return None,
        }
        Some(())
    }

    fn encode_each<'t>(
        &self,
        parts: &[Collation],
        values: impl Iterator<Item = TermRef<'t>>,
        out: &mut Vec<u8>,
    ) {
        for (position, value) in values.enumerate() {
            self.part(parts.get(position).unwrap_or(&Collation::Plain)).encode_optional(value, out);
        }
    }

    fn encode_struct(&self, fields: &[Member<Collation>], pairs: MapRef<'_>, out: &mut Vec<u8>) {
        let mut known = 0;
        for field in fields {
            let value = pairs.iter().find(|(name, _)| field.is_named(*name));
            known += usize::from(value.is_some());
            self.part(&field.content).encode_optional(value.map_or(TermRef::NIL, |(_, value)| value), out);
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
        &self,
        variants: &[Member<Vec<Collation>>],
        name: TermRef<'_>,
        values: impl Iterator<Item = TermRef<'t>>,
        out: &mut Vec<u8>,
    ) -> Option<()> {
        let (rank, variant) = (0_i64..).zip(variants).find(|(_, variant)| variant.is_named(name))?;
        plain(rank, out);
        self.encode_each(&variant.content, values, out);
        Some(())
    }
}

#[inline]
pub(super) fn plain<'t>(term: impl Into<TermRef<'t>>, out: &mut Vec<u8>) {
    key::encode(term, Keying::Numeric, out);
}

fn append_sorted(parts: impl Iterator<Item = Vec<u8>>, out: &mut Vec<u8>) {
    let mut parts = Vec::from_iter(parts);
    parts.sort_unstable();
    out.extend(parts.into_iter().flatten());
}

/// Complementing the bytes reverses their order, because none are a prefix of others.
pub(super) fn append_reversed(mut bytes: Vec<u8>, out: &mut Vec<u8>) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
    plain(bytes.as_slice(), out);
}
