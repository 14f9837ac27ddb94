//! Finds the collation of a field with `#[serde(with)]`, whose stored form need not have the order of its type.
//!
//! Sample values are stored through the field's own function. A collation is used only if it orders them as the type does.

use std::time::{Duration, UNIX_EPOCH};

use mnemon_table::join::StoredForm;
use mnemon_table::query::Compare;
use mnemon_term::{Collation, Term, to_term};

use super::own_order::{are_in_order, sorted, stored};

/// Fewer distinct samples are no evidence.
const SAMPLES_MIN: usize = 4;

/// Each part of a date or time decides the order of some pair, against the parts that follow it.
const DATES: [&str; 5] = ["1971-12-31", "1999-10-09", "2024-01-10", "2024-02-09", "2024-02-10"];
const TIMES: [&str; 7] =
    ["00:59:58", "09:10:09", "09:10:09.05", "09:10:09.5", "09:10:10", "10:09:00", "13:00:00"];
const NUMBERS: [i64; 11] = [-10, -9, 0, 1, 2, 9, 10, 100, 256, 999_999_999, 1_000_000_000];
const TEXTS: &str =
    "a B ab a/b a-b 007 7 1.1 1.10 1.9 -1.5 9.0.0.2 10.0.0.1 10.0.0.9 10.0.0.10 200.0.0.1 ::1 ::f ::10 f::";

/// Returns `None` if no collation has the order of the type, or if there are no samples of the type.
pub(super) fn matching_collation(
    traced: &Collation,
    form: StoredForm,
    compare: Compare,
) -> Option<Collation> {
    let stored = stored(&samples(), form.store, compare);
    let agrees = |collation: &Collation| {
        stored.len() >= SAMPLES_MIN && are_in_order(&sorted(&stored, collation), compare)
    };
    let candidates =
        [traced.clone(), Collation::Nullable, Collation::Decimal, Collation::ZonedTime, Collation::Address];
    candidates.into_iter().find(agrees)
}

/// Values of many types, each in the type's own form. A type accepts only some of them.
fn samples() -> Vec<Term> {
    let mut texts = Vec::from_iter(TEXTS.split(' ').chain(DATES).chain(TIMES).map(str::to_owned));
    let mut samples = vec![Ok(Term::nil())];
    for (date, time) in
        DATES.map(|date| (date, TIMES[3])).into_iter().chain(TIMES.map(|time| (DATES[4], time)))
    {
        texts.extend(["", "Z", "+05:30", "-01:00[-01:00]"].map(|offset| format!("{date}T{time}{offset}")));
        texts.extend(["", " +00:00:00", " +05:30:00"].map(|offset| format!("{date} {time}{offset}")));
    }
    // The forms of the time crate without its feature `serde-human-readable`.
    for (year, day, hour, nanos) in [
        (1999, 365, 23, 0),
        (2024, 10, 9, 0),
        (2024, 40, 9, 0),
        (2024, 40, 9, 5),
        (2024, 40, 13, 0),
        (2024, 41, 0, 0),
    ] {
        samples.extend([to_term(&(year, day)), to_term(&(year, day, hour, 0, 0, nanos))]);
        samples.extend([0, 5].map(|offset| to_term(&(year, day, hour, 0, 0, nanos, offset, 0, 0))));
    }
    for number in NUMBERS {
        let magnitude = number.unsigned_abs();
        // The last two are UUIDs.
        texts.extend([number.to_string(), format!("{magnitude:032x}"), format!("{magnitude:08x}{:024}", 0)]);
        samples.extend([to_term(&number), to_term(&magnitude.to_le_bytes().to_vec())]);
        for duration in [0, 500_000_000].map(|nanos| Duration::new(magnitude, nanos)) {
            samples.extend([to_term(&duration), to_term(&(UNIX_EPOCH + duration))]);
        }
    }
    samples.into_iter().flatten().chain(texts.into_iter().map(Term::from)).collect()
}
