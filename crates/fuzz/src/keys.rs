//! Fuzz target for the key encoding of terms.

use std::cmp::Ordering;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use mnemon_term::{Keying, Record, RecordRef, Term, TermRef, key};

use crate::terms::terms;

/// Checks that the key encoding agrees with the order of terms.
///
/// The input is a JSON array of terms, a record, or arbitrary bytes. Checks that:
///
/// - encoded keys compare as their terms do, in both numeric and exact order;
/// - no key is a prefix of another, so concatenated keys can be split again;
/// - a key's successor sorts after all keys with that prefix and before all later keys;
/// - terms and their record encodings behave identically;
/// - arbitrary bytes can be safely split as if they were keys.
///
/// # Panics
/// Panics if a check fails.
pub fn key_order(bytes: &[u8]) {
    for keying in [Keying::Exact, Keying::Numeric] {
        if let Some((first, rest)) = key::split_first(bytes, keying) {
            assert_eq!([first, rest].concat(), bytes, "split bytes, {keying:?}");
        }
    }
    if let Ok(record) = RecordRef::parse(bytes) {
        let again = Record::new(&record.to_terms().expect("a validated record must decode"));
        assert_eq!(
            again.expect("decoded terms must encode").as_bytes(),
            bytes,
            "the encoding must be unique"
        );
    }
    let terms = terms(bytes);
    let record = Record::new(&terms).expect("the terms must be storable");
    let stored: Vec<TermRef<'_>> = record.as_ref().iter().collect();
    assert_eq!(stored.len(), terms.len());
    let cases: Vec<Case<'_>> =
        terms.iter().zip(stored).map(|(term, stored)| Case::of(term, stored)).collect();
    for a in &cases {
        each(a);
        for b in &cases {
            pair(a, b);
        }
    }
    sorted(terms.iter().collect());
}

/// A term with all the encodings that are compared.
struct Case<'a> {
    term: &'a Term,
    /// The same term, read from record bytes.
    stored: TermRef<'a>,
    numeric: Vec<u8>,
    exact: Vec<u8>,
}

impl<'a> Case<'a> {
    fn of(term: &'a Term, stored: TermRef<'a>) -> Self {
        Self { term, stored, numeric: key_of(term, Keying::Numeric), exact: key_of(term, Keying::Exact) }
    }

    fn key(&self, keying: Keying) -> &[u8] {
        match keying {
            Keying::Numeric => &self.numeric,
            Keying::Exact => &self.exact,
        }
    }
}

fn key_of<'t>(term: impl Into<TermRef<'t>>, keying: Keying) -> Vec<u8> {
    let mut bytes = Vec::new();
    key::encode(term, keying, &mut bytes);
    bytes
}

fn compare(keying: Keying, a: TermRef<'_>, b: TermRef<'_>) -> Ordering {
    match keying {
        Keying::Numeric => a.compare(b),
        Keying::Exact => a.exact_compare(b),
    }
}

/// Checks the properties of a single term.
fn each(case: &Case<'_>) {
    let term = case.term;
    assert_eq!(case.stored.to_term().as_ref(), Ok(term), "a stored term must round-trip");
    for keying in [Keying::Exact, Keying::Numeric] {
        let key = case.key(keying);
        assert_eq!(
            key,
            key_of(case.stored, keying),
            "the keys of {term:?} and of its record bytes, {keying:?}"
        );
        assert_eq!(key::split_first(key, keying), Some((key, &[][..])), "one term, {keying:?}");
        let cut = &key[..key.len() - 1];
        assert_eq!(
            key::split_first(cut, keying),
            None,
            "the truncated key of {term:?} was accepted, {keying:?}"
        );
    }
}

/// Checks the properties of a pair of terms.
fn pair(a: &Case<'_>, b: &Case<'_>) {
    let (one, other) = (a.term, b.term);
    let (numeric, exact) = (Term::compare(one, other), one.cmp(other));
    for (keying, expected) in [(Keying::Numeric, numeric), (Keying::Exact, exact)] {
        for (x, y) in [(a.stored, b.stored), (one.view(), b.stored), (a.stored, other.view())] {
            assert_eq!(compare(keying, x, y), expected, "{x:?} and {y:?} in record bytes, {keying:?}");
        }
        let (left, right) = (a.key(keying), b.key(keying));
        assert_eq!(left.cmp(right), expected, "{one:?} and {other:?}, {keying:?}");
        assert!(
            left == right || !right.starts_with(left),
            "the key of {one:?} is a prefix of the key of {other:?}, {keying:?}"
        );
        let end = key::successor_of_prefix(left).expect("no key is all FF");
        let inside = left <= right && *right < *end;
        assert_eq!(
            inside,
            expected.is_eq(),
            "the prefix range of {one:?} is wrong for {other:?}, {keying:?}"
        );
    }
    assert_eq!(one == other, exact.is_eq(), "{one:?} and {other:?}: equality and order");
    if one == other {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        assert_eq!(hasher.hash_one(one), hasher.hash_one(other), "{one:?} and {other:?}: hashes");
        assert!(numeric.is_eq(), "{one:?} and {other:?} are exactly equal but not numerically equal");
    }
    composite(a, b);
}

/// Checks composite keys as used in an index: the value's key followed by the record's key.
fn composite(a: &Case<'_>, b: &Case<'_>) {
    for keying in [Keying::Exact, Keying::Numeric] {
        let joined = [&a.numeric, b.key(keying)].concat();
        let split = key::split_first(&joined, Keying::Numeric);
        let expected = (&a.numeric[..], b.key(keying));
        assert_eq!(split, Some(expected), "cannot split the joined keys of {:?} and {:?}", a.term, b.term);
        // The joined keys are ordered by their parts.
        let turned = [&b.numeric, a.key(keying)].concat();
        let by_parts =
            Term::compare(a.term, b.term).then_with(|| compare(keying, b.term.view(), a.term.view()));
        assert_eq!(
            joined.cmp(&turned),
            by_parts,
            "the joined keys of {:?} and {:?} are misordered, {keying:?}",
            a.term,
            b.term
        );
    }
}

/// Checks that both orders are total: after sorting, all pairs are in order, not only neighbours.
fn sorted(mut terms: Vec<&Term>) {
    for compare in [Term::compare, |a: &Term, b: &Term| a.cmp(b)] {
        terms.sort_by(|a, b| compare(a, b));
        for (at, one) in terms.iter().enumerate() {
            for later in &terms[at..] {
                assert!(compare(one, later).is_le(), "{one:?} is sorted before {later:?}");
                assert_eq!(
                    compare(one, later),
                    compare(later, one).reverse(),
                    "{one:?} and {later:?} turned"
                );
            }
        }
    }
}
