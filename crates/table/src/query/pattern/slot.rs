//! A single position in a pattern.

use mnemon_term::{Keying, MAX_DEPTH, Term, TermRef};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::TableError;
use crate::query::MAX_NODES;
use crate::query::equality::equal;

/// The matcher for one position of a pattern. As in a [`Test`](crate::query::Test), an atom equals the string
/// with the same characters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Slot {
    /// Anything: Mnesia's `'_'`.
    Any,
    /// A value exactly equal to this term (`=:=`), so 1 and 1.0 differ.
    Is(Term),
    /// Any value, which must be the same (`=:=`) wherever this variable occurs: Mnesia's `'$1'`.
    Var(u16),
    /// A tuple of the same length whose elements match these slots.
    Tuple(Vec<Slot>),
    /// A list of the same length whose elements match these slots.
    List(Vec<Slot>),
}

impl Slot {
    /// Converts a term to a slot, interpreting the atoms `_` and `$0`, `$1`, ….
    ///
    /// A map that contains one of these atoms is rejected, because partial matching of maps is not supported.
    pub(super) fn of(term: &Term, depth: usize) -> Result<Self, TableError> {
        if depth > MAX_DEPTH {
            return Err(TableError::BadQuery(format!(
                "the pattern is nested deeper than {MAX_DEPTH} levels"
            )));
        }
        let slots = |elements: &[Term]| -> Result<Vec<Self>, TableError> {
            elements.iter().map(|term| Self::of(term, depth + 1)).collect()
        };
        Ok(match term {
            Term::Atom(name) => match special(name.as_str())? {
                Some(slot) => slot,
                None => Self::Is(term.clone()),
            },
            Term::Tuple(elements) => {
                let slots = slots(elements)?;
                if all_fixed(&slots) { Self::Is(term.clone()) } else { Self::Tuple(slots) }
            }
            Term::List(elements) => {
                let slots = slots(elements)?;
                if all_fixed(&slots) { Self::Is(term.clone()) } else { Self::List(slots) }
            }
            Term::Map(pairs) => {
                for inner in pairs.iter().flat_map(|(key, value)| [key, value]) {
                    if !matches!(Self::of(inner, depth + 1)?, Self::Is(_)) {
                        return Err(TableError::BadQuery(
                            "'_' and variables cannot appear inside a map in a pattern; match the whole map \
                             with '_' and filter the results afterwards"
                                .to_owned(),
                        ));
                    }
                }
                Self::Is(term.clone())
            }
            _ => Self::Is(term.clone()),
        })
    }

    /// Checks the number of slots and their depth against the limits.
    pub(super) fn count(&self, depth: usize, left: &mut usize) -> Result<(), TableError> {
        *left = left.checked_sub(1).filter(|_| depth <= MAX_DEPTH).ok_or_else(|| {
            TableError::BadQuery(format!(
                "the pattern has more than {MAX_NODES} elements or is nested deeper than {MAX_DEPTH} levels; use a smaller pattern"
            ))
        })?;
        match self {
            Self::Tuple(slots) | Self::List(slots) => {
                slots.iter().try_for_each(|slot| slot.count(depth + 1, left))
            }
            Self::Any | Self::Is(_) | Self::Var(_) => Ok(()),
        }
    }

    fn matches<'r>(&self, value: TermRef<'r>, bound: &mut Bindings<'r>) -> bool {
        match (self, value) {
            (Self::Any, _) => true,
            (Self::Is(term), value) => equal(value, term.view(), Keying::Exact),
            (Self::Var(variable), value) => bind(*variable, value, bound),
            (Self::Tuple(slots), TermRef::Tuple(elements)) | (Self::List(slots), TermRef::List(elements)) => {
                slots.len() == elements.len() && all_match(slots, elements, bound)
            }
            (Self::Tuple(_) | Self::List(_), _) => false,
        }
    }
}

/// The variable bindings so far.
pub(super) type Bindings<'r> = SmallVec<(u16, TermRef<'r>), 4>;

fn bind<'r>(variable: u16, value: TermRef<'r>, bound: &mut Bindings<'r>) -> bool {
    match bound.iter().find(|(known, _)| *known == variable) {
        Some((_, known)) => equal(*known, value, Keying::Exact),
        None => {
            bound.push((variable, value));
            true
        }
    }
}

/// Whether each slot has a matching value. The caller must check for surplus values.
pub(super) fn all_match<'r>(
    slots: &[Slot],
    values: impl IntoIterator<Item = TermRef<'r>>,
    bound: &mut Bindings<'r>,
) -> bool {
    let mut values = values.into_iter();
    slots.iter().all(|slot| values.next().is_some_and(|value| slot.matches(value, bound)))
}

fn all_fixed(slots: &[Slot]) -> bool {
    slots.iter().all(|slot| matches!(slot, Slot::Is(_)))
}

fn special(name: &str) -> Result<Option<Slot>, TableError> {
    if name == "_" {
        return Ok(Some(Slot::Any));
    }
    match name.strip_prefix('$') {
        Some(digits) if !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()) => {
            let variable = digits.parse().map_err(|_| {
                TableError::BadQuery(format!(
                    "the pattern variable '{name}' is out of range; use '$0' to '$65535'"
                ))
            })?;
            Ok(Some(Slot::Var(variable)))
        }
        _ => Ok(None),
    }
}
