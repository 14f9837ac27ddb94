//! HTTP dates (RFC 9110, section 5.6.7), as seconds since the epoch.

use reqwest::header::{HeaderMap, HeaderValue};

const DAY_SECONDS: u64 = 24 * 3_600;
const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
/// The epoch was a Thursday.
const WEEKDAYS: [&str; 7] = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];

/// The number of days from the epoch to the start of a month. January is month 0, and `year` is at least 1970.
fn days_before(year: u64, month: usize) -> u64 {
    const DAYS: [u64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    let leap_days = |year: u64| year / 4 - year / 100 + year / 400;
    let last_february = if month < 2 { year - 1 } else { year };
    (year - 1970) * 365 + DAYS[month] + leap_days(last_february) - leap_days(1969)
}

/// Parses any of the three date formats. Returns `None` for a date before the epoch.
pub(crate) fn parse(value: &HeaderValue) -> Option<u64> {
    let words: Vec<&str> =
        value.to_str().ok()?.split([' ', ',', '-', ':']).filter(|word| !word.is_empty()).collect();
    let is_utc = |zone: &str| ["GMT", "UTC", "+0000"].iter().any(|name| name.eq_ignore_ascii_case(zone));
    let (month, numbers) = match words[..] {
        [_, day, month, year, hour, minute, second, zone] if is_utc(zone) => {
            (month, [year, day, hour, minute, second])
        }
        [_, month, day, hour, minute, second, year] => (month, [year, day, hour, minute, second]),
        _ => return None,
    };
    let month = MONTHS.iter().position(|name| name.eq_ignore_ascii_case(month))?;
    let [Some(year), Some(day @ 1..=31), Some(hour @ 0..=23), Some(minute @ 0..=59), Some(second @ 0..=60)] =
        numbers.map(|number| number.parse::<u64>().ok())
    else {
        return None;
    };
    let year = match (numbers[0].len(), year) {
        (2, 0..=69) => year + 2000,
        (2, _) => year + 1900,
        (4, 1970..) => year,
        _ => return None,
    };
    Some((days_before(year, month) + day - 1) * DAY_SECONDS + hour * 3_600 + minute * 60 + second)
}

fn header_value(seconds: u64) -> Option<HeaderValue> {
    let days = seconds / DAY_SECONDS;
    let year = (1970..=1970 + days / 365).rfind(|year| days_before(*year, 0) <= days)?;
    let month = (0..MONTHS.len()).rfind(|month| days_before(year, *month) <= days)?;
    let day = days - days_before(year, month) + 1;
    let (weekday, month) = (WEEKDAYS[(days % 7) as usize], MONTHS[month]);
    let (hour, minute, second) = (seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    format!("{weekday}, {day:02} {month} {year} {hour:02}:{minute:02}:{second:02} GMT").parse().ok()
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
