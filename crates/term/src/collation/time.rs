//! The sort bytes of dates and timestamps: seconds in UTC since a fixed day, and nanoseconds.
//!
//! This reads the forms of chrono, time and jiff. It uses none of them, because each rejects some values of the others,
//! and because stored keys must not change with the version of a dependency.

use std::ops::RangeInclusive;

use super::sort_bytes::plain;
use crate::TermRef;

const DAY_SECONDS: i64 = 86_400;
const SECOND_NANOS: i64 = 1_000_000_000;

pub(super) fn encode(term: TermRef<'_>, out: &mut Vec<u8>) -> Option<()> {
    let (seconds, nanos) = match term {
        TermRef::Tuple(parts) | TermRef::List(parts) => {
            let parts = parts.iter().map(|part| i32::try_from(part.as_int()?).ok().map(i64::from));
            from_parts(parts.collect::<Option<Vec<_>>>()?.try_into().ok()?)
        }
        _ => Text(term.as_str()?).timestamp()?,
    };
    plain(seconds, out);
    plain(nanos, out);
    Some(())
}

/// The default form of `time::OffsetDateTime`. Its last three parts are the offset.
fn from_parts([year, ordinal, hour, minute, second, nanos, offset @ ..]: [i64; 9]) -> (i64, i64) {
    let day = first_day_of(year, 1) + ordinal - 1;
    (day * DAY_SECONDS + seconds([hour, minute, second]) - seconds(offset), nanos)
}

fn seconds([hours, minutes, seconds]: [i64; 3]) -> i64 {
    hours * 3_600 + minutes * 60 + seconds
}

/// Counts days from 1 March of the year 0, so that a leap day is the last of its year. Month 13 is next January.
fn first_day_of(year: i64, month: i64) -> i64 {
    const SINCE_MARCH: [i64; 12] = [0, 31, 61, 92, 122, 153, 184, 214, 245, 275, 306, 337];
    let year = year - i64::from(month < 3);
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + SINCE_MARCH[(month - 3).rem_euclid(12) as usize]
}

/// The unread rest of a text.
struct Text<'t>(&'t str);

impl Text<'_> {
    /// Reads `year[-month[-day]][Ttime][offset][[zone]]`. Omitted parts are the earliest, which suits range bounds.
    fn timestamp(mut self) -> Option<(i64, i64)> {
        let year = self.sign().unwrap_or(1) * self.digits(4..=6)?;
        let month = self.part('-', 1..=12)?;
        let first_day = first_day_of(year, month);
        let day = first_day + self.part('-', 1..=first_day_of(year, month + 1) - first_day)? - 1;
        let [hour, minute, second] = if self.skip(&['T', 't', ' ']) { self.clock(23)? } else { [0; 3] };
        // A leap second comes between second 59 and the next minute.
        let leap = i64::from(second == 60);
        let nanos = self.fraction()? + leap * SECOND_NANOS;
        self.skip(&[' ']);
        let offset = match self.sign() {
            Some(sign) => sign * seconds(self.clock(25)?),
            None => 0,
        };
        self.skip(&['Z', 'z']);
        let is_complete = matches!(self.0.as_bytes(), [] | b"UTC" | [b'[', .., b']']);
        is_complete.then(|| (day * DAY_SECONDS + seconds([hour, minute, second - leap]) - offset, nanos))
    }

    fn clock(&mut self, max_hour: i64) -> Option<[i64; 3]> {
        let hour = self.digits(1..=2).filter(|hour| *hour <= max_hour)?;
        Some([hour, self.part(':', 0..=59)?, self.part(':', 0..=60)?])
    }

    fn fraction(&mut self) -> Option<i64> {
        if !self.skip(&['.']) {
            return Some(0);
        }
        let before = self.0.len();
        Some(self.digits(1..=9)? * 10_i64.pow(9 - (before - self.0.len()) as u32))
    }

    /// Reads a separator and two digits. Without the separator, returns the lowest value.
    fn part(&mut self, separator: char, values: RangeInclusive<i64>) -> Option<i64> {
        if !self.skip(&[separator]) {
            return Some(*values.start());
        }
        self.digits(2..=2).filter(|value| values.contains(value))
    }

    fn digits(&mut self, counts: RangeInclusive<usize>) -> Option<i64> {
        let (digits, rest) = self.0.split_at(self.0.bytes().take_while(u8::is_ascii_digit).count());
        self.0 = rest;
        digits.parse().ok().filter(|_| counts.contains(&digits.len()))
    }

    fn sign(&mut self) -> Option<i64> {
        if self.skip(&['-']) { Some(-1) } else { self.skip(&['+']).then_some(1) }
    }

    fn skip(&mut self, one_of: &[char]) -> bool {
        self.0.strip_prefix(one_of).map(|rest| self.0 = rest).is_some()
    }
}
