//! Finds the attributes on which the clauses of a search depend.

use super::clause::Clause;
use super::expression::Expression;
use super::head::Head;

/// The positions of the attributes that some clause tests or returns. `None` stands for all.
pub(super) fn places(clauses: &[Clause]) -> Option<Vec<u16>> {
    let mut places = Vec::new();
    for clause in clauses {
        // A variable appears here once for each of its uses.
        let mut uses = Vec::new();
        clause
            .guards
            .iter()
            .chain([&clause.result])
            .try_for_each(|expression| add_uses(expression, &mut uses))?;
        if matches!(clause.head, Head::Variable(_)) && !uses.is_empty() {
            return None;
        }
        add_bindings(&clause.head, &mut uses);
        uses.sort_unstable();
        let is_needed = |part: &Head| match part {
            Head::Any => false,
            Head::Variable(slot) => uses.get(uses.partition_point(|used| used < slot) + 1) == Some(slot),
            _ => true,
        };
        let attributes = clause.head.attributes().iter().zip(0..=u16::MAX);
        places.extend(attributes.filter(|(part, _)| is_needed(part)).map(|(_, place)| place));
    }
    places.sort_unstable();
    places.dedup();
    Some(places)
}

/// Returns `None` if the expression uses the whole record or all variables.
fn add_uses(expression: &Expression, uses: &mut Vec<usize>) -> Option<()> {
    let parts: Vec<&Expression> = match expression {
        Expression::Record | Expression::AllVariables => return None,
        Expression::Constant(_) => Vec::new(),
        Expression::Variable(slot) => {
            uses.push(*slot);
            Vec::new()
        }
        Expression::List(elements, tail) => elements.iter().chain([&**tail]).collect(),
        Expression::Map(pairs) => pairs.iter().flat_map(|(key, value)| [key, value]).collect(),
        Expression::Tuple(parts)
        | Expression::AndAlso(parts)
        | Expression::OrElse(parts)
        | Expression::Call { arguments: parts, .. } => parts.iter().collect(),
    };
    parts.into_iter().try_for_each(|part| add_uses(part, uses))
}

fn add_bindings(head: &Head, uses: &mut Vec<usize>) {
    match head {
        Head::Any | Head::Literal(_) => {}
        Head::Variable(slot) => uses.push(*slot),
        Head::Tuple(parts) => parts.iter().for_each(|part| add_bindings(part, uses)),
        Head::List(parts, tail) => {
            parts.iter().chain(tail.as_deref()).for_each(|part| add_bindings(part, uses))
        }
        Head::Map(pairs) => pairs.iter().for_each(|(_, part)| add_bindings(part, uses)),
    }
}

#[cfg(test)]
mod tests {
    use mnemon_term::Term;

    use super::*;
    use crate::search::Equality;

    /// The places of `{t, '$1', Second, Third}` with one result.
    fn needed(second: Term, third: &'static str, result: &'static str) -> Option<Vec<u16>> {
        let head = Term::tuple([Term::atom("t"), Term::atom("$1"), second, Term::atom(third)]);
        let specs = Term::list([Term::tuple([head, Term::list([]), Term::list([Term::atom(result)])])]);
        places(&Clause::parse_all(&specs, Equality::Erlang).unwrap())
    }

    #[test]
    fn an_attribute_is_needed_if_it_is_tested_or_returned() {
        assert_eq!(needed(Term::atom("_"), "$2", "$1"), Some(vec![0]));
        assert_eq!(needed(Term::Int(1), "$2", "$2"), Some(vec![1, 2]));
        assert_eq!(needed(Term::tuple([Term::atom("$2")]), "$2", "ok"), Some(vec![1, 2]));
        assert_eq!([needed(Term::atom("_"), "_", "$_"), needed(Term::atom("_"), "_", "$$")], [None, None]);
    }
}
