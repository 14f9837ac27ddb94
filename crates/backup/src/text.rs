//! Exports and imports tables as JSON lines or as CSV with a header.
//!
//! Invariants: exporting and then importing into a table with the same attributes reproduces the records,
//! whatever terms they hold. Memory use is bounded by one batch. An import error names its line, and all
//! earlier lines have been imported. Expiry times are exported on request.

mod database;
mod encoding;
mod field;
mod formula;
mod heading;
mod lifetime;
mod number;
mod objects;
mod reading;
mod rows;
mod warnings;
mod whole_numbers;

pub use encoding::TextEncoding;
pub use lifetime::EXPIRES_AT;
pub use number::DecimalMark;
pub use reading::{Lines, TextRecord, records};

use std::fmt;
use std::io::{BufRead, Write};
use std::str::FromStr;

use mnemon_store::Expiry;
use mnemon_table::schema::Schema;
use mnemon_table::{CatalogSnapshot, Table, TableError, TableSnapshot};
use mnemon_term::{Record, RecordRef, json};
use serde::{Deserialize, Serialize};

use crate::create::Progress;
use crate::entry::bodies;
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

/// The options of an export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TextOptions {
    /// The output format.
    pub format: TextFormat,
    /// Whether each record includes its expiry time, as [`EXPIRES_AT`].
    pub expiry: bool,
}

impl From<TextFormat> for TextOptions {
    fn from(format: TextFormat) -> Self {
        Self { format, expiry: false }
    }
}

/// Options for parsing an import. The defaults for a [`TextFormat`] read both the output of [`export`] and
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
    /// Whether the CSV values `""` and `"7"` keep their quotes. By default they are read as the empty string
    /// and the string 7, as in exports.
    pub keeps_quotes: bool,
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

/// Writes the records of a table from a snapshot, and returns their number. The keys and values of
/// `db0`…`db15` are written as records with the attributes `key` and `value`, in which an object is a hash.
/// This blocks.
///
/// # Errors
/// `Table` if the snapshot was closed; `Io`.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use mnemon_backup::text::{TextFormat, export, import};
/// # use mnemon_backup::Progress;
/// # use mnemon_table::{Catalog, schema::{AttributeType, Schema}};
/// # use mnemon_store::SystemClock;
/// # use mnemon_term::{Record, Term};
/// # let catalog = Catalog::local(Box::new(SystemClock));
/// # let schema = Schema::builder("t").attribute("id", AttributeType::Int).attribute("name", AttributeType::String);
/// let table = catalog.admin().create(schema.build()?).await?;
/// table.write(Record::new(&[Term::from(1), Term::from("Ada, \"Countess\"")])?.as_ref()).await?;
///
/// let moment = catalog.admin().moment(60_000).await;
/// let mut text = Vec::new();
/// export(&moment, &moment.tables()[0], TextFormat::Csv, &mut text, &Progress::default())?;
/// assert_eq!(String::from_utf8_lossy(&text), "id,name\n1,\"Ada, \"\"Countess\"\"\"\n");
///
/// table.clear().await?;
/// assert_eq!(import(&table, TextFormat::Csv, &text[..]).await?, 1);
/// # Ok(()) }
/// ```
pub fn export(
    moment: &CatalogSnapshot,
    of: &TableSnapshot,
    options: impl Into<TextOptions>,
    out: impl Write,
    progress: &Progress,
) -> Result<u64, BackupError> {
    write_records((moment, of), options.into(), false, out, progress)
}

/// Like [`export`], but writes CSV that is safe to open in a spreadsheet. Text that looks like a formula gets a
/// leading apostrophe, which an import removes again.
///
/// # Errors
/// Same as [`export`].
pub fn export_for_spreadsheet(
    moment: &CatalogSnapshot,
    of: &TableSnapshot,
    expiry: bool,
    mut out: impl Write,
    progress: &Progress,
) -> Result<u64, BackupError> {
    // Without a byte order mark, Excel assumes a legacy encoding.
    out.write_all("\u{feff}".as_bytes()).map_err(BackupError::io("write", "the export"))?;
    write_records((moment, of), TextOptions { format: TextFormat::Csv, expiry }, true, out, progress)
}

