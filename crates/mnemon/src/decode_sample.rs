//! Samples a table's records to check that they decode as a type. Field names alone do not reveal a changed
//! field type.

use std::sync::Arc;

use mnemon_table::query::Query;
use mnemon_table::schema::Schema;
use mnemon_table::{LocalTable, RecordScan, Table, TableError as Error};
use mnemon_term::{RecordRef, TermRef};
use serde::de::DeserializeOwned;

use crate::layout::Layout;

/// The number of records sampled, unless none of them fits the type.
const SAMPLE_SIZE: usize = 8;

/// The result of decoding a table's first records as a type.
#[derive(Default)]
pub(crate) struct DecodeSample {
    /// Number of records that were decoded.
    read: usize,
    refused: usize,
    /// Whether a record was refused for a variant that a newer program has added.
    has_new_variant: bool,
    /// The first decoding error.
    error: Option<String>,
}

impl DecodeSample {
    /// Samples the table as `T`. The sample is empty if the table cannot currently be read.
    pub(crate) fn of<T: DeserializeOwned>(table: &Table) -> Self {
        let (mut trial, schema) = (Self::default(), table.schema());
        let (Ok(layout), Ok(snapshot)) =
            (Layout::for_reading::<T>(&schema), table.local().and_then(LocalTable::snapshot))
        else {
            return trial;
        };
        for row in table.pages(&snapshot).map_while(Result::ok).flatten() {
            for body in row.records() {
                trial.add::<T>(RecordRef::trusted(body), &schema, &layout);
                if trial.read + trial.refused >= SAMPLE_SIZE && !trial.is_misfit() {
                    return trial;
                }
            }
        }
        trial
    }

    /// Like `of`, but fetches the records if this node has no replica.
    ///
    /// # Errors
    /// The errors of a remote read.
    pub(crate) async fn anywhere<T: DeserializeOwned>(table: &Arc<Table>) -> Result<Self, Error> {
        if !table.is_remote() {
            return Ok(Self::of::<T>(table));
        }
        let mut page = Some(table.select(&Query::all().limit(SAMPLE_SIZE)).await?);
        let (mut trial, schema, mut scan) =
            (Self::default(), Arc::clone(&table.schema()), RecordScan::new(table.clone()));
        let Ok(layout) = Layout::for_reading::<T>(&schema) else { return Ok(trial) };
        while let Some(objects) = page {
            objects.iter().for_each(|object| trial.add::<T>(object.record(), &schema, &layout));
            page = if trial.is_misfit() { scan.next_page().await? } else { None };
        }
        Ok(trial)
    }

    fn add<T: DeserializeOwned>(&mut self, record: RecordRef<'_>, schema: &Schema, layout: &Layout) {
        let Err(error) = layout.read::<T>(record, None) else { return self.read += 1 };
        self.refused += 1;
        self.error.get_or_insert_with(|| schema.explain(&error));
        // A string is not a new variant, but the field's former type.
        if let mnemon_term::Error::Attribute { index, source } = error {
            self.has_new_variant |= matches!(*source, mnemon_term::Error::UnknownVariant(_))
                && !matches!(record.get(index), Some(TermRef::Binary(_)));
        }
    }

    /// Whether the sample is non-empty and every record was decoded.
    pub(crate) fn fits(&self) -> bool {
        self.read > 0 && self.refused == 0
    }

    /// Whether the sample is non-empty and no record was decoded.
    pub(crate) fn fails(&self) -> bool {
        self.read == 0 && self.refused > 0
    }

    /// A single failure may just be a bad record.
    fn is_misfit(&self) -> bool {
        self.read == 0 && self.refused > 1 && !self.has_new_variant
    }

    /// Rejects the type if the table has several records, and all are of another type.
    ///
    /// # Errors
    /// `BadSchema`.
    pub(crate) fn check(self, table: &str) -> Result<(), Error> {
        match &self.error {
            Some(error) if self.is_misfit() => Err(Error::BadSchema(format!(
                "the records of table {table:?} cannot be read as this type: {error}; rewrite them with a `migration` or \
                 `transform_table`"
            ))),
            _ => Ok(()),
        }
    }
}
