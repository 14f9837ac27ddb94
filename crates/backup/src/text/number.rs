//! Parses numbers as people and spreadsheets write them: `+5`, `.5`, `1,250.50`, `1250,5`.
//!
//! A point or a comma can be either the decimal mark or a thousands separator. The digits usually show which
//! it is. If they do not, as in `1,250`, the file's delimiter suggests the decimal mark. A number that is
//! still ambiguous is an error, which names the option that resolves it.

use std::fmt;
use std::str::FromStr;

use crate::error::BackupError;

/// The character before the fractional part of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecimalMark {
    /// `1250.5`, and `1,250.5`.
    Point,
    /// `1250,5`, and `1.250,5`.
    Comma,
}

impl DecimalMark {
    fn character(self) -> char {
        match self {
            Self::Point => '.',
            Self::Comma => ',',
        }
    }
}

impl fmt::Display for DecimalMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.character())
    }
}

impl FromStr for DecimalMark {
    type Err = BackupError;

    /// # Errors
    /// `Unsupported` for anything but `.` and `,`.
    fn from_str(text: &str) -> Result<Self, BackupError> {
        match text {
            "." => Ok(Self::Point),
            "," => Ok(Self::Comma),
            _ => Err(BackupError::Unsupported(format!("invalid decimal mark {text:?}; use \".\" or \",\""))),
        }
    }
}

/// How the numbers of a file are written.
#[derive(Clone, Copy, Debug)]
pub(super) struct NumberFormat {
    /// The decimal mark that the import options specify, if any.
    pub(super) mark: Option<DecimalMark>,
    /// The decimal mark that the file's delimiter suggests, or `None` for a tab-separated file.
    pub(super) default_mark: Option<DecimalMark>,
}

/// A number, split into its groups of digits.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Number {
    is_negative: bool,
    whole: String,
    fraction: String,
    exponent: Option<String>,
}

impl Number {
    /// Parses a number.
    ///
    /// # Errors
    /// A message that describes the problem.
    pub(super) fn read(text: &str, format: NumberFormat) -> Result<Self, String> {
        let no_number = || format!("{text:?} is not a number");
        let bare = text.trim();
        let unsigned = bare.strip_prefix(['-', '\u{2212}']);
        let is_negative = unsigned.is_some();
        let unsigned = unsigned.unwrap_or_else(|| bare.strip_prefix('+').unwrap_or(bare));
        let (digits, exponent) = match unsigned.split_once(['e', 'E']) {
            Some((digits, exponent)) => (digits, Some(exponent)),
            None => (unsigned, None),
        };
        let mark = decimal_mark(digits, format).ok_or_else(|| {
            format!(
                "the number {text:?} is ambiguous: its point or comma could be a thousands separator or a decimal mark; specify the decimal mark with --decimal . or --decimal ,"
            )
        })?;
        let (whole, fraction) = mark.and_then(|mark| digits.split_once(mark)).unwrap_or((digits, ""));
        let whole = strip_thousands_separators(whole, mark).ok_or_else(no_number)?;
        let exponent_digits = exponent.map(|text| text.strip_prefix(['+', '-']).unwrap_or(text));
        let is_number = all_digits(fraction)
            && !(whole.is_empty() && fraction.is_empty())
            && exponent_digits.is_none_or(|text| !text.is_empty() && all_digits(text));
        if !is_number {
            return Err(no_number());
        }
        let exponent = exponent.map(str::to_owned);
        Ok(Self { is_negative, whole, fraction: fraction.to_owned(), exponent })
    }

    /// The number as a JSON integer, if it is whole, like `2.0`.
    pub(super) fn as_integer(&self) -> Option<String> {
        let is_whole = self.exponent.is_none() && self.fraction.bytes().all(|digit| digit == b'0');
        is_whole.then(|| self.sign_and_whole())
    }

    /// The number as JSON, in the form in which it was written.
    pub(super) fn as_written(&self) -> String {
        let mut text = self.sign_and_whole();
        if !self.fraction.is_empty() {
            text.push('.');
            text.push_str(&self.fraction);
        }
        if let Some(exponent) = &self.exponent {
            text.push('e');
            text.push_str(exponent);
        }
        text
    }

    fn sign_and_whole(&self) -> String {
        let whole = self.whole.trim_start_matches('0');
        format!("{}{}", if self.is_negative { "-" } else { "" }, if whole.is_empty() { "0" } else { whole })
    }
}

