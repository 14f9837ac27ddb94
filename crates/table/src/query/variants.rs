//! Enumerates terms that are equal but encode differently. 1 and 1.0 are distinct keys in a `set`. An atom
//! and the equal string are distinct in every table and index.

use mnemon_term::{Keying, MAX_DEPTH, Term, TermRef};

use crate::query::equality::is_name;
use crate::query::key_bounds::encode;

/// Up to this many variants are always listed, regardless of their size.
const ALWAYS_LISTED_VARIANTS: usize = 1 << 4;
/// Maximum number of variants listed per term.
const MAX_VARIANTS: usize = 1 << 10;
/// Maximum total size of the variants if there are more than `ALWAYS_LISTED_VARIANTS`.
const MAX_BYTES: usize = 1 << 20;

/// Returns all terms that are [`equal`](crate::query::equality::equal) to `term`, starting with itself.
/// Returns `None` if there are too many, or if the term is too deep to be stored.
pub(crate) fn variants(term: &Term, numbers: Keying) -> Option<Vec<Term>> {
    let twins = twins(term, numbers);
    let count = u32::try_from(twins).ok().and_then(|twins| 1_usize.checked_shl(twins))?;
    let is_worth = count <= ALWAYS_LISTED_VARIANTS
        || count <= MAX_VARIANTS && encode(term.view(), Keying::Exact).len() * count <= MAX_BYTES;
    let variant = |chosen: usize| {
        let mut place = 0;
        replace_twins(term, numbers, &mut |own, twin| {
            place += 1;
            if chosen >> (place - 1) & 1 == 1 { twin } else { own.clone() }
        })
    };
    is_worth.then(|| (0..count).map(variant).collect())
}

/// Counts the parts of a term that equal a term of another type, such as 1 and 1.0 (see [`twin`]). Returns
/// `usize::MAX` if the term is too deep.
pub(crate) fn twins(term: &Term, numbers: Keying) -> usize {
    fn within(term: &Term, numbers: Keying, depth: usize) -> usize {
        if depth > MAX_DEPTH {
            return usize::MAX;
        }
        let sum = |sum: usize, term: &Term| sum.saturating_add(within(term, numbers, depth + 1));
        match term {
            Term::Tuple(elements) | Term::List(elements) => elements.iter().fold(0, sum),
            Term::Map(pairs) => pairs.values().fold(0, sum),
            _ => usize::from(twin(term, numbers).is_some()),
        }
    }
    within(term, numbers, 0)
}

/// Rebuilds the term. Each part that equals a term of another type (its [`twin`]) is replaced with
/// `choose(part, twin)`.
pub(crate) fn replace_twins(
    term: &Term,
    numbers: Keying,
    choose: &mut dyn FnMut(&Term, Term) -> Term,
) -> Term {
    match term {
        Term::Tuple(elements) => {
            Term::Tuple(elements.iter().map(|element| replace_twins(element, numbers, choose)).collect())
        }
        Term::List(elements) => {
            Term::List(elements.iter().map(|element| replace_twins(element, numbers, choose)).collect())
        }
        // Keys of maps always compare exactly.
        Term::Map(pairs) => Term::Map(
            pairs.iter().map(|(key, value)| (key.clone(), replace_twins(value, numbers, choose))).collect(),
        ),
        _ => match twin(term, numbers) {
            Some(twin) => choose(term, twin),
            None => term.clone(),
        },
    }
}

/// Returns the equal term of the other type, if there is one: the float for an integer, the string for an
/// atom, and vice versa.
fn twin(term: &Term, numbers: Keying) -> Option<Term> {
    let number = match term.view() {
        TermRef::Atom(name) => return is_name(name).then(|| name.into()),
        TermRef::Binary(text) => {
            let name = std::str::from_utf8(text).ok().filter(|name| is_name(name))?;
            return Term::try_atom(name).ok();
        }
        _ if numbers == Keying::Exact => return None,
        #[allow(clippy::cast_precision_loss, reason = "a rounded value is filtered out below")]
        TermRef::Int(value) => Term::float(value as f64).ok()?,
        #[allow(clippy::cast_possible_truncation, reason = "a truncated value is filtered out below")]
        TermRef::Float(value) => Term::Int(value as i64),
        _ => return None,
    };
    Term::compare(term, &number).is_eq().then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::equality::equal;

    fn float(value: f64) -> Term {
        Term::float(value).unwrap()
    }

    fn all(term: &Term) -> Option<Vec<Term>> {
        variants(term, Keying::Numeric)
    }

    #[test]
    fn a_number_that_fits_both_kinds_has_two_variants() {
        assert_eq!(all(&Term::from(1)), Some(vec![Term::from(1), float(1.0)]));
        assert_eq!(all(&float(-2.0)), Some(vec![float(-2.0), Term::from(-2)]));
        assert_eq!(variants(&Term::from(1), Keying::Exact), Some(vec![Term::from(1)]));
        let exact = (1_i64 << 53) + 1;
        for alone in [Term::from(exact), Term::from(i64::MAX), float(0.5), float(1e300), float(2f64.powi(63))]
        {
            assert_eq!(all(&alone), Some(vec![alone]));
        }
        assert_eq!(all(&Term::from(i64::MIN)).map(|all| all.len()), Some(2));
    }

    #[test]
    fn an_atom_and_its_string_are_variants() {
        let (atom, text) = (Term::atom("Book"), Term::from("Book"));
        assert_eq!(variants(&atom, Keying::Exact), Some(vec![atom.clone(), text.clone()]));
        assert_eq!(all(&text), Some(vec![text, atom]));
        let alone = [Term::nil(), Term::from(true), Term::from("nil"), Term::from("true")];
        let no_names = [Term::from(vec![0xFF]), Term::from("a".repeat(256))];
        for alone in alone.into_iter().chain(no_names) {
            assert_eq!(all(&alone), Some(vec![alone]));
        }
    }

    #[test]
    fn parts_vary_independently_but_map_keys_do_not() {
        let pair = Term::tuple([Term::from(1), Term::list([Term::from("a")])]);
        let found = all(&pair).unwrap();
        assert_eq!(found.len(), 4);
        assert!(found.iter().all(|variant| equal(variant.view(), pair.view(), Keying::Numeric)));
        let map = Term::map([(Term::from(1), Term::from(1)), (Term::from("a"), Term::nil())]);
        assert_eq!(all(&map).map(|all| all.len()), Some(2));
    }

    #[test]
    fn too_many_variants_are_not_listed() {
        let ones = |count| Term::list(vec![Term::from(1); count]);
        assert_eq!(all(&ones(10)).map(|all| all.len()), Some(1_024));
        assert_eq!(all(&ones(11)), None);
        assert_eq!(all(&ones(100)), None);
        assert_eq!(all(&Term::list(vec![Term::from(vec![0xFF]); 10_000])).map(|all| all.len()), Some(1));
        let large = |count| Term::list([ones(count), Term::from("a".repeat(100_000))]);
        assert_eq!((all(&large(4)).map(|all| all.len()), all(&large(5))), (Some(16), None));
        let mut deep = Term::nil();
        for _ in 0..=MAX_DEPTH {
            deep = Term::list([deep]);
        }
        assert_eq!(all(&deep), None);
    }
}
