//! Records and keys of the `T.` commands: JSON on the wire, encoded bytes in the rows.
//!
//! In `db0`…`db15` keys are the raw bytes of the argument and values are strings; everywhere else both are terms.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::{Row, Value};
use mnemon_table::schema::{AccessMode, Attribute, AttributeType};
use mnemon_table::{Table, TableError};
use mnemon_term::{Record, RecordRef, Term, TermRef, json};

use crate::answer::Answer;
use crate::command::ambiguity;
use crate::command::plan::Context;
use crate::error_reply;
use crate::protocol::Reply;

/// The attribute names that `T.` commands use for the databases `db0` to `db15`.
const DATABASE_ATTRIBUTES: [&str; 2] = ["key", "value"];

/// Looks up the table that an argument names.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn table(context: &Context<'_>, name: &[u8]) -> Result<Arc<Table>, Answer> {
    // Keep the schema epoch of the command's first table lookup, so that any later schema change is detected.
    context.schema_epoch.set(context.schema_epoch.get().min(context.catalog.schema_epoch()));
    let found = match std::str::from_utf8(name) {
        Ok(name) if context.is_cross_group => match mnemon_table::database_number(name) {
            Some(number) => Ok(context.numbered(number)),
            None => context.catalog.directory().check_table(name).and_then(|()| context.catalog.get(name)),
        },
        Ok(name) => context.catalog.directory().replica(name),
        Err(_) => Err(TableError::NoTable(String::from_utf8_lossy(name).into_owned())),
    };
    found.map_err(|error| error_reply::from_table_error(&error))
}

/// Looks up the table that an argument names, and rejects it if it is read-only. The check is needed here
/// because a commit of several operations does not check the access mode.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn writable_table(context: &Context<'_>, name: &[u8]) -> Result<Arc<Table>, Answer> {
    let table = table(context, name)?;
    if table.schema().access() == AccessMode::ReadOnly {
        return Err(error_reply::from_table_error(&TableError::ReadOnly(table.name())));
    }
    Ok(table)
}

/// Converts a key argument to the stored key bytes.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn key_bytes<'a>(table: &Table, text: &'a [u8]) -> Result<Cow<'a, [u8]>, Answer> {
    if table.is_database() {
        return Ok(Cow::Borrowed(text));
    }
    Ok(Cow::Owned(key(table, text)?.1))
}

/// Parses and encodes the key of a table that is not a database.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn key(table: &Table, text: &[u8]) -> Result<(Term, Vec<u8>), Answer> {
    let key = row_key(table, text).map_err(|error| error_reply::from_table_error(&error))?;
    let stored = table.key_bytes(&key);
    Ok((key, stored))
}

/// Like [`key_bytes`], for a command that is about to change the record. Also refuses an ambiguous key.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn checked_key_bytes<'a>(
    context: &Context<'_>,
    table: &Table,
    text: &'a [u8],
) -> Result<Cow<'a, [u8]>, Answer> {
    if table.is_database() {
        Ok(Cow::Borrowed(text))
    } else {
        Ok(Cow::Owned(checked_key(context, table, text)?.1))
    }
}

/// Like [`key`], but refuses an ambiguous key.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn checked_key(
    context: &Context<'_>,
    table: &Table,
    text: &[u8],
) -> Result<(Term, Vec<u8>), Answer> {
    let (key, stored) = key(table, text)?;
    ambiguity::check_key(context.catalog, table, text, (&key, &stored))?;
    Ok((key, stored))
}

/// Parses a record argument into the key bytes and the row body.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn parse(table: &Table, text: &[u8]) -> Result<(Vec<u8>, Vec<u8>), Answer> {
    read(table, text).map_err(|error| error_reply::from_table_error(&error))
}

fn read(table: &Table, text: &[u8]) -> Result<(Vec<u8>, Vec<u8>), TableError> {
    if table.is_database() {
        let record = json::record_from_json(text, &DATABASE_ATTRIBUTES)?;
        return Ok((raw(table, &record, 0)?, raw(table, &record, 1)?));
    }
    let schema = table.schema();
    let record = json::record_from_json(text, &schema.attribute_names())?;
    let record = schema.admit(record)?;
    let mut key = Vec::with_capacity(24);
    schema.key_of(record.as_ref(), &mut key);
    Ok((key, record.into_bytes()))
}

/// Converts a term of a database record to its stored bytes. Only strings and numbers are accepted.
fn raw(table: &Table, record: &Record, place: usize) -> Result<Vec<u8>, TableError> {
    let term = record.as_ref().get(place);
    match term {
        Some(TermRef::Binary(bytes)) => Ok(bytes.to_vec()),
        Some(number) if number.is_integer() || matches!(number, TermRef::Float(_)) => {
            let mut text = Vec::new();
            json::write(number, &mut text);
            Ok(text)
        }
        _ => {
            let found = term.map_or("nothing", TermRef::kind);
            let name = DATABASE_ATTRIBUTES.get(place).copied().unwrap_or_default();
            let cause = format!("{name:?} takes a string or a number, found {found}");
            Err(TableError::BadRecord { table: table.name(), cause })
        }
    }
}

