//! Keeps the fields that a newer program has stored when an older one overwrites the record.

use std::collections::BTreeSet;

use mnemon_term::fields::{UnknownFields, attributes_at_risk};
use mnemon_term::{Record, RecordRef, Result, Term, TermRef};

use super::Layout;

type Recode<'r> = &'r dyn Fn(RecordRef<'_>) -> Result<Record>;

/// Returns `new`, an encoded value, with the attributes and nested fields of `stored` that its type does not know.
///
/// # Errors
/// If the result is too large for a record.
pub(crate) fn keep_unknown_fields(
    stored: RecordRef<'_>,
    mut new: Record,
    layout: &Layout,
    recode: super::Recode,
) -> Result<Record> {
    let recode: Recode<'_> = &|record| recode(layout, record);
    for (place, value) in layout.unknown().filter_map(|place| Some((place, stored.get(place)?))) {
        new = new.as_ref().with(place, value)?;
    }
    for place in Vec::from_iter(attributes_at_risk(stored, new.as_ref())) {
        new = merge_attribute(stored.get(place).unwrap_or(TermRef::NIL).to_term()?, place, new, recode)?;
    }
    Ok(new)
}

/// Adds the unknown fields of one stored attribute to `new`. An attribute that the type cannot decode is replaced.
fn merge_attribute(mut stored: Term, place: usize, new: Record, recode: Recode<'_>) -> Result<Record> {
    let attribute = |record: &Record| record.as_ref().get(place).map_or(Ok(Term::nil()), TermRef::to_term);
    let Ok(recoded) = recode(new.as_ref().with(place, &stored)?.as_ref()) else { return Ok(new) };
    let mut names = BTreeSet::new();
    let fields = UnknownFields::take(&mut stored, &attribute(&recoded)?, &mut names);
    if names.is_empty() {
        return Ok(new);
    }
    let with_fields = |select: &dyn Fn(&Term, &Term) -> Option<Term>| {
        let mut value = attribute(&new)?;
        fields.insert_into(&mut value, select);
        new.as_ref().with(place, &value)
    };
    // The type also omits some fields that it reads, such as aliases and skipped fields. Unlike an unknown field,
    // these fail to decode if they hold a value of no ordinary type.
    let probe = Term::tuple([Term::from(vec![0xFF]), Term::map([]), Term::from(-1)]);
    let ignores = |probed: Option<&Term>| {
        let record =
            with_fields(&|name, _| probed.is_none_or(|probed| probed == name).then(|| probe.clone()));
        record.is_ok_and(|record| recode(record.as_ref()).is_ok())
    };
    if !ignores(None) {
        names.retain(|name| ignores(Some(name)));
    }
    with_fields(&|name, value| names.contains(name).then(|| value.clone()))
}