fn all_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The decimal mark: `Some(None)` if there is none, and `None` if it is ambiguous.
fn decimal_mark(digits: &str, format: NumberFormat) -> Option<Option<char>> {
    if let Some(mark) = format.mark {
        return Some(Some(mark.character()));
    }
    let (mark, count) = match (digits.rfind('.'), digits.rfind(',')) {
        (Some(point), Some(comma)) => return Some(Some(if point > comma { '.' } else { ',' })),
        (Some(_), None) => ('.', digits.matches('.').count()),
        (None, Some(_)) => (',', digits.matches(',').count()),
        (None, None) => return Some(None),
    };
    match count {
        1 if Some(mark) == format.default_mark.map(DecimalMark::character)
            || strip_thousands_separators(digits, None).is_none() =>
        {
            Some(Some(mark))
        }
        1 => None,
        _ => Some(None),
    }
}

/// Removes one kind of thousands separator from an integer.
fn strip_thousands_separators(whole: &str, decimal: Option<char>) -> Option<String> {
    if all_digits(whole) {
        return Some(whole.to_owned());
    }
    let separators = [',', '.', ' ', '\u{a0}', '\u{202f}', '\'', '\u{2019}'];
    let separator = whole.chars().find(|sign| separators.contains(sign) && Some(*sign) != decimal)?;
    let mut groups = whole.split(separator);
    let first = groups.next()?;
    let is_grouped = (1..=3).contains(&first.len())
        && first != "0"
        && all_digits(first)
        && groups.all(|group| group.len() == 3 && all_digits(group));
    is_grouped.then(|| whole.replace(separator, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMAS: NumberFormat = NumberFormat { mark: None, default_mark: Some(DecimalMark::Point) };
    const SEMICOLONS: NumberFormat = NumberFormat { mark: None, default_mark: Some(DecimalMark::Comma) };

    #[track_caller]
    fn check(text: &str, format: NumberFormat, expected: Option<&str>) {
        let found = Number::read(text, format);
        assert_eq!(found.as_ref().ok().map(Number::as_written).as_deref(), expected, "{text:?}: {found:?}");
    }

    #[test]
    fn spreadsheet_number_formats_are_parsed() {
        for (text, expected) in [
            ("5", "5"),
            ("+5", "5"),
            ("-0012", "-12"),
            (".5", "0.5"),
            ("2.", "2"),
            ("2.50", "2.50"),
            ("1E+05", "1e+05"),
            (" 7 ", "7"),
            ("1,250.50", "1250.50"),
            ("1.250,50", "1250.50"),
            ("1,250,000", "1250000"),
            ("1 250 000", "1250000"),
            ("12'345", "12345"),
            ("\u{2212}3", "-3"),
        ] {
            check(text, COMMAS, Some(expected));
            check(text, SEMICOLONS, Some(expected));
        }
    }

    #[test]
    fn the_delimiter_or_option_resolves_an_ambiguous_decimal_mark() {
        check("1.250", COMMAS, Some("1.250"));
        check("1250,5", COMMAS, Some("1250.5"));
        check("0,125", COMMAS, Some("0.125"));
        check("1,250", COMMAS, None);
        check("1,250", SEMICOLONS, Some("1.250"));
        check("1.250", SEMICOLONS, None);
        let with_mark = |mark| NumberFormat { mark: Some(mark), default_mark: Some(DecimalMark::Point) };
        check("1,250", with_mark(DecimalMark::Point), Some("1250"));
        check("1,250", with_mark(DecimalMark::Comma), Some("1.250"));
        check("1.250", with_mark(DecimalMark::Comma), Some("1250"));
        check("1,5", with_mark(DecimalMark::Point), None);
    }

    #[test]
    fn invalid_numbers_are_rejected() {
        for text in
            ["", "-", ".", "maybe", "1.2.3", "1,25,000", "5 km", "1e", "1e5.2", "--5", "0x10", "12.5%", "٣"]
        {
            check(text, COMMAS, None);
            check(text, SEMICOLONS, None);
        }
    }

    #[test]
    fn an_integer_may_have_a_fraction_of_zeros() {
        let integer = |text| Number::read(text, COMMAS).unwrap().as_integer();
        assert_eq!((integer("2.0"), integer("007")), (Some("2".to_owned()), Some("7".to_owned())));
        assert_eq!((integer("2.5"), integer("1E5")), (None, None));
    }
}
