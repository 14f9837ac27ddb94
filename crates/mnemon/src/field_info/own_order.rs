//! Tests on samples whether a type compares as its structure suggests. Serde cannot see a handwritten `Ord` or `Eq`.

use std::panic::{AssertUnwindSafe, catch_unwind};

use mnemon_table::query::{Compare, Synonyms};
use mnemon_term::{Collation, Term, TermRef};

use crate::shape::{Part, values_of};

/// The result of testing a collation on samples.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Verdict {
    Agrees,
    OtherOrder,
    /// Some values are equal although their sort bytes differ.
    OtherEquality,
}

/// A value that the type has stored, after its sort bytes.
pub(super) type Sample = (Vec<u8>, Term);

pub(super) fn test(part: &Part, collation: &Collation, compare: Compare, own: Synonyms) -> Verdict {
    let samples = sorted(&stored(&values_of(part), own.store, compare), collation);
    let are_synonyms = |one: &Sample, other: &Sample| {
        one.0 != other.0 && (own.compare)(one.1.view(), other.1.view()).is_some()
    };
    let judge = || {
        if are_in_order(&samples, compare) {
            Verdict::Agrees
        } else if samples
            .iter()
            .enumerate()
            .any(|(at, one)| samples[..at].iter().any(|other| are_synonyms(one, other)))
        {
            Verdict::OtherEquality
        } else {
            Verdict::OtherOrder
        }
    };
    catch_unwind(AssertUnwindSafe(judge)).unwrap_or(Verdict::OtherOrder)
}

/// The distinct stored forms of the values that the type accepts.
pub(super) fn stored(values: &[Term], store: fn(TermRef<'_>) -> Option<Term>, compare: Compare) -> Vec<Term> {
    // The field's functions may panic on a value that the program never gives them, for example by overflowing.
    let store = |value: &Term| {
        let convert = || store(value.view()).filter(|of| compare(of.view(), of.view()).is_some());
        catch_unwind(AssertUnwindSafe(convert)).ok().flatten()
    };
    let mut stored = Vec::from_iter(values.iter().filter_map(store));
    stored.sort();
    stored.dedup();
    stored
}

pub(super) fn sorted(stored: &[Term], collation: &Collation) -> Vec<Sample> {
    let mut samples =
        Vec::from_iter(stored.iter().map(|value| (collation.sort_bytes(value.view()), value.clone())));
    samples.sort();
    samples
}

pub(super) fn are_in_order(sorted: &[Sample], compare: Compare) -> bool {
    sorted
        .windows(2)
        .all(|pair| compare(pair[0].1.view(), pair[1].1.view()) == Some(pair[0].0.cmp(&pair[1].0)))
}
