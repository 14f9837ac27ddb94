//! The defaults of attributes that were appended to a table. The schema keeps them for records in an older shape,
//! which come from older programs, or from another replica of an eventual table.

use mnemon_store::RecordShape;
use mnemon_term::{Record, RecordRef, Term};

use super::Schema;
use super::definition::Definition;
use crate::TableError;

impl Schema {
    /// The number of attributes that were added to an eventual table.
    pub(crate) fn added_attributes(&self) -> u64 {
        if self.is_eventual() { (self.arity() - self.required_arity()) as u64 } else { 0 }
    }

    /// The number of attributes that every program must know. The remaining ones were appended with defaults.
    #[must_use]
    pub fn required_arity(&self) -> usize {
        self.arity().saturating_sub(RecordRef::trusted(&self.0.defaults).arity())
    }

    /// The defaults of the appended attributes.
    #[must_use]
    pub fn defaults(&self) -> Vec<Term> {
        if self.0.defaults.is_empty() {
            return Vec::new();
        }
        RecordRef::parse(&self.0.defaults).and_then(RecordRef::to_terms).unwrap_or_default()
    }

    /// Whether records had this arity before some attributes were appended.
    pub(crate) fn had_arity(&self, arity: usize) -> bool {
        (self.required_arity()..self.arity()).contains(&arity)
    }

    /// Whether the records of `older` lack at most some appended attributes.
    pub(crate) fn extends(&self, older: &Self) -> bool {
        self.has_records_of(older)
            || self.had_arity(older.arity())
                && self.attributes().starts_with(older.attributes())
                && self.migrations() == older.migrations()
    }

    /// Adds the defaults of the appended attributes that a record lacks.
    ///
    /// # Errors
    /// `Term` if the result is not a valid record.
    pub fn extend_record(&self, record: Record) -> Result<Record, TableError> {
        let is_older = self.had_arity(record.as_ref().arity());
        let extended = is_older.then(|| self.record_shape().extend(record.as_bytes())).flatten();
        Ok(extended.map_or(Ok(record), Record::from_bytes)?)
    }

    pub(crate) fn record_shape(&self) -> RecordShape {
        RecordShape { arity: self.arity(), defaults: self.defaults() }
    }

    /// Returns the successor of `old` that has this schema's attributes and settings. `added` holds the defaults of
    /// the attributes that `old` lacks. The load order, annotation, lock epoch, protection and history are
    /// copied from `old`.
    ///
    /// # Errors
    /// `BadRecord` if a default does not have its attribute's type.
    pub fn with_defaults(&self, old: &Self, added: &[Term]) -> Result<Self, TableError> {
        for (attribute, default) in self.attributes().iter().skip(old.arity()).zip(added) {
            self.check_attribute(attribute, false, default.into())?;
        }
        let defaults = [&old.defaults(), added].concat();
        let defaults = if defaults.is_empty() { Vec::new() } else { Record::new(&defaults)?.into_bytes() };
        let (load_order, annotation, lock_epoch) =
            (old.load_order(), old.0.annotation.clone(), old.lock_epoch());
        let (is_protected, definition_history) = (old.is_protected(), old.0.definition_history.clone());
        let wanted = Self(Definition {
            defaults,
            load_order,
            annotation,
            lock_epoch,
            is_protected,
            definition_history,
            history_setting: old.history(),
            ..self.0.clone()
        });
        old.with_attributes_of(&wanted).with_settings(wanted.settings(), old.version() + 1)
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
