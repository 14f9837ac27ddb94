//! Splits JSON input into records: one object per line, multi-line objects, or one array of objects.

use std::io::BufRead;

use super::TEXT_BYTES_MAX;
use crate::error::BackupError;

/// Reads JSON values one by one as raw text.
pub(super) struct Objects<R> {
    input: R,
    /// The line of the next byte, from 1.
    line: u64,
    /// The raw text of the last value read.
    pub(super) text: Vec<u8>,
    /// The line on which the last value read begins.
    pub(super) begins_at: u64,
    list: List,
}

/// Whether the records are members of one array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum List {
    /// Nothing was read yet.
    Unknown,
    None,
    /// Before the first record.
    Begun,
    /// After a record.
    Inside,
    Ended,
}

/// The reader's nesting depth in arrays and objects.
#[derive(Default)]
struct Nesting {
    depth: usize,
    is_in_text: bool,
    is_escaped: bool,
}

impl Nesting {
    /// Whether the value ends with this byte.
    fn ends_with(&mut self, byte: u8) -> bool {
        if self.is_in_text {
            self.is_in_text = byte != b'"' || self.is_escaped;
            self.is_escaped = byte == b'\\' && !self.is_escaped;
            return false;
        }
        match byte {
            b'"' => self.is_in_text = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => return false,
        }
        self.depth == 0 && !self.is_in_text
    }
}

impl<R: BufRead> Objects<R> {
    pub(super) fn new(input: R) -> Self {
        Self { input, line: 1, text: Vec::new(), begins_at: 1, list: List::Unknown }
    }

    /// Reads the next value into `text`, and returns whether there was one. Anything other than an object or
    /// array is read to the end of its line.
    ///
    /// # Errors
    /// `Line` for an unterminated value or invalid JSON between values; `Io`.
    pub(super) fn next(&mut self) -> Result<bool, BackupError> {
        self.text.clear();
        let Some(first) = self.skip_blanks()? else {
            return match self.list {
                List::Begun | List::Inside => {
                    Err(self.refusal("the array is not closed before the end of the file"))
                }
                _ => Ok(false),
            };
        };
        match (self.list, first) {
            (List::Begun | List::Inside, b']') => {
                self.input.consume(1);
                self.list = List::Ended;
                return self.next();
            }
            (List::Inside, b',') => {
                self.input.consume(1);
                self.list = List::Begun;
                return self.next();
            }
            (List::Inside, _) => return Err(self.refusal("expected a comma between the records of an array")),
            (List::Ended, _) => return Err(self.refusal("unexpected text after the end of the array")),
            _ => {}
        }
        self.begins_at = self.line;
        let mut nesting = Nesting::default();
        if self.list == List::Unknown {
            self.list = List::None;
            if first == b'[' {
                self.input.consume(1);
                match self.skip_blanks()? {
                    Some(b']') => {
                        self.list = List::Begun;
                        return self.next();
                    }
                    // An array whose first element is an object is a list of records, unless that object is a
                    // tagged term such as {"$tuple":[…]}. In that case the array is one record, with the
                    // tagged term as its key.
                    Some(b'{') => {
                        self.begins_at = self.line;
                        self.read_value(&mut Nesting::default())?;
                        if !is_tagged(&self.text) {
                            self.list = List::Inside;
                            return Ok(true);
                        }
                        self.text.insert(0, b'[');
                    }
                    _ => self.text.push(b'['),
                }
                nesting.depth = 1;
            }
        }
        self.read_value(&mut nesting)?;
        if self.list == List::Begun {
            self.list = List::Inside;
        }
        Ok(true)
    }

    fn refusal(&self, cause: &str) -> BackupError {
        BackupError::Line { line: self.line, cause: cause.to_owned() }
    }

    /// Skips whitespace and peeks at the next byte.
    fn skip_blanks(&mut self) -> Result<Option<u8>, BackupError> {
        loop {
            let piece = self.input.fill_buf().map_err(BackupError::io("read", "the input"))?;
            let blanks = piece.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
            let next = piece.get(blanks).copied();
            let is_end = piece.is_empty();
            self.line += piece.iter().take(blanks).filter(|byte| **byte == b'\n').count() as u64;
            self.input.consume(blanks);
            if next.is_some() || is_end {
                return Ok(next);
            }
        }
    }

