//! HTTP dates (RFC 9110, section 5.6.7), as seconds since the epoch.

use std::time::{Duration, UNIX_EPOCH};

use reqwest::header::{HeaderMap, HeaderValue};

/// The end of the year 9999. `httpdate` panics for later times.
const LAST_SECOND: u64 = 253_402_300_799;

/// Parses any of the three date formats. Returns `None` for a date before the epoch.
pub(crate) fn parse(value: &HeaderValue) -> Option<u64> {
    let time = httpdate::parse_http_date(value.to_str().ok()?).ok()?;
    Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs())
}

fn header_value(seconds: u64) -> Option<HeaderValue> {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(seconds.min(LAST_SECOND))).parse().ok()
}

/// Adds a missing `Date` (RFC 9110, section 6.6.1). Also rewrites the obsolete formats, which
/// `http-cache-semantics` cannot parse.
pub(crate) fn normalise(headers: &mut HeaderMap, now_seconds: u64) {
    for (name, default) in [("date", Some(now_seconds)), ("expires", None)] {
        if let Some(value) = headers.get(name).map_or(default, parse).and_then(header_value) {
            headers.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_three_date_formats_are_parsed() {
        let preferred = "Sun, 06 Nov 1994 08:49:37 GMT";
        for text in [preferred, "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"] {
            assert_eq!(parse(&HeaderValue::from_static(text)), Some(784_111_777), "{text}");
        }
        assert_eq!(header_value(784_111_777).unwrap(), preferred);
        assert_eq!(header_value(951_782_400).unwrap(), "Tue, 29 Feb 2000 00:00:00 GMT");
        for text in ["", "0", "Mon, 01 Jan 0001 00:00:00 GMT", "Sun, 00 Nov 1994 08:49:37 GMT"] {
            assert_eq!(parse(&HeaderValue::from_static(text)), None, "{text}");
        }
    }
}
