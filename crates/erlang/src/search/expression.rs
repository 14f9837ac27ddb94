//! The expressions that guards and results of match specifications have in common.

use std::collections::BTreeMap;

use mnemon_term::Term;

use crate::answer::ErrorReply;
use crate::reason::Reason;

/// The digits of an atom such as `'$1'`.
fn digits(term: &Term) -> Option<&str> {
    let Term::Atom(name) = term else { return None };
    let digits = name.as_str().strip_prefix('$')?;
    (!digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(digits)
}

/// Whether the term is an atom such as `'$01'`, which Mnesia does not treat as a variable.
pub(super) fn has_leading_zero(term: &Term) -> bool {
    digits(term).is_some_and(|digits| digits.len() > 1 && digits.starts_with('0'))
}

/// The number of a variable such as `'$1'`, or `None` for any other term.
///
/// # Errors
/// `bad_query` if the number is too high.
pub(super) fn variable(term: &Term) -> Result<Option<u16>, ErrorReply> {
    let Some(digits) = digits(term).filter(|_| !has_leading_zero(term)) else { return Ok(None) };
    digits.parse().map(Some).map_err(|_| {
        let text = format!("the variable '${digits}' is out of range; use '$0' to '$65535'");
        ErrorReply::new(Reason::BadQuery, text)
    })
}

/// Evaluates an expression that does not depend on the record: `{const, Value}` is the value itself, and `{{…}}` is a tuple.
///
/// # Errors
/// `bad_query` for a variable or a function call at any depth.
pub(super) fn constant(term: &Term) -> Result<Term, ErrorReply> {
    let each = |terms: &[Term]| terms.iter().map(constant).collect::<Result<Vec<_>, _>>();
    let is_whole_match = matches!(term, Term::Atom(name) if matches!(name.as_str(), "$_" | "$$"));
    if is_whole_match || variable(term)?.is_some() {
        let text = format!(
            "the variable {term:?} is not supported here; the value in a guard and the key of a map must be constants"
        );
        return Err(ErrorReply::new(Reason::BadQuery, text));
    }
    match term {
        Term::List(elements) => each(elements).map(Term::List),
        Term::Map(pairs) => map(pairs, constant).map(Term::Map),
        Term::Tuple(parts) => match &**parts {
            [Term::Atom(name), value] if name.as_str() == "const" => Ok(value.clone()),
            [Term::Tuple(elements)] => each(elements).map(Term::Tuple),
            _ => {
                let text =
                    format!("the function call {term:.100?} is not supported; write a tuple as {{{{...}}}}");
                Err(ErrorReply::new(Reason::BadQuery, text))
            }
        },
        value => Ok(value.clone()),
    }
}

/// Evaluates the keys of a map expression and converts its values.
///
/// # Errors
/// `bad_query` unless the keys are distinct constants, and the errors of `convert`.
pub(super) fn map<V>(
    pairs: &BTreeMap<Term, Term>,
    convert: fn(&Term) -> Result<V, ErrorReply>,
) -> Result<BTreeMap<Term, V>, ErrorReply> {
    let mut converted = BTreeMap::new();
    for (key, value) in pairs {
        if converted.insert(constant(key)?, convert(value)?).is_some() {
            return Err(ErrorReply::new(
                Reason::BadQuery,
                format!("a map in the match specification has the key {key:.100?} twice"),
            ));
        }
    }
    Ok(converted)
}
