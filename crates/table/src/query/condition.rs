//! Conditions on records: tests of single attributes, joined by and, or, not.

use std::cmp::Ordering;

use mnemon_term::{Keying, RecordRef, Term, TermRef};
use serde::{Deserialize, Serialize};

use crate::TableError;
use crate::query::equality::equal;

/// Maximum nesting depth. A single test is one level, and each enclosing `And`, `Or` or `Not` adds one.
pub const MAX_NESTING: usize = 32;
/// Maximum number of nodes in a condition, counting tests, `And`, `Or`, `Not` and the values of `In`.
pub const MAX_NODES: usize = 1_024;

/// A predicate on records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Condition {
    /// The attribute at this position passes the test. False if the record has no such position.
    On(u16, Test),
    /// All conditions hold. True if the list is empty.
    And(Vec<Condition>),
    /// At least one condition holds. False if the list is empty.
    Or(Vec<Condition>),
    /// The condition does not hold.
    Not(Box<Condition>),
}

/// A test of one attribute.
///
/// Values compare in Erlang's standard order, in which 1 and 1.0 are equal and number < atom < tuple < map < list <
/// binary: `nil` is an atom, hence greater than every number. The match language differs: its orderings match only
/// values of the operand's type.
///
/// Equality has one extension: an atom other than `nil`, `true` and `false` equals the string with the same
/// characters, including inside tuples, lists and map values. A unit variant written by a Rust program
/// therefore matches the string written by other clients, and vice versa. Ordering still distinguishes them:
/// every string is `Ge` the empty string, and no atom is.
///
/// In a table of a Rust type, timestamps, decimals, structs and enums compare as they do in Rust instead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Test {
    /// Equal (`==`).
    Eq(Term),
    /// Not equal.
    Ne(Term),
    /// Less than the term.
    Lt(Term),
    /// Less than or equal to the term.
    Le(Term),
    /// Greater than the term.
    Gt(Term),
    /// Greater than or equal to the term.
    Ge(Term),
    /// Exactly equal (`=:=`), so 1 and 1.0 differ.
    Exact(Term),
    /// Equal (`==`) to one of these.
    In(Vec<Term>),
    /// A binary that begins with these bytes.
    Prefix(Vec<u8>),
    /// With `true`, the value is not `nil`. With `false`, the value is `nil`.
    Exists(bool),
}

impl Test {
    pub(crate) fn is_ordering(&self) -> bool {
        matches!(self, Self::Lt(_) | Self::Le(_) | Self::Gt(_) | Self::Ge(_))
    }

    /// The values of an equality, one of which the attribute must have.
    pub(crate) fn equal_values(&self) -> Option<&[Term]> {
        match self {
            Self::Eq(term) | Self::Exact(term) => Some(std::slice::from_ref(term)),
            Self::In(terms) => Some(terms),
            _ => None,
        }
    }

    /// The values with which the attribute is compared.
    pub(super) fn operands(&self) -> &[Term] {
        match self {
            Self::Ne(term) | Self::Lt(term) | Self::Le(term) | Self::Gt(term) | Self::Ge(term) => {
                std::slice::from_ref(term)
            }
            _ => self.equal_values().unwrap_or_default(),
        }
    }

    /// The same ordering with its operand rounded to `bound`. `rounding` is how `bound` compares with the operand.
    #[doc(hidden)]
    #[must_use]
    pub fn with_bound(&self, bound: Term, rounding: Ordering) -> Self {
        match (self, rounding) {
            (Self::Lt(_), Ordering::Equal) | (Self::Lt(_) | Self::Le(_), Ordering::Greater) => {
                Self::Lt(bound)
            }
            (Self::Lt(_) | Self::Le(_), _) => Self::Le(bound),
            (Self::Gt(_), Ordering::Equal) | (Self::Gt(_) | Self::Ge(_), Ordering::Less) => Self::Gt(bound),
            (Self::Gt(_) | Self::Ge(_), _) => Self::Ge(bound),
            _ => self.clone(),
        }
    }

