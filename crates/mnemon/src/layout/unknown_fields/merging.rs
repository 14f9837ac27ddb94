//! Finds the struct of a new value to which each stored unknown field belongs.
//!
//! A struct is identified by the fields, map keys, tuple positions and variants that lead to it. A list element has no
//! such identity, so only an unchanged one is recognized.

use std::collections::{BTreeMap, HashMap};
use std::mem::discriminant;

use mnemon_term::{Collation, Term};

use super::detection::Detector;
use super::{Obstacle, elements, entry, has_map, respelled};
use crate::shape::{Container, Names, Part};

type Merged = Result<(), Obstacle>;
type Entries = BTreeMap<Term, Term>;

/// A part of a stored value.
#[derive(Clone, Copy)]
pub(super) struct Stored<'t> {
    pub(super) whole: &'t Term,
    /// The part without its unknown fields.
    pub(super) known: &'t Term,
    /// The part as the type would write it, if it can be located in the recoded value.
    pub(super) recoded: Option<&'t Term>,
    pub(super) detector: &'t Detector<'t>,
}

impl<'t> Stored<'t> {
    /// Adds the unknown fields to `new`. `part` is their type, unless serde hides it.
    pub(super) fn merge(self, part: Option<&Part>, new: &mut Term) -> Merged {
        if !self.has_unknown() {
            return Ok(());
        }
        self.merge_as(&part.map_or(Container::Hidden, Container::of), new)
    }

    fn merge_as(self, container: &Container, new: &mut Term) -> Merged {
        match (container, new) {
            // The structs were deleted.
            (_, new) if !has_map(new) => Ok(()),
            (Container::Struct(fields), Term::Map(new)) => self.merge_struct(fields, new),
            (Container::Map(values), Term::Map(new)) => self.merge_entries(new, |key, old, new| {
                entry_mut(new, key).map_or(Ok(()), |new| old.merge(Some(values), new))
            }),
            (Container::List { element, keeps_order }, Term::List(new) | Term::Tuple(new)) => {
                let old = Self { recoded: self.recoded.filter(|_| *keeps_order), ..self };
                merge_list(&old.parts(elements), &Container::of(element), new)
            }
            (Container::Tuple(parts), Term::Tuple(new)) => merge_tuple(&self.parts(elements), parts, new),
            (Container::Enum(variants), Term::Tuple(new)) => self.merge_variant(variants, new),
            (_, new) => self.merge_hidden(new),
        }
    }

    fn has_unknown(self) -> bool {
        self.whole != self.known
    }

    /// The part in the form to which a new value is compared.
    fn value(self) -> &'t Term {
        self.recoded.unwrap_or(self.known)
    }

    fn parts(self, split: fn(&Term) -> &[Term]) -> Vec<Self> {
        let whole = split(self.whole);
        let recoded = self.recoded.map(split).filter(|recoded| recoded.len() == whole.len());
        let part =
            |(at, (whole, known))| Self { whole, known, recoded: recoded.and_then(|of| of.get(at)), ..self };
        whole.iter().zip(split(self.known)).enumerate().map(part).collect()
    }

    /// Copies the unknown entries of a map, and calls `merge` for each known one that contains unknown fields.
    fn merge_entries(self, new: &mut Entries, merge: impl Fn(&Term, Self, &mut Entries) -> Merged) -> Merged {
        let (Term::Map(whole), Term::Map(known)) = (self.whole, self.known) else {
            return Err(Obstacle::ChangedVariant);
        };
        for (key, whole) in whole {
            match known.get(key) {
                None => _ = new.entry(key.clone()).or_insert_with(|| whole.clone()),
                Some(known) if known == whole => {}
                Some(known) => {
                    let recoded = self.recoded.and_then(|recoded| entry(recoded, key));
                    merge(key, Self { whole, known, recoded, ..self }, new)?;
                }
            }
        }
        Ok(())
    }

    fn merge_struct(self, fields: &[(Names, Part)], new: &mut Entries) -> Merged {
        self.merge_entries(new, |key, old, new| {
            // The type writes a field with `skip_deserializing`, but does not read it.
            let Some((names, part)) = member(fields, key) else { return Ok(()) };
            let keys = || names.iter().map(|name| Term::from(*name));
            let old = Self { recoded: keys().find_map(|key| entry(self.recoded?, &key)), ..old };
            match keys().find(|key| new.contains_key(key)).and_then(|key| new.get_mut(&key)) {
                Some(new) => old.merge(Some(part), new),
                // The writer has set it to `None`, or emptied it.
                None if old.recoded.is_some() && part.can_be_empty() => Ok(()),
                None => Err(Obstacle::Omitted),
            }
        })
    }

    fn merge_variant(self, variants: &[(Names, Part)], new: &mut [Term]) -> Merged {
        let Some((name, new)) = new.split_first_mut() else { return Ok(()) };
        let is_same =
            |(names, _): &&(Names, Part)| variant(self.whole).is_some_and(|(old, _)| is_named(old, names));
        // Another variant replaces the old one with all its fields.
        let Some((_, part)) = member(variants, name).filter(is_same) else { return Ok(()) };
        let old = self.parts(|term| variant(term).map_or(&[], |(_, values)| values));
        match Container::of(part) {
            Container::Tuple(parts) => merge_tuple(&old, &parts, new),
            fields => old.iter().zip(new).try_for_each(|(old, new)| old.merge_as(&fields, new)),
        }
    }

    /// Without the type, any container may be a variant, and any sequence a set.
    fn merge_hidden(self, new: &mut Term) -> Merged {
        let is_variant =
            |term: &Term| matches!(term, Term::Tuple(parts) if parts.first().is_some_and(is_name));
        let has_variant = is_variant(self.value()) || is_variant(new);
        match (self.whole, new) {
            (Term::Map(_), Term::Map(new)) if self.is_same_variant(new) => self
                .merge_entries(new, |key, old, new| {
                    old.merge(None, entry_mut(new, key).ok_or(Obstacle::Omitted)?)
                }),
            (Term::Tuple(_) | Term::List(_), Term::Tuple(new) | Term::List(new)) if !has_variant => {
                merge_list(&Self { recoded: None, ..self }.parts(elements), &Container::Hidden, new)
            }
            (Term::Tuple(old) | Term::List(old), Term::Tuple(new))
                if old.len() == new.len() && elements(self.value()).first() == new.first() =>
            {
                self.parts(elements).into_iter().zip(new).try_for_each(|(old, new)| old.merge(None, new))
            }
            _ => Err(Obstacle::ChangedVariant),
        }
    }

    /// Whether a map has the same keys as before, and no changed value that may select a variant.
    fn is_same_variant(self, new: &Entries) -> bool {
        let Term::Map(old) = self.value() else { return false };
        let is_data = |key: &Term, old: &Term, new: &Term| match (old, new) {
            _ if old == new || old.is_nil() || new.is_nil() => true,
            (Term::Binary(_), Term::Binary(_)) => {
                is_time(old) && is_time(new)
                    || entry(self.whole, key).is_some_and(|of| self.detector.is_free_text(of))
            }
            _ => discriminant(old) == discriminant(new) && !is_name(old) && !is_name(new),
        };
        old.keys().eq(new.keys())
            && old.iter().zip(new.values()).all(|((key, old), new)| is_data(key, old, new))
    }
}

