//! Converts between terms and CSV fields, according to the attribute's type.
//!
//! An empty field is `nil`. Numbers, strings, atoms and booleans are written verbatim. A field is JSON if the
//! verbatim form would read back differently (an empty string, or one that begins with a quote) or if the
//! term has no plain form.
//!
//! Files from other programs do not follow this convention, so a field is parsed as JSON only where an export
//! would have written JSON. `"Big Al"` keeps its quotes, because an export would have written the enclosed
//! text verbatim.

use mnemon_store::Expiry;
use mnemon_table::schema::{AttributeType, Schema};
use mnemon_term::{RecordRef, Term, TermRef, json};

use super::encoding::utf8;
use super::number::{Number, NumberFormat};
use super::{TextOptions, database, formula, lifetime};

/// Appends a record as a line.
pub(super) fn put_record(
    record: RecordRef<'_>,
    schema: &Schema,
    is_database: bool,
    expiry: Option<Expiry>,
    options: TextOptions,
    out: &mut Vec<u8>,
) {
    let escapes_formulas = !options.is_plain;
    let field = |(term, attribute): (TermRef<'_>, &mnemon_table::schema::Attribute)| {
        let mut text = Vec::new();
        let takes = if is_database { database::FIELD } else { attribute.attribute_type() };
        put(term, takes, &mut text);
        if escapes_formulas && matches!(term, TermRef::Binary(_) | TermRef::Atom(_)) {
            formula::escape(&mut text);
        }
        text
    };
    let mut fields: Vec<Vec<u8>> = record.iter().zip(schema.attributes()).map(field).collect();
    fields.extend((!options.omits_expiry).then(|| lifetime::field(expiry)));
    fields.extend(escapes_formulas.then(Vec::new));
    // Write a nil key as `null` if the line would otherwise be empty, because an import skips empty rows.
    if let (true, Some(key)) = (fields.iter().all(Vec::is_empty), fields.first_mut()) {
        key.extend_from_slice(b"null");
    }
    put_line(&fields, out);
}

/// Appends fields as a line, quoting them where necessary.
pub(crate) fn put_line(fields: &[Vec<u8>], out: &mut Vec<u8>) {
    for (place, field) in fields.iter().enumerate() {
        if place > 0 {
            out.push(b',');
        }
        if field.iter().any(|byte| matches!(byte, b',' | b'"' | b'\n' | b'\r')) || has_outer_whitespace(field)
        {
            out.push(b'"');
            for byte in field {
                out.extend_from_slice(if *byte == b'"' { b"\"\"" } else { std::slice::from_ref(byte) });
            }
            out.push(b'"');
        } else {
            out.extend_from_slice(field);
        }
    }
    out.push(b'\n');
}

/// Whether a field has leading or trailing whitespace, which other programs trim unless it is quoted.
fn has_outer_whitespace(field: &[u8]) -> bool {
    field.first().is_some_and(u8::is_ascii_whitespace) || field.last().is_some_and(u8::is_ascii_whitespace)
}

