//! Parses text into records, each with its line number.

use std::io::BufRead;

use mnemon_store::Expiry;
use mnemon_table::schema::Schema;
use mnemon_term::{Record, Term};

use super::encoding::{Decoded, decode, utf8};
use super::heading::{self, Column};
use super::number::NumberFormat;
use super::objects::Objects;
use super::rows::Rows;
use super::warnings::ColumnFindings;
use super::{DecimalMark, ImportOptions, TextFormat, database, field, formula, lifetime, whole_numbers};
use crate::error::BackupError;

/// A parsed record.
#[derive(Clone, Debug, PartialEq)]
pub struct TextRecord {
    /// The line number, from 1.
    pub line: u64,
    /// The record. For a numbered database, it is a key and a value.
    pub record: Record,
    /// The expiry, or `None` if the text does not specify one.
    pub expiry: Option<Expiry>,
}

/// An iterator over the records of a text. It ends after the first error.
pub struct Lines<'s, R> {
    schema: &'s Schema,
    is_database: bool,
    form: Form<R>,
    done: bool,
}

enum Form<R> {
    Json(Box<Objects<Decoded<R>>>),
    Csv(Box<Table<R>>),
}

/// A CSV file whose header has been read.
struct Table<R> {
    rows: Rows<Decoded<R>>,
    columns: Vec<Column>,
    numbers: NumberFormat,
    keeps_quotes: bool,
    is_escaped: bool,
    /// One entry per attribute.
    findings: Vec<ColumnFindings>,
}

/// Parses text into records, each checked against the schema and given its line number, from 1. For a
/// numbered database, set `is_database` and pass the schema from [`super::database_schema`].
///
/// # Errors
/// `Line` if a CSV header does not match the table's attributes; `Io`. Each item can also fail with `Line` or
/// `Io`.
pub fn records<R: BufRead>(
    options: impl Into<ImportOptions>,
    schema: &Schema,
    is_database: bool,
    input: R,
) -> Result<Lines<'_, R>, BackupError> {
    let options = options.into();
    let input = decode(input, options.encoding);
    let form = match options.format {
        TextFormat::Jsonl => Form::Json(Box::new(Objects::new(input))),
        TextFormat::Csv => {
            let mut rows = Rows::new(input);
            let columns = heading::read(&mut rows, schema, &options)?;
            // In locales with a decimal comma, spreadsheets separate fields with semicolons.
            let default_mark = match rows.delimiter() {
                b';' => Some(DecimalMark::Comma),
                b',' => Some(DecimalMark::Point),
                _ => None,
            };
            Form::Csv(Box::new(Table {
                rows,
                is_escaped: columns.contains(&Column::Escaped),
                columns,
                numbers: NumberFormat { mark: options.decimal, default_mark },
                keeps_quotes: options.keeps_quotes,
                findings: vec![ColumnFindings::default(); schema.arity()],
            }))
        }
    };
    Ok(Lines { schema, is_database, form, done: false })
}

impl<R> Lines<'_, R> {
    /// The attributes for which a CSV file has no column. A record that it replaces loses their values.
    #[must_use]
    pub fn missing_attributes(&self) -> Vec<&str> {
        let Form::Csv(table) = &self.form else { return Vec::new() };
        let is_missing =
            |place| !table.columns.is_empty() && !table.columns.contains(&Column::Attribute(place));
        let attributes = self.schema.attributes().iter().enumerate();
        attributes.filter(|(place, _)| is_missing(*place)).map(|(_, attribute)| attribute.name()).collect()
    }

    /// Warnings about the CSV rows read so far, such as an untyped column that mixes numbers and text.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let Form::Csv(table) = &self.form else { return Vec::new() };
        let columns = table.findings.iter().zip(self.schema.attributes());
        columns.filter_map(|(findings, attribute)| findings.warning(attribute.name())).collect()
    }
}

impl<R: BufRead> Iterator for Lines<'_, R> {
    type Item = Result<TextRecord, BackupError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let next = match &mut self.form {
            Form::Json(objects) => next_object(self.schema, objects),
            Form::Csv(table) => table.next(self.schema, self.is_database),
        };
        let next = next.transpose();
        self.done = !matches!(next, Some(Ok(_)));
        next
    }
}

type Next = Result<Option<TextRecord>, BackupError>;

