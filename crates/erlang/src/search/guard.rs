//! Guards of match specifications as conditions: comparisons of an attribute with a value, joined by and, or, not.

use mnemon_table::query::{Condition, Pattern, Slot, Test};
use mnemon_term::Term;

use crate::answer::ErrorReply;

/// At which attribute each variable of a head stands.
pub(super) struct Variables(Vec<(u16, u16)>);

impl Variables {
    pub(super) fn of(head: &Pattern) -> Self {
        let places = head.slots().iter().zip(0..).filter_map(|(slot, place)| match slot {
            Slot::Var(variable) => Some((*variable, place)),
            _ => None,
        });
        Self(places.collect())
    }

    /// A guard as a condition on records.
    pub(super) fn condition(&self, guard: &Term) -> Result<Condition, ErrorReply> {
        let refused = || {
            let text = format!(
                "the guard {guard:.100?} is not understood; there are ==, =:=, /=, =/=, <, =<, >, >= between a variable and a value, and \
                 andalso, orelse, not"
            );
            ErrorReply::new("bad_query", text)
        };
        let Term::Tuple(parts) = guard else { return Err(refused()) };
        let Some((Term::Atom(name), operands)) = parts.split_first() else { return Err(refused()) };
        let several =
            || operands.iter().map(|operand| self.condition(operand)).collect::<Result<Vec<_>, _>>();
        match (name.as_str(), operands) {
            ("and" | "andalso", _) => Ok(Condition::And(several()?)),
            ("or" | "orelse", _) => Ok(Condition::Or(several()?)),
            ("not", [operand]) => Ok(Condition::Not(Box::new(self.condition(operand)?))),
            (comparison, [left, right]) => {
                let (place, comparison, value) = match (self.place(left)?, self.place(right)?) {
                    (Some(place), None) => (place, comparison, right),
                    (None, Some(place)) => (place, turned(comparison), left),
                    _ => return Err(refused()),
                };
                test(place, comparison, literal(value)?).ok_or_else(refused)
            }
            _ => Err(refused()),
        }
    }

    /// The attribute of a variable; `None` for a value.
    fn place(&self, term: &Term) -> Result<Option<u16>, ErrorReply> {
        let Some(variable) = variable(term) else { return Ok(None) };
        let known = self.0.iter().find(|(known, _)| *known == variable).map(|(_, place)| *place);
        known.map(Some).ok_or_else(|| {
            let text = format!("the guard uses '${variable}', which stands for no attribute in the head");
            ErrorReply::new("bad_query", text)
        })
    }
}

/// The number of a variable `'$1'`.
pub(super) fn variable(term: &Term) -> Option<u16> {
    let Term::Atom(name) = term else { return None };
    let digits = name.as_str().strip_prefix('$')?;
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// A value as it is meant: `{const, Value}` is a value as it stands, `{{…}}` a tuple.
pub(super) fn literal(term: &Term) -> Result<Term, ErrorReply> {
    match term {
        Term::Tuple(parts) => match &**parts {
            [Term::Atom(name), value] if name.as_str() == "const" => Ok(value.clone()),
            [Term::Tuple(elements)] => {
                Ok(Term::Tuple(elements.iter().map(literal).collect::<Result<_, _>>()?))
            }
            _ => {
                let text = format!(
                    "{term:.100?} is neither a value nor a call that is understood; write a tuple as {{{{...}}}}"
                );
                Err(ErrorReply::new("bad_query", text))
            }
        },
        value => Ok(value.clone()),
    }
}

fn turned(comparison: &str) -> &str {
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
