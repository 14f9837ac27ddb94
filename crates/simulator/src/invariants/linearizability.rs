//! Reads and writes of one key are linearizable.
//!
//! Written values are unique, so no search is needed (Gibbons and Korach, "Testing shared memories"). A write
//! and its reads must be adjacent in the order. That is impossible exactly when, for two values, some call of
//! each precedes some call of the other.

use std::collections::BTreeMap;

use super::Checked;
use crate::history::{Action, Call};

/// The calls that wrote or read one value.
struct Span<'a> {
    /// The successful call that ended first.
    first: Option<&'a Call>,
    /// The call that started last.
    last: &'a Call,
}

/// Checks the calls on one register.
pub(super) fn check(calls: &[Call]) -> Checked {
    let mut values = BTreeMap::<u64, Span<'_>>::new();
    for call in calls.iter().filter(|call| !call.is_refused()) {
        if let Action::Write(value) = call.action {
            values.insert(value, Span { first: call.is_done().then_some(call), last: call });
        }
    }
    let mut last_absent: Option<&Call> = None;
    for read in calls.iter().filter(|call| call.is_done()) {
        match read.action {
            Action::Read(Some(value)) => {
                let write = calls.iter().find(|call| call.action == Action::Write(value));
                let Some(span) =
                    values.get_mut(&value).filter(|_| write.is_some_and(|write| !read.precedes(write)))
                else {
                    let write = write.map_or_else(|| "never written".to_owned(), ToString::to_string);
                    return Err(format!("{read} returned a value that it could not see: {write}"));
                };
                span.first = span.first.into_iter().chain([read]).min_by_key(|call| call.end);
                span.last = std::cmp::max_by_key(span.last, read, |call| call.start);
            }
            Action::Read(None) => {
                last_absent = last_absent.into_iter().chain([read]).max_by_key(|call| call.start)
            }
            _ => {}
        }
    }
    let seen: Vec<(&Call, &Call)> =
        values.values().filter_map(|span| Some((span.first?, span.last))).collect();
    for (index, (first, last)) in seen.iter().enumerate() {
        if let Some(absent) = last_absent.filter(|absent| first.precedes(absent)) {
            return Err(format!("{absent} found nothing after {first}"));
        }
        let crosses = |(other_first, other_last): &&(&Call, &Call)| {
            first.precedes(other_last) && other_first.precedes(last)
        };
        if let Some((other_first, other_last)) = seen[..index].iter().find(crosses) {
            return Err(format!("{first} precedes {other_last}, but {other_first} precedes {last}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Action::{Read, Write};

    #[test]
    fn a_read_may_return_any_concurrent_write_and_a_late_unknown_one() {
        let (one, two) = (Call::done(0, 9, Write(1)), Call::done(1, 2, Write(2)).unknown());
        let reads = [
            Call::done(3, 4, Read(None)),
            Call::done(10, 11, Read(Some(1))),
            Call::done(12, 13, Read(Some(2))),
        ];
        assert_eq!(check(&[[one, two].as_slice(), &reads].concat()), Ok(()));
    }

    #[test]
    fn stale_lost_and_refused_values_are_found() {
        let (one, two) = (Call::done(0, 1, Write(1)), Call::done(2, 3, Write(2)));
        assert!(check(&[one.clone(), two.clone(), Call::done(4, 5, Read(Some(1)))]).is_err());
        assert!(check(&[one, Call::done(4, 5, Read(None))]).is_err());
        assert!(check(&[two.refused(), Call::done(4, 5, Read(Some(2)))]).is_err());
    }
}
