//! Maps the values of `db0`…`db15` to records with the attributes `key` and `value`, so that they use the
//! same text formats as tables.
//!
//! A string is written as text if it is UTF-8, and as `{"$binary":"base64"}` otherwise. Each collection type
//! defines its form in its `formats.rs` below `store/src/collection/`.

use std::sync::Arc;

use mnemon_store::collection::bytes_of_term;
use mnemon_store::{Collection, Expiry, Op, Row, Value, When};
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_term::{Record, RecordRef, Term};

/// The schema of a database's text form, with the attributes `key` and `value`.
pub(super) fn schema(name: &str) -> Schema {
    Schema::builder(name)
        .attribute("key", AttributeType::Binary)
        .attribute("value", AttributeType::Any)
        .build()
        .expect("database names are valid table names, and the attributes are fixed")
}

/// The type used for CSV fields, so that values are written verbatim, like keys.
pub(super) const FIELD: AttributeType = AttributeType::Binary;

/// Converts a row to a record.
///
/// # Errors
/// If the record is too large.
pub(super) fn record_of(row: &Row) -> Result<Record, mnemon_term::Error> {
    let bytes = |bytes: &[u8]| Term::Binary(bytes.to_vec());
    let value = match row.value() {
        Value::Bytes(body) => bytes(body),
        Value::Collection(collection) => collection.to_term(),
    };
    Record::new(&[bytes(row.key()), value])
}

/// The operation that stores a record's value.
///
/// # Errors
/// A message that describes the problem.
pub(super) fn op_of(record: RecordRef<'_>, expiry: Option<Expiry>) -> Result<Op<'static>, String> {
    let expiry = expiry.unwrap_or(Expiry::Never);
    let terms = record.to_terms().map_err(|cause| cause.to_string())?;
    let [key, value] = <[Term; 2]>::try_from(terms).map_err(|_| "expected a key and a value".to_owned())?;
    let owned = |term: &Term| bytes_of_term(term).map(|bytes| bytes.into_owned().into());
    let key = owned(&key).ok_or("a key must be a string, a number or {\"$binary\":…}")?;
    if let Some(body) = owned(&value) {
        return Ok(Op::Put { key, body, expiry, when: When::Always, over_bytes_only: false });
    }
    let cause = match (Collection::from_term(&value), value) {
        (Some(collection), _) if !collection.is_empty() => {
            return Ok(Op::PutCollection { key, collection: Arc::new(collection), expiry });
        }
        (Some(_), Term::Map(_)) => "a hash must have at least one field",
        (None, Term::Map(_)) => "the fields and values of a hash must be strings, numbers or {\"$binary\":…}",
        _ => {
            "a value must be a string, a number, {\"$binary\":…}, an object of these (a hash), or an array (a list)"
        }
    };
    Err(cause.to_owned())
}
