//! Results of match specifications: the record, its values, or tuples, lists and maps of them.

use std::collections::BTreeMap;

use mnemon_table::Object;
use mnemon_table::query::Pattern;
use mnemon_term::{Term, TermRef};

use super::expression::{self, variable};
use crate::answer::{self, ErrorReply};
use crate::encoding;
use crate::reason::Reason;

/// The result of a match specification.
#[derive(Clone, Debug)]
pub(super) struct Shape(Part);

#[derive(Clone, Debug)]
enum Part {
    /// `'$_'`: the whole record.
    Record,
    /// `'$$'`: the values of all variables.
    Variables,
    /// The value of one variable, such as `'$1'`.
    Variable(u16),
    /// The record's key, selected without a pattern.
    Key,
    Value(Term),
    Tuple(Vec<Part>),
    List(Vec<Part>),
    Map(BTreeMap<Term, Part>),
}

impl Shape {
    pub(super) fn record() -> Self {
        Self(Part::Record)
    }

    pub(super) fn key() -> Self {
        Self(Part::Key)
    }

    pub(super) fn is_key(&self) -> bool {
        matches!(self.0, Part::Key)
    }

    /// Parses the result expression of a match specification whose head is `head`.
    ///
    /// # Errors
    /// Fails on a function call, or on a variable that the head does not bind.
    pub(super) fn of(term: &Term, head: &Pattern) -> Result<Self, ErrorReply> {
        let shape = Part::of(term)?;
        let mut unbound = None;
        shape.each_variable(&mut |variable| {
            if !head.slots().iter().any(|slot| binds(slot, variable)) {
                unbound = Some(variable);
            }
        });
        match unbound {
            Some(variable) => {
                let text = format!("the result uses '${variable}', which the head does not bind");
                Err(ErrorReply::new(Reason::BadQuery, text))
            }
            None => Ok(Self(shape)),
        }
    }

    pub(super) fn write(
        &self,
        table: &str,
        object: &Object,
        head: &Pattern,
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorReply> {
        // These shapes are the most common and need no variable bindings.
        let is_whole = matches!(self.0, Part::Record | Part::Key);
        let bound = if is_whole { Vec::new() } else { head.bindings(object.record()).unwrap_or_default() };
        self.0.write(table, object, &bound, out)
    }
}

fn binds(slot: &mnemon_table::query::Slot, variable: u16) -> bool {
    use mnemon_table::query::Slot;
    match slot {
        Slot::Var(known) => *known == variable,
        Slot::Tuple(slots) | Slot::List(slots) => slots.iter().any(|slot| binds(slot, variable)),
        Slot::Any | Slot::Is(_) => false,
    }
}

impl Part {
    fn of(term: &Term) -> Result<Self, ErrorReply> {
        let parts = |terms: &[Term]| terms.iter().map(Self::of).collect::<Result<Vec<_>, _>>();
        if let Some(variable) = variable(term)? {
            return Ok(Self::Variable(variable));
        }
        Ok(match term {
            Term::Atom(name) if name.as_str() == "$_" => Self::Record,
            Term::Atom(name) if name.as_str() == "$$" => Self::Variables,
            Term::List(terms) => Self::List(parts(terms)?),
            Term::Map(pairs) => Self::Map(expression::map(pairs, Self::of)?),
            Term::Tuple(outer) => match &**outer {
                [Term::Tuple(terms)] => Self::Tuple(parts(terms)?),
                [Term::Atom(name), value] if name.as_str() == "const" => Self::Value(value.clone()),
                _ => {
                    let text = format!(
                        "the result {term:.100?} is a function call, which is not supported; write a \
                         tuple as {{{{...}}}}"
                    );
                    return Err(ErrorReply::new(Reason::BadQuery, text));
                }
            },
            value => Self::Value(value.clone()),
        })
    }

    fn each_variable(&self, visit: &mut impl FnMut(u16)) {
        match self {
            Self::Variable(variable) => visit(*variable),
            Self::Tuple(parts) | Self::List(parts) => parts.iter().for_each(|part| part.each_variable(visit)),
            Self::Map(pairs) => pairs.values().for_each(|part| part.each_variable(visit)),
            Self::Record | Self::Variables | Self::Key | Self::Value(_) => {}
        }
    }

    fn write(
        &self,
        table: &str,
        object: &Object,
        bound: &[(u16, Term)],
        out: &mut Vec<u8>,
    ) -> Result<(), ErrorReply> {
        let each = |parts: &[Self], out: &mut Vec<u8>| {
            parts.iter().try_for_each(|part| part.write(table, object, bound, out))
        };
        match self {
            Self::Record => answer::record(table, object, out)?,
            Self::Key => encoding::term(object.record().key().unwrap_or(TermRef::Atom("nil")), out),
            Self::Value(value) => encoding::term(value, out),
            Self::Variable(variable) => {
                let value = bound.iter().find(|(known, _)| known == variable).map(|(_, value)| value);
                encoding::term(value.map_or(TermRef::Atom("nil"), TermRef::from), out);
            }
            Self::Variables => {
                encoding::list(bound.len(), out);
                bound.iter().for_each(|(_, value)| encoding::term(value, out));
                encoding::end_of_list(out);
            }
            Self::Tuple(parts) => {
                encoding::tuple(parts.len(), out);
                each(parts, out)?;
            }
            Self::List(parts) => {
                encoding::list(parts.len(), out);
                each(parts, out)?;
                encoding::end_of_list(out);
            }
            Self::Map(pairs) => {
                encoding::map(pairs.len(), out);
                for (key, part) in pairs {
                    encoding::term(key, out);
                    part.write(table, object, bound, out)?;
                }
            }
        }
        Ok(())
    }
}
