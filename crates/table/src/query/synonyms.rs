//! Finds the equal values that a type stores as different terms, where no collation describes the type.
//!
//! Serde hides the content of `tag`, `untagged` and `flatten`, so the text "1.5" may be a decimal or a string. Only
//! decoding tells, which rules out indexes. To keep them for all other values, each part that looks like a decimal or a
//! time is replaced by two equal ones, and the type is asked whether it stores both and takes them for equal.

use std::cmp::Ordering;
use std::hash::{Hash as _, Hasher};

use mnemon_term::{Collation, Term, TermRef};

use super::Compare;

/// A value with more suspect parts than this is assumed to have synonyms, because each trial decodes it.
const TRIALS_MAX: usize = 32;

/// Pairs of equal values in the text forms of rust_decimal, chrono, time and jiff.
const EQUAL_DECIMALS: [&str; 2] = ["1.5", "1.50"];
const EQUAL_TIMES: [[&str; 2]; 3] = [
    ["2000-01-02T03:00:00Z", "2000-01-02T04:00:00+01:00"],
    ["2000-01-02 03:00:00.0 +00:00:00", "2000-01-02 04:00:00.0 +01:00:00"],
    ["2000-01-02T04:00:00+01:00[+01:00]", "2000-01-02T05:00:00+02:00[+02:00]"],
];
/// Likewise in the default form of `time::OffsetDateTime`.
const EQUAL_TIME_PARTS: [[i64; 9]; 2] = [[2000, 2, 3, 0, 0, 0, 0, 0, 0], [2000, 2, 4, 0, 0, 0, 1, 0, 0]];

/// The functions of a field's type that reveal its synonyms.
#[derive(Clone, Copy, Debug)]
pub struct Synonyms {
    /// Returns `Equal` or `None` for two stored values.
    pub compare: Compare,
    /// Converts a stored value to the type's own form, which differs under `#[serde(with)]`.
    pub load: fn(TermRef<'_>) -> Option<Term>,
    /// Decodes a value in the type's own form, and stores it.
    pub store: fn(TermRef<'_>) -> Option<Term>,
}

impl PartialEq for Synonyms {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::fn_addr_eq(self.compare, other.compare)
    }
}

impl Synonyms {
    pub(super) fn are_equal(&self, one: TermRef<'_>, other: TermRef<'_>) -> bool {
        (self.compare)(one, other) == Some(Ordering::Equal)
    }

    /// Whether an equal Rust value may have a different stored form under this collation, such as 1.5 and 1.50.
    pub(super) fn exist_for(&self, stored: TermRef<'_>, collation: &Collation) -> bool {
        let Some(value) = (self.load)(stored) else { return false };
        let leaves = leaves_of(&value);
        let is_synonym = |leaf: &Term, pair: [Term; 2]| {
            let store = |new: Term| (self.store)(replaced(&value, leaf, &new).view());
            let [Some(one), Some(other)] = pair.map(store) else { return false };
            collation.sort_bytes(one.view()) != collation.sort_bytes(other.view())
                && self.are_equal(one.view(), other.view())
        };
        leaves.iter().filter(|leaf| !collation_of(leaf).is_plain()).count() > TRIALS_MAX
            || leaves.iter().any(|leaf| equal_pairs(leaf).into_iter().any(|pair| is_synonym(leaf, pair)))
    }

    /// Gives equal values the same hash.
    pub(crate) fn hash(&self, stored: TermRef<'_>, hasher: &mut impl Hasher) {
        let Some(value) = (self.load)(stored) else { return };
        let sort_bytes = |leaf: &Term| collation_of(leaf).sort_bytes(leaf.view());
        let mut leaves = Vec::from_iter(leaves_of(&value).into_iter().map(sort_bytes));
        // The order of a set or a map depends on the forms of its elements.
        leaves.sort_unstable();
        leaves.hash(hasher);
    }
}

/// The collation of what a term looks like.
fn collation_of(term: &Term) -> Collation {
    let reads = |of: &Collation| of.sort_bytes(term.view()).starts_with(Collation::AFTER_NONE);
    let may_be_read = matches!(term, Term::Binary(_) | Term::Tuple(_));
    [Collation::Decimal, Collation::ZonedTime]
        .into_iter()
        .find(|of| may_be_read && reads(of))
        .unwrap_or_default()
}

/// The smallest parts of a term. A time is one part.
fn leaves_of(term: &Term) -> Vec<&Term> {
    match term {
        Term::Tuple(parts) | Term::List(parts) if collation_of(term).is_plain() => {
            parts.iter().flat_map(leaves_of).collect()
        }
        Term::Map(pairs) => pairs.iter().flat_map(<[_; 2]>::from).flat_map(leaves_of).collect(),
        _ => vec![term],
    }
}

fn equal_pairs(leaf: &Term) -> Vec<[Term; 2]> {
    match (collation_of(leaf), leaf) {
        (Collation::Decimal, _) => vec![EQUAL_DECIMALS.map(Term::from)],
        (Collation::ZonedTime, Term::Binary(_)) => EQUAL_TIMES.map(|pair| pair.map(Term::from)).into(),
        (Collation::ZonedTime, _) => vec![EQUAL_TIME_PARTS.map(|parts| Term::tuple(parts.map(Term::Int)))],
        _ => Vec::new(),
    }
}

/// Replaces one part of a term. Its address identifies it, because another part may have the same content.
fn replaced(term: &Term, part: &Term, new: &Term) -> Term {
    let within = |inner: &Term| replaced(inner, part, new);
    match term {
        _ if std::ptr::eq(term, part) => new.clone(),
        Term::Tuple(parts) => Term::tuple(parts.iter().map(within)),
        Term::List(parts) => Term::list(parts.iter().map(within)),
        Term::Map(pairs) => Term::map(pairs.iter().map(|(key, value)| (within(key), within(value)))),
        _ => term.clone(),
    }
}