    /// The values with which the attribute is compared, for changing them.
    #[doc(hidden)]
    pub fn operands_mut(&mut self) -> &mut [Term] {
        match self {
            Self::Eq(term) | Self::Ne(term) | Self::Exact(term) => std::slice::from_mut(term),
            Self::Lt(term) | Self::Le(term) | Self::Gt(term) | Self::Ge(term) => std::slice::from_mut(term),
            Self::In(terms) => terms,
            Self::Prefix(_) | Self::Exists(_) => &mut [],
        }
    }

    /// Whether a value passes the test. O(size of the smaller operand); allocates nothing.
    #[must_use]
    pub fn passes(&self, value: TermRef<'_>) -> bool {
        match self {
            Self::Eq(term) => equal(value, term.view(), Keying::Numeric),
            Self::Ne(term) => !equal(value, term.view(), Keying::Numeric),
            Self::Lt(term) => value.compare(term.view()).is_lt(),
            Self::Le(term) => value.compare(term.view()).is_le(),
            Self::Gt(term) => value.compare(term.view()).is_gt(),
            Self::Ge(term) => value.compare(term.view()).is_ge(),
            Self::Exact(term) => equal(value, term.view(), Keying::Exact),
            Self::In(terms) => terms.iter().any(|term| equal(value, term.view(), Keying::Numeric)),
            Self::Prefix(prefix) => value.as_bytes().is_some_and(|bytes| bytes.starts_with(prefix)),
            Self::Exists(exists) => *exists != value.is_nil(),
        }
    }
}

impl Condition {
    /// The condition that every record satisfies.
    #[must_use]
    pub fn all() -> Self {
        Self::And(Vec::new())
    }

    /// Whether a record satisfies the condition. O(nodes × bytes); allocates nothing. Recursion is as deep as
    /// the condition. A [`Query`](crate::query::Query) limits that depth; other conditions from untrusted
    /// input must be checked first.
    #[must_use]
    pub fn matches(&self, record: RecordRef<'_>) -> bool {
        self.holds(&|place, test| record.get(place.into()).is_some_and(|value| test.passes(value)))
    }

    /// Evaluates the condition, given the result of each test.
    pub(super) fn holds(&self, passes: &impl Fn(u16, &Test) -> bool) -> bool {
        match self {
            Self::On(place, test) => passes(*place, test),
            Self::And(conditions) => conditions.iter().all(|condition| condition.holds(passes)),
            Self::Or(conditions) => conditions.iter().any(|condition| condition.holds(passes)),
            Self::Not(condition) => !condition.holds(passes),
        }
    }

    /// Whether the condition tests the attribute at this position.
    pub(super) fn tests(&self, place: u16) -> bool {
        match self {
            Self::On(tested, _) => *tested == place,
            Self::And(conditions) | Self::Or(conditions) => conditions.iter().any(|of| of.tests(place)),
            Self::Not(condition) => condition.tests(place),
        }
    }

    /// Checks the condition against [`MAX_NESTING`] and [`MAX_NODES`]. O([`MAX_NODES`]).
    ///
    /// # Errors
    /// `BadQuery`, naming the limit that was exceeded.
    pub fn check(&self) -> Result<(), TableError> {
        self.count(1, &mut MAX_NODES.clone())
    }

    fn count(&self, level: usize, left: &mut usize) -> Result<(), TableError> {
        if level > MAX_NESTING {
            return Err(too_deep());
        }
        let nodes = match self {
            Self::On(_, Test::In(terms)) => terms.len().saturating_add(1),
            _ => 1,
        };
        *left = left.checked_sub(nodes).ok_or_else(|| {
            TableError::BadQuery(format!(
                "the query has more than {MAX_NODES} conditions (each value in an \"in\" list counts as one); split it into several queries"
            ))
        })?;
        match self {
            Self::On(..) => Ok(()),
            Self::And(conditions) | Self::Or(conditions) => {
                conditions.iter().try_for_each(|condition| condition.count(level + 1, left))
            }
            Self::Not(condition) => condition.count(level + 1, left),
        }
    }
}

pub(crate) fn too_deep() -> TableError {
    TableError::BadQuery(format!("the query is nested deeper than {MAX_NESTING} levels; flatten it"))
}

#[cfg(test)]
mod tests {
    use mnemon_term::Record;

    use super::*;

    fn float(value: f64) -> Term {
        Term::float(value).unwrap()
    }

