//! Equality of values in queries.
//!
//! This is Erlang's equality with one extension: an atom equals a string with the same characters. A Rust
//! program writes the variant `Kind::Book` as an atom, while a client in another language writes the string
//! `"Book"`, and both mean the same. `nil`, `true` and `false` are values rather than names, so they equal no
//! string. Ordering is Erlang's, in which every atom sorts before every string.

use mnemon_term::{Keying, TermRef};

/// Whether this atom equals the string with the same characters.
pub(super) fn is_name(atom: &str) -> bool {
    !matches!(atom, "nil" | "true" | "false")
}

/// Whether two values are equal, recursing into tuples, lists and map values. Map keys must match exactly.
/// `numbers` selects whether 1 equals 1.0. O(size of the smaller value); allocates nothing.
pub fn equal(one: TermRef<'_>, other: TermRef<'_>, numbers: Keying) -> bool {
    match (one, other) {
        (TermRef::Int(one), TermRef::Int(other)) => one == other,
        (TermRef::Atom(name), TermRef::Binary(text)) | (TermRef::Binary(text), TermRef::Atom(name)) => {
            name.as_bytes() == text && is_name(name)
        }
        (TermRef::Tuple(one), TermRef::Tuple(other)) | (TermRef::List(one), TermRef::List(other)) => {
            one.len() == other.len()
                && one.iter().zip(other.iter()).all(|(one, other)| equal(one, other, numbers))
        }
        (TermRef::Map(one), TermRef::Map(other)) => {
            let mut pairs = one.iter().zip(other.iter());
            one.len() == other.len()
                && pairs.all(|(one, other)| one.0.exact_eq(other.0) && equal(one.1, other.1, numbers))
        }
        _ => match numbers {
            Keying::Numeric => one.compare(other).is_eq(),
            Keying::Exact => one.exact_eq(other),
        },
    }
}

#[cfg(test)]
mod tests {
    use mnemon_term::Term;

    use super::*;

    fn both(one: &Term, other: &Term) -> [bool; 2] {
        let equal = |numbers| {
            let found = equal(one.view(), other.view(), numbers);
            assert_eq!(equal(other.view(), one.view(), numbers), found, "{one:?} {other:?}");
            found
        };
        [Keying::Exact, Keying::Numeric].map(equal)
    }

    #[test]
    fn an_atom_equals_the_text_of_its_characters() {
        assert_eq!(both(&Term::atom("Book"), &Term::from("Book")), [true; 2]);
        assert_eq!(both(&Term::atom("é"), &Term::from("é")), [true; 2]);
        assert_eq!(both(&Term::atom(""), &Term::from("")), [true; 2]);
        assert_eq!(both(&Term::atom("Book"), &Term::from("book")), [false; 2]);
        assert_eq!(both(&Term::atom("1"), &Term::from(1)), [false; 2]);
    }

    #[test]
    fn nil_true_and_false_equal_no_text() {
        for name in ["nil", "true", "false"] {
            assert_eq!(both(&Term::atom(name), &Term::from(name)), [false; 2], "{name}");
            assert_eq!(both(&Term::atom(name), &Term::atom(name)), [true; 2], "{name}");
        }
    }

    #[test]
    fn nested_atoms_equal_strings_except_in_map_keys() {
        let pair = |name: Term, number: Term| Term::tuple([number, Term::list([name])]);
        let float = || Term::float(1.0).unwrap();
        assert_eq!(both(&pair(Term::atom("a"), 1.into()), &pair("a".into(), 1.into())), [true; 2]);
        assert_eq!(both(&pair(Term::atom("a"), 1.into()), &pair("a".into(), float())), [false, true]);
        assert_eq!(both(&Term::list([]), &Term::list(["a".into()])), [false; 2]);
        let map = |key: Term, value: Term| Term::map([(key, value)]);
        assert_eq!(both(&map("k".into(), Term::atom("a")), &map("k".into(), "a".into())), [true; 2]);
        assert_eq!(both(&map("k".into(), 1.into()), &map(Term::atom("k"), 1.into())), [false; 2]);
    }
}
