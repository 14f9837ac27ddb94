//! Keeps the fields that a newer program has stored when an older one overwrites the record.
//!
//! Invariant: an unknown field stays with its struct, or is deleted with it. If it is uncertain which struct of the new
//! value that is, or whether the struct was deleted, the write is refused.

mod detection;
mod merging;
mod paths;

use mnemon_term::fields::attributes_at_risk;
use mnemon_term::{Error, Record, RecordRef, Result, Term, TermRef};

use self::detection::Detector;
pub(super) use self::paths::unknown_paths;
use super::{Layout, Recode};

/// The reason why the unknown fields of an attribute cannot be kept.
#[derive(Clone, Copy)]
enum Obstacle {
    Unreadable,
    ChangedElement,
    ChangedVariant,
    Omitted,
    InKey,
}

impl Obstacle {
    fn into_error(self, place: usize) -> Error {
        let cause = match self {
            Self::Unreadable => "the type cannot decode them, as with a new variant or `deny_unknown_fields`",
            Self::ChangedElement => {
                "a list element that has them may have been changed or replaced (in a map, elements have an identity)"
            }
            Self::ChangedVariant => {
                "the variant of a type with `tag`, `untagged` or `flatten` may have changed"
            }
            Self::Omitted => "`skip_serializing_if` omits the struct that has them",
            Self::InKey => "they are in the key of a map",
        };
        let text = format!(
            "the write could lose or misplace stored fields that this program's type lacks, because {cause}. Write the \
             record with the newer program, or discard those fields by deleting it first"
        );
        Error::Attribute { index: place, source: Box::new(Error::Shape(text)) }
    }
}

/// Returns `new`, an encoded value, with the attributes and nested fields of `stored` that its type does not know.
///
/// # Errors
/// `Attribute` if the write must be refused. Others if the result is too large for a record.
pub(crate) fn keep_unknown_fields(
    stored: RecordRef<'_>,
    mut new: Record,
    layout: &Layout,
    recode: Recode,
) -> Result<Record> {
    for (place, value) in layout.unknown().filter_map(|place| Some((place, stored.get(place)?))) {
        new = new.as_ref().with(place, value)?;
    }
    for place in Vec::from_iter(attributes_at_risk(stored, new.as_ref())) {
        if let Some(merged) = merge_attribute((stored, new.as_ref()), place, layout, recode)? {
            new = merged;
        }
    }
    Ok(new)
}

/// Adds the unknown fields of one stored attribute to `new`. Returns `None` if there is nothing to add.
fn merge_attribute(
    (stored, new): (RecordRef<'_>, RecordRef<'_>),
    place: usize,
    layout: &Layout,
    recode: Recode,
) -> Result<Option<Record>> {
    let attribute = |record: RecordRef<'_>| record.get(place).map_or(Ok(Term::nil()), TermRef::to_term);
    let refuse = |obstacle: Obstacle| obstacle.into_error(place);
    let Some(field) = u16::try_from(place).ok().and_then(|place| layout.field_at(place)) else {
        return Ok(None);
    };
    let mut value = attribute(new)?;
    let is_omitted = layout.has_omitted_structs() && field.may_be_omitted_struct(&value);
    if !is_omitted && !has_map(&value) {
        // All structs were deleted.
        return Ok(None);
    }
    // Another stored attribute may be unreadable, and the type may validate its fields against each other.
    let whole = attribute(stored)?;
    let recode_in =
        |record: RecordRef<'_>, value: &Term| recode(layout, record.with(place, value).ok()?.as_ref()).ok();
    let (context, recoded) = [new, stored]
        .into_iter()
        .find_map(|record| Some((record, recode_in(record, &whole)?)))
        .ok_or_else(|| refuse(Obstacle::Unreadable))?;
    let recoded = attribute(recoded.as_ref())?;
    let detector = Detector { stored: &whole, recode: &|value| recode_in(context, value) };
    let Some(known) = detector.known_part(&recoded).map_err(refuse)? else { return Ok(None) };
    if is_omitted {
        return Err(refuse(Obstacle::Omitted));
    }
    let old = merging::Stored { whole: &whole, known: &known, recoded: Some(&recoded), detector: &detector };
    old.merge(Some(&field.part), &mut value).map_err(refuse)?;
    recode_in(new, &value).ok_or_else(|| refuse(Obstacle::Unreadable))?;
    new.with(place, &value).map(Some)
}

fn has_map(term: &Term) -> bool {
    matches!(term, Term::Map(_)) || elements(term).iter().any(has_map)
}

/// The elements of a tuple or a list. Either can be decoded as the other.
fn elements(term: &Term) -> &[Term] {
    if let Term::Tuple(elements) | Term::List(elements) = term { elements } else { &[] }
}

/// The other form of a name. Other clients may write a field's name as an atom, and a variant's name as a string.
fn respelled(name: &Term) -> Option<Term> {
    name.view().as_atom().map(Term::from).or_else(|| Term::try_atom(name.as_str()?).ok())
}

/// The value that a map has for either form of a key.
fn entry<'t>(map: &'t Term, key: &Term) -> Option<&'t Term> {
    let Term::Map(entries) = map else { return None };
    entries.get(key).or_else(|| entries.get(&respelled(key)?))
}
