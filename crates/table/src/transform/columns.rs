//! Transformations that are described by data instead of a closure, and so can be sent to another node.

use std::sync::Arc;

use mnemon_control::FormatLevel;
use mnemon_term::{Record, RecordRef, Term, TermRef, from_record, to_record};
use serde::{Deserialize, Serialize};

use crate::boxed::Boxed;
use crate::catalog::Catalog;
use crate::error::TableError;
use crate::remote::Alteration;
use crate::schema::Schema;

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

    /// The values of the new attributes, if this only appends constants.
    fn appended_to(&self, old: &Schema, new: &Schema) -> Option<Vec<Term>> {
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

impl Catalog {
    /// Like [`Catalog::transform_from`], but another node resumes it after a failure, and it can add attributes to an
    /// eventual table.
    ///
    /// # Errors
    /// Same as `transform_from`.
    pub fn reshape_table(
        self: &Arc<Self>,
        source: Schema,
        schema: Schema,
        reshape: Reshape,
    ) -> Boxed<'_, u64> {
        Box::pin(async move {
            let schema = schema.with_keys_of(&source);
            if source.is_eventual() && self.is_replicated_user_table(source.name()) {
                super::check_fixed_settings(&source, &schema)?;
                let defaults = reshape
                    .appended_to(&source, &schema)
                    .ok_or_else(|| TableError::fixed_attributes(source.name()))?;
                return Box::pin(
                    self.add_eventual_attributes(&source, schema.with_defaults(&source, &defaults)?),
                )
                .await;
            }
            if self.is_replicated_user_table(source.name())
                && self.router.has_level(FormatLevel::RESUMED_JOBS)
            {
                super::check_fixed_settings(&source, &schema)?;
                return self.reshape_replicated(source, schema, Some(reshape)).await;
            }
            if !self.is_altered_elsewhere(source.name()) {
                return self.transform_from(source, schema, move |record| reshape.apply(record)).await;
            }
            let json = |schema: &Schema| {
                serde_json::to_string(schema).map_err(|cause| TableError::BadSchema(cause.to_string()))
            };
            let alteration =
                Alteration::Reshape { source: json(&source)?, schema: json(&schema)?, columns: reshape.0 };
            self.forward_alteration(source.name(), alteration).await?.size()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_pinned() {
        let reshape = Reshape(vec![Column::Old(1), Column::Constant(Term::Int(2))]);
        mnemon_sim::formats::pin_bytes("reshape", &reshape.encode().unwrap());
    }
}