    /// Appends to `text` until the value ends.
    fn read_value(&mut self, nesting: &mut Nesting) -> Result<(), BackupError> {
        // Check the syntax as the text grows, so that invalid JSON is detected before much more is read.
        let mut checked_at = 0;
        loop {
            let piece = self.input.fill_buf().map_err(BackupError::io("read", "the input"))?;
            if piece.is_empty() {
                // The input ended inside the value. Leave the error to the JSON parser, whose message is more
                // precise.
                return Ok(());
            }
            let is_line =
                |byte: u8, nesting: &Nesting| byte == b'\n' && (nesting.depth == 0 || nesting.is_in_text);
            let end = piece.iter().position(|byte| nesting.ends_with(*byte) || is_line(*byte, nesting));
            let count = end.map_or(piece.len(), |at| at + 1);
            self.text.extend_from_slice(&piece[..count]);
            self.line += piece[..count].iter().filter(|byte| **byte == b'\n').count() as u64;
            self.input.consume(count);
            if end.is_some() {
                return Ok(());
            }
            if self.text.len() > TEXT_BYTES_MAX {
                let cause = format!("the record is longer than {TEXT_BYTES_MAX} bytes");
                return Err(BackupError::Line { line: self.begins_at, cause });
            }
            if nesting.depth > 0 && self.text.len() >= 2 * checked_at {
                checked_at = self.text.len();
                if syntax_error(strip_trailing_number(&self.text))
                    .is_some_and(|syntax_error| !syntax_error.is_eof())
                {
                    return Ok(());
                }
            }
        }
    }

    /// Builds the error for an invalid value in `text`, adding its line number in the file to `cause`.
    pub(super) fn refused(&self, cause: String) -> BackupError {
        let Some(syntax_error) = syntax_error(&self.text) else {
            return BackupError::Line { line: self.begins_at, cause };
        };
        let cause = cause.rsplit_once(" at line ").map(|(cause, _)| cause.to_owned()).unwrap_or(cause);
        BackupError::Line { line: self.begins_at + syntax_error.line().max(1) as u64 - 1, cause }
    }
}

fn syntax_error(text: &[u8]) -> Option<serde_json::Error> {
    serde_json::from_slice::<serde::de::IgnoredAny>(text).err()
}

/// Strips a trailing number from incomplete text, because `0.` is invalid on its own but may continue as `0.5`.
fn strip_trailing_number(text: &[u8]) -> &[u8] {
    let is_outside = |byte: &u8| !byte.is_ascii_digit() && !b"+-.eE".contains(byte);
    text.get(..text.iter().rposition(is_outside).map_or(0, |last| last + 1)).unwrap_or_default()
}

/// Whether an object is the tagged form of a term that JSON cannot express.
fn is_tagged(object: &[u8]) -> bool {
    let inner = object.strip_prefix(b"{").unwrap_or(object).trim_ascii_start();
    inner.starts_with(b"\"$") && !inner.starts_with(b"\"$expires_at") && !inner.starts_with(b"\"$keep\"")
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    #[track_caller]
    fn check(text: &str, expected: &[(u64, &str)]) {
        for piece in [1, 2, 7, 1_000] {
            let mut objects = Objects::new(BufReader::with_capacity(piece, text.as_bytes()));
            let mut found = Vec::new();
            while objects.next().unwrap() {
                let text = String::from_utf8(objects.text.clone()).unwrap();
                found.push((objects.begins_at, text.trim_end().to_owned()));
            }
            let expected: Vec<_> = expected.iter().map(|(line, text)| (*line, (*text).to_owned())).collect();
            assert_eq!(found, expected, "{text:?} in pieces of {piece}");
        }
    }

    #[test]
    fn single_line_multi_line_and_array_objects_are_split() {
        let (one, two) = (r#"{"a":"\"}\\"}"#, r#"{"b":[{}]}"#);
        check(&format!("{one}\n\r\n{two}"), &[(1, one), (3, two)]);
        check(&format!("[{one},\n{two}\n]\n"), &[(1, one), (2, two)]);
        check("{\n \"a\": 1\n}\n{\n}\n", &[(1, "{\n \"a\": 1\n}"), (4, "{\n}")]);
        check("[]\n", &[]);
        check("", &[]);
        check("[1,\"x\"]\n[2,[3]]\n", &[(1, "[1,\"x\"]"), (2, "[2,[3]]")]);
        check("[{\"$atom\":\"k\"},1]\n", &[(1, "[{\"$atom\":\"k\"},1]")]);
        check("{\"a\":[0.5,-1.5e-7]}\n", &[(1, "{\"a\":[0.5,-1.5e-7]}")]);
        check("5\nx y\n", &[(1, "5"), (2, "x y")]);
    }

    #[test]
    fn an_array_must_be_closed_and_comma_separated() {
        for (text, line) in [("[{}\n{}]", 2), ("[{},\n{}\n", 3), ("[{}]\n{}", 2)] {
            let mut objects = Objects::new(text.as_bytes());
            let found = std::iter::repeat_with(|| objects.next()).find(|found| !matches!(found, Ok(true)));
            assert!(
                matches!(found, Some(Err(BackupError::Line { line: at, .. })) if at == line),
                "{text:?}: {found:?}"
            );
        }
    }
}