/// Parses a row's key as a term.
///
/// # Errors
/// Fails if the JSON is not a valid term, or with `BadKey`.
fn row_key(table: &Table, text: &[u8]) -> Result<Term, TableError> {
    let key = attribute_term(table, 0, text)?;
    table.schema().check_key(&key)?;
    Ok(key)
}

/// Parses an attribute value: JSON or a bare word. For a string attribute, text that is not a JSON string is
/// taken literally, so `12345` matches a zip code instead of being a number.
///
/// # Errors
/// Fails if the JSON is not a valid term.
pub(super) fn attribute_term(table: &Table, place: u16, text: &[u8]) -> Result<Term, TableError> {
    let schema = table.schema();
    let takes = schema.attributes().get(usize::from(place)).map(Attribute::attribute_type);
    if let Some(AttributeType::String | AttributeType::Binary) = takes {
        return Ok(match json::parse(text) {
            Ok(string @ Term::Binary(_)) => string,
            _ => Term::Binary(text.to_vec()),
        });
    }
    // Normalize to the form that the table's Rust type writes, because lookups use that form.
    Ok(schema.spell(place, json::parse_key(text)?))
}

/// Appends the records of a row as JSON replies.
///
/// # Errors
/// Same as [`record_json`].
pub(super) fn replies(table: &Table, row: &Row, out: &mut Vec<Reply>) -> Result<(), TableError> {
    if table.is_database() {
        out.push(Reply::Bulk(database_json(row)));
        return Ok(());
    }
    let schema = table.schema_of(row.version());
    let names = schema.attribute_names();
    for record in records(row) {
        out.push(Reply::Bulk(record_json(table, record, &names)?));
    }
    Ok(())
}

fn records(row: &Row) -> impl Iterator<Item = RecordRef<'_>> {
    row.records().map(RecordRef::trusted)
}

/// Formats a record of `table` as a JSON object.
///
/// # Errors
/// `BadRecord` if the record is malformed or does not have one value per name.
pub(super) fn record_json(
    table: &Table,
    record: RecordRef<'_>,
    names: &[&str],
) -> Result<Vec<u8>, TableError> {
    let mut text = Vec::with_capacity(record.as_bytes().len() * 2);
    put_record(table, record, names, &mut text).map(|()| text)
}

fn put_record(
    table: &Table,
    record: RecordRef<'_>,
    names: &[&str],
    text: &mut Vec<u8>,
) -> Result<(), TableError> {
    json::write_record(record, names, text).map_err(|error| {
        let key = record.key().map(|key| format!(" with key {key}")).unwrap_or_default();
        let cause = format!("the stored record{key} cannot be converted to JSON: {error}");
        TableError::BadRecord { table: table.name(), cause }
    })
}

/// Formats a database row. A collection has only its type and size.
fn database_json(row: &Row) -> Vec<u8> {
    let mut text = Vec::new();
    put_database_row(row, false, &mut text);
    text
}

fn put_database_row(row: &Row, has_elements: bool, text: &mut Vec<u8>) {
    text.extend_from_slice(b"{\"key\":");
    json::write(TermRef::Binary(row.key()), text);
    match row.value() {
        Value::Bytes(body) => {
            text.extend_from_slice(b",\"value\":");
            json::write(TermRef::Binary(body), text);
        }
        Value::Collection(collection) => {
            let facts = format!(",\"type\":\"{}\",\"size\":{}", collection.type_name(), collection.len());
            text.extend_from_slice(facts.as_bytes());
            if has_elements {
                text.extend_from_slice(b",\"value\":");
                json::write(&collection.to_term(), text);
            }
        }
    }
    text.push(b'}');
}

/// Formats a row for an event: its record, or an array of records for a bag.
///
/// # Errors
/// Same as [`record_json`].
pub(super) fn row_json(table: &Table, row: &Row) -> Result<Vec<u8>, TableError> {
    if table.is_database() {
        return Ok(database_json(row));
    }
    let mut text = Vec::with_capacity(row.body().len() * 2);
    put_whole_row(table, &table.schema_of(row.version()).attribute_names(), row, &mut text).map(|()| text)
}

/// Like [`row_json`], for a row whose attributes are known. It includes the elements of a database's collection.
pub(super) fn put_whole_row(
    table: &Table,
    names: &[&str],
    row: &Row,
    text: &mut Vec<u8>,
) -> Result<(), TableError> {
    if table.is_database() {
        put_database_row(row, true, text);
    } else if let Some(body) = row.as_bytes() {
        put_record(table, RecordRef::trusted(body), names, text)?;
    } else {
        text.push(b'[');
        for (number, record) in records(row).enumerate() {
            text.extend((number > 0).then_some(b','));
            put_record(table, record, names, text)?;
        }
        text.push(b']');
    }
    Ok(())
}

/// A row's key for an event.
pub(super) fn key_json(table: &Table, row: &Row) -> Vec<u8> {
    let mut text = Vec::new();
    put_key(table, row, &mut text);
    text
}

pub(super) fn put_key(table: &Table, row: &Row, text: &mut Vec<u8>) {
    match table.is_database() {
        true => json::write(TermRef::Binary(row.key()), text),
        false if let Some(key) = records(row).find_map(|record| record.key()) => json::write(key, text),
        false => text.extend_from_slice(b"null"),
    }
}
