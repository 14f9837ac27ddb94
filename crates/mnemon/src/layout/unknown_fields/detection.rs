//! Finds the fields of a stored value that a type does not know, also where serde hides the type's structure.
//!
//! Such a field is lost when the value is recoded. So are some that the type reads, such as aliases and skipped fields.
//! Unlike an unknown field, these fail to decode if they hold a value of no ordinary type.

use std::collections::{BTreeMap, HashSet};
use std::ptr;

use mnemon_term::{Record, Term};

use super::{Obstacle, elements, entry, has_map};

/// A text that no program stores.
const MARK: &str = "\u{1}mnemon probe\u{1}";

/// The values of map entries that recoding loses, by their key and the other keys of their map. The entries of one group
/// are the same field, so one probe decides for all.
type Suspects<'t> = BTreeMap<(&'t Term, Vec<&'t Term>), Vec<&'t Term>>;

pub(super) struct Detector<'t> {
    /// The value of an attribute.
    pub(super) stored: &'t Term,
    /// Decodes and encodes a record in which the attribute has another value.
    pub(super) recode: &'t dyn Fn(&Term) -> Option<Record>,
}

impl Detector<'_> {
    /// The stored value without its unknown fields, or `None` if it has none.
    pub(super) fn known_part(&self, recoded: &Term) -> Result<Option<Term>, Obstacle> {
        let (mut suspects, mut unknown, mut kept) = (Suspects::new(), Vec::new(), HashSet::new());
        find_suspects(self.stored, Some(recoded), &mut suspects);
        while !suspects.is_empty() {
            let all = Vec::from_iter(suspects.values().flatten().copied());
            if self.ignores(&all) {
                unknown.extend(all);
                break;
            }
            if kept.is_empty() {
                collect_parts(recoded, &mut kept);
            }
            for ((key, _), values) in std::mem::take(&mut suspects) {
                if has_map(key) && !kept.contains(key) {
                    return Err(Obstacle::InKey);
                } else if self.ignores(&values) {
                    unknown.extend(values);
                } else {
                    let changed = values.into_iter().filter(|value| !kept.contains(value));
                    changed.for_each(|value| find_suspects(value, None, &mut suspects));
                }
            }
        }
        Ok((!unknown.is_empty() && !self.are_never_read(&unknown)).then(|| self.with(&unknown, None)))
    }

    /// Whether these entries are all inside fields with `skip_deserializing`, which the type itself writes.
    fn are_never_read(&self, values: &[&Term]) -> bool {
        let mut holders = Vec::new();
        find_holders(self.stored, None, &addresses(values), &mut holders);
        holders.into_iter().collect::<Option<Vec<_>>>().is_some_and(|holders| {
            let probed = (self.recode)(&self.with(&holders, Some(&probe())));
            probed.is_some() && probed == (self.recode)(self.stored)
        })
    }

    /// Whether any text is valid in place of the value of a stored entry, which is therefore not the tag of an enum.
    pub(super) fn is_free_text(&self, value: &Term) -> bool {
        self.keeps_mark(&[value], &MARK.into()) == Some(true)
    }

    fn ignores(&self, values: &[&Term]) -> bool {
        self.keeps_mark(values, &probe()) == Some(false)
    }

    /// Returns `None` if the type rejects the probe.
    fn keeps_mark(&self, values: &[&Term], probe: &Term) -> Option<bool> {
        let recoded = (self.recode)(&self.with(values, Some(probe)))?;
        Some(recoded.as_bytes().windows(MARK.len()).any(|bytes| bytes == MARK.as_bytes()))
    }

    /// Replaces or removes stored entries. The address of a value identifies its entry.
    fn with(&self, values: &[&Term], new: Option<&Term>) -> Term {
        replaced(self.stored, &addresses(values), new)
    }
}

/// A value of no ordinary type.
fn probe() -> Term {
    Term::tuple([Term::from(vec![0xFF]), Term::map([]), MARK.into()])
}

fn addresses(values: &[&Term]) -> HashSet<*const Term> {
    values.iter().map(|value| ptr::from_ref(*value)).collect()
}

/// For each of the entries, finds the value of the nearest entry that contains it.
fn find_holders<'t>(
    term: &'t Term,
    holder: Option<&'t Term>,
    values: &HashSet<*const Term>,
    found: &mut Vec<Option<&'t Term>>,
) {
    if values.contains(&ptr::from_ref(term)) {
        return;
    }
    if let Term::Map(entries) = term {
        found.extend(entries.values().any(|value| values.contains(&ptr::from_ref(value))).then_some(holder));
        entries.values().for_each(|value| find_holders(value, Some(value), values, found));
    }
    elements(term).iter().for_each(|element| find_holders(element, holder, values, found));
}

fn find_suspects<'t>(stored: &'t Term, recoded: Option<&Term>, suspects: &mut Suspects<'t>) {
    if let Term::Map(entries) = stored {
        for (key, value) in entries {
            match recoded.and_then(|recoded| entry(recoded, key)) {
                None => suspects.entry((key, entries.keys().collect())).or_default().push(value),
                recoded => find_suspects(value, recoded, suspects),
            }
        }
    }
    for (at, element) in elements(stored).iter().enumerate() {
        find_suspects(element, recoded.and_then(|recoded| elements(recoded).get(at)), suspects);
    }
}

fn collect_parts<'t>(term: &'t Term, parts: &mut HashSet<&'t Term>) {
    parts.insert(term);
    if let Term::Map(entries) = term {
        entries.iter().flat_map(<[_; 2]>::from).for_each(|part| collect_parts(part, parts));
    }
    elements(term).iter().for_each(|part| collect_parts(part, parts));
}

fn replaced(term: &Term, values: &HashSet<*const Term>, new: Option<&Term>) -> Term {
    let within = |inner: &Term| replaced(inner, values, new);
    match term {
        Term::Tuple(parts) => Term::tuple(parts.iter().map(within)),
        Term::List(parts) => Term::list(parts.iter().map(within)),
        Term::Map(entries) => Term::map(entries.iter().filter_map(|(key, value)| {
            let value = if values.contains(&ptr::from_ref(value)) { new?.clone() } else { within(value) };
            Some((key.clone(), value))
        })),
        _ => term.clone(),
    }
}
