//! Parses the header of a CSV file, which names the columns and reveals the delimiter.

use std::io::BufRead;

use mnemon_table::schema::Schema;

use super::formula::ESCAPED;
use super::rows::{Row, Rows, Style};
use super::{EXPIRES_AT, ImportOptions};
use crate::error::BackupError;

/// The delimiters that spreadsheets use, most common first.
const DELIMITERS: [u8; 3] = *b",;\t";
/// How many rows to search for the header if the first row is a title.
const TITLE_ROWS: usize = 10;

/// The meaning of a CSV column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    /// The attribute at this index.
    Attribute(usize),
    /// When the record expires.
    ExpiresAt,
    /// The marker of a file with escaped formulas.
    Escaped,
    /// An ignored column.
    Ignored,
    /// A column without a name in the header.
    Unnamed,
}

/// Reads the header. Empty input has no columns.
///
/// # Errors
/// `Line` if the header lacks the key or names an unknown attribute; `Io`.
pub(super) fn read<R: BufRead>(
    rows: &mut Rows<R>,
    schema: &Schema,
    options: &ImportOptions,
) -> Result<Vec<Column>, BackupError> {
    if !rows.next()? {
        return Ok(Vec::new());
    }
    let named = named_delimiter(&rows.row);
    if named.is_some() && !rows.next()? {
        return Ok(Vec::new());
    }
    let delimiter = options.delimiter.or(named).unwrap_or_else(|| {
        let mut best = (0, DELIMITERS[0]);
        for delimiter in DELIMITERS {
            rows.split_by(delimiter);
            let known = rows.row.fields().filter(|name| column(name, schema).is_some()).count();
            best = if known > best.0 { (known, delimiter) } else { best };
        }
        best.1
    });
    rows.split_by(delimiter);
    // If the header has spaces after its delimiters, as in `id, name`, skip such spaces in all rows,
    // including before an opening quote.
    let has_spaces =
        rows.row.fields().nth(1).is_some() && rows.row.fields().skip(1).all(|name| name.starts_with(b" "));
    rows.split_by(Style { delimiter, has_spaces });
    let line = rows.row.line;
    let refused = match columns(&rows.row, schema, &options.ignored_columns) {
        Ok(columns) => return Ok(columns),
        Err(cause) => cause,
    };
    // The row may be a title, with the header below it.
    let is_key = |name: &[u8]| column(name, schema) == Some(Column::Attribute(0));
    for _ in 0..TITLE_ROWS {
        if rows.row.fields().any(is_key) || !rows.next()? {
            break;
        }
        for delimiter in DELIMITERS {
            rows.split_by(delimiter);
            if columns(&rows.row, schema, &options.ignored_columns).is_ok() {
                let below = rows.row.line;
                let cause = format!(
                    "this line is a title, and the CSV header is on line {below}; remove the lines above the header"
                );
                return Err(BackupError::Line { line, cause });
            }
        }
    }
    Err(BackupError::Line { line, cause: refused })
}

/// Parses the `sep=;` line that some spreadsheets write first.
fn named_delimiter(row: &Row) -> Option<u8> {
    // If the delimiter is a comma, it has split the line, so join the fields again.
    let text = row.fields().collect::<Vec<_>>().join(&b',');
    match text.strip_prefix(b"sep=") {
        Some([delimiter]) => Some(*delimiter),
        _ => None,
    }
}

/// Finds a character that splits `name` into parts, one of which names the key.
fn delimiter_in(name: &str, schema: &Schema) -> Option<char> {
    let is_key = |part: &str| column(part.trim_matches('"').as_bytes(), schema) == Some(Column::Attribute(0));
    "|,;\t:^~#!/ ".chars().find(|sign| name.contains(*sign) && name.split(*sign).any(is_key))
}

/// Resolves a column name to an attribute, ignoring surrounding spaces. Case is ignored too, unless two
/// attribute names differ only in case.
fn column(name: &[u8], schema: &Schema) -> Option<Column> {
    let name = std::str::from_utf8(name).ok()?;
    let of = |place: u16| Column::Attribute(usize::from(place));
    if let Some(place) = schema.place_of(name) {
        return Some(of(place));
    }
    let name = name.trim();
    if name.eq_ignore_ascii_case(EXPIRES_AT) {
        return Some(Column::ExpiresAt);
    }
    if name.eq_ignore_ascii_case(ESCAPED) {
        return Some(Column::Escaped);
    }
    let names = schema.attribute_names();
    let mut alike = names.iter().filter(|known| known.to_lowercase() == name.to_lowercase());
    let first = alike.next()?;
    if alike.next().is_some() { schema.place_of(name).map(of) } else { schema.place_of(first).map(of) }
}

/// Maps the fields of the header row to columns.
///
/// # Errors
/// A message that describes the problem with the header.
fn columns(row: &Row, schema: &Schema, ignored: &[String]) -> Result<Vec<Column>, String> {
    let mut columns = Vec::new();
    let mut unknown = Vec::new();
    for name in row.fields() {
        let shown = String::from_utf8_lossy(name);
        let is_ignored =
            ignored.iter().any(|ignored| ignored.trim().to_lowercase() == shown.trim().to_lowercase());
        let column = match column(name, schema) {
            _ if is_ignored => Column::Ignored,
            Some(column) => column,
            None if shown.trim().is_empty() => Column::Unnamed,
            None => {
                unknown.push(shown.trim().to_owned());
                continue;
            }
        };
        if columns.contains(&column) && !matches!(column, Column::Ignored | Column::Unnamed) {
            return Err(format!("the column {shown:?} appears twice in the header"));
        }
        columns.push(column);
    }
    let known = schema.attribute_names().join(", ");
    if let ([], [name]) = (&columns[..], &unknown[..])
        && let Some(delimiter) = delimiter_in(name, schema)
    {
        return Err(format!(
            "the header {name:?} is read as one column; specify the delimiter: --delimiter {delimiter:?}"
        ));
    }
    if !unknown.is_empty() {
        let (names, option) = (format!("{unknown:?}"), unknown.join(","));
        return Err(format!(
            "the table has no attribute {}; its attributes are {known}; skip columns with --ignore-columns {option:?}",
            names.trim_matches(['[', ']'])
        ));
    }
    if !columns.contains(&Column::Attribute(0)) {
        return Err(format!("the header has no column for the key {:?}", schema.attribute_names()[0]));
    }
    Ok(columns)
}