fn next_object<R: BufRead>(schema: &Schema, objects: &mut Objects<R>) -> Next {
    if !objects.next()? {
        return Ok(None);
    }
    let (line, text) = (objects.begins_at, &objects.text);
    let (record, expiry) = lifetime::parse_line(text, &schema.attribute_names())
        .map_err(|cause| objects.refused(utf8(text).err().unwrap_or(cause)))?;
    let record =
        whole_numbers::convert(record, schema, text).map_err(|cause| BackupError::Line { line, cause })?;
    let record =
        schema.admit(record).map_err(|cause| BackupError::Line { line, cause: cause.to_string() })?;
    Ok(Some(TextRecord { line, record, expiry }))
}

impl<R: BufRead> Table<R> {
    fn next(&mut self, schema: &Schema, is_database: bool) -> Next {
        while self.rows.next()? {
            // Skip empty rows, which spreadsheets write for cells that were once used.
            if !self.rows.row.is_empty() {
                let line = self.rows.row.line;
                let record = self.record(schema, is_database);
                let (record, expiry) = record.map_err(|cause| BackupError::Line { line, cause })?;
                if !is_database {
                    self.observe(schema, &record);
                }
                return Ok(Some(TextRecord { line, record, expiry }));
            }
        }
        Ok(None)
    }

    /// Updates the findings with the last row read.
    fn observe(&mut self, schema: &Schema, record: &Record) {
        let terms: Vec<_> = record.as_ref().iter().zip(schema.attributes()).collect();
        for (column, text) in self.columns.iter().zip(self.rows.row.fields()) {
            if let Column::Attribute(place) = column
                && let Some((term, attribute)) = terms.get(*place)
                && let Some(findings) = self.findings.get_mut(*place)
            {
                findings.observe(self.rows.row.line, text, *term, attribute.attribute_type(), self.numbers);
            }
        }
    }

    /// Converts the last row read to a record.
    ///
    /// # Errors
    /// A message that describes the problem.
    fn record(&self, schema: &Schema, is_database: bool) -> Result<(Record, Option<Expiry>), String> {
        if let Some(number) = self.rows.row.ambiguous_field {
            let text = self.rows.row.fields().nth(number - 1).unwrap_or_default();
            let shown = String::from_utf8_lossy(text.get(..40).unwrap_or(text));
            return Err(format!(
                "field {number} ({shown:?}) starts with a quote but does not end with one; put \
                 the whole value in quotes, and double any quotes inside it"
            ));
        }
        let mut terms = vec![Term::nil(); schema.arity()];
        let mut expiry = None;
        let mut count = 0;
        for (number, text) in self.rows.row.fields().enumerate() {
            count += 1;
            match self.columns.get(number) {
                Some(Column::Attribute(place)) => {
                    let Some(attribute) = schema.attributes().get(*place) else { continue };
                    let takes = if is_database { database::FIELD } else { attribute.attribute_type() };
                    let text = if self.is_escaped { formula::unescape(text) } else { text };
                    let term = if self.keeps_quotes && field::is_quoted_text(text, takes) {
                        utf8(text).map(Term::from)
                    } else {
                        field::take(text, takes, self.numbers)
                    };
                    let term = term.map_err(|cause| format!("{}: {cause}", attribute.name()))?;
                    if let Some(slot) = terms.get_mut(*place) {
                        *slot = term;
                    }
                }
                Some(Column::ExpiresAt) => expiry = lifetime::parse_field(text)?,
                Some(Column::Ignored | Column::Escaped) => {}
                Some(Column::Unnamed) | None if text.is_empty() => {}
                column @ (Some(Column::Unnamed) | None) => {
                    let hint =
                        if column.is_some() { "; skip such columns with --ignore-columns ''" } else { "" };
                    let text = String::from_utf8_lossy(text);
                    return Err(format!(
                        "field {} is {text:?}, but its column has no name in the header{hint}",
                        number + 1
                    ));
                }
            }
        }
        // A spreadsheet may omit the empty marker at the end of a row.
        if self.columns.iter().skip(count).any(|column| *column != Column::Escaped) {
            return Err(format!("the row has {count} fields, but the header has {}", self.columns.len()));
        }
        let record = Record::new(&terms).map_err(|cause| cause.to_string())?;
        Ok((schema.admit(record).map_err(|cause| cause.to_string())?, expiry))
    }
}
