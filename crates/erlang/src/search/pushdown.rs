//! Derives the table's query from the clauses of a search.
//!
//! Invariant: a derived condition holds for every record that matches. It may also hold for others, so it is
//! never negated. `None` stands for a condition that is always true.

use std::collections::HashMap;

use mnemon_etf::Type;
use mnemon_table::query::{Condition, Pattern, Query, Slot, Test};
use mnemon_term::Term;

use super::clause::Clause;
use super::expression::Expression;
use super::head::Head;
use super::range::{self, Range, Side};

/// The attribute position of each variable slot that is bound to a whole attribute.
type Places = HashMap<usize, u16>;

/// A query for the candidates. It selects all records if the conditions exceed the limits of a query.
pub(super) fn query(clauses: &[Clause]) -> Query {
    any(clauses.iter().map(clause))
        .and_then(|condition| Query::new(condition).ok())
        .unwrap_or_else(Query::all)
}

/// A pattern for the candidates, with which a replica can test nested values and repeated variables. Returns
/// `None` if the head has neither.
pub(super) fn pattern(head: &Head) -> Option<Pattern> {
    let attributes = head.attributes();
    let tested = attributes.iter().filter(|part| !matches!(part, Head::Any)).count();
    if tested == places(head).len() {
        return None;
    }
    Pattern::new(attributes.iter().map(slot).collect()).ok()
}

fn slot(head: &Head) -> Slot {
    match head {
        Head::Literal(value) => Slot::Is(value.clone()),
        Head::Variable(number) => u16::try_from(*number).map_or(Slot::Any, Slot::Var),
        Head::Tuple(parts) => Slot::Tuple(parts.iter().map(slot).collect()),
        Head::List(parts, None) => Slot::List(parts.iter().map(slot).collect()),
        Head::Any | Head::List(..) | Head::Map(_) => Slot::Any,
    }
}

fn places(head: &Head) -> Places {
    let mut places = Places::new();
    for (part, place) in head.attributes().iter().zip(0..=u16::MAX) {
        if let Head::Variable(slot) = part {
            places.entry(*slot).or_insert(place);
        }
    }
    places
}

fn clause(clause: &Clause) -> Option<Condition> {
    let places = places(&clause.head);
    let attributes =
        clause.head.attributes().iter().zip(0..=u16::MAX).map(|(part, place)| match part.value() {
            Some(value) => Some(Condition::On(place, Test::Exact(value))),
            None => range::of_prefix(part).map(|range| within(place, range)),
        });
    all(attributes.chain(clause.guards.iter().map(|expression| guard(expression, &places))))
}

fn guard(expression: &Expression, places: &Places) -> Option<Condition> {
    let operand = |operand: &Expression| guard(operand, places);
    match expression {
        Expression::AndAlso(operands) => all(operands.iter().map(operand)),
        Expression::OrElse(operands) => any(operands.iter().map(operand)),
        Expression::Call { name, arguments, .. } => match (name.as_str(), arguments.as_slice()) {
            ("and", operands) => all(operands.iter().map(operand)),
            ("or", operands) => any(operands.iter().map(operand)),
            (name, [left, right]) => match attribute(left, places) {
                Some(place) => comparison(place, name, right.value()?),
                None => comparison(attribute(right, places)?, mirror(name), left.value()?),
            },
            _ => None,
        },
        _ => None,
    }
}

/// The position of the attribute that a variable or `{element, N, '$_'}` refers to.
fn attribute(expression: &Expression, places: &Places) -> Option<u16> {
    match expression {
        Expression::Variable(slot) => places.get(slot).copied(),
        Expression::Call { name, arguments, .. } if name == "element" => match arguments.as_slice() {
            [Expression::Constant(Term::Int(position)), Expression::Record] => {
                u16::try_from(*position).ok()?.checked_sub(2)
            }
            _ => None,
        },
        _ => None,
    }
}

fn mirror(operator: &str) -> &str {
    match operator {
        "<" => ">",
        "=<" => ">=",
        ">" => "<",
        ">=" => "=<",
        same => same,
    }
}

