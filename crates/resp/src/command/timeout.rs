//! The timeout argument of blocking commands.

use std::time::Duration;

use crate::answer::Answer;
use crate::command::Command;
use crate::command::argument::{arg, integer};
use crate::command::stream::read;
use crate::protocol::Args;

/// The timeout used when a client sets none. It is longer than any process runs.
const NO_LIMIT: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);

/// How long a command may block.
///
/// # Errors
/// Returns an error reply for an invalid timeout, even where the command would not block.
pub(crate) fn blocking_timeout(command: &Command, args: Args<'_>) -> Result<Duration, Answer> {
    match timeout_index(command, args) {
        None => Ok(Duration::ZERO),
        Some(place) if command.waits == i16::MAX => milliseconds(arg(args, place)),
        Some(place) => seconds(arg(args, place)),
    }
}

/// The index of a command's timeout; `None` if it does not block.
pub(crate) fn timeout_index(command: &Command, args: Args<'_>) -> Option<usize> {
    let place = usize::from(command.waits.unsigned_abs());
    match command.waits {
        0 => None,
        i16::MAX => read::timeout_index(args),
        ..0 => Some(args.len().saturating_sub(place)),
        _ => Some(place),
    }
}

/// Parses an `XREAD` timeout in milliseconds; 0 means no limit.
fn milliseconds(text: &[u8]) -> Result<Duration, Answer> {
    let wait = integer(text).ok_or(Answer::error("ERR timeout is not an integer or out of range"))?;
    let wait = u64::try_from(wait).map_err(|_| Answer::error("ERR timeout is negative"))?;
    Ok(if wait == 0 { NO_LIMIT } else { Duration::from_millis(wait).min(NO_LIMIT) })
}

/// Parses a timeout in seconds; 0 means no limit.
fn seconds(text: &[u8]) -> Result<Duration, Answer> {
    const NO_NUMBER: Answer = Answer::error("ERR timeout is not a float or out of range");
    let seconds: f64 = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(NO_NUMBER)?;
    if seconds.is_nan() {
        return Err(NO_NUMBER);
    }
    if seconds < 0.0 {
        return Err(Answer::error("ERR timeout is negative"));
    }
    if seconds > NO_LIMIT.as_secs_f64() {
        return Err(Answer::error("ERR timeout is out of range"));
    }
    Ok(if seconds == 0.0 { NO_LIMIT } else { Duration::from_secs_f64(seconds) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_are_seconds() {
        assert_eq!(seconds(b"0.25").unwrap(), Duration::from_millis(250));
        assert_eq!(seconds(b"0").unwrap(), NO_LIMIT);
        for refused in ["", "x", "nan", "-1", "1e300", "inf"] {
            assert!(seconds(refused.as_bytes()).is_err(), "{refused}");
        }
    }
}
