//! Samples a table's records to check that they decode as a type. Field names alone do not reveal a changed
//! field type.

use mnemon_table::query::Query;
use mnemon_table::schema::{FieldOrder, Schema};
use mnemon_table::{Table, TableError as Error};
use mnemon_term::RecordRef;
use serde::de::DeserializeOwned;

use crate::codec::bodies;
use crate::layout::{decode, order_of};

/// Number of records sampled.
const SAMPLE_SIZE: usize = 8;

/// The result of decoding a table's first records as a type.
#[derive(Default)]
pub(crate) struct DecodeSample {
    /// Number of records that were decoded.
    read: usize,
    refused: usize,
    /// The first decoding error.
    error: Option<String>,
}

impl DecodeSample {
    /// Samples the table as `T`. The sample is empty if the table cannot currently be read.
    pub(crate) fn of<T: DeserializeOwned>(table: &Table) -> Self {
        let (mut trial, schema) = (Self::default(), table.schema());
        let (Ok(order), Ok(snapshot)) = (order_of::<T>(&schema), table.snapshot()) else { return trial };
        for row in table.pages(&snapshot).map_while(Result::ok).flatten() {
            for body in bodies(&row) {
                trial.add::<T>(RecordRef::trusted(body), &schema, order.as_deref());
                if trial.read + trial.refused == SAMPLE_SIZE {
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
    pub(crate) async fn anywhere<T: DeserializeOwned>(table: &Table) -> Result<Self, Error> {
        if !table.is_remote() {
            return Ok(Self::of::<T>(table));
        }
        let objects = table.select(&Query::all().limit(SAMPLE_SIZE)).await?;
        let (mut trial, schema) = (Self::default(), table.schema());
        if let Ok(order) = order_of::<T>(&schema) {
            for object in &objects {
                trial.add::<T>(object.record(), &schema, order.as_deref());
            }
        }
        Ok(trial)
    }

    fn add<T: DeserializeOwned>(
        &mut self,
        record: RecordRef<'_>,
        schema: &Schema,
        order: Option<&FieldOrder>,
    ) {
        match decode::<T>(record, schema, order) {
            Ok(_) => self.read += 1,
            Err(error) => {
                self.refused += 1;
                self.error.get_or_insert_with(|| schema.explain(&error));
            }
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

    /// Rejects the type if several records were sampled and none was decoded. A single failure may just be a
    /// bad record.
    ///
    /// # Errors
    /// `BadSchema`.
    pub(crate) fn check(self, table: &str) -> Result<(), Error> {
        match self.error {
            Some(error) if self.read == 0 && self.refused > 1 => Err(Error::BadSchema(format!(
                "the records of table {table:?} cannot be read as this type: {error}; rewrite them with `transform_table`"
            ))),
            _ => Ok(()),
        }
    }
}