fn write_records(
    (moment, of): (&CatalogSnapshot, &TableSnapshot),
    TextOptions { format, expiry }: TextOptions,
    escapes_formulas: bool,
    mut out: impl Write,
    progress: &Progress,
) -> Result<u64, BackupError> {
    let is_database = of.table.is_database();
    let schema = if is_database { database::schema(of.schema.name()) } else { of.schema.as_ref().clone() };
    let names = schema.attribute_names();
    let failed = || BackupError::io("write", "the export");
    let mut line = Vec::new();
    if format == TextFormat::Csv {
        let columns = names
            .iter()
            .copied()
            .chain(expiry.then_some(EXPIRES_AT))
            .chain(escapes_formulas.then_some(formula::ESCAPED));
        let header: Vec<Vec<u8>> = columns.map(|name| name.as_bytes().to_vec()).collect();
        field::put_line(&header, &mut line);
        out.write_all(&line).map_err(failed())?;
    }
    let (mut count, mut bytes) = (0, line.len() as u64);
    for page in moment.pages(of) {
        for row in page? {
            let value =
                if is_database { Some(database::record_of(&row).map_err(TableError::from)?) } else { None };
            let records = value.iter().map(Record::as_ref);
            let own = (!is_database).then(|| bodies(&row).map(RecordRef::trusted));
            for record in records.chain(own.into_iter().flatten()) {
                line.clear();
                match format {
                    TextFormat::Jsonl => {
                        let expiry_field = expiry.then(|| row.expires_at().map_or(Expiry::Never, Expiry::At));
                        put_json(record, &names, expiry_field, &mut line)?;
                    }
                    TextFormat::Csv => {
                        let expiry_field = expiry.then_some(row.expires_at());
                        field::put_record(
                            record,
                            &schema,
                            is_database,
                            expiry_field,
                            escapes_formulas,
                            &mut line,
                        );
                    }
                }
                out.write_all(&line).map_err(failed())?;
                count += 1;
                bytes += line.len() as u64;
            }
        }
        progress.note(count, bytes);
        progress.check()?;
    }
    out.flush().map_err(failed())?;
    Ok(count)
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
    table: &Table,
    options: impl Into<ImportOptions>,
    input: impl BufRead,
) -> Result<u64, BackupError> {
    import_reporting(table, options, input).await.map(|report| report.records)
}

/// Imports text into a table, committing a few hundred records at a time. Records replace those with the same
/// key, except in a bag, where they are added. The input is read with blocking I/O on the calling task.
///
/// # Errors
/// `Line` for an invalid line; all earlier lines have been imported. `Table` if the table rejects writes;
/// some lines may have been imported. `Io`.
pub async fn import_reporting(
    table: &Table,
    options: impl Into<ImportOptions>,
    input: impl BufRead,
) -> Result<ImportReport, BackupError> {
    let is_database = table.is_database();
    let epoch = table.schema_epoch();
    let schema = schema_of(table);
    let mut lines = records(options, &schema, is_database, input)?;
    let (mut batch, mut bytes) = (Vec::<TextRecord>::new(), 0);
    let mut report = ImportReport::default();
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
            let epoch = if table.is_remote() && !is_database { remote_epoch(table, &schema)? } else { epoch };
            report.replaced += write(table, epoch, &batch).await?;
            report.records += batch.len() as u64;
            batch.clear();
            bytes = 0;
        }
        match end {
            Some(Err(cause)) => return Err(cause),
            Some(Ok(())) => return Ok(report),
            None => {}
        }
    }
}

/// The current schema epoch of a remote table, if it still has the attributes of `schema`. Its handle begins a new
/// epoch whenever it learns of any schema change, even of an index that was added before the import.
fn remote_epoch(table: &Table, schema: &Schema) -> Result<u64, TableError> {
    let epoch = table.schema_epoch();
    if table.schema().has_records_of(schema) {
        Ok(epoch)
    } else {
        Err(TableError::Transforming(table.name()))
    }
}

/// Writes a batch. Returns the number of records that were replaced.
async fn write(table: &Table, epoch: u64, batch: &[TextRecord]) -> Result<u64, BackupError> {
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
