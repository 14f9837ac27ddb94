//! Splits CSV into rows and fields, tracking the line on which each row begins.
//!
//! This is a custom parser for two reasons. Libraries do not report a file that ends inside quotes, as a
//! truncated copy does. They also count lines differently from editors when there are blank lines or Windows
//! line endings.

use std::io::BufRead;

use memchr::memchr2;

use super::TEXT_BYTES_MAX;
use crate::error::BackupError;

/// One row of a CSV file.
#[derive(Debug, Default)]
pub(super) struct Row {
    /// The line on which the row begins, from 1.
    pub(super) line: u64,
    /// The concatenated fields, without quotes.
    text: Vec<u8>,
    /// The end offset of each field.
    ends: Vec<usize>,
    at: Position,
    /// The position, from 1, of the first field whose quoting is ambiguous: the quotes enclose a delimiter or
    /// line break, and more text follows the closing quote. The two quotes may then belong to different
    /// values.
    pub(super) ambiguous_field: Option<usize>,
}

/// How fields are separated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Style {
    pub(super) delimiter: u8,
    /// Whether spaces after the delimiter are skipped.
    pub(super) has_spaces: bool,
}

impl From<u8> for Style {
    fn from(delimiter: u8) -> Self {
        Self { delimiter, has_spaces: false }
    }
}

/// The parser's state within a row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Position {
    /// Before the first byte of a field.
    #[default]
    FieldStart,
    /// In an unquoted field, where a quote is literal: `5" pipe`.
    Plain,
    /// Within quotes.
    Quoted,
    /// After a quote inside quotes. A second quote is literal, and anything else ends the quoted part.
    AfterQuote,
}

impl Row {
    pub(super) fn fields(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts.zip(&self.ends).filter_map(|(start, end)| self.text.get(start..*end))
    }

    /// Whether all fields are empty.
    pub(super) fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    fn begin(&mut self, line: u64) {
        self.line = line;
        self.text.clear();
        self.ends.clear();
        self.at = Position::FieldStart;
        self.ambiguous_field = None;
    }

    /// Parses a line, including its terminator. Returns whether the row is complete.
    fn take(&mut self, line: &[u8], style: Style) -> bool {
        let body = strip_line_ending(line);
        // The offset of this field's opening quote, if it is in this line.
        let mut opened_at = None;
        for (place, byte) in body.iter().enumerate() {
            self.at = match (self.at, *byte) {
                (Position::FieldStart, b'"') => {
                    opened_at = Some(place);
                    Position::Quoted
                }
                (Position::FieldStart, b' ') if style.has_spaces => Position::FieldStart,
                (Position::Quoted, b'"') => Position::AfterQuote,
                (Position::AfterQuote, b'"') | (Position::Quoted, _) => {
                    self.text.push(*byte);
                    Position::Quoted
                }
                (_, byte) if byte == style.delimiter => {
                    self.ends.push(self.text.len());
                    Position::FieldStart
                }
                (Position::AfterQuote, _) if has_text(&body[place..], style.delimiter) => {
                    self.keep_quotes(opened_at.map(|from| &body[from..=place]), style.delimiter);
                    Position::Plain
                }
                (_, byte) => {
                    self.text.push(byte);
                    Position::Plain
                }
            };
        }
        if self.at == Position::Quoted {
            self.text.extend_from_slice(line.get(body.len()..).unwrap_or_default());
            return false;
        }
        self.ends.push(self.text.len());
        true
    }

    /// Handles text after a closing quote, as in `"Big Al" Smith`, by keeping the quotes as part of the
    /// value. `written` is the raw field so far, if it is on one line.
    fn keep_quotes(&mut self, written: Option<&[u8]>, delimiter: u8) {
        match written.filter(|written| !written.contains(&delimiter)) {
            Some(written) => {
                self.text.truncate(self.ends.last().copied().unwrap_or(0));
                self.text.extend_from_slice(written);
            }
            None => self.ambiguous_field = self.ambiguous_field.or(Some(self.ends.len() + 1)),
        }
    }
}

/// Whether anything but whitespace precedes the next delimiter.
fn has_text(rest: &[u8], delimiter: u8) -> bool {
    rest.iter().take_while(|byte| **byte != delimiter).any(|byte| !byte.is_ascii_whitespace())
}

/// A line without its terminator.
fn strip_line_ending(line: &[u8]) -> &[u8] {
    let body = line.strip_suffix(b"\n").unwrap_or(line);
    body.strip_suffix(b"\r").unwrap_or(body)
}

/// The rows of a text.
pub(super) struct Rows<R> {
    input: R,
    style: Style,
    /// The last line read, including its terminator.
    line: Vec<u8>,
    /// The number of the last line read.
    number: u64,
    pub(super) row: Row,
}

