//! An encoded value, and its merging with the stored fields that its type does not know.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::When;
use mnemon_table::{Object, Prepared, TableError, TableVersion};
use mnemon_term::fields::{has_maps, may_drop_fields};
use mnemon_term::{Record, RecordRef, Term, TermRef};

use crate::codec::describe;
use crate::layout::{Layout, Recode, keep_unknown_fields};

/// An encoded value.
pub(crate) struct Encoded<'c> {
    pub(crate) record: Record,
    pub(crate) schema_epoch: u64,
    /// The table's layout version before the value was encoded.
    pub(crate) shape: u32,
    /// Usually borrowed from the codec, because writers would contend for the reference count.
    pub(crate) layout: Cow<'c, Arc<Layout>>,
    /// `None` for a type without fixed fields, such as `Vec<Term>`.
    pub(crate) recode: Option<Recode>,
}

impl Encoded<'_> {
    /// Whether the record that this one replaces may have fields that the type does not know.
    #[inline]
    pub(crate) fn needs_merge(&self) -> bool {
        self.recode.is_some()
            && (self.layout.has_unknown()
                || self.layout.has_omitted_structs()
                || has_maps(self.record.as_ref()))
    }

    /// The condition under which a single write to `table` keeps all unknown fields, if there is one.
    pub(crate) fn merge_condition(&self, table: &TableVersion) -> Option<When> {
        if !self.layout.has_unknown() {
            return Some(When::KeepsFields);
        }
        self.layout.unknown_tail().filter(|_| table.can_keep_attributes()).map(When::KeepsAttributes)
    }

    #[inline]
    pub(crate) fn prepared(&self) -> Prepared<RecordRef<'_>> {
        Prepared::new(self.schema_epoch, self.record.as_ref())
    }

    pub(crate) fn key(&self) -> Result<Term, TableError> {
        Ok(self.record.as_ref().key().unwrap_or(TermRef::NIL).to_term()?)
    }

    /// Refuses a key whose equal forms would name different records. Nodes without the Rust type must find a key's row and
    /// partition, so a key is identified by its collation alone.
    #[cold]
    pub(crate) fn check_key_identity(&self, table: &TableVersion) -> Result<(), TableError> {
        let key = self.layout.field_at(0).zip(self.record.as_ref().key());
        if !key.is_some_and(|(field, key)| field.typing.comparison.hides_synonyms_of(key)) {
            return Ok(());
        }
        let cause = "the key's type hides a decimal or a UTC offset from serde, so equal keys such as 1.5 and 1.50 would \
                     name different records; give the key a `#[serde(with)]` that stores it without `tag`, `untagged` or \
                     `flatten`, or in one form for each value";
        Err(TableError::BadRecord { table: table.name(), cause: cause.to_owned() })
    }

    /// Returns the record with the unknown fields of `stored`.
    ///
    /// # Errors
    /// `BadSchema` if they cannot be kept. As after a migration, only a newer program can write the record.
    pub(crate) fn merged_with(
        &self,
        table: &TableVersion,
        stored: Option<&Object>,
    ) -> Result<Record, TableError> {
        let Some((recode, stored)) = self.recode.zip(stored) else { return Ok(self.record.clone()) };
        keep_unknown_fields(stored.record(), self.record.clone(), &self.layout, recode).map_err(|error| {
            match error {
                // The stored record may have another layout.
                _ if table.shape() != self.shape || self.shape % 2 == 1 => {
                    TableError::Transforming(table.name())
                }
                mnemon_term::Error::Attribute { .. } => {
                    TableError::BadSchema(describe(&table.schema(), stored.record(), &error))
                }
                other => other.into(),
            }
        })
    }

    /// Adds the unknown fields of `stored` to the record.
    pub(crate) fn merge(&mut self, table: &TableVersion, stored: Option<&Object>) -> Result<(), TableError> {
        if self.layout.has_unknown()
            || stored.is_some_and(|stored| may_drop_fields(stored.record(), self.record.as_ref()))
        {
            self.record = self.merged_with(table, stored)?;
        }
        Ok(())
    }

    /// Whether an equal value may be stored with other bytes.
    pub(crate) fn has_synonyms(&self) -> bool {
        let mut comparisons = self.layout.placed_fields().map(|(_, field)| (field, &field.typing.comparison));
        self.needs_merge()
            || self.layout.has_omitted_fields()
            || comparisons.any(|(field, of)| {
                field.is_irregular
                    || of.decoded.is_some()
                    || of.synonyms.is_some()
                    || of.collation.has_synonyms()
            })
    }

    /// Finds a record with an equal value, apart from unknown fields. It prefers one with the same bytes.
    pub(crate) fn find_in<'o>(&self, stored: &'o [Object]) -> Option<&'o Object> {
        let is_equal = |object: &&Object| {
            let Some(Ok(other)) = self.recode.map(|recode| recode(&self.layout, object.record())) else {
                return false;
            };
            (0..).zip(self.record.as_ref()).zip(other.as_ref()).all(|((place, one), other)| {
                let comparison = self.layout.field_at(place).map(|field| &field.typing.comparison);
                one.exact_eq(other)
                    || comparison
                        .is_some_and(|of| (!of.is_plain() || of.synonyms.is_some()) && of.equal(one, other))
            })
        };
        let is_identical = |object: &&Object| object.record().as_bytes() == self.record.as_bytes();
        stored.iter().find(is_identical).or_else(|| stored.iter().find(is_equal))
    }
}
