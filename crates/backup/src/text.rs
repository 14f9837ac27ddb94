//! Exports and imports tables as JSON lines or as CSV with a header.
//!
//! Invariants: exporting and then importing into a table with the same attributes reproduces the records,
//! whatever terms they hold, with their expiry times. Memory use is bounded by one batch. An import error names its
//! line, and all earlier lines have been imported.

mod database;
mod encoding;
mod export;
mod field;
mod formula;
mod heading;
mod lifetime;
mod merging;
mod number;
mod objects;
mod quotes;
mod reading;
mod rows;
mod warnings;
mod whole_numbers;

pub use encoding::TextEncoding;
pub use export::{Export, TextOptions};
pub use lifetime::EXPIRES_AT;
pub use number::DecimalMark;
pub use quotes::Quotes;
pub use reading::{Lines, TextRecord, records};

use std::fmt;
use std::io::BufRead;
use std::str::FromStr;

use mnemon_store::Expiry;
use mnemon_table::schema::{Kind, Schema};
use mnemon_table::{Catalog, Table, TableError};
use mnemon_term::{RecordRef, json};
use serde::{Deserialize, Serialize};

use crate::error::BackupError;

/// Records that an import writes in one commit.
const BATCH_RECORDS: usize = 512;
/// Maximum bytes that an import writes in one commit. A commit always has at least one record.
const BATCH_BYTES: usize = 1 << 20;
/// The maximum text size of one record.
const TEXT_BYTES_MAX: usize = 256 << 20;

/// How records are written as text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TextFormat {
    /// One JSON object per line, keyed by attribute name. Terms that JSON cannot express are tagged (see
    /// `mnemon_term::json`).
    #[default]
    Jsonl,
    /// RFC 4180, with a header of attribute names. A field is parsed according to its attribute's type: see
    /// `docs/how-to/export.md`.
    Csv,
}

impl fmt::Display for TextFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Jsonl => "jsonl",
            Self::Csv => "csv",
        })
    }
}

impl FromStr for TextFormat {
    type Err = BackupError;

    /// # Errors
    /// `Unsupported` for anything but `jsonl` and `csv`.
    fn from_str(text: &str) -> Result<Self, BackupError> {
        match text {
            "jsonl" => Ok(Self::Jsonl),
            "csv" => Ok(Self::Csv),
            _ => Err(BackupError::Unsupported(format!("unknown format {text:?}; use jsonl or csv"))),
        }
    }
}

/// Options for parsing an import. The defaults for a [`TextFormat`] read both the output of an [`Export`] and
/// files saved by spreadsheets. The other fields resolve ambiguities.
///
/// ```
/// use mnemon_backup::text::{ImportOptions, TextFormat};
///
/// let mut options = ImportOptions::from(TextFormat::Csv);
/// options.encoding = Some("windows-1252".parse()?);
/// options.ignored_columns.push("remarks".to_owned());
/// # Ok::<(), mnemon_backup::BackupError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportOptions {
    /// The input format.
    pub format: TextFormat,
    /// The CSV field delimiter. By default a comma, semicolon or tab is detected from the header.
    pub delimiter: Option<u8>,
    /// The decimal mark, for files in which it is ambiguous.
    pub decimal: Option<DecimalMark>,
    /// The encoding. The default is UTF-8, or UTF-16 with a byte order mark.
    pub encoding: Option<TextEncoding>,
    /// The names of CSV columns to ignore.
    pub ignored_columns: Vec<String>,
    /// The meaning of CSV values such as `""` and `"7"`, quotes included. By default they are refused, unless the
    /// file has the marker column of an export.
    pub quotes: Option<Quotes>,
}

impl From<TextFormat> for ImportOptions {
    fn from(format: TextFormat) -> Self {
        Self { format, ..Self::default() }
    }
}

/// The schema of a table's text form: its own schema, or a key and a value for `db0`…`db15`.
#[must_use]
pub fn schema_of(table: &Table) -> Schema {
    if table.is_database() { database::schema(&table.name()) } else { table.schema().as_ref().clone() }
}

/// The schema of a numbered database's text form.
#[must_use]
pub fn database_schema(name: &str) -> Schema {
    database::schema(name)
}

/// The result of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportReport {
    /// Records that were read.
    pub records: u64,
    /// The number of records that replaced another one, from the table or from earlier in the input.
    pub replaced: u64,
}

