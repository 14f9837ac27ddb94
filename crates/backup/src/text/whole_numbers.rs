//! Converts whole JSON numbers to the type of their attribute, if no digit is lost.
//!
//! JavaScript writes the float 20.0 as `20`, and pandas writes the integer 3 as `3.0` in a column with gaps.

use std::collections::BTreeMap;

use mnemon_table::schema::{AttributeType, Schema};
use mnemon_term::{Record, Term, TermRef, json};
use serde_json::value::RawValue;

/// The number of digits of the largest integer term.
const DIGITS_MAX: usize = 39;

/// Converts the numbers of a record that was parsed from `text`. A float that is not a whole number is left
/// for the schema check to reject.
///
/// # Errors
/// A message if an integer would be rounded.
pub(super) fn convert(record: Record, schema: &Schema, text: &[u8]) -> Result<Record, String> {
    let mut converted = Vec::new();
    let mut source = None;
    for (place, (term, attribute)) in record.as_ref().iter().zip(schema.attributes()).enumerate() {
        let name = attribute.name();
        match (attribute.attribute_type(), term) {
            (AttributeType::Int, TermRef::Float(_)) => {
                let source = source.get_or_insert_with(|| SourceValues::new(text));
                converted.extend(source.integer(place, name).map(|integer| (place, integer)));
            }
            (AttributeType::Float, _) => {
                let digits = match (term, term.as_large_int()) {
                    (TermRef::Int(number), _) => number.to_string(),
                    (_, Some(number)) => number.to_string(),
                    _ => continue,
                };
                let float = exact_float(&digits).ok_or_else(|| {
                    format!("{name}: a float would round {digits}; declare the attribute as {name}:number")
                })?;
                converted.push((place, float));
            }
            _ => {}
        }
    }
    if converted.is_empty() {
        return Ok(record);
    }
    let mut terms = record.as_ref().to_terms().map_err(|cause| cause.to_string())?;
    for (place, term) in converted {
        if let Some(slot) = terms.get_mut(place) {
            *slot = term;
        }
    }
    Record::new(&terms).map_err(|cause| cause.to_string())
}

/// The float whose exact or shortest decimal form is the integer `digits`.
pub(super) fn exact_float(digits: &str) -> Option<Term> {
    let float: f64 = digits.parse().ok()?;
    let is_exact = float.to_string() == digits || format!("{float:.0}") == digits;
    Term::float(float).ok().filter(|_| is_exact)
}

/// The values of a record as written. A parsed float may already have been rounded.
pub(super) enum SourceValues<'t> {
    Object(BTreeMap<String, &'t RawValue>),
    Array(Vec<&'t RawValue>),
}

impl<'t> SourceValues<'t> {
    pub(super) fn new(text: &'t [u8]) -> Self {
        if text.trim_ascii_start().starts_with(b"{") {
            Self::Object(serde_json::from_slice(text).unwrap_or_default())
        } else {
            Self::Array(serde_json::from_slice(text).unwrap_or_default())
        }
    }

    /// The number with this position or name, if it is whole.
    pub(super) fn integer(&self, place: usize, name: &str) -> Option<Term> {
        let value = match self {
            Self::Object(members) => members.get(name)?,
            Self::Array(elements) => elements.get(place)?,
        };
        exact_integer(value.get())
    }
}

/// The integer that equals a JSON number such as `3.0` or `1.5E7`.
fn exact_integer(number: &str) -> Option<Term> {
    let (sign, unsigned) = number.strip_prefix('-').map_or(("", number), |rest| ("-", rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_end_matches('0');
    if digits.is_empty() {
        return Some(Term::Int(0));
    }
    let zeros = whole.len().checked_add_signed(exponent.parse().ok()?)?.checked_sub(digits.len())?;
    if zeros > DIGITS_MAX {
        return None;
    }
    let integer = format!("{sign}{}{}", digits.trim_start_matches('0'), "0".repeat(zeros));
    json::parse(integer.as_bytes()).ok()
}
