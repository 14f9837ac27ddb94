//! The order of a sorted query, and the position at which it resumes.

use std::cmp::Ordering;

use mnemon_store::Kind;
use mnemon_term::{Collation, RecordRef, Term, TermRef};
use serde::{Deserialize, Serialize};

use super::Comparison;
use crate::schema::Schema;

/// A total order of records: by the sort keys, then by the table's key, and in a bag by their bytes. These ties are broken
/// in the direction of the last sort key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Sort {
    /// The sort keys, most significant first.
    pub keys: Vec<SortKey>,
    /// The [`values`](Self::values) of the record after which the result begins, or nothing.
    pub after: Vec<Term>,
}

/// An attribute to sort by.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SortKey {
    /// Its position.
    pub place: u16,
    /// The order of its values.
    pub comparison: Comparison,
    /// Whether the largest value comes first.
    pub is_descending: bool,
}

impl Sort {
    /// The values that determine the position of a record.
    pub fn values<'r>(&self, record: RecordRef<'r>, kind: Kind) -> impl Iterator<Item = TermRef<'r>> {
        let places = self.keys.iter().map(|key| key.place).chain([0]);
        let values = places.map(move |place| record.get(place.into()).unwrap_or(TermRef::NIL));
        values.chain((kind == Kind::Bag).then_some(TermRef::Binary(record.as_bytes())))
    }

    pub(crate) fn ends_descending(&self) -> bool {
        self.keys.last().is_some_and(|key| key.is_descending)
    }

    /// The position of the record that has these values.
    pub(crate) fn position<'t>(
        &self,
        values: impl Iterator<Item = TermRef<'t>>,
        schema: &Schema,
    ) -> Position<'_> {
        let (mut decoded, mut bytes) = (Vec::new(), Vec::with_capacity(48));
        for (at, value) in values.enumerate() {
            let (key, start) = (self.keys.get(at), bytes.len());
            match key {
                Some(key) if key.comparison.decoded.is_some() => {
                    let value = DecodedValue(key, value.to_term().unwrap_or(Term::nil()));
                    decoded.push((std::mem::take(&mut bytes), value));
                    continue;
                }
                Some(key) => key.comparison.collation.encode(value, &mut bytes),
                None if at == self.keys.len() => schema.encode_key(value, &mut bytes),
                None => Collation::Plain.encode(value, &mut bytes),
            }
            if key.map_or(self.ends_descending(), |key| key.is_descending) {
                bytes[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
        Position { decoded, bytes }
    }
}

/// The position of a record in a [`Sort`].
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position<'s> {
    /// Each value that has no sort bytes, with the sort bytes of the values before it.
    decoded: Vec<(Vec<u8>, DecodedValue<'s>)>,
    bytes: Vec<u8>,
}

impl Position<'_> {
    /// Whether it follows `other` and every position that ties with that in the first key. It must have only that key.
    pub(crate) fn is_past(&self, other: &Self) -> bool {
        self.bytes > *other.decoded.first().map_or(&other.bytes, |(before, _)| before)
    }
}

struct DecodedValue<'s>(&'s SortKey, Term);

impl Ord for DecodedValue<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let ordering = self.0.comparison.compare(self.1.view(), other.1.view());
        if self.0.is_descending { ordering.reverse() } else { ordering }
    }
}

impl PartialOrd for DecodedValue<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for DecodedValue<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for DecodedValue<'_> {}
