//! Values derived from a table's schema, tagged with the schema epoch read beforehand.

use mnemon_term::{Record, RecordRef};

/// A record or attribute position that was derived from a table's schema. If the table's attributes have
/// changed since, a write fails with `Transforming` and a transaction is retried.
///
/// A plain value converts into a `Prepared` that counts as derived from the schema at the time of the write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prepared<T> {
    pub(crate) value: T,
    pub(crate) schema_epoch: u64,
}

impl<T> Prepared<T> {
    /// Wraps `value`. `schema_epoch` is the result of calling
    /// [`TableVersion::schema_epoch`](crate::TableVersion::schema_epoch) before reading the schema.
    #[must_use]
    pub fn new(schema_epoch: u64, value: T) -> Self {
        Self { value, schema_epoch }
    }
}

impl<T> From<T> for Prepared<T> {
    fn from(value: T) -> Self {
        Self::new(u64::MAX, value)
    }
}

impl Prepared<Record> {
    /// Borrows the record.
    #[must_use]
    pub fn as_ref(&self) -> Prepared<RecordRef<'_>> {
        Prepared::new(self.schema_epoch, self.value.as_ref())
    }
}
