//! The way in which a query compares the values of one attribute.
//!
//! A query carries its comparisons, so its result does not depend on how the table is sorted. The schema's collations
//! only decide whether it can use the key or an index.

use std::cmp::Ordering;

use mnemon_term::key::KeyBytes;
use mnemon_term::{Collation, Keying, Term, TermRef};
use serde::{Deserialize, Serialize};

use super::{Synonyms, Test, equal, equal_counterpart};

/// Decodes two terms and compares their values. Returns `None` if one cannot be decoded, or if they have no order.
pub type Compare = fn(TermRef<'_>, TermRef<'_>) -> Option<Ordering>;

/// The order and the equality of an attribute's values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Comparison {
    /// Applies unless `decoded` overrides it.
    pub collation: Collation,
    /// Set for an order that no collation describes. It cannot be sent to another node.
    #[serde(skip)]
    pub decoded: Option<Decoded>,
    /// Set if the collation may miss that two values are equal. See [`for_operand`](Self::for_operand).
    #[serde(skip)]
    pub synonyms: Option<Synonyms>,
}

/// A comparison of decoded values.
#[derive(Clone, Copy, Debug)]
pub struct Decoded {
    /// The order.
    pub compare: Compare,
    /// Whether it also decides equality.
    pub decides_equality: bool,
}

impl PartialEq for Decoded {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::fn_addr_eq(self.compare, other.compare) && self.decides_equality == other.decides_equality
    }
}

impl From<Collation> for Comparison {
    fn from(collation: Collation) -> Self {
        Self { collation, decoded: None, synonyms: None }
    }
}

impl Comparison {
    /// The standard order of terms.
    pub const PLAIN: &Self = &Self { collation: Collation::Plain, decoded: None, synonyms: None };

    /// Whether this is the standard order of terms.
    #[must_use]
    #[inline]
    pub fn is_plain(&self) -> bool {
        self.is_order_of(&Collation::Plain)
    }

    /// Whether a key or an index with this collation has its values in this order.
    #[must_use]
    #[inline]
    pub fn is_order_of(&self, collation: &Collation) -> bool {
        self.decoded.is_none() && self.collation == *collation
    }

    /// Whether only decoding can find all values that equal this one.
    #[must_use]
    pub fn hides_synonyms_of(&self, value: TermRef<'_>) -> bool {
        self.synonyms.is_some_and(|synonyms| synonyms.exist_for(value, &self.collation))
    }

    /// Adapts the comparison to a query that tests for equality with this value.
    #[must_use]
    pub fn for_operand(mut self, value: TermRef<'_>) -> Self {
        if let Some(synonyms) = self.synonyms
            && self.decoded_equality().is_none()
            && self.hides_synonyms_of(value)
        {
            let compare = self.decoded.map_or(synonyms.compare, |decoded| decoded.compare);
            self.decoded = Some(Decoded { compare, decides_equality: true });
        }
        self
    }

    /// The function that decides equality, unless the collation does.
    pub(crate) fn decoded_equality(&self) -> Option<Compare> {
        self.decoded.filter(|decoded| decoded.decides_equality).map(|decoded| decoded.compare)
    }

    /// The function that decides a test, unless the collation does.
    pub(super) fn decoded_for(&self, test: &Test) -> Option<Compare> {
        match test {
            Test::Prefix(_) | Test::Exists(_) => None,
            _ if test.is_ordering() => self.decoded.map(|decoded| decoded.compare),
            _ => self.decoded_equality(),
        }
    }

    /// Compares two values.
    #[must_use]
    pub fn compare(&self, one: TermRef<'_>, other: TermRef<'_>) -> Ordering {
        let (one, other) = (self.collation.resolve(one), self.collation.resolve(other));
        match (self.decoded.and_then(|decoded| (decoded.compare)(one, other)), &self.collation) {
            (Some(ordering), _) => ordering,
            (None, Collation::Plain) => one.compare(other),
            (None, collation) => collation.sort_bytes(one).cmp(&collation.sort_bytes(other)),
        }
    }

    /// Whether two values are equal.
    #[must_use]
    #[inline]
    pub fn equal(&self, one: TermRef<'_>, other: TermRef<'_>) -> bool {
        if self.decoded_equality().is_some() {
            return self.compare(one, other).is_eq();
        }
        let collation = &self.collation;
        if self.synonyms.is_some_and(|of| of.are_equal(collation.resolve(one), collation.resolve(other))) {
            return true;
        }
        if collation.is_plain_except_for_nil() {
            let (one, other) = (collation.resolve(one), collation.resolve(other));
            return equal(one, other, Keying::Numeric)
                || equal_counterpart(one).is_some_and(|number| number.view().exact_eq(other));
        }
        collation.sort_bytes(one) == collation.sort_bytes(other)
    }

    /// All terms that may be stored for values that pass an equality test. `None` if they cannot be listed.
    pub(super) fn synonyms(&self, test: &Test) -> Option<Vec<Term>> {
        let operands = test.equal_values().filter(|_| self.decoded_equality().is_none())?;
        let lists = operands.iter().map(|operand| self.collation.synonyms(operand));
        Some(lists.collect::<Option<Vec<_>>>()?.concat())
    }

    fn uses_sort_bytes(&self, test: &Test) -> bool {
        (!self.collation.is_plain_except_for_nil() || self.collation == Collation::Nullable)
            && !matches!(test, Test::Prefix(_) | Test::Exists(_))
            && self.decoded_for(test).is_none()
    }

    /// Converts a test for [`passes`](Self::passes), so that its operands are encoded only once.
    pub(super) fn prepare(&self, test: &Test) -> Test {
        let mut test = test.clone();
        if self.uses_sort_bytes(&test) {
            for operand in test.operands_mut() {
                *operand = Term::Binary(self.collation.sort_bytes(operand.view()));
            }
        }
        test
    }

    /// Whether a value passes a prepared test. Except in the standard order, `None` is neither less nor greater than
    /// anything.
    pub(super) fn passes(&self, test: &Test, value: TermRef<'_>) -> bool {
        let value = self.collation.resolve(value);
        if value.is_nil() && test.is_ordering() && !self.is_plain() {
            return false;
        }
        if self.uses_sort_bytes(test) {
            return test
                .passes(TermRef::Binary(&KeyBytes::with(|bytes| self.collation.encode(value, bytes))));
        }
        if self.decoded_for(test).is_none() {
            return test.passes(value);
        }
        let is = |operand: &Term, wanted: fn(Ordering) -> bool| wanted(self.compare(value, operand.view()));
        match test {
            Test::Lt(operand) => is(operand, Ordering::is_lt),
            Test::Le(operand) => is(operand, Ordering::is_le),
            Test::Gt(operand) => is(operand, Ordering::is_gt),
            Test::Ge(operand) => is(operand, Ordering::is_ge),
            Test::Ne(operand) => is(operand, Ordering::is_ne),
            _ => test.equal_values().unwrap_or_default().iter().any(|operand| is(operand, Ordering::is_eq)),
        }
    }
}

/// The comparisons of a query, by attribute position. Other attributes compare in the standard order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Comparisons(pub(super) Vec<(u16, Comparison)>);

impl Comparisons {
    pub(crate) const NONE: &Self = &Self(Vec::new());

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, place: u16) -> Option<&Comparison> {
        self.0.iter().find(|(of, _)| *of == place).map(|(_, comparison)| comparison)
    }

    pub(crate) fn of(&self, place: u16) -> &Comparison {
        self.get(place).unwrap_or(Comparison::PLAIN)
    }
}