/// Like [`import_reporting`], but returns only the number of records.
///
/// # Errors
/// As [`import_reporting`].
pub async fn import(
    catalog: &Catalog,
    table: &Table,
    options: impl Into<ImportOptions>,
    input: impl BufRead,
) -> Result<u64, BackupError> {
    import_reporting(catalog, table, options, input).await.map(|report| report.records)
}

/// Imports text into a table, committing a few hundred records at a time. Records replace those with the same
/// key, except in a bag, where they are added. They keep the attributes for which a CSV file has no column. The
/// input is read with blocking I/O on the calling task.
///
/// # Errors
/// `Line` for an invalid line; all earlier lines have been imported. `Table` if the table rejects writes;
/// some lines may have been imported. `Io`.
pub async fn import_reporting(
    catalog: &Catalog,
    table: &Table,
    options: impl Into<ImportOptions>,
    input: impl BufRead,
) -> Result<ImportReport, BackupError> {
    let (schema, mut report) = (schema_of(table), ImportReport::default());
    let mut lines = records(options, &schema, table.is_database(), input)?;
    write_lines(catalog, table, &mut lines, &mut report).await.map(|()| report)
}

/// Writes parsed records to a table, and counts them in `report`, which is thus also valid after an error.
///
/// # Errors
/// As [`import_reporting`].
pub async fn write_lines(
    catalog: &Catalog,
    table: &Table,
    lines: &mut Lines<'_, impl BufRead>,
    report: &mut ImportReport,
) -> Result<(), BackupError> {
    let schema = lines.schema;
    let (mut batch, mut bytes) = (Vec::<TextRecord>::new(), 0);
    loop {
        let next = lines.next();
        let (found, end) = match next {
            Some(Ok(found)) => (Some(found), None),
            Some(Err(cause)) => (None, Some(Err(cause))),
            None => (None, Some(Ok(()))),
        };
        bytes += found.as_ref().map_or(0, |found| found.record.as_bytes().len());
        batch.extend(found);
        if batch.len() >= BATCH_RECORDS || bytes >= BATCH_BYTES || end.is_some() && !batch.is_empty() {
            report.replaced += write_unless_transformed(catalog, table, schema, &batch).await?;
            report.records += batch.len() as u64;
            batch.clear();
            bytes = 0;
        }
        if let Some(end) = end {
            return end;
        }
    }
}

/// Writes a batch that was parsed for `schema`. Repeats it if a move or another change of the table has rejected it.
async fn write_unless_transformed(
    catalog: &Catalog,
    table: &Table,
    schema: &Schema,
    batch: &[TextRecord],
) -> Result<u64, BackupError> {
    let attempt = || async {
        let epoch = table.schema_epoch();
        if !table.is_database() && !table.schema().has_fields_of(schema) {
            return Ok(Err(TableError::Transforming(table.name()).into()));
        }
        match write(catalog, table, epoch, batch).await {
            Err(BackupError::Table(cause)) => Err(cause),
            result => Ok(result),
        }
    };
    table.with_current_schema(attempt).await?
}

/// Writes a batch. Returns the number of records that were replaced.
async fn write(
    catalog: &Catalog,
    table: &Table,
    epoch: u64,
    batch: &[TextRecord],
) -> Result<u64, BackupError> {
    if table.is_database() {
        let mut refused = None;
        let mut ops = Vec::new();
        for found in batch {
            match database::op_of(found.record.as_ref(), found.expiry) {
                Ok(op) => ops.push(op),
                Err(cause) => {
                    refused = Some(BackupError::Line { line: found.line, cause });
                    break;
                }
            }
        }
        // The lines before an invalid one are still imported.
        let replaced = table.submit_all(ops).await?;
        refused.map_or(Ok(replaced), Err)
    } else if table.kind() != Kind::Bag && batch.iter().any(|found| !found.kept.is_empty()) {
        Box::pin(merging::write(catalog, table, epoch, batch)).await
    } else {
        let records: Vec<_> = batch.iter().map(|found| (found.record.as_ref(), found.expiry)).collect();
        Ok(table.write_prepared(epoch, &records).await?)
    }
}

/// Appends a record as a JSON line, with its expiry if one is given.
///
/// # Errors
/// `Table` if `names` does not match the record.
pub fn put_json(
    record: RecordRef<'_>,
    names: &[&str],
    expiry: Option<Expiry>,
    line: &mut Vec<u8>,
) -> Result<(), BackupError> {
    json::write_record(record, names, line).map_err(TableError::from)?;
    if let Some(expiry) = expiry {
        lifetime::put_member(expiry, line);
    }
    line.push(b'\n');
    Ok(())
}
