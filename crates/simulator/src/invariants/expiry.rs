//! A row exists until its TTL has passed, and no longer.

use super::Checked;
use crate::history::{Action, Call};

/// How far a follower's idea of the leader's time may be off.
const TOLERANCE_MS: u64 = 1_500;

/// Checks the calls on one key with a TTL, in a run without clock jumps.
pub(super) fn check(calls: &[Call]) -> Checked {
    let ttl = |call: &Call| if let Action::Expire(ttl_ms) = call.action { Some(ttl_ms) } else { None };
    let Some((write, ttl_ms)) = calls.iter().find_map(|call| Some((call, ttl(call)?))) else { return Ok(()) };
    let is_wrong = |read: &&Call| match read.action {
        Action::Exists(true) if write.is_refused() => true,
        Action::Exists(true) => write.is_done() && read.start.ms > write.end.ms + ttl_ms + TOLERANCE_MS,
        Action::Exists(false) => write.precedes(read) && read.end.ms + TOLERANCE_MS < write.start.ms + ttl_ms,
        _ => false,
    };
    calls
        .iter()
        .filter(|call| call.is_done())
        .find(is_wrong)
        .map_or(Ok(()), |read| Err(format!("{read} contradicts {write}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_expires_neither_early_nor_late() {
        let is_valid = |(at_ms, exists)| {
            check(&[
                Call::done(0, 1, Action::Expire(5_000)),
                Call::done(at_ms, at_ms, Action::Exists(exists)),
            ])
            .is_ok()
        };
        assert_eq!(
            [(100, true), (100, false), (9_000, true), (9_000, false)].map(is_valid),
            [true, false, false, true]
        );
    }
}
