//! The defaults of attributes that were added to an eventual table. The schema keeps them, because records in an
//! older shape can arrive from another replica at any time.

use mnemon_store::RecordShape;
use mnemon_term::{Record, RecordRef, Term};

use super::Schema;
use super::definition::Definition;
use crate::TableError;

impl Schema {
    /// The number of attributes that were added to an eventual table.
    pub(crate) fn added_attributes(&self) -> u64 {
        if self.is_eventual() { RecordRef::trusted(&self.0.defaults).arity() as u64 } else { 0 }
    }

    pub(crate) fn record_shape(&self) -> RecordShape {
        let defaults = RecordRef::parse(&self.0.defaults).and_then(RecordRef::to_terms).unwrap_or_default();
        RecordShape { arity: self.arity(), defaults }
    }

    /// Returns the successor of `old` that has this schema's attributes and settings. `added` holds the defaults of
    /// the attributes that `old` lacks.
    ///
    /// # Errors
    /// `BadRecord` if a default does not have its attribute's type.
    pub(crate) fn with_defaults(&self, old: &Self, added: &[Term]) -> Result<Self, TableError> {
        for (attribute, default) in self.attributes()[old.arity()..].iter().zip(added) {
            self.check_attribute(attribute, false, default.into())?;
        }
        let defaults = [&old.record_shape().defaults, added].concat();
        let defaults = if defaults.is_empty() { Vec::new() } else { Record::new(&defaults)?.into_bytes() };
        let extended = old.with_attributes_of(&Self(Definition { defaults, ..self.0.clone() }));
        extended.with_settings(self.settings(), old.version() + 1)
    }

    /// Whether `goal` has the same attributes, or has added some to this eventual table.
    pub(crate) fn can_follow(&self, goal: &Self) -> bool {
        goal.attributes().starts_with(self.attributes())
            && (self.is_eventual() || goal.arity() == self.arity())
    }

    /// Returns this schema with any attributes that `goal` has added.
    pub(crate) fn with_attributes_of(&self, goal: &Self) -> Self {
        if goal.arity() <= self.arity() {
            return self.clone();
        }
        let Definition { attributes, fields, defaults, record_type, .. } = goal.0.clone();
        Self(Definition { attributes, fields, defaults, record_type, ..self.0.clone() })
    }
}
