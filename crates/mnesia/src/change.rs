//! Writes and deletions of records, as they appear in backups and events.

use mnemon_etf::{Error, Limits, Reader};
use mnemon_term::{Record, RecordBuilder, Term};

use crate::definition::Definition;

/// A change to a table.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Change {
    /// Writes the record. It replaces the record with the same key, or is added in a bag.
    Write(Record),
    /// Deletes all records with this key.
    Delete(Term),
    /// Deletes this record, but not others with the same key. Does not occur in backups.
    DeleteObject(Record),
    /// The record has a value that Mnemon does not support.
    #[non_exhaustive]
    Unsupported {
        /// The index of the attribute with that value, if known. The key is 0.
        attribute: Option<usize>,
        /// A description of the problem. It is identical for records with the same problem.
        cause: String,
        /// The record's key, or `None` if the key itself is unsupported.
        key: Option<Term>,
    },
}

/// Reads the attributes of a record. A key alone is a deletion. Returns `None` for a deletion that cannot
/// match any imported record.
///
/// # Errors
/// A message that says what is wrong.
pub(crate) fn read(
    reader: &mut Reader<'_>,
    attributes: usize,
    definition: &Definition,
) -> Result<Option<Change>, String> {
    let first = reader.clone();
    // A record has at least one attribute besides its key, so a lone key is a deletion.
    if attributes == 1 {
        return match reader.term() {
            Ok(key) => Ok(Some(Change::Delete(key))),
            // Mnemon cannot represent this key, so no imported record has it and the deletion can be skipped.
            Err(Error::Foreign { .. } | Error::TooDeep) => Ok(None),
            Err(cause) => Err(cause.to_string()),
        };
    }
    if attributes != definition.attributes.len() {
        let expected = definition.attributes.len();
        return Err(format!("it has {attributes} attributes, but its table has {expected}"));
    }
    let mut record = RecordBuilder::new();
    for attribute in 0..attributes {
        let cause = match reader.term() {
            Ok(term) => {
                record.push(&term).map_err(|cause| cause.to_string())?;
                continue;
            }
            Err(Error::Foreign { what, .. }) => what.to_string(),
            Err(Error::TooDeep) => "a term that is nested too deeply".to_owned(),
            Err(cause @ Error::TooLarge { .. }) => cause.to_string(),
            Err(cause) => return Err(cause.to_string()),
        };
        return Ok(Some(Change::Unsupported { attribute: Some(attribute), cause, key: key(first) }));
    }
    record.finish().map(|record| Some(Change::Write(record))).map_err(|cause| cause.to_string())
}

/// The change for a record that is too long to read in full.
pub(crate) fn too_long(limit_bytes: u64, reader: Reader<'_>) -> Change {
    let cause = format!("a record of more than {} MiB", limit_bytes >> 20);
    Change::Unsupported { attribute: None, cause, key: key(reader) }
}

fn key(mut first: Reader<'_>) -> Option<Term> {
    first.term().ok()
}

/// The decoding limits for one item or event.
pub(crate) const fn limits(bytes: usize) -> Limits {
    Limits { bytes, terms: 4 << 20 }
}
