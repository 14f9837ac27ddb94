//! Derives from a condition the keys and attribute ranges that matching records can have.

use std::collections::{BTreeMap, BTreeSet};

use mnemon_term::{Keying, Term, TermRef, key};

use crate::query::span::{Spans, equal_sort_bytes};
use crate::query::variants::variants;
use crate::query::{Planner, Test};

/// Maximum number of keys to read individually.
const MAX_KEYS: usize = 4_096;

pub(crate) fn encode(term: TermRef<'_>, keying: Keying) -> Vec<u8> {
    let mut bytes = Vec::new();
    key::encode(term, keying, &mut bytes);
    bytes
}

/// Constraints on the records that satisfy a condition. Without constraints, this covers the whole table. An
/// unsatisfiable condition has no `KeyBounds`.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyBounds {
    /// The possible keys.
    pub(crate) keys: Option<BTreeSet<Vec<u8>>>,
    /// The possible values, by attribute position.
    pub(crate) spans: BTreeMap<u16, Spans>,
}

impl KeyBounds {
    /// The bounds implied by one test. They include value ranges if the attribute is `ordered`, and a list of
    /// keys if the attribute is the primary key.
    pub(crate) fn of(place: u16, test: &Test, planner: &Planner<'_>, ordered: bool) -> Option<Self> {
        let (wanted, stored) = (planner.comparisons.of(place), planner.collation(place));
        let keying = planner.kind.keying();
        let keys = match place {
            0 if !stored.is_plain() => equal_sort_bytes(test, wanted, stored).map(BTreeSet::from_iter),
            0 if wanted.is_plain() => keys(test, keying),
            0 => wanted.synonyms(test).and_then(|terms| keys(&Test::In(terms), keying)),
            _ => None,
        };
        let spans = BTreeMap::from_iter(ordered.then(|| (place, Spans::collated(test, wanted, stored))));
        Self { keys, spans }.if_satisfiable()
    }

    /// The intersection of two bounds.
    pub(crate) fn meet(self, other: Self) -> Option<Self> {
        let keys = match (self.keys, other.keys) {
            (Some(a), Some(b)) => Some(a.intersection(&b).cloned().collect()),
            (a, b) => a.or(b),
        };
        let mut spans = self.spans;
        for (place, theirs) in other.spans {
            let both = match spans.remove(&place) {
                Some(own) => own.intersection(&theirs),
                None => theirs,
            };
            spans.insert(place, both);
        }
        Self { keys, spans }.if_satisfiable()
    }

    /// The union of two bounds.
    pub(crate) fn join(self, mut other: Self) -> Self {
        let keys = self.keys.zip(other.keys).map(|(mut a, b)| {
            a.extend(b);
            a
        });
        let spans = self
            .spans
            .into_iter()
            .filter_map(|(place, own)| other.spans.remove(&place).map(|theirs| (place, own.union(theirs))));
        Self { keys: keys.filter(|keys| keys.len() <= MAX_KEYS), spans: spans.collect() }
    }

    fn if_satisfiable(self) -> Option<Self> {
        let nothing = self.keys.as_ref().is_some_and(BTreeSet::is_empty)
            || self.spans.values().any(Spans::is_empty_range);
        (!nothing).then_some(self)
    }
}

/// The encoded keys that pass a test, if they can be enumerated.
fn keys(test: &Test, keying: Keying) -> Option<BTreeSet<Vec<u8>>> {
    // If 1 and 1.0 have the same encoding, only one of them needs to be listed.
    let numbers = if keying == Keying::Exact { Keying::Numeric } else { Keying::Exact };
    match test {
        Test::Eq(term) => equal_keys(std::slice::from_ref(term), numbers, keying),
        Test::In(terms) => equal_keys(terms, numbers, keying),
        Test::Exact(term) => equal_keys(std::slice::from_ref(term), Keying::Exact, keying),
        Test::Exists(false) => Some(BTreeSet::from([encode(TermRef::NIL, keying)])),
        _ => None,
    }
}

/// The encoded keys of all terms that equal one of `terms`.
fn equal_keys(terms: &[Term], numbers: Keying, keying: Keying) -> Option<BTreeSet<Vec<u8>>> {
    let mut keys = BTreeSet::new();
    for term in terms {
        keys.extend(variants(term, numbers)?.iter().map(|term| encode(term.view(), keying)));
        if keys.len() > MAX_KEYS {
            return None;
        }
    }
    Some(keys)
}
