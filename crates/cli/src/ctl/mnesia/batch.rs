//! Sends the changes of one table to the node in ordered batches.
//!
//! A batch applies key deletions first, then record deletions, then writes. A deletion therefore ends the
//! current batch if the batch already has a record with the same key.

use std::collections::HashSet;

use mnemon_backup::text::put_json;
use mnemon_http::api::Imported;
use mnemon_mnesia::Change;
use mnemon_table::schema::Schema;
use mnemon_term::{Record, RecordRef, Term, TermRef};

use super::check::exceeded_limit;
use super::run;
use crate::ctl::percent_encode;
use crate::error::CliError;
use crate::operator::Target;

/// Maximum records, and maximum deletions, per batch.
const BATCH_COUNT: usize = 4_000;
/// Maximum bytes per batch. A batch always has at least one record.
const BATCH_BYTES: usize = 1 << 20;

/// The unsent changes of one table.
pub(super) struct Batch<'a> {
    target: &'a Target,
    schema: &'a Schema,
    undefined_as_null: bool,
    lines: Vec<u8>,
    count: usize,
    /// Keys whose records are all deleted.
    deletions: Vec<String>,
    /// Individual records to delete. Other records with the same key are not deleted.
    objects: Vec<String>,
    deletion_bytes: usize,
    /// The keys of the records in the batch; `None` until the table has its first deletion.
    keys: Option<HashSet<Vec<u8>>>,
    /// The current record as JSON.
    line: Vec<u8>,
    done: Imported,
}

impl<'a> Batch<'a> {
    pub(super) fn new(target: &'a Target, schema: &'a Schema, undefined_as_null: bool) -> Self {
        Self {
            target,
            schema,
            undefined_as_null,
            lines: Vec::new(),
            count: 0,
            deletions: Vec::new(),
            objects: Vec::new(),
            deletion_bytes: 0,
            keys: None,
            line: Vec::new(),
            done: Imported::default(),
        }
    }

    /// The counts that the node has acknowledged.
    pub(super) fn done(&self) -> Imported {
        self.done.clone()
    }

    /// Adds a change, first sending the current batch if necessary. Unsupported records are skipped.
    ///
    /// # Errors
    /// `Unreachable`, `Refused`.
    pub(super) fn add(&mut self, change: Change) -> Result<(), CliError> {
        match change {
            Change::Write(record) => {
                let record = self.adapted(record)?;
                self.write(record.as_ref())
            }
            Change::Delete(key) => self.delete(&key),
            Change::DeleteObject(record) => {
                let record = self.adapted(record)?;
                self.delete_object(record.as_ref())
            }
            _ => Ok(()),
        }
    }

    fn adapted(&self, record: Record) -> Result<Record, CliError> {
        if self.undefined_as_null { without_undefined(record) } else { Ok(record) }
    }

    /// Encodes the record as a JSON line. Returns `None` if it exceeds a limit.
    fn encode_line(&mut self, record: RecordRef<'_>) -> Result<Option<()>, CliError> {
        if exceeded_limit(self.schema, record, &mut self.line).is_some() {
            return Ok(None);
        }
        self.line.clear();
        let written = put_json(record, &self.schema.attribute_names(), None, &mut self.line);
        written.map(Some).map_err(|cause| CliError::Refused(cause.to_string()))
    }

    fn write(&mut self, record: RecordRef<'_>) -> Result<(), CliError> {
        if self.encode_line(record)?.is_none() {
            return Ok(());
        }
        if self.count >= BATCH_COUNT || self.count > 0 && self.lines.len() + self.line.len() > BATCH_BYTES {
            self.send()?;
        }
        self.lines.extend_from_slice(&self.line);
        self.count += 1;
        if let Some(keys) = &mut self.keys {
            let mut key = Vec::new();
            self.schema.key_of(record, &mut key);
            keys.insert(key);
        }
        Ok(())
    }

    fn delete(&mut self, key: &Term) -> Result<(), CliError> {
        let mut bytes = Vec::new();
        self.schema.encode_key(key, &mut bytes);
        let text = key.to_string();
        self.send_before_delete(&bytes, text.len())?;
        self.deletions.push(text);
        Ok(())
    }

    fn delete_object(&mut self, record: RecordRef<'_>) -> Result<(), CliError> {
        if self.encode_line(record)?.is_none() {
            return Ok(());
        }
        let text = String::from_utf8_lossy(&self.line).trim_end().to_owned();
        let mut key = Vec::new();
        self.schema.key_of(record, &mut key);
        self.send_before_delete(&key, text.len())?;
        self.objects.push(text);
        Ok(())
    }

    /// Sends the batch if a deletion of `bytes` bytes for this key cannot be added to it.
    fn send_before_delete(&mut self, key: &[u8], bytes: usize) -> Result<(), CliError> {
        let is_in_batch = match &self.keys {
            Some(keys) => keys.contains(key),
            // Keys are not tracked before the first deletion, so assume that any buffered record has this key.
            None => self.count > 0,
        };
        let count = self.deletions.len() + self.objects.len();
        let is_full = count >= BATCH_COUNT || self.deletion_bytes + bytes > BATCH_BYTES;
        if is_in_batch || is_full && count > 0 {
            self.send()?;
        }
        self.keys.get_or_insert_default();
        self.deletion_bytes += bytes;
        Ok(())
    }

    /// Deletes all records of the table.
    ///
    /// # Errors
    /// `Unreachable`, `Refused`.
    pub(super) fn clear(&mut self) -> Result<(), CliError> {
        self.reset();
        run(self.target, ["T.CLEAR", self.schema.name()])
    }

    /// Sends the batch, deletions first.
    ///
    /// # Errors
    /// `Unreachable`, `Refused`.
    pub(super) fn send(&mut self) -> Result<(), CliError> {
        let name = self.schema.name();
        for (command, gone) in [("T.DELETE", &mut self.deletions), ("T.DELETEOBJECT", &mut self.objects)] {
            if !gone.is_empty() {
                let words = [command, name].map(str::to_owned).into_iter();
                run(self.target, words.chain(gone.drain(..)))?;
            }
        }
        if self.count > 0 {
            let path = format!("/api/v1/tables/{}/import", percent_encode(name));
            let taken: Imported = self.target.decode_response(&self.target.post(&path, &self.lines)?)?;
            self.done.records += taken.records;
            self.done.replaced += taken.replaced;
        }
        self.reset();
        Ok(())
    }

    fn reset(&mut self) {
        self.deletions.clear();
        self.objects.clear();
        self.deletion_bytes = 0;
        self.lines.clear();
        self.count = 0;
        if let Some(keys) = &mut self.keys {
            keys.clear();
        }
    }
}

/// Replaces `undefined` with `nil` in every attribute except the key.
fn without_undefined(record: Record) -> Result<Record, CliError> {
    let is_undefined = |term: TermRef<'_>| term.as_atom() == Some("undefined");
    if !record.as_ref().iter().skip(1).any(is_undefined) {
        return Ok(record);
    }
    let terms = record.as_ref().iter().enumerate();
    let terms = terms.map(|(place, term)| if place > 0 && is_undefined(term) { TermRef::NIL } else { term });
    Record::new(terms).map_err(|cause| CliError::Refused(cause.to_string()))
}
