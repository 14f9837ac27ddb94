//! Compiles the guards of match specifications to conditions: comparisons of an attribute with a value,
//! combined with `and`, `or` and `not`.

use mnemon_table::query::{Condition, Pattern, Slot, Test};
use mnemon_term::Term;

use super::expression::{constant, variable};
use crate::answer::ErrorReply;
use crate::reason::Reason;

/// Maps each variable of a head to its attribute position.
pub(super) struct Variables(Vec<(u16, u16)>);

impl Variables {
    pub(super) fn of(head: &Pattern) -> Self {
        let places = head.slots().iter().zip(0..).filter_map(|(slot, place)| match slot {
            Slot::Var(variable) => Some((*variable, place)),
            _ => None,
        });
        Self(places.collect())
    }

    /// Compiles a guard to a condition on records.
    pub(super) fn condition(&self, guard: &Term) -> Result<Condition, ErrorReply> {
        let refused = || {
            let text = format!(
                "the guard {guard:.100?} is not supported; use ==, =:=, /=, =/=, <, =<, >, >= between a \
                 variable and a value, and andalso, orelse, not"
            );
            ErrorReply::new(Reason::BadQuery, text)
        };
        let Term::Tuple(parts) = guard else { return Err(refused()) };
        let Some((Term::Atom(name), operands)) = parts.split_first() else { return Err(refused()) };
        let several =
            || operands.iter().map(|operand| self.condition(operand)).collect::<Result<Vec<_>, _>>();
        match (name.as_str(), operands) {
            ("and" | "andalso", [_, ..]) => Ok(Condition::And(several()?)),
            ("or" | "orelse", [_, ..]) => Ok(Condition::Or(several()?)),
            ("not", [operand]) => Ok(Condition::Not(Box::new(self.condition(operand)?))),
            (comparison, [left, right]) => {
                let (place, comparison, value) = match (self.place(left)?, self.place(right)?) {
                    (Some(place), None) => (place, comparison, right),
                    (None, Some(place)) => (place, swap_comparison(comparison), left),
                    _ => return Err(refused()),
                };
                test(place, comparison, constant(value)?).ok_or_else(refused)
            }
            _ => Err(refused()),
        }
    }

    /// Returns the attribute position that a variable is bound to, or `None` if the term is not a variable.
    fn place(&self, term: &Term) -> Result<Option<u16>, ErrorReply> {
        let Some(variable) = variable(term)? else { return Ok(None) };
        let known = self.0.iter().find(|(known, _)| *known == variable).map(|(_, place)| *place);
        known.map(Some).ok_or_else(|| {
            let text = format!("the guard uses '${variable}', which the head does not bind to an attribute");
            ErrorReply::new(Reason::BadQuery, text)
        })
    }
}

fn swap_comparison(comparison: &str) -> &str {
    match comparison {
        "<" => ">",
        "=<" => ">=",
        ">" => "<",
        ">=" => "=<",
        same => same,
    }
}

fn test(place: u16, comparison: &str, value: Term) -> Option<Condition> {
    let test = match comparison {
        "==" => Test::Eq(value),
        "/=" => Test::Ne(value),
        "<" => Test::Lt(value),
        "=<" => Test::Le(value),
        ">" => Test::Gt(value),
        ">=" => Test::Ge(value),
        "=:=" => Test::Exact(value),
        "=/=" => return Some(Condition::Not(Box::new(Condition::On(place, Test::Exact(value))))),
        _ => return None,
    };
    Some(Condition::On(place, test))
}
