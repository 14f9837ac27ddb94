//! Evaluates expressions for one record.
//!
//! As in ETS, a failed call makes a guard false, and evaluates to the atom `'EXIT'` in a body. Every value
//! that is copied or computed counts towards a memory limit, because a short expression can copy a large
//! record many times.

use std::borrow::Cow;
use std::cell::Cell;
use std::collections::BTreeMap;

use mnemon_table::query::equal;
use mnemon_term::{Keying, RecordRef, Term};

use super::Equality;
use super::expression::Expression;
use super::head::{Variables, record_tuple};
use crate::answer::ErrorReply;
use crate::reason::Reason;

/// The memory that one clause may allocate for one record.
const MAX_BYTES: usize = 256 << 20;

/// A record, and the variables that a head has bound to its parts.
pub(super) struct Scope<'a> {
    table: &'a str,
    record: RecordRef<'a>,
    variables: &'a Variables,
    values: Vec<Term>,
    equality: Equality,
    used_bytes: Cell<usize>,
}

#[derive(Clone, Copy, PartialEq)]
enum Context {
    Guard,
    Body,
}

impl<'a> Scope<'a> {
    pub(super) fn new(
        table: &'a str,
        record: RecordRef<'a>,
        variables: &'a Variables,
        values: Vec<Term>,
        equality: Equality,
    ) -> Self {
        Self { table, record, variables, values, equality, used_bytes: Cell::new(0) }
    }

    /// Whether a guard evaluates to `true`.
    pub(super) fn passes(&self, guard: &Expression) -> Result<bool, ErrorReply> {
        match self.evaluate(guard, Context::Guard) {
            Some(value) => Ok(value.view().as_bool() == Some(true)),
            None if self.is_exhausted() => Err(too_large()),
            None => Ok(false),
        }
    }

    /// The value of a body.
    pub(super) fn result<'s>(&'s self, body: &'s Expression) -> Result<Cow<'s, Term>, ErrorReply> {
        self.evaluate(body, Context::Body).ok_or_else(too_large)
    }

    /// Returns `None` if a call in a guard fails, or if the memory limit is exceeded.
    fn evaluate<'s>(&'s self, expression: &'s Expression, context: Context) -> Option<Cow<'s, Term>> {
        self.try_evaluate(expression, context).or_else(|| {
            (context == Context::Body && !self.is_exhausted()).then_some(Cow::Owned(Term::atom("EXIT")))
        })
    }

    fn try_evaluate<'s>(&'s self, expression: &'s Expression, context: Context) -> Option<Cow<'s, Term>> {
        let owned = |part: &Expression| match self.evaluate(part, context)? {
            Cow::Borrowed(value) => self.charge(value.clone()),
            Cow::Owned(value) => Some(value),
        };
        let all_owned = |parts: &[Expression]| parts.iter().map(owned).collect::<Option<Vec<_>>>();
        Some(Cow::Owned(match expression {
            Expression::Constant(value) => return Some(Cow::Borrowed(value)),
            Expression::Variable(slot) => return self.values.get(*slot).map(Cow::Borrowed),
            Expression::AndAlso(operands) => return self.short_circuit(operands, false, context),
            Expression::OrElse(operands) => return self.short_circuit(operands, true, context),
            Expression::Record => self.charge(record_tuple(self.table, self.record)?)?,
            Expression::AllVariables => self.charge(Term::list(
                self.variables.values().filter_map(|slot| self.values.get(*slot)).cloned(),
            ))?,
            Expression::Tuple(parts) => Term::Tuple(all_owned(parts)?),
            Expression::List(parts, tail) => mnemon_etf::cons(all_owned(parts)?, owned(tail)?),
            Expression::Map(pairs) => {
                let mut map = BTreeMap::new();
                for (key, value) in pairs {
                    map.insert(owned(key)?, owned(value)?);
                }
                Term::Map(map)
            }
            Expression::Call { name, function, arguments } => {
                let values = arguments.iter().map(|argument| self.evaluate(argument, context));
                let values = values.collect::<Option<Vec<_>>>()?;
                let are_equal = |numbers| {
                    self.equality == Equality::Query
                        && matches!(&values[..], [a, b] if equal(a.view(), b.view(), numbers))
                };
                match name.as_str() {
                    "==" | "/=" if are_equal(Keying::Numeric) => Term::from(name == "=="),
                    "=:=" | "=/=" if are_equal(Keying::Exact) => Term::from(name == "=:="),
                    _ => self.charge(function.apply(&values)?)?,
                }
            }
        }))
    }

    /// Evaluates operands until one is `decisive`. The last operand can have any type.
    fn short_circuit<'s>(
        &'s self,
        operands: &'s [Expression],
        decisive: bool,
        context: Context,
    ) -> Option<Cow<'s, Term>> {
        let (last, others) = operands.split_last()?;
        for operand in others {
            let value = self.evaluate(operand, context)?;
            if value.view().as_bool()? == decisive {
                return Some(value);
            }
        }
        self.evaluate(last, context)
    }

    fn charge(&self, value: Term) -> Option<Term> {
        self.used_bytes.set(self.used_bytes.get().saturating_add(size_bytes(&value)));
        (!self.is_exhausted()).then_some(value)
    }

    fn is_exhausted(&self) -> bool {
        self.used_bytes.get() > MAX_BYTES
    }
}

fn size_bytes(term: &Term) -> usize {
    let contents: usize = match term {
        Term::Int(_) | Term::Float(_) => 0,
        Term::Atom(name) => name.as_str().len(),
        Term::Binary(bytes) => bytes.len(),
        Term::Tuple(elements) | Term::List(elements) => elements.iter().map(size_bytes).sum(),
        Term::Map(pairs) => pairs.keys().chain(pairs.values()).map(size_bytes).sum(),
    };
    size_of::<Term>() + contents
}

fn too_large() -> ErrorReply {
    let text = format!(
        "the match specification needs more than {} MiB for one record; simplify it",
        MAX_BYTES >> 20
    );
    ErrorReply::new(Reason::TooLarge, text)
}
