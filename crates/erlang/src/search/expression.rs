//! Parses the expressions in the guards and bodies of match specifications.

use mnemon_term::Term;

use super::function::Function;
use super::head::{Variables, variable};
use super::{as_list, as_tuple, bad_query};
use crate::answer::ErrorReply;

#[derive(Clone, Debug)]
pub(super) enum Expression {
    Constant(Term),
    /// The variable in this slot.
    Variable(usize),
    /// `'$_'`
    Record,
    /// `'$$'`
    AllVariables,
    Tuple(Vec<Expression>),
    /// The elements and the tail.
    List(Vec<Expression>, Box<Expression>),
    Map(Vec<(Expression, Expression)>),
    AndAlso(Vec<Expression>),
    OrElse(Vec<Expression>),
    Call {
        name: String,
        function: Function,
        arguments: Vec<Expression>,
    },
}

impl Expression {
    /// Parses each term.
    ///
    /// # Errors
    /// `bad_query` for an unbound variable or an unknown function.
    pub(super) fn parse_all(terms: &[Term], variables: &Variables) -> Result<Vec<Self>, ErrorReply> {
        terms.iter().map(|term| Self::parse(term, variables)).collect()
    }

    fn parse(term: &Term, variables: &Variables) -> Result<Self, ErrorReply> {
        if let Some(number) = variable(term) {
            let unbound = || bad_query(format!("the variable '${number}' does not occur in the head"));
            return variables.get(&number).copied().map(Self::Variable).ok_or_else(unbound);
        }
        if let Some((elements, tail)) = as_list(term) {
            let tail = match tail {
                Some(tail) => Self::parse(tail, variables)?,
                None => Self::Constant(Term::list([])),
            };
            return Ok(Self::List(Self::parse_all(elements, variables)?, Box::new(tail)));
        }
        if let Some(parts) = as_tuple(term) {
            return match parts {
                [inner] if let Some(elements) = as_tuple(inner) => {
                    Self::parse_all(elements, variables).map(Self::Tuple)
                }
                [Term::Atom(name), arguments @ ..] => Self::call(name.as_str(), arguments, variables),
                _ => Err(bad_query(
                    "a tuple in a guard or body must be a function call; write a tuple as {{...}}",
                )),
            };
        }
        Ok(match term {
            Term::Atom(name) if name.as_str() == "$_" => Self::Record,
            Term::Atom(name) if name.as_str() == "$$" => Self::AllVariables,
            Term::Map(pairs) => {
                let mut parsed = Vec::with_capacity(pairs.len());
                for (key, value) in pairs {
                    parsed.push((Self::parse(key, variables)?, Self::parse(value, variables)?));
                }
                Self::Map(parsed)
            }
            _ => Self::Constant(term.clone()),
        })
    }

    fn call(name: &str, arguments: &[Term], variables: &Variables) -> Result<Self, ErrorReply> {
        match (name, arguments) {
            ("const", [value]) => Ok(Self::Constant(value.clone())),
            ("andalso", [_, ..]) => Self::parse_all(arguments, variables).map(Self::AndAlso),
            ("orelse", [_, ..]) => Self::parse_all(arguments, variables).map(Self::OrElse),
            ("self" | "node", []) => {
                Err(bad_query(format!("{{{name}}} depends on the caller; use {{const, {name}()}}")))
            }
            _ => {
                let arity = arguments.len();
                let unknown = || bad_query(format!("match specifications have no function {name}/{arity}"));
                let function = Function::find(name, arity).ok_or_else(unknown)?;
                Ok(Self::Call {
                    name: name.to_owned(),
                    function,
                    arguments: Self::parse_all(arguments, variables)?,
                })
            }
        }
    }

    /// The value of an expression that consists of constants, tuples and lists.
    pub(super) fn value(&self) -> Option<Term> {
        let values = |parts: &[Self]| parts.iter().map(Self::value).collect::<Option<Vec<_>>>();
        match self {
            Self::Constant(value) => Some(value.clone()),
            Self::Tuple(parts) => values(parts).map(Term::Tuple),
            Self::List(parts, tail) => Some(mnemon_etf::cons(values(parts)?, tail.value()?)),
            _ => None,
        }
    }
}
