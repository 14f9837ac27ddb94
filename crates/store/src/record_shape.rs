//! The shape of the records of an eventual table, whose replicas add attributes at different times.

use mnemon_term::{Record, RecordRef, Term, TermRef};

/// The number of attributes of a table's records, and the defaults for records that lack the last ones.
#[derive(Clone, Debug, PartialEq)]
pub struct RecordShape {
    /// The number of attributes.
    pub arity: usize,
    /// The defaults of the attributes that were added after the table was created.
    pub defaults: Vec<Term>,
}

impl RecordShape {
    /// Appends defaults to an encoded record. Returns `None` if it lacks no attribute, or one without a default.
    #[must_use]
    pub fn extend(&self, record: &[u8]) -> Option<Vec<u8>> {
        let record = RecordRef::trusted(record);
        let missing = self.arity.checked_sub(record.arity()).filter(|missing| *missing > 0)?;
        let defaults = &self.defaults[self.defaults.len().checked_sub(missing)?..];
        Record::new(record.iter().chain(defaults.iter().map(TermRef::from))).ok().map(Record::into_bytes)
    }
}