fn comparison(place: u16, operator: &str, value: Term) -> Option<Condition> {
    let (exceptions, test) = match operator {
        "=:=" => (Vec::new(), Test::Exact(value)),
        "==" => (Vec::new(), equality(value)?),
        "/=" | "=/=" => return inequality(place, value),
        "<" => (range::misplaced(&value, Side::Below)?, Test::Lt(value)),
        "=<" => (range::misplaced(&value, Side::Below)?, Test::Le(value)),
        ">" => (range::misplaced(&value, Side::Above)?, Test::Gt(value)),
        ">=" => (range::misplaced(&value, Side::Above)?, Test::Ge(value)),
        _ => return None,
    };
    any(exceptions
        .into_iter()
        .map(|range| within(place, range))
        .chain([Condition::On(place, test)])
        .map(Some))
}

/// Tables do not treat an integer outside of `i64` as equal to a float.
fn equality(value: Term) -> Option<Test> {
    match value.view().as_large_int() {
        Some(large) => Some(Test::In(vec![Term::float(large as f64).ok()?, value])),
        None => (!has_large_number(&value)).then_some(Test::Eq(value)),
    }
}

/// A query's equality also accepts the string that spells an atom, but its order distinguishes the two.
fn inequality(place: u16, value: Term) -> Option<Condition> {
    let tests = [Test::Exact(value.clone()), Test::Ge(value.clone()), Test::Le(value)];
    all(tests.into_iter().map(|test| Some(Condition::On(place, test))))
        .map(|same| Condition::Not(Box::new(same)))
}

fn has_large_number(term: &Term) -> bool {
    match term {
        Term::Int(_) => false,
        Term::Float(value) => value.get().abs() >= range::LARGE_FLOAT,
        _ if Type::of(term.view()) == Type::Integer => true,
        Term::Tuple(parts) | Term::List(parts) => parts.iter().any(has_large_number),
        Term::Map(pairs) => pairs.values().any(has_large_number),
        Term::Atom(_) | Term::Binary(_) => false,
    }
}

fn within(place: u16, (from, to): Range) -> Condition {
    Condition::And(vec![Condition::On(place, Test::Ge(from)), Condition::On(place, Test::Lt(to))])
}

fn all(conditions: impl Iterator<Item = Option<Condition>>) -> Option<Condition> {
    let mut conditions: Vec<_> = conditions.flatten().collect();
    if conditions.len() > 1 { Some(Condition::And(conditions)) } else { conditions.pop() }
}

fn any(conditions: impl Iterator<Item = Option<Condition>>) -> Option<Condition> {
    let mut conditions = conditions.collect::<Option<Vec<_>>>()?;
    if conditions.len() == 1 { conditions.pop() } else { Some(Condition::Or(conditions)) }
}

#[cfg(test)]
mod tests {
    use mnemon_table::query::Plan;
    use mnemon_table::schema::Kind;

    use super::*;

    /// The plan for `{t, Key, '$2'}` in an `ordered_set` whose second attribute is indexed.
    fn plan(key: Term, guards: &[(&'static str, &'static str)]) -> Plan {
        let head = Term::tuple([Term::atom("t"), key, Term::atom("$2")]);
        let guards = guards
            .iter()
            .map(|&(variable, name)| Term::tuple([Term::atom(name), Term::atom(variable), Term::Int(7)]));
        let specs = Term::list([Term::tuple([head, Term::list(guards), Term::list([Term::nil()])])]);
        query(&Clause::parse_all(&specs, crate::search::Equality::Erlang).unwrap())
            .plan(Kind::OrderedSet, &[1])
    }

    #[test]
    fn keys_prefixes_ranges_and_indexes_narrow_the_scan() {
        let variable = || Term::atom("$1");
        assert!(matches!(plan(Term::Int(1), &[]), Plan::Key(_)));
        assert!(matches!(plan(Term::tuple([Term::Int(1), variable()]), &[]), Plan::KeyRange { .. }));
        assert!(matches!(plan(variable(), &[("$1", "<"), ("$2", "is_function")]), Plan::KeyRange { .. }));
        assert!(matches!(plan(variable(), &[("$2", "==")]), Plan::Index { attribute: 1, .. }));
        assert_eq!(plan(Term::tuple([variable(), Term::Int(1)]), &[]), Plan::Scan);
    }
}
