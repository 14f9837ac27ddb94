//! Integers above `i64::MAX`, up to `u128::MAX`.
//!
//! Programs match [`Term`] exhaustively, so it cannot get another variant. Such an integer is instead stored as an atom
//! with a reserved name: a prefix and 39 digits. These atoms sort by value, after all other numbers. Serde, JSON and
//! Erlang's term format convert them to and from ordinary integers.

use crate::atom::Atom;
use crate::term::Term;
use crate::view::TermRef;

const PREFIX: &str = "$u128:";
const DIGITS: usize = 39;

impl Term {
    /// An unsigned integer. Above `i64::MAX` it is not a [`Term::Int`]; read it with [`Term::as_unsigned`].
    pub fn unsigned(value: u128) -> Self {
        let large =
            |_| Self::Atom(Atom::new(format!("{PREFIX}{value:0DIGITS$}")).expect("the name is short"));
        i64::try_from(value).map_or_else(large, Self::Int)
    }

    /// The value of an integer that is not negative.
    pub fn as_unsigned(&self) -> Option<u128> {
        self.view().as_large_int().or_else(|| self.as_int()?.try_into().ok())
    }
}

impl TermRef<'_> {
    /// The value of an integer above `i64::MAX`.
    #[inline]
    pub fn as_large_int(self) -> Option<u128> {
        if let Self::Atom(name) = self { parse(name) } else { None }
    }

    /// Whether this is an integer of any size.
    #[inline]
    pub fn is_integer(self) -> bool {
        matches!(self, Self::Int(_)) || self.as_large_int().is_some()
    }
}

fn parse(name: &str) -> Option<u128> {
    let digits =
        name.strip_prefix(PREFIX).filter(|digits| digits.len() == DIGITS && !digits.starts_with('+'))?;
    digits.parse().ok().filter(|value| i64::try_from(*value).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{from_term, json, to_term};

    #[test]
    fn unsigned_integers_keep_their_value_and_order() {
        let values = [0, (1 << 63) - 1, 1 << 63, 10_u128.pow(19), u64::MAX.into(), 1 << 64, u128::MAX];
        assert!(values.map(Term::unsigned).is_sorted_by(|one, other| one < other));
        for value in values {
            let (term, mut text) = (to_term(&value).unwrap(), Vec::new());
            assert_eq!((term.as_unsigned(), from_term(&term)), (Some(value), Ok(value)));
            assert_eq!(from_term::<u64>(&term).ok(), u64::try_from(value).ok());
            json::write(&term, &mut text);
            assert_eq!((json::parse(&text), text), (Ok(term), value.to_string().into_bytes()));
        }
    }

    #[test]
    fn each_integer_has_one_name() {
        for digits in
            [format!("{:039}", 1), format!("+{:038}", u64::MAX), u64::MAX.to_string(), "9".repeat(39)]
        {
            assert_eq!(parse(&format!("{PREFIX}{digits}")), None);
        }
    }
}
