//! The result of a table read: a record that references the row it was found in.

use mnemon_store::Row;
use mnemon_term::{Record, RecordRef, TermRef};

use crate::error::TableError;

/// The size from which a record loses the attributes that a query does not need.
const TRIMMED_BYTES: usize = 256;

/// A record read from a table. Holds the row it came from, so reading it copies nothing.
#[derive(Clone, Debug)]
pub struct Object(Form);

#[derive(Clone, Debug)]
enum Form {
    Row(Row),
    /// An owned record: one of the records under a bag's key, or a record that is not backed by a local row.
    Own {
        record: Record,
        version: u64,
    },
}

impl Object {
    /// Wraps a record that is not backed by a local row.
    pub(crate) fn own(record: Record, version: u64) -> Self {
        Self(Form::Own { record, version })
    }

    /// The records of a row of a record table, such as a row in an event.
    #[must_use]
    pub fn all_in(row: &Row) -> Vec<Self> {
        objects(row)
    }

    /// The record.
    #[must_use]
    pub fn record(&self) -> RecordRef<'_> {
        match &self.0 {
            Form::Row(row) => RecordRef::trusted(row.body()),
            Form::Own { record, .. } => record.as_ref(),
        }
    }

    /// The size of the encoded record.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.record().as_bytes().len()
    }

    /// Replaces some attributes with `nil`, unless the record is too small for a copy to pay off.
    pub(crate) fn without(self, unused: &[u16]) -> Self {
        if unused.is_empty() || self.bytes() < TRIMMED_BYTES {
            return self;
        }
        let values = self.record().iter().zip(0..=u16::MAX);
        let values = values.map(|(value, place)| if unused.contains(&place) { TermRef::NIL } else { value });
        Record::new(values).map_or_else(|_| self.clone(), |record| Self::own(record, self.version()))
    }

    /// Starts loading the record into the CPU cache.
    pub(crate) fn prefetch(&self) {
        if let Form::Row(row) = &self.0 {
            row.prefetch();
        }
    }

    /// The clock of the commit that wrote the record or, in a bag, that last changed its key.
    #[must_use]
    pub fn version(&self) -> u64 {
        match &self.0 {
            Form::Row(row) => row.version(),
            Form::Own { version, .. } => *version,
        }
    }

    /// The record as an owned value.
    ///
    /// # Errors
    /// `Term`: none in practice, since a table holds only records that were checked.
    pub fn to_record(&self) -> Result<Record, TableError> {
        Ok(self.record().to_record()?)
    }
}

/// The records under one key: one in a set, or any number in a bag, in insertion order.
pub(crate) fn objects(row: &Row) -> Vec<Object> {
    let mut all = Vec::new();
    push_objects(row, &mut all, |_, _| true);
    all
}

/// Appends the records under one key for which `is_wanted` holds, given a record and its version.
pub(crate) fn push_objects(
    row: &Row,
    found: &mut Vec<Object>,
    mut is_wanted: impl FnMut(RecordRef<'_>, u64) -> bool,
) {
    if let Some(bag) = row.as_bag() {
        let wanted = bag.iter().map(RecordRef::trusted).filter(|record| is_wanted(*record, row.version()));
        found.extend(wanted.filter_map(|record| Some(Object::own(record.to_record().ok()?, row.version()))));
    } else if row.as_bytes().is_some_and(|body| is_wanted(RecordRef::trusted(body), row.version())) {
        found.push(Object(Form::Row(row.clone())));
    }
}

/// The first record under a key.
#[inline]
pub(crate) fn first_object(row: Row) -> Option<Object> {
    if !row.is_collection() {
        return Some(Object(Form::Row(row)));
    }
    Some(Object::own(RecordRef::trusted(row.records().next()?).to_record().ok()?, row.version()))
}