fn put(term: TermRef<'_>, takes: AttributeType, out: &mut Vec<u8>) {
    if term.is_nil() {
        return;
    }
    match (takes, term) {
        (AttributeType::String | AttributeType::Binary, TermRef::Binary(text))
            if !needs_quotes(text, takes) && utf8(text).is_ok() =>
        {
            out.extend_from_slice(text);
        }
        (AttributeType::Atom, TermRef::Atom(name)) if is_plain(name.as_bytes(), b"{") => {
            out.extend_from_slice(name.as_bytes());
        }
        (AttributeType::Any, TermRef::Binary(text))
            if utf8(text).is_ok_and(|text| !text.is_empty() && any(text) == text.into()) =>
        {
            out.extend_from_slice(text);
        }
        // An untyped column would read the plain digits as a string.
        (AttributeType::Any, TermRef::Atom(name)) if term.is_integer() => {
            out.extend_from_slice(format!(r#"{{"$atom":"{name}"}}"#).as_bytes());
        }
        (_, term) => json::write(term, out),
    }
}

fn is_plain(text: &[u8], marks: &[u8]) -> bool {
    text.first().is_some_and(|first| !marks.contains(first))
}

/// Parses a field. Values that the type does not allow are left for the schema check to reject.
///
/// # Errors
/// A message that describes the problem.
pub(super) fn take(field: &[u8], takes: AttributeType, numbers: NumberFormat) -> Result<Term, String> {
    if field.is_empty() {
        return Ok(Term::nil());
    }
    let text = utf8(field)?;
    let as_json = |text: &str| json::parse(text.as_bytes()).map_err(|cause| cause.to_string());
    let is_blank = text.trim().is_empty();
    match takes {
        AttributeType::Binary | AttributeType::Atom if text.starts_with('{') => {
            let term = as_json(text);
            if takes == AttributeType::Binary { Ok(term.unwrap_or_else(|_| text.into())) } else { term }
        }
        AttributeType::String | AttributeType::Binary => {
            Ok(quoted(text, takes).unwrap_or_else(|| text.into()))
        }
        AttributeType::Atom => {
            let atom = mnemon_term::Atom::new(text).map_err(|cause| cause.to_string())?;
            Ok(Term::Atom(atom))
        }
        AttributeType::Int | AttributeType::Float | AttributeType::Number | AttributeType::Bool
            if is_blank =>
        {
            Ok(Term::nil())
        }
        AttributeType::Int => {
            let number = Number::read(text, numbers)?.as_integer();
            as_json(&number.ok_or_else(|| format!("{text:?} is not an integer"))?)
        }
        AttributeType::Number => as_json(&Number::read(text, numbers)?.as_written()),
        AttributeType::Float => match as_json(&Number::read(text, numbers)?.as_written())? {
            // Spreadsheets write 1 for 1.0.
            Term::Int(number) => Term::float(number as f64).map_err(|cause| cause.to_string()),
            other => Ok(other),
        },
        AttributeType::Bool => match text.trim().to_ascii_lowercase().as_str() {
            "true" | "1" => Ok(Term::from(true)),
            "false" | "0" => Ok(Term::from(false)),
            _ => Err(format!("{text:?} is neither true nor false")),
        },
        AttributeType::Any => Ok(any(text)),
        _ => as_json(text),
    }
}

/// Whether [`take`] reads a field as JSON, although another program may mean it as text: a string in quotes, or an
/// object where bytes are expected, which is a hash in a database.
pub(super) fn is_ambiguous(field: &[u8], takes: AttributeType) -> bool {
    let Ok(text) = utf8(field) else { return false };
    match takes {
        AttributeType::Binary if text.starts_with('{') => {
            !text.starts_with("{\"$") && json::parse(field).is_ok()
        }
        AttributeType::String | AttributeType::Binary | AttributeType::Any => quoted(text, takes).is_some(),
        _ => false,
    }
}

/// Decodes `field` as a JSON string, but only if an export would have JSON-encoded that string.
fn quoted(field: &str, takes: AttributeType) -> Option<Term> {
    if !field.starts_with('"') {
        return None;
    }
    let term = json::parse(field.as_bytes()).ok()?;
    matches!(&term, Term::Binary(text) if needs_quotes(text, takes)).then_some(term)
}

/// Whether a string would read back differently if it were written verbatim.
fn needs_quotes(text: &[u8], takes: AttributeType) -> bool {
    match takes {
        AttributeType::Any => text.is_empty() || json::parse(text).is_ok(),
        AttributeType::Binary => !is_plain(text, b"\"{"),
        _ => !is_plain(text, b"\""),
    }
}

/// Parses a field of an untyped column as JSON. The field stays a string if its parsed value would be
/// exported as different text, as with `007`, `1E5` and `0.10`. Arrays and objects are exempt from this
/// comparison. An integer above `i64::MAX` also stays a string, because exports write such strings without quotes.
fn any(field: &str) -> Term {
    if field.starts_with('"') {
        return quoted(field, AttributeType::Any).unwrap_or_else(|| field.into());
    }
    let Ok(term) = json::parse(field.as_bytes()) else { return field.into() };
    let mut text = Vec::new();
    json::write(term.view(), &mut text);
    let is_same =
        text == field.as_bytes() && term.view().as_large_int().is_none() || field.starts_with(['{', '[']);
    if is_same { term } else { field.into() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::DecimalMark;

    const NUMBERS: NumberFormat = NumberFormat { mark: None, default_mark: Some(DecimalMark::Point) };

    #[track_caller]
    fn check(term: Term, takes: AttributeType, field: &str) {
        let mut text = Vec::new();
        put(term.view(), takes, &mut text);
        assert_eq!(String::from_utf8_lossy(&text), field);
        assert_eq!(take(&text, takes, NUMBERS), Ok(term), "{field}");
    }

    #[test]
    fn a_large_integer_differs_from_its_digits_in_an_untyped_column() {
        let (large, digits) = (|| Term::unsigned(u64::MAX.into()), "18446744073709551615");
        check(large(), AttributeType::Int, digits);
        check(digits.into(), AttributeType::Any, digits);
        check(large(), AttributeType::Any, &format!(r#"{{"$atom":"$u128:{digits:0>39}"}}"#));
    }

    #[test]
    fn plain_terms_have_plain_fields() {
        use AttributeType as T;
        for takes in [T::Any, T::Int, T::Float, T::String, T::Binary, T::Bool, T::Atom, T::List, T::Tuple] {
            check(Term::nil(), takes, "");
        }
        check(Term::from(-5), T::Int, "-5");
        check(Term::from(5), T::Any, "5");
        check(Term::float(1.0).unwrap(), T::Float, "1.0");
        check(Term::from(1), T::Number, "1");
        check(Term::from("Ada"), T::String, "Ada");
        check(Term::from("5"), T::String, "5");
        check(Term::from("{x"), T::String, "{x");
        check(Term::from("Ada"), T::Any, "Ada");
        check(Term::atom("ok"), T::Atom, "ok");
        check(Term::from(true), T::Bool, "true");
        check(Term::list([Term::from(1)]), T::List, "[1]");
    }

    #[test]
    fn ambiguous_values_are_written_as_json() {
        use AttributeType as T;
        check(Term::from(""), T::String, r#""""#);
        check(Term::from("\"x"), T::String, r#""\"x""#);
        check(Term::from("5"), T::Any, r#""5""#);
        check(Term::from("null"), T::Any, r#""null""#);
        check(Term::from("{"), T::Binary, r#""{""#);
        check(Term::from(vec![0xFF]), T::Binary, r#"{"$binary":"/w=="}"#);
        check(Term::atom("{"), T::Atom, r#"{"$atom":"{"}"#);
        check(Term::atom(""), T::Atom, r#"{"$atom":""}"#);
        check(Term::atom("ok"), T::Any, r#"{"$atom":"ok"}"#);
    }

    #[track_caller]
    fn reads(field: &str, takes: AttributeType, expected: impl Into<Option<Term>>) {
        assert_eq!(take(field.as_bytes(), takes, NUMBERS).ok(), expected.into(), "{field}");
    }

    #[test]
    fn typed_fields_take_what_spreadsheets_write() {
        use AttributeType as T;
        for (field, is_true) in [("TRUE", true), ("1", true), ("False", false), ("0", false)] {
            reads(field, T::Bool, Term::from(is_true));
        }
        reads("maybe", T::Bool, None);
        reads("2.0", T::Int, Term::from(2));
        reads("2.5", T::Int, None);
        reads("+5", T::Int, Term::from(5));
        reads("3", T::Float, Term::float(3.0).unwrap());
        reads(".5", T::Number, Term::float(0.5).unwrap());
        reads(" ", T::Int, Term::nil());
        assert!(take(&[0xFF], T::String, NUMBERS).unwrap_err().contains("--encoding"));
    }

    #[test]
    fn strings_are_not_reinterpreted() {
        use AttributeType as T;
        for text in ["\"Big Al\"", "5\" pipe", "\"", " x ", "{x", "TRUE"] {
            for takes in [T::String, T::Binary, T::Any] {
                reads(text, takes, Term::from(text));
            }
        }
        // An export quotes numeric strings only in untyped columns.
        reads("\"5\"", T::String, Term::from("\"5\""));
        reads("\"5\"", T::Any, Term::from("5"));
        for text in ["01069", "1E5", "0.10", "+5", " 5", "TRUE", "99999999999999999999"] {
            reads(text, T::Any, Term::from(text));
            check(Term::from(text), T::Any, text);
        }
        reads("{ \"a\": 1 }", T::Any, Term::map([(Term::from("a"), Term::from(1))]));
        // Earlier releases put quotes around strings that look like numbers.
        reads("\"1E5\"", T::Any, Term::from("1E5"));
    }
}
