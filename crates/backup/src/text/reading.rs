//! Parses text into records, each with its line number.

use std::io::BufRead;

use mnemon_store::Expiry;
use mnemon_table::schema::{Kind, Schema};
use mnemon_term::{Record, Term, json};

use super::encoding::{Decoded, decode, utf8};
use super::heading::{self, Column};
use super::number::NumberFormat;
use super::objects::Objects;
use super::rows::Rows;
use super::warnings::ColumnFindings;
use super::whole_numbers::{self, SourceValues};
use super::{
    DecimalMark, EXPIRES_AT, ImportOptions, Quotes, TextFormat, database, field, formula, lifetime, put_json,
    quotes,
};
use crate::error::BackupError;

/// The JSON member that lists the attributes which keep their stored values. No attribute can have this name.
const KEEP: &str = "$keep";

/// A parsed record.
#[derive(Clone, Debug, PartialEq)]
pub struct TextRecord {
    /// The line number, from 1.
    pub line: u64,
    /// The record. For a numbered database, it is a key and a value.
    pub record: Record,
    /// The expiry, or `None` if the text does not specify one.
    pub expiry: Option<Expiry>,
    /// The positions of the attributes that keep their stored values. They are nil in `record`.
    pub kept: Vec<usize>,
}

impl TextRecord {
    /// Appends the record as a JSON line that an import reads back.
    ///
    /// # Errors
    /// `Table` if `names` does not match the record.
    pub fn put_json(&self, names: &[&str], line: &mut Vec<u8>) -> Result<(), BackupError> {
        put_json(self.record.as_ref(), names, self.expiry, line)?;
        if !self.kept.is_empty() {
            let kept =
                Term::list(self.kept.iter().filter_map(|place| names.get(*place).copied()).map(Term::from));
            line.truncate(line.len() - "}\n".len());
            line.extend_from_slice(format!(",\"{KEEP}\":").as_bytes());
            json::write(kept.view(), line);
            line.extend_from_slice(b"}\n");
        }
        Ok(())
    }
}

/// An iterator over the records of a text. It ends after the first error.
pub struct Lines<'s, R> {
    pub(super) schema: &'s Schema,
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
    /// The positions of the attributes that have no column.
    missing: Vec<usize>,
    quotes: Option<Quotes>,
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
            let is_escaped = columns.contains(&Column::Escaped);
            let missing = (0..schema.arity()).filter(|place| !columns.contains(&Column::Attribute(*place)));
            Form::Csv(Box::new(Table {
                rows,
                is_escaped,
                missing: missing.collect(),
                columns,
                numbers: NumberFormat { mark: options.decimal, default_mark },
                quotes: options.quotes.or(is_escaped.then_some(Quotes::Json)),
                findings: vec![ColumnFindings::default(); schema.arity()],
            }))
        }
    };
    Ok(Lines { schema, is_database, form, done: false })
}

impl<R> Lines<'_, R> {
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
    let mut found = parse_object(line, text, schema)
        .map_err(|cause| objects.refused(utf8(text).err().unwrap_or(cause)))?;
    let converted = whole_numbers::convert(found.record, schema, text);
    found.record = converted
        .and_then(|record| admit(schema, record, &found.kept))
        .map_err(|cause| BackupError::Line { line, cause })?;
    Ok(Some(found))
}

/// Parses a record with the optional members [`EXPIRES_AT`] and [`KEEP`].
fn parse_object(line: u64, text: &[u8], schema: &Schema) -> Result<TextRecord, String> {
    let to_message = |cause: mnemon_term::Error| cause.to_string();
    let mut names = schema.attribute_names();
    let is_object = text.trim_ascii_start().starts_with(b"{");
    let mentions = |name: &&str| memchr::memmem::find(text, name.as_bytes()).is_some();
    if !is_object || ![EXPIRES_AT, KEEP].iter().any(mentions) {
        let record = json::record_from_json(text, &names).map_err(to_message)?;
        return Ok(TextRecord { line, record, expiry: None, kept: Vec::new() });
    }
    names.extend([EXPIRES_AT, KEEP]);
    let whole = json::record_from_json(text, &names).map_err(to_message)?;
    let mut terms = whole.as_ref().to_terms().map_err(to_message)?;
    let kept = terms.pop().map_or(Ok(Vec::new()), |term| parse_kept(&term, schema))?;
    let expiry = match terms.pop() {
        float @ Some(Term::Float(_)) => SourceValues::new(text).integer(schema.arity(), EXPIRES_AT).or(float),
        other => other,
    };
    let expiry = expiry.map_or(Ok(None), |term| lifetime::parse_term(&term))?;
    Ok(TextRecord { line, record: Record::new(&terms).map_err(to_message)?, expiry, kept })
}

fn parse_kept(term: &Term, schema: &Schema) -> Result<Vec<usize>, String> {
    let place = |name: &Term| schema.place_of(name.as_str()?).map(usize::from).filter(|place| *place > 0);
    let places = match term {
        Term::List(names) => names.iter().map(place).collect(),
        other => (*other == Term::nil()).then(Vec::new),
    };
    places.ok_or_else(|| format!("{KEEP} must be an array of the names of attributes other than the key"))
}

/// Validates a record. A partial record need not fit the table's Rust type until it is merged.
fn admit(schema: &Schema, record: Record, kept: &[usize]) -> Result<Record, String> {
    let admitted = match kept.is_empty() || schema.kind() == Kind::Bag {
        true => schema.admit(record),
        false => schema.check(record.as_ref()).map(|()| record),
    };
    admitted.map_err(|cause| cause.to_string())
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
                return Ok(Some(TextRecord { line, record, expiry, kept: self.missing.clone() }));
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
                    let term = match self.quotes {
                        None if field::is_ambiguous(text, takes) => Err(quotes::refusal(text)),
                        Some(Quotes::Keep) if field::is_ambiguous(text, takes) => utf8(text).map(Term::from),
                        _ => field::take(text, takes, self.numbers),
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
        // A spreadsheet may omit the empty fields of an export's own columns at the end of a row.
        let is_optional =
            |column: &Column| self.is_escaped && matches!(column, Column::Escaped | Column::ExpiresAt);
        if !self.columns.iter().skip(count).all(is_optional) {
            return Err(format!("the row has {count} fields, but the header has {}", self.columns.len()));
        }
        let record = Record::new(&terms).map_err(|cause| cause.to_string())?;
        Ok((admit(schema, record, &self.missing)?, expiry))
    }
}
