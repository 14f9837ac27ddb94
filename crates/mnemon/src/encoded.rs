//! An encoded value, and its merging with the stored fields that its type does not know.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::When;
use mnemon_table::schema::{FieldOrder, keep_unknown_fields};
use mnemon_table::{Object, Prepared, TableError, TableVersion};
use mnemon_term::fields::{has_maps, may_drop_fields};
use mnemon_term::{Record, RecordRef, Term, TermRef};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// An encoded value.
pub(crate) struct Encoded<'c> {
    pub(crate) record: Record,
    pub(crate) schema_epoch: u64,
    /// The table's layout version before the value was encoded.
    pub(crate) shape: u32,
    /// Set if the record that this one replaces may have fields that the type does not know.
    pub(crate) merger: Option<Merger<'c>>,
}

/// Adds the unknown fields of a stored record to its replacement.
pub(crate) struct Merger<'c> {
    /// Usually borrowed from the codec, because writers would contend for the reference count.
    order: Cow<'c, Option<Arc<FieldOrder>>>,
    merge: fn(RecordRef<'_>, Record, Option<&FieldOrder>) -> Result<Record, mnemon_term::Error>,
}

impl<'c> Merger<'c> {
    /// Returns `None` if an encoded `T` has no place for unknown fields.
    #[inline]
    pub(crate) fn if_needed<T>(record: &Record, order: Cow<'c, Option<Arc<FieldOrder>>>) -> Option<Self>
    where
        T: Serialize + DeserializeOwned,
    {
        let is_needed = has_unknown(order.as_deref()) || has_maps(record.as_ref());
        is_needed.then_some(Self { order, merge: keep_unknown_fields::<T> })
    }

    /// The condition under which a single write to `table` keeps all unknown fields, if there is one.
    pub(crate) fn condition(&self, table: &TableVersion) -> Option<When> {
        if !self.has_unknown_attributes() {
            return table.can_check_fields().then_some(When::KeepsFields);
        }
        self.order
            .as_deref()?
            .unknown_tail()
            .filter(|_| table.can_keep_attributes())
            .map(When::KeepsAttributes)
    }

    /// Whether the type lacks whole attributes, and not just possibly some nested fields.
    fn has_unknown_attributes(&self) -> bool {
        has_unknown(self.order.as_deref())
    }
}

#[inline]
fn has_unknown(order: Option<&FieldOrder>) -> bool {
    order.is_some_and(|order| order.unknown().next().is_some())
}

impl Encoded<'_> {
    #[inline]
    pub(crate) fn prepared(&self) -> Prepared<RecordRef<'_>> {
        Prepared::new(self.schema_epoch, self.record.as_ref())
    }

    pub(crate) fn key(&self) -> Result<Term, TableError> {
        Ok(self.record.as_ref().key().unwrap_or(TermRef::NIL).to_term()?)
    }

    /// Returns the record with the unknown fields of `stored`.
    pub(crate) fn merged_with(&self, stored: Option<&Object>) -> Result<Record, TableError> {
        let Some((merger, stored)) = self.merger.as_ref().zip(stored) else { return Ok(self.record.clone()) };
        Ok((merger.merge)(stored.record(), self.record.clone(), merger.order.as_deref())?)
    }

    /// Adds the unknown fields of `stored` to the record.
    pub(crate) fn merge(&mut self, stored: Option<&Object>) -> Result<(), TableError> {
        if self.merger.as_ref().is_some_and(Merger::has_unknown_attributes)
            || stored.is_some_and(|stored| may_drop_fields(stored.record(), self.record.as_ref()))
        {
            self.record = self.merged_with(stored)?;
        }
        Ok(())
    }

    /// Whether a stored record equals this one, apart from unknown fields.
    pub(crate) fn matches(&self, stored: &Object) -> bool {
        self.merged_with(Some(stored)).is_ok_and(|merged| merged.as_bytes() == stored.record().as_bytes())
    }
}
