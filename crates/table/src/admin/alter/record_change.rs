//! Applies the function of a transformation to rows, and checks its results against the new schema.

use std::sync::Arc;

use mnemon_store::collection::Bag;
use mnemon_store::{Collection, Row, Value};
use mnemon_term::{Record, RecordRef};

use crate::error::TableError;
use crate::schema::Schema;

/// Returns a new record for each given one, in the same order. It runs on a thread that may block.
pub type RecordChange = Box<dyn Fn(&[RecordRef<'_>]) -> Result<Vec<Record>, TableError> + Send>;

/// Transforms some rows during a migration, and returns them in the same order.
pub(crate) type RowMapping = Box<dyn Fn(&[Row]) -> Result<Vec<Row>, TableError> + Send>;

pub(crate) fn one_by_one(
    change: impl Fn(RecordRef<'_>) -> Result<Record, TableError> + Send + 'static,
) -> RecordChange {
    Box::new(move |records| records.iter().copied().map(&change).collect())
}

pub(crate) fn row_mapping(schema: Schema, change: RecordChange) -> RowMapping {
    Box::new(move |rows| Ok(rows.iter().zip(new_bodies(&schema, rows, &change)?).map(with_bodies).collect()))
}

/// The encoded records of a row.
fn bodies(row: &Row) -> Vec<&[u8]> {
    row.records().collect()
}

/// The new encoded records of each row.
fn new_bodies(schema: &Schema, rows: &[Row], change: &RecordChange) -> Result<Vec<Vec<Vec<u8>>>, TableError> {
    let old = Vec::from_iter(rows.iter().map(bodies));
    let records = Vec::from_iter(old.iter().flatten().map(|body| RecordRef::trusted(body)));
    let mut new = change(&records)?.into_iter();
    let refused =
        |cause: &str| TableError::BadRecord { table: schema.name().to_owned(), cause: cause.to_owned() };
    let mut next_body = |row: &Row| {
        let record = new.next().ok_or_else(|| refused("a transformation must return every record"))?;
        schema.check(record.as_ref())?;
        let mut key = Vec::new();
        schema.key_of(record.as_ref(), &mut key);
        if key != row.key() {
            return Err(refused("a transformation must not change the key of a record"));
        }
        Ok(record.into_bytes())
    };
    rows.iter().zip(&old).map(|(row, bodies)| bodies.iter().map(|_| next_body(row)).collect()).collect()
}

fn with_bodies((row, bodies): (&Row, Vec<Vec<u8>>)) -> Row {
    if !matches!(row.value(), Value::Collection(_)) {
        let body = bodies.first().map(Vec::as_slice).unwrap_or_default();
        return Row::bytes(row.version(), row.expires_at(), row.key(), body);
    }
    let mut bag = Bag::default();
    for body in &bodies {
        bag.insert(body);
    }
    Row::collection(row.version(), row.expires_at(), row.key(), Arc::new(Collection::Bag(bag)))
}
