//! Patterns: the head of a clause, and the argument of `match_object`.

use std::collections::BTreeMap;
use std::iter::once;

use mnemon_etf::{Type, list_tail, split_list};
use mnemon_table::query::equal;
use mnemon_term::{Keying, RecordRef, Term, TermRef};

use super::{Equality, as_list, as_tuple, bad_query};
use crate::answer::ErrorReply;

/// Maps the number of each variable to its slot. Slots are assigned in the order in which matching binds them.
pub(super) type Variables = BTreeMap<u32, usize>;

/// A pattern, or a part of one.
#[derive(Clone, Debug)]
pub(super) enum Head {
    Any,
    Variable(usize),
    /// A value that is not a tuple, list or map.
    Literal(Term),
    Tuple(Vec<Head>),
    /// The elements, and the pattern after `|` if there is one.
    List(Vec<Head>, Option<Box<Head>>),
    /// Matches maps that have at least these keys.
    Map(Vec<(Term, Head)>),
}

impl Head {
    /// Parses a pattern and records its variables.
    pub(super) fn parse(term: &Term, variables: &mut Variables) -> Result<Self, ErrorReply> {
        if let Some(number) = variable(term) {
            let next = variables.len();
            return Ok(Self::Variable(*variables.entry(number).or_insert(next)));
        }
        let mut parse = |term: &Term| Self::parse(term, variables);
        if let Some(elements) = as_tuple(term) {
            return elements.iter().map(parse).collect::<Result<_, _>>().map(Self::Tuple);
        }
        if let Some((elements, tail)) = as_list(term) {
            let elements = elements.iter().map(&mut parse).collect::<Result<_, _>>()?;
            return Ok(Self::List(elements, tail.map(parse).transpose()?.map(Box::new)));
        }
        let Term::Map(pairs) = term else {
            return Ok(if is_wildcard(term) { Self::Any } else { Self::Literal(term.clone()) });
        };
        let mut parsed = Vec::with_capacity(pairs.len());
        for (key, value) in pairs {
            if is_wildcard(key) || variable(key).is_some() {
                return Err(bad_query(format!("a map key in a pattern must be a value, found {key:?}")));
            }
            parsed.push((key.clone(), parse(value)?));
        }
        Ok(Self::Map(parsed))
    }

    /// Whether the pattern has the form of a record of this table.
    pub(super) fn can_match(&self, table: &str) -> bool {
        match self {
            Self::Any | Self::Variable(_) => true,
            Self::Tuple(parts) => parts
                .first()
                .is_some_and(|name| name.matches(TermRef::Atom(table), &mut Vec::new(), Equality::Erlang)),
            _ => false,
        }
    }

    /// The patterns of the attributes, starting with the key.
    pub(super) fn attributes(&self) -> &[Self] {
        if let Self::Tuple(parts) = self { parts.get(1..).unwrap_or_default() } else { &[] }
    }

    /// The only value that matches, if the pattern has no variables, wildcards or maps.
    pub(super) fn value(&self) -> Option<Term> {
        let values = |parts: &[Self]| parts.iter().map(Self::value).collect::<Option<Vec<_>>>();
        match self {
            Self::Literal(value) => Some(value.clone()),
            Self::Tuple(parts) => values(parts).map(Term::Tuple),
            Self::List(parts, None) => values(parts).map(Term::List),
            Self::List(parts, Some(tail)) => Some(mnemon_etf::cons(values(parts)?, tail.value()?)),
            Self::Any | Self::Variable(_) | Self::Map(_) => None,
        }
    }

    /// Returns the value of each slot if the record matches.
    pub(super) fn bind(&self, table: &str, record: RecordRef<'_>, equality: Equality) -> Option<Vec<Term>> {
        match self {
            Self::Any => Some(Vec::new()),
            Self::Variable(_) => Some(vec![record_tuple(table, record)?]),
            Self::Tuple(parts) if parts.len() == 1 + record.arity() => {
                let mut bound = Vec::new();
                all_match(parts, once(TermRef::Atom(table)).chain(record), &mut bound, equality)
                    .then_some(bound)
            }
            _ => None,
        }
    }

    fn matches(&self, value: TermRef<'_>, bound: &mut Vec<Term>, equality: Equality) -> bool {
        let is_same = |other: &Term| match equality {
            Equality::Erlang => value.exact_eq(other.view()),
            Equality::Query => equal(value, other.view(), Keying::Exact),
        };
        match (self, value) {
            (Self::Any, _) => true,
            (Self::Variable(slot), _) => match bound.get(*slot) {
                Some(earlier) => is_same(earlier),
                None => value.to_term().map(|value| bound.push(value)).is_ok(),
            },
            (Self::Literal(literal), _) => is_same(literal),
            (Self::Tuple(parts), TermRef::Tuple(elements)) => {
                parts.len() == elements.len()
                    && Type::of(value) == Type::Tuple
                    && all_match(parts, elements.iter(), bound, equality)
            }
            (Self::List(parts, None), TermRef::List(list)) => {
                parts.len() == list.len()
                    && split_list(list).1.is_none()
                    && all_match(parts, list.iter(), bound, equality)
            }
            (Self::List(parts, Some(tail)), TermRef::List(list)) => {
                all_match(parts, list.iter(), bound, equality)
                    && list_tail(list, parts.len())
                        .is_some_and(|rest| tail.matches(rest.view(), bound, equality))
            }
            (Self::Map(pairs), TermRef::Map(map)) => pairs
                .iter()
                .all(|(key, part)| map.get(key).is_some_and(|value| part.matches(value, bound, equality))),
            _ => false,
        }
    }
}

fn all_match<'t>(
    parts: &[Head],
    values: impl Iterator<Item = TermRef<'t>>,
    bound: &mut Vec<Term>,
    equality: Equality,
) -> bool {
    parts.iter().zip(values).all(|(part, value)| part.matches(value, bound, equality))
}

/// Copies a record in Mnesia's form: a tuple of the table name and the attributes.
pub(super) fn record_tuple(table: &str, record: RecordRef<'_>) -> Option<Term> {
    Some(Term::tuple(once(Term::try_atom(table).ok()?).chain(record.to_terms().ok()?)))
}

fn is_wildcard(term: &Term) -> bool {
    term.view().as_atom() == Some("_")
}

/// The number of a variable such as `'$1'`. As in ETS, `'$01'` is an ordinary atom.
pub(super) fn variable(term: &Term) -> Option<u32> {
    let digits = term.view().as_atom()?.strip_prefix('$')?;
    digits.parse().ok().filter(|_| digits == "0" || !digits.starts_with(['0', '+']))
}