impl<R: BufRead> Rows<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, style: b','.into(), line: Vec::new(), number: 0, row: Row::default() }
    }

    pub(super) fn delimiter(&self) -> u8 {
        self.style.delimiter
    }

    /// Changes the delimiter, and splits the last row again with it.
    pub(super) fn split_by(&mut self, style: impl Into<Style>) {
        self.style = style.into();
        self.row.begin(self.row.line);
        self.row.take(&self.line, self.style);
    }

    /// Reads the next row into `row`, skipping blank lines. Returns whether there was one.
    ///
    /// # Errors
    /// `Line` for a quote that is not closed and for a row that is too long; `Io`.
    pub(super) fn next(&mut self) -> Result<bool, BackupError> {
        let mut is_open = false;
        loop {
            let is_there = self.read_line().map_err(BackupError::io("read", "the input"))?;
            let refuse = |line, cause: String| Err(BackupError::Line { line, cause });
            if !is_there && is_open {
                return refuse(self.row.line, "a quote is not closed before the end of the file".to_owned());
            }
            if !is_there {
                return Ok(false);
            }
            if !is_open {
                if self.line.trim_ascii().is_empty() {
                    continue;
                }
                self.row.begin(self.number);
            }
            if self.line.len().max(self.row.text.len()) > TEXT_BYTES_MAX {
                let cause =
                    format!("the row is longer than {TEXT_BYTES_MAX} bytes; check for an unclosed quote");
                return refuse(self.row.line, cause);
            }
            is_open = !self.row.take(&self.line, self.style);
            if !is_open {
                return Ok(true);
            }
        }
    }

    /// Reads a line with its terminator: LF, CR LF, or the lone CR of old Mac spreadsheets.
    fn read_line(&mut self) -> std::io::Result<bool> {
        self.line.clear();
        self.number += 1;
        loop {
            let piece = self.input.fill_buf()?;
            if piece.is_empty() || self.line.len() > TEXT_BYTES_MAX {
                return Ok(!self.line.is_empty());
            }
            if self.line.last() == Some(&b'\r') {
                if piece.first() == Some(&b'\n') {
                    self.line.push(b'\n');
                    self.input.consume(1);
                }
                return Ok(true);
            }
            let end = memchr2(b'\n', b'\r', piece);
            let (count, is_whole) = end.map_or((piece.len(), false), |at| (at + 1, piece[at] == b'\n'));
            self.line.extend_from_slice(&piece[..count]);
            self.input.consume(count);
            if is_whole {
                return Ok(true);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    /// Checks all rows and their line numbers, for any chunking of the input.
    #[track_caller]
    fn check(text: &str, expected: &[(u64, &[&str])]) {
        for piece in [1, 2, 3, 1_000] {
            let mut rows = Rows::new(BufReader::with_capacity(piece, text.as_bytes()));
            let mut found = Vec::new();
            while rows.next().unwrap() {
                let fields = rows.row.fields().map(|field| String::from_utf8(field.to_vec()).unwrap());
                found.push((rows.row.line, fields.collect::<Vec<_>>()));
            }
            let expected: Vec<_> = expected
                .iter()
                .map(|(line, fields)| (*line, fields.iter().map(ToString::to_string).collect::<Vec<_>>()))
                .collect();
            assert_eq!(found, expected, "{text:?} in pieces of {piece}");
        }
    }

    #[test]
    fn line_numbers_are_correct_for_any_line_ending() {
        check("a,b\r\n\r\n1,2\r\n3,4", &[(1, &["a", "b"]), (3, &["1", "2"]), (4, &["3", "4"])]);
        check("a\n\n\nb\n", &[(1, &["a"]), (4, &["b"])]);
        check("a,b\r1,2\r", &[(1, &["a", "b"]), (2, &["1", "2"])]);
        check("a,\"x\r\ny\"\r\nb,", &[(1, &["a", "x\r\ny"]), (3, &["b", ""])]);
        check("", &[]);
    }

    #[test]
    fn quotes_are_quotes_only_where_a_field_begins() {
        check("5\" pipe,6\"\n", &[(1, &["5\" pipe", "6\""])]);
        check("\"\"\"Big Al\"\"\",\"\",\"a\"b\n", &[(1, &["\"Big Al\"", "", "\"a\"b"])]);
    }

    #[test]
    fn input_that_ends_inside_quotes_is_rejected() {
        for text in ["a\n\"b", "a\n\"b\nc", "a\n\"b\"\""] {
            let mut rows = Rows::new(text.as_bytes());
            assert!(rows.next().unwrap());
            assert!(matches!(rows.next(), Err(BackupError::Line { line: 2, .. })), "{text:?}");
        }
    }
}
