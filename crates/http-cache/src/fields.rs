//! Normalisation of header fields for `http-cache-semantics`.
//!
//! That library compares directives case-sensitively, ignores lines that are not ASCII, and keeps only one line of a repeated field when
//! it copies headers. Requests and responses are normalised before it sees them.

use percent_encoding::{AsciiSet, percent_encode};
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

/// Fields that are lists of directives.
const DIRECTIVES: [&str; 2] = ["cache-control", "pragma"];

/// Other list-valued fields that the cache interprets.
const NAME_LISTS: [&str; 3] = ["cache-tag", "surrogate-key", "vary"];

/// Fields that hold one URL.
const URLS: [&str; 2] = ["content-location", "location"];

/// Other fields that are not lists. If one is repeated, its first line is used (RFC 9111, section 4.2.1).
const SINGLETONS: [&str; 9] = [
    "age",
    "content-disposition",
    "content-length",
    "content-type",
    "date",
    "etag",
    "expires",
    "last-modified",
    "retry-after",
];

/// Rewrites the headers so that each field has one line and directive names are in lower case. `Set-Cookie` keeps its lines, because
/// they cannot be combined (RFC 9110, section 5.3).
pub(crate) fn normalise(headers: &mut HeaderMap) {
    let changed: Vec<(HeaderName, HeaderValue)> =
        headers.keys().filter_map(|name| Some((name.clone(), normalised(headers, name)?))).collect();
    for (name, value) in changed {
        headers.insert(name, value);
    }
}

/// The new value of a field, or `None` if the field needs no change.
fn normalised(headers: &HeaderMap, field: &HeaderName) -> Option<HeaderValue> {
    let (name, lines) = (field.as_str(), headers.get_all(field));
    if URLS.contains(&name) {
        return percent_encoded(lines.iter().next()?);
    }
    let is_interpreted = DIRECTIVES.contains(&name) || NAME_LISTS.contains(&name);
    if name == "set-cookie" || !is_interpreted && lines.iter().count() == 1 {
        return None;
    }
    if SINGLETONS.contains(&name) {
        return lines.iter().next().cloned();
    }
    let separator: &[u8] = if name == "cookie" { b"; " } else { b", " };
    let mut bytes = lines.iter().map(HeaderValue::as_bytes).collect::<Vec<_>>().join(separator);
    if is_interpreted {
        bytes.iter_mut().filter(|byte| !byte.is_ascii()).for_each(|byte| *byte = b'?');
    }
    if DIRECTIVES.contains(&name) {
        // Ignore quoting, because `http-cache-semantics` also splits at commas inside quoted strings.
        for directive in bytes.split_mut(|byte| *byte == b',') {
            directive.iter_mut().take_while(|byte| **byte != b'=').for_each(u8::make_ascii_lowercase);
        }
    }
    let mut value = HeaderValue::from_bytes(&bytes).ok()?;
    value.set_sensitive(lines.iter().any(HeaderValue::is_sensitive));
    Some(value)
}

/// Percent-encodes the bytes of a URL that are not ASCII, as browsers do.
fn percent_encoded(url: &HeaderValue) -> Option<HeaderValue> {
    percent_encode(url.as_bytes(), &AsciiSet::EMPTY).to_string().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_lines_are_combined_according_to_their_field() {
        let table: [(&str, [&str; 2], &[&str]); 6] = [
            ("cache-control", ["Max-Age=1, Ext=Value", "NO-CACHE"], &["max-age=1, ext=Value, no-cache"]),
            ("vary", ["é", "Accept"], &["??, Accept"]),
            ("link", ["<A>", "<B>"], &["<A>, <B>"]),
            ("cookie", ["a=1", "b=2"], &["a=1; b=2"]),
            ("set-cookie", ["a=1", "b=2"], &["a=1", "b=2"]),
            ("age", ["100", "200"], &["100"]),
        ];
        for (name, lines, expected) in table {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(name, line.as_bytes().try_into().unwrap());
            }
            normalise(&mut headers);
            let found: Vec<&str> = headers.get_all(name).iter().map(|line| line.to_str().unwrap()).collect();
            assert_eq!(found, expected, "{name}");
        }
    }
}
