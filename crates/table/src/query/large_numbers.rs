//! Compares integers above `i64::MAX` with floats by value. The standard order cannot, because they are stored as atoms.

use std::cmp::Ordering;

use mnemon_term::{Term, TermRef};

/// The smallest large integer.
pub(super) const LARGE_MIN: u128 = 1 << 63;

/// Compares a value that is not a large integer with one that is.
fn compare_with(value: TermRef<'_>, large: u128) -> Ordering {
    match value {
        TermRef::Int(_) => Ordering::Less,
        // `u128::MAX` rounds up to 2^128.
        TermRef::Float(float) if float < u128::MAX as f64 => (float as u128).cmp(&large),
        _ => Ordering::Greater,
    }
}

/// The float nearest to a large integer, or the reverse, and how it compares with `number`.
pub(super) fn counterpart(number: TermRef<'_>) -> Option<(Term, Ordering)> {
    if let Some(large) = number.as_large_int() {
        let float = Term::float(large as f64).ok()?;
        let rounding = compare_with(float.view(), large);
        return Some((float, rounding));
    }
    let large = Some(number.as_float()? as u128).filter(|large| *large >= LARGE_MIN)?;
    Some((Term::unsigned(large), compare_with(number, large).reverse()))
}

/// The float that equals a large integer, or the reverse.
pub(crate) fn equal_counterpart(number: TermRef<'_>) -> Option<Term> {
    counterpart(number).filter(|(_, rounding)| rounding.is_eq()).map(|(other, _)| other)
}

/// The order in which clients get values without a collation. It is the standard order, except that `nil` comes first and
/// all numbers compare by value.
#[must_use]
pub fn sort_order(one: TermRef<'_>, other: TermRef<'_>) -> Ordering {
    other.is_nil().cmp(&one.is_nil()).then_with(|| match (one.as_large_int(), other.as_large_int()) {
        (Some(large), None) => compare_with(other, large).reverse(),
        (None, Some(large)) => compare_with(one, large),
        _ => one.compare(other),
    })
}

/// Whether the standard order may disagree with [`sort_order`] about this value and another one that is not `nil`. It then
/// holds for both.
pub(crate) fn may_be_misplaced(value: TermRef<'_>) -> bool {
    match value {
        TermRef::Float(float) => float >= LARGE_MIN as f64,
        TermRef::Atom(_) => value.compare(Term::unsigned(u128::MAX).view()).is_le(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_sorts_first_and_numbers_of_any_size_sort_by_value() {
        let float = |value: f64| Term::float(value).unwrap();
        let ladder = [
            Term::nil(),
            float(-1e300),
            Term::from(i64::MAX),
            float(2_f64.powi(63)),
            Term::unsigned(LARGE_MIN + 1),
            Term::unsigned(u64::MAX.into()),
            float(2_f64.powi(64)),
            Term::unsigned(u128::MAX),
            float(2_f64.powi(128)),
            Term::atom("!"),
            Term::from(""),
        ];
        for (i, one) in ladder.iter().enumerate() {
            for (j, other) in ladder.iter().enumerate() {
                assert_eq!(sort_order(one.view(), other.view()), i.cmp(&j), "{one:?} {other:?}");
            }
        }
    }
}