    #[test]
    fn tests_compare_in_the_standard_order() {
        let one = || Term::from(1);
        let table: [(Test, Term, bool); 34] = [
            (Test::Eq(one()), float(1.0), true),
            (Test::Eq(one()), Term::from("1"), false),
            (Test::Eq(Term::list([one()])), Term::list([float(1.0)]), true),
            (Test::Ne(one()), float(1.0), false),
            (Test::Ne(one()), Term::nil(), true),
            (Test::Exact(one()), float(1.0), false),
            (Test::Exact(one()), one(), true),
            (Test::Lt(one()), float(0.5), true),
            (Test::Lt(one()), float(1.0), false),
            (Test::Le(one()), float(1.0), true),
            (Test::Le(one()), Term::nil(), false),
            (Test::Gt(one()), float(1.0), false),
            (Test::Gt(one()), Term::nil(), true),
            (Test::Gt(Term::nil()), Term::from("text"), true),
            (Test::Ge(one()), float(1.0), true),
            (Test::Ge(one()), float(0.5), false),
            (Test::In(vec![Term::from("a"), one()]), float(1.0), true),
            (Test::In(vec![Term::from("a"), one()]), Term::from("b"), false),
            (Test::In(Vec::new()), one(), false),
            (Test::Eq(Term::from("a")), Term::atom("a"), true),
            (Test::Eq(Term::atom("a")), Term::from("a"), true),
            (Test::Eq(Term::from("nil")), Term::nil(), false),
            (Test::Ne(Term::from("a")), Term::atom("a"), false),
            (Test::Exact(Term::from("a")), Term::atom("a"), true),
            (Test::In(vec![one(), Term::from("a")]), Term::atom("a"), true),
            (Test::Ge(Term::from("a")), Term::atom("a"), false),
            (Test::Lt(Term::from("a")), Term::atom("a"), true),
            (Test::Prefix(b"ab".to_vec()), Term::from("abc"), true),
            (Test::Prefix(b"ab".to_vec()), Term::from("a"), false),
            (Test::Prefix(Vec::new()), Term::from(""), true),
            (Test::Prefix(Vec::new()), Term::atom("ab"), false),
            (Test::Exists(true), Term::from(false), true),
            (Test::Exists(true), Term::nil(), false),
            (Test::Exists(false), Term::nil(), true),
        ];
        for (test, value, passes) in table {
            assert_eq!(test.passes(value.view()), passes, "{test:?} {value:?}");
        }
    }

    #[test]
    fn conditions_join_tests() {
        let record = Record::new(&[Term::from(1), Term::from("a")]).unwrap();
        let yes = || Condition::On(0, Test::Eq(Term::from(1)));
        let no = || Condition::On(1, Test::Eq(Term::from("b")));
        let table = [
            (Condition::And(vec![yes(), yes()]), true),
            (Condition::And(vec![yes(), no()]), false),
            (Condition::And(vec![]), true),
            (Condition::Or(vec![no(), yes()]), true),
            (Condition::Or(vec![no(), no()]), false),
            (Condition::Or(vec![]), false),
            (Condition::Not(Box::new(no())), true),
            (Condition::Not(Box::new(yes())), false),
        ];
        for (condition, holds) in table {
            assert_eq!(condition.matches(record.as_ref()), holds, "{condition:?}");
        }
    }

    #[test]
    fn a_record_without_the_attribute_passes_no_test() {
        let record = Record::new(&[Term::from(1)]).unwrap();
        for test in [Test::Exists(false), Test::Exists(true), Test::Ne(Term::nil()), Test::Eq(Term::nil())] {
            assert!(!Condition::On(1, test).matches(record.as_ref()));
        }
    }

    #[test]
    fn nodes_are_counted_with_the_values_of_in() {
        let tests = |count| Condition::And(vec![Condition::all(); count]);
        assert!(tests(MAX_NODES - 1).check().is_ok());
        assert!(tests(MAX_NODES).check().is_err());
        let values = |count| Condition::On(0, Test::In(vec![Term::nil(); count]));
        assert!(values(MAX_NODES - 1).check().is_ok());
        assert!(values(MAX_NODES).check().is_err());
    }
}
