//! Splits a backup row into entries, and validates it against its table.

use mnemon_store::{Collection, Kind, Row};
use mnemon_table::schema::Schema;
use mnemon_term::RecordRef;

use crate::format::BackedTable;

/// One record or value of a backup.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Entry<'a> {
    /// A record of a user table. In a bag, one key can have several.
    Record {
        /// The record.
        record: RecordRef<'a>,
        /// When it expires, in milliseconds since the epoch.
        expires_at: Option<u64>,
    },
    /// A key of `db0`…`db15` with its value, a string or a collection.
    Value {
        /// The key's bytes.
        key: &'a [u8],
        /// The value.
        value: Value<'a>,
        /// When it expires, in milliseconds since the epoch.
        expires_at: Option<u64>,
    },
}

/// The value of a key in a database.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    /// A string.
    Bytes(&'a [u8]),
    /// A hash, list, set, sorted set or stream.
    Collection(&'a Collection),
}

/// Visits the entries of a row, which must have passed [`check_row`].
pub(crate) fn each<E>(
    table: &BackedTable,
    row: &Row,
    mut visit: impl FnMut(Entry<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let expires_at = row.expires_at();
    if table.database {
        let collection = row.as_collection();
        let value = collection.as_deref().map_or(Value::Bytes(row.body()), Value::Collection);
        return visit(Entry::Value { key: row.key(), value, expires_at });
    }
    row.records().try_for_each(|body| visit(Entry::Record { record: RecordRef::trusted(body), expires_at }))
}

/// Checks that an untrusted row is valid for a table with this schema.
///
/// # Errors
/// A message that describes the mismatch.
pub(crate) fn check_row(schema: &Schema, database: bool, row: &Row) -> Result<(), String> {
    match (row.is_collection(), database, schema.kind()) {
        (_, true, _) if row.as_bag().is_some() => {}
        (_, true, _) => return Ok(()),
        (false, false, Kind::Set | Kind::OrderedSet) => {}
        (_, false, Kind::Bag) if row.as_bag().is_some_and(|bag| !bag.is_empty()) => {}
        _ => return Err(format!("a row does not match the table kind {:?}", schema.kind())),
    }
    let mut key = Vec::with_capacity(row.key().len());
    for body in row.records() {
        let record =
            RecordRef::parse(body).map_err(|cause| format!("a record cannot be decoded: {cause}"))?;
        schema.check(record).map_err(|cause| cause.to_string())?;
        key.clear();
        schema.key_of(record, &mut key);
        if key != row.key() {
            return Err("a record is stored under the wrong key".to_owned());
        }
    }
    Ok(())
}
