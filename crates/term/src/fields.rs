//! Carries over the fields of nested structs that the writer of a record does not know.
//!
//! Structs and maps have the same encoding, so only the Rust type can distinguish an unknown field from a map entry
//! that the writer has removed. [`may_drop_fields`] needs no type and is conservative. [`UnknownFields`] uses the
//! result of decoding and encoding the stored record.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::wire::{Body, MAX_DEPTH, body, split};
use crate::{RecordRef, Term};

fn attributes(record: RecordRef<'_>) -> &[u8] {
    record.as_bytes().get(1..).unwrap_or_default()
}

/// Whether a record contains a struct or map at any depth.
#[must_use]
#[inline]
pub fn has_maps(record: RecordRef<'_>) -> bool {
    split(attributes(record)).any(|term| body(term).is_some() && drops(term, &[], 0))
}

/// Whether `old` has a map or map key that `new` lacks at the same position. O(size).
///
/// Replicas and log replay must agree on the result, so it must never change.
#[must_use]
pub fn may_drop_fields(old: RecordRef<'_>, new: RecordRef<'_>) -> bool {
    attributes_at_risk(old, new).next().is_some()
}

/// The positions of the attributes for which [`may_drop_fields`] holds.
pub fn attributes_at_risk(old: RecordRef<'_>, new: RecordRef<'_>) -> impl Iterator<Item = usize> {
    let pairs = split(attributes(old)).zip(split(attributes(new))).enumerate();
    pairs.filter(|(_, (old, new))| drops(old, new, 0)).map(|(place, _)| place)
}

/// Compares two encoded terms. `new` is empty if there is none.
fn drops(old: &[u8], new: &[u8], depth: usize) -> bool {
    let Some(old) = body(old).filter(|_| depth < MAX_DEPTH) else { return false };
    match (old, body(new)) {
        (Body::Map(old), Some(Body::Map(new))) => {
            // The keys of both maps are sorted, so one pass finds them all.
            let mut new = pairs(new);
            pairs(old).any(|(key, old)| {
                new.find(|(other, _)| *other == key).is_none_or(|(_, new)| drops(old, new, depth + 1))
            })
        }
        (Body::Map(_), _) => true,
        (Body::Sequence(old), new) => {
            let mut new = split(if let Some(Body::Sequence(new)) = new { new } else { &[] });
            split(old).any(|old| drops(old, new.next().unwrap_or_default(), depth + 1))
        }
    }
}

fn pairs(map: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut terms = split(map);
    std::iter::from_fn(move || terms.next().zip(terms.next()))
}

/// The fields of a stored value that are lost when it is decoded and encoded again.
#[derive(Debug)]
pub struct UnknownFields(Node);

#[derive(Debug)]
enum Node {
    None,
    Map {
        unknown: Vec<(Term, Term)>,
        known: BTreeMap<Term, Node>,
    },
    Tuple {
        variant: Option<Term>,
        elements: Vec<Node>,
    },
    /// Each element without its unknown fields, and those fields.
    List(Vec<(Term, Node)>),
}

/// Receives the name and value of an unknown field, and returns the value to insert, if any.
type Selector<'s> = &'s dyn Fn(&Term, &Term) -> Option<Term>;

impl UnknownFields {
    /// Removes the fields that `recoded` lacks from `stored`, and adds their names to `names`.
    pub fn take(stored: &mut Term, recoded: &Term, names: &mut BTreeSet<Term>) -> Self {
        Self(Node::take(stored, recoded, names))
    }

    /// Inserts the fields into the corresponding structs of `value`.
    pub fn insert_into(&self, value: &mut Term, select: Selector<'_>) {
        self.0.insert_into(value, select);
    }
}

/// The name of the enum variant that a tuple may encode.
fn variant_of(elements: &[Term]) -> Option<&Term> {
    elements
        .first()
        .filter(|first| first.view().as_atom().is_some_and(|name| !["nil", "true", "false"].contains(&name)))
}

impl Node {
    fn take(stored: &mut Term, recoded: &Term, names: &mut BTreeSet<Term>) -> Self {
        match (stored, recoded) {
            (Term::Map(stored), Term::Map(recoded)) => {
                let (mut unknown, mut known) = (Vec::new(), BTreeMap::new());
                stored.retain(|name, value| {
                    // Other clients may write a field's name as an atom, and an enum key as a string.
                    let spelled = name.view().as_atom().map(Term::from);
                    let spelled = spelled.or_else(|| Term::try_atom(name.as_str()?).ok());
                    match recoded.get_key_value(name).or_else(|| recoded.get_key_value(spelled.as_ref()?)) {
                        Some((name, recoded)) => {
                            known.insert(name.clone(), Self::take(value, recoded, names));
                            true
                        }
                        None => {
                            names.insert(name.clone());
                            unknown.push((name.clone(), std::mem::replace(value, Term::nil())));
                            false
                        }
                    }
                });
                Self::Map { unknown, known }
            }
            (Term::Tuple(stored) | Term::List(stored), Term::Tuple(recoded)) => {
                let elements =
                    stored.iter_mut().zip(recoded).map(|(of, recoded)| Self::take(of, recoded, names));
                Self::Tuple { variant: variant_of(recoded).cloned(), elements: elements.collect() }
            }
            (Term::Tuple(stored) | Term::List(stored), Term::List(recoded)) => {
                let take = |(element, recoded): (&mut Term, _)| {
                    let fields = Self::take(element, recoded, names);
                    (element.clone(), fields)
                };
                Self::List(stored.iter_mut().zip(recoded).map(take).collect())
            }
            _ => Self::None,
        }
    }

    fn insert_into(&self, value: &mut Term, select: Selector<'_>) {
        match (self, value) {
            (Self::Map { unknown, known }, Term::Map(fields)) => {
                for (name, value) in &mut *fields {
                    known.get(name).unwrap_or(&Self::None).insert_into(value, select);
                }
                for (name, value) in
                    unknown.iter().filter_map(|(name, value)| Some((name, select(name, value)?)))
                {
                    fields.entry(name.clone()).or_insert(value);
                }
            }
            (Self::Tuple { variant, elements }, Term::Tuple(new))
                if elements.len() == new.len() && variant.as_ref() == variant_of(new) =>
            {
                elements.iter().zip(new).for_each(|(old, new)| old.insert_into(new, select));
            }
            (Self::List(old), Term::List(new)) => {
                for (origin, element) in origins(old, new).into_iter().zip(new) {
                    origin.map_or(&Self::None, |at| &old[at].1).insert_into(element, select);
                }
            }
            _ => {}
        }
    }
}

/// The former position of each element of a list. An unchanged element is found anywhere. A changed one is taken to
/// be at its former position, unless the list has shrunk or another element has moved.
fn origins(old: &[(Term, Node)], new: &[Term]) -> Vec<Option<usize>> {
    let stays = |at: usize| old.get(at).map(|(element, _)| element) == new.get(at);
    let mut displaced = HashMap::<&Term, Vec<usize>>::new();
    for (at, (element, _)) in old.iter().enumerate().rev().filter(|(at, _)| !stays(*at)) {
        displaced.entry(element).or_default().push(at);
    }
    let find = |(at, element)| if stays(at) { Some(at) } else { displaced.get_mut(element)?.pop() };
    let found: Vec<_> = new.iter().enumerate().map(find).collect();
    let has_moved = found.iter().enumerate().any(|(at, origin)| origin.is_some_and(|origin| origin != at));
    if has_moved || new.len() < old.len() { found } else { (0..old.len()).map(Some).collect() }
}
