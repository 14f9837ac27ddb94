//! Expiry times in text: an extra JSON member or CSV column `$expires_at`, which is not a valid attribute name.
//!
//! Its value is a time in milliseconds since the epoch, or `"never"`. If it is missing (or empty in CSV), a
//! record gets the table's default TTL, and a value of `db0`…`db15` never expires.

use mnemon_store::Expiry;
use mnemon_term::Term;

/// The name of the JSON member or CSV column that holds a record's expiry time.
pub const EXPIRES_AT: &str = "$expires_at";
const NEVER: &str = "never";

/// The expiry as a CSV field, in which `never` is unquoted.
pub(super) fn field(expiry: Option<Expiry>) -> Vec<u8> {
    match expiry {
        Some(Expiry::At(at_ms)) => at_ms.to_string().into_bytes(),
        Some(Expiry::Never) => NEVER.into(),
        Some(Expiry::Keep) | None => Vec::new(),
    }
}

/// Adds the expiry to the non-empty JSON object at the end of `line`.
pub(super) fn put_member(expiry: Expiry, line: &mut Vec<u8>) {
    let text = match expiry {
        Expiry::At(at_ms) => at_ms.to_string(),
        Expiry::Never => format!("{NEVER:?}"),
        Expiry::Keep => return,
    };
    line.pop();
    line.extend_from_slice(format!(",\"{EXPIRES_AT}\":{text}}}").as_bytes());
}

/// Parses the expiry time in a CSV field. An empty field has none.
///
/// # Errors
/// A message that describes the problem.
pub(super) fn parse_field(field: &[u8]) -> Result<Option<Expiry>, String> {
    match std::str::from_utf8(field) {
        Ok("") => Ok(None),
        Ok(NEVER) => Ok(Some(Expiry::Never)),
        Ok(text) if let Ok(at_ms) = text.strip_suffix(".0").unwrap_or(text).parse::<u64>() => {
            Ok(Some(Expiry::At(at_ms)))
        }
        _ => Err(refusal(&String::from_utf8_lossy(field))),
    }
}

pub(super) fn parse_term(term: &Term) -> Result<Option<Expiry>, String> {
    match term {
        term if *term == Term::nil() => Ok(None),
        Term::Int(at_ms) => match u64::try_from(*at_ms) {
            Ok(at_ms) => Ok(Some(Expiry::At(at_ms))),
            Err(_) => Err(refusal(&at_ms.to_string())),
        },
        Term::Binary(word) if word == NEVER.as_bytes() => Ok(Some(Expiry::Never)),
        other => Err(refusal(&format!("{other:?}"))),
    }
}

fn refusal(found: &str) -> String {
    format!(
        "{EXPIRES_AT} has the invalid value {found}; use milliseconds since the epoch or \"never\", or omit it"
    )
}
