//! Transformations that are described by data instead of a closure, and so can be sent to another node.

use mnemon_term::{Record, RecordRef, Term, TermRef, from_record, to_record};
use serde::{Deserialize, Serialize};

use super::Schema;
use crate::error::TableError;

/// Where a transformation takes the value of an attribute from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Column {
    /// The old attribute at this position.
    Old(u16),
    /// This value in every record.
    Constant(Term),
}

/// Maps old records to new ones, with one `Column` per new attribute.
#[derive(Clone, Debug, PartialEq)]
pub struct Reshape(pub Vec<Column>);

impl Reshape {
    /// Keeps the attributes that have the same name in both schemas. New attributes are nil.
    #[must_use]
    pub fn by_name(old: &Schema, new: &Schema) -> Self {
        let column = |name: &&str| old.place_of(name).map_or(Column::Constant(Term::nil()), Column::Old);
        Self(new.attribute_names().iter().map(column).collect())
    }

    /// Whether any new attribute takes the values of the old one at this position.
    #[must_use]
    pub fn keeps(&self, place: u16) -> bool {
        self.0.contains(&Column::Old(place))
    }

    /// The values of the new attributes, if this only appends constants.
    pub(crate) fn appended_to(&self, old: &Schema, new: &Schema) -> Option<Vec<Term>> {
        let (kept, added) = self.0.split_at_checked(old.arity())?;
        let keeps_old = new.attributes().starts_with(old.attributes())
            && kept.iter().zip(0..).all(|(column, place)| *column == Column::Old(place));
        let constant =
            |column: &Column| if let Column::Constant(term) = column { Some(term.clone()) } else { None };
        (keeps_old && self.0.len() == new.arity()).then(|| added.iter().map(constant).collect())?
    }

    pub(crate) fn encode(self) -> Result<Vec<u8>, TableError> {
        Ok(to_record(&(self.0,))?.into_bytes())
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, TableError> {
        let (columns,) = from_record(RecordRef::parse(bytes)?)?;
        Ok(Self(columns))
    }

    /// Converts a record to the new attributes.
    ///
    /// # Errors
    /// `Term` when the record would be too large.
    pub fn apply(&self, record: RecordRef<'_>) -> Result<Record, TableError> {
        let columns = self.0.iter().map(|column| match column {
            Column::Old(place) => record.get(usize::from(*place)).unwrap_or(TermRef::NIL),
            Column::Constant(term) => TermRef::from(term),
        });
        Ok(Record::new(columns)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        let reshape = Reshape(vec![Column::Old(1), Column::Constant(Term::Int(2))]);
        mnemon_testkit::formats::pin_bytes("reshape", &reshape.encode().unwrap());
    }
}
