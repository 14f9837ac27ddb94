//! Parses the query string of a history request.

use crate::api::{ErrorCode, Failure};
use crate::show::decoded;

/// The default range: the last hour.
const DEFAULT_RANGE_MS: i64 = 3_600_000;
/// The maximum number of series per response.
pub(super) const SERIES_MAX: usize = 32;

/// The requested series and time range.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct HistoryQuery {
    pub(super) series: Vec<String>,
    pub(super) from_ms: u64,
    pub(super) to_ms: u64,
}

impl HistoryQuery {
    /// # Errors
    /// Fails if the query is invalid.
    pub(super) fn read(query: &str, now_ms: u64) -> Result<Self, Failure> {
        let (mut series, mut from, mut to) = (Vec::new(), -DEFAULT_RANGE_MS, 0);
        for word in query.split('&').filter(|word| !word.is_empty()) {
            match word.split_once('=') {
                Some(("series", name)) => {
                    series.push(
                        decoded(name).ok_or_else(|| bad("a series name has invalid percent-encoding"))?,
                    );
                }
                Some(("from", time)) => from = read_time(time)?,
                Some(("to", time)) => to = read_time(time)?,
                _ => return Err(bad("unknown parameter; expected series=, from=, to= or node=")),
            }
        }
        let absolute = |time: i64| match u64::try_from(time) {
            Ok(time) if time > 0 => time,
            _ => now_ms.saturating_sub(time.unsigned_abs()),
        };
        let (from_ms, to_ms) = (absolute(from), absolute(to));
        if series.is_empty() || series.len() > SERIES_MAX {
            let message = format!(
                "the query needs 1 to {SERIES_MAX} series=NAME parameters; GET /api/v1/metrics/series lists the names"
            );
            return Err(bad(&message));
        }
        if from_ms > to_ms {
            return Err(bad("invalid time range: from= is later than to="));
        }
        Ok(Self { series, from_ms, to_ms })
    }
}

fn read_time(time: &str) -> Result<i64, Failure> {
    let message = "from= and to= take milliseconds since the Unix epoch, or a negative offset from now";
    time.parse().map_err(|_| bad(message))
}

fn bad(message: &str) -> Failure {
    Failure::new(ErrorCode::BadQuery, message.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_absolute_or_relative_to_now() {
        let read = |query: &str| HistoryQuery::read(query, 10_000_000);
        let found = read("series=a&series=table_bytes%3Ax%26y&from=-5000").expect("a question");
        assert_eq!(found.series, ["a", "table_bytes:x&y"]);
        assert_eq!((found.from_ms, found.to_ms), (9_995_000, 10_000_000));
        let found = read("series=a&from=17&to=-1").expect("a question");
        assert_eq!((found.from_ms, found.to_ms), (17, 9_999_999));
        assert_eq!(read("series=a").map(|found| found.from_ms), Ok(6_400_000));
        for wrong in ["", "series=%zz", "series=a&from=x", "series=a&to=5", "series=a&since=5", "series"] {
            assert_eq!(read(wrong).expect_err(wrong).error, "BADQUERY", "{wrong}");
        }
        assert!(read(&"series=a&".repeat(SERIES_MAX + 1)).is_err());
        assert!(read(&format!("series=a&from={}", i64::MIN)).is_ok());
    }
}
