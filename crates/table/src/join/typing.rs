//! What a join knows about the Rust types of the attributes that it compares.

use std::cmp::Ordering;
use std::hash::{Hash as _, Hasher};

use mnemon_term::{Term, TermRef};

use super::buckets::feed;
use crate::query::{Compare, Comparison};

/// The Rust type of an attribute.
#[derive(Clone, Debug, Default)]
pub struct Typing {
    /// The order and the equality of its stored values.
    pub comparison: Comparison,
    /// Set if they are not stored in the type's own form.
    pub form: Option<StoredForm>,
}

/// Converts between the form in which a type serializes itself, and the one that `#[serde(with)]` gives a field.
#[derive(Clone, Copy, Debug)]
pub struct StoredForm {
    /// Converts to the field's form.
    pub store: fn(TermRef<'_>) -> Option<Term>,
    /// Converts to the type's form.
    pub load: fn(TermRef<'_>) -> Option<Term>,
    /// Compares values in the type's form.
    pub compare: Option<Compare>,
}

impl StoredForm {
    /// Converts a value to the field's form, which may round it. Also returns how the result compares with the value.
    #[must_use]
    pub fn round(&self, value: TermRef<'_>) -> Option<(Term, Ordering)> {
        let stored = (self.store)(value)?;
        let rounding = self.compare.and_then(|compare| compare((self.load)(stored.view())?.view(), value));
        Some((stored, rounding.unwrap_or(Ordering::Equal)))
    }
}

impl Typing {
    /// Calls `read` with a stored value in the type's own form.
    #[inline]
    pub fn with_loaded<R>(&self, stored: TermRef<'_>, read: impl FnOnce(TermRef<'_>) -> R) -> R {
        let stored = self.comparison.collation.resolve(stored);
        read(self.form.and_then(|form| (form.load)(stored)).as_ref().map_or(stored, Term::view))
    }

    /// Calls `read` with a stored value of the attribute `other` in this attribute's form, unless that cannot represent it.
    /// A missing value matches nothing, so it is never passed.
    #[inline]
    pub(super) fn with_value_of<R>(
        &self,
        other: &Self,
        value: TermRef<'_>,
        read: impl FnOnce(TermRef<'_>) -> R,
    ) -> Option<R> {
        other.with_loaded(value, |value| match self.form {
            _ if value.is_nil() => None,
            None => Some(read(value)),
            Some(form) => form
                .round(value)
                .filter(|(_, rounding)| rounding.is_eq())
                .map(|(value, _)| read(value.view())),
        })
    }

    /// Hashes a stored value, so that equal ones have the same hash.
    #[inline]
    pub(super) fn hash(&self, value: TermRef<'_>, hasher: &mut impl Hasher) {
        let collation = &self.comparison.collation;
        if self.comparison.decoded_equality().is_some() {
            // Any two terms may be equal.
        } else if let Some(synonyms) = &self.comparison.synonyms {
            synonyms.hash(collation.resolve(value), hasher);
        } else if collation.is_plain_except_for_nil() {
            feed(collation.resolve(value), hasher);
        } else {
            collation.sort_bytes(value).hash(hasher);
        }
    }
}