fn merge_tuple(old: &[Stored<'_>], parts: &[Part], new: &mut [Term]) -> Merged {
    if old.len() != new.len() {
        return Err(Obstacle::ChangedElement);
    }
    old.iter().zip(parts).zip(new).try_for_each(|((old, part), new)| old.merge(Some(part), new))
}

fn merge_list(old: &[Stored<'_>], element: &Container, new: &mut [Term]) -> Merged {
    // The old and the new positions of each value.
    let mut positions = HashMap::<&Term, (Vec<usize>, Vec<usize>)>::new();
    old.iter().enumerate().for_each(|(at, old)| positions.entry(old.value()).or_default().0.push(at));
    new.iter().enumerate().for_each(|(at, new)| positions.entry(new).or_default().1.push(at));
    let has_new_element = positions.values().any(|(from, to)| to.len() > from.len());
    let mut moves = Vec::new();
    for (from, to) in positions.into_values().filter(|(from, _)| from.iter().any(|at| old[*at].has_unknown()))
    {
        // Elements that the type takes for equal may differ in their unknown fields.
        let are_alike = from.iter().all(|at| old[*at].whole == old[from[0]].whole);
        let is_recognized = to.is_empty() || to.starts_with(&from) || are_alike && to.len() <= from.len();
        if !is_recognized || has_new_element && to.len() < from.len() {
            return Err(Obstacle::ChangedElement);
        }
        moves.extend(from.into_iter().zip(to).filter(|(from, _)| old[*from].has_unknown()));
    }
    moves.into_iter().try_for_each(|(from, to)| old[from].merge_as(element, &mut new[to]))
}

/// The name and the values of a variant with data. Other clients may write it as the map that JSON uses.
fn variant(term: &Term) -> Option<(&Term, &[Term])> {
    match term {
        Term::Map(entries) => {
            entries.first_key_value().map(|(name, value)| (name, std::slice::from_ref(value)))
        }
        _ => elements(term).split_first(),
    }
}

/// Whether a term is a timestamp. A date alone may be the name of a version.
fn is_time(term: &Term) -> bool {
    term.as_str().is_some_and(|text| text.contains(':'))
        && Collation::ZonedTime.sort_bytes(term.view()).starts_with(Collation::AFTER_NONE)
}

/// Whether a term may be the name of a variant.
fn is_name(term: &Term) -> bool {
    let view = term.view();
    view.as_atom().is_some() && !view.is_nil() && !view.is_integer() && view.as_bool().is_none()
}

fn is_named(name: &Term, names: Names) -> bool {
    name.view().as_atom().or_else(|| name.as_str()).is_some_and(|name| names.contains(&name))
}

fn member<'m>(members: &'m [(Names, Part)], name: &Term) -> Option<&'m (Names, Part)> {
    members.iter().find(|(names, _)| is_named(name, names))
}

fn entry_mut<'m>(entries: &'m mut Entries, key: &Term) -> Option<&'m mut Term> {
    if entries.contains_key(key) { entries.get_mut(key) } else { entries.get_mut(&respelled(key)?) }
}
