//! The times at which a timer fires.

use std::str::FromStr as _;
use std::time::{Duration, SystemTime};

use croner::Cron;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::service::{millis, to_ms};

/// When a server handles a message. See [`Context::schedule`](crate::Context::schedule).
///
/// The runs of a schedule never overlap. If several times pass while no node runs, or while a run is retried, only the
/// first of them has a run. The schedule then continues with its next time in the future.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule(pub(crate) Times);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Times {
    Once { at_ms: u64 },
    Repeated(Rule),
}

/// The stored form of a schedule that repeats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Rule {
    Every { ms: u64 },
    Cron { expression: String, zone: String },
}

impl Schedule {
    /// Once, at this time. A time in the past fires at once.
    #[must_use]
    pub fn at(time: SystemTime) -> Self {
        Self(Times::Once { at_ms: to_ms(time) })
    }

    /// After one period, and then at each multiple of it, however long the runs take. The shortest period is 1 ms.
    #[must_use]
    pub fn every(period: Duration) -> Self {
        Self(Times::Repeated(Rule::Every { ms: millis(period).max(1) }))
    }

    /// At the times of a cron expression, such as `30 2 * * MON-FRI`, in an IANA time zone, such as `Europe/Berlin` or
    /// `UTC`. A sixth field at the start selects seconds.
    ///
    /// If daylight saving time skips a fixed time of day, it fires after the gap. If it repeats one, it fires once.
    ///
    /// # Errors
    /// [`Error::BadSchedule`].
    pub fn cron(expression: &str, zone: &str) -> Result<Self, Error> {
        let rule = Rule::Cron { expression: expression.to_owned(), zone: zone.to_owned() };
        rule.first(0).map(|_| Self(Times::Repeated(rule)))
    }
}

impl Rule {
    /// The time of the first run of a schedule that is set now.
    pub(crate) fn first(&self, now_ms: u64) -> Result<u64, Error> {
        self.next(now_ms, now_ms)?.ok_or_else(|| self.refuse("it has no time in the future"))
    }

    /// The first time that is after both the previous one and `now_ms`, if there is one.
    pub(crate) fn next(&self, previous_ms: u64, now_ms: u64) -> Result<Option<u64>, Error> {
        let after_ms = previous_ms.max(now_ms);
        match self {
            Self::Every { ms } => {
                let elapsed_ms = (after_ms - previous_ms).checked_rem(*ms);
                let elapsed_ms = elapsed_ms.ok_or_else(|| self.refuse("its period is zero"))?;
                Ok(Some((after_ms - elapsed_ms).saturating_add(*ms).min(i64::MAX.cast_unsigned())))
            }
            Self::Cron { expression, zone } => {
                let cron = Cron::from_str(expression).map_err(|cause| self.refuse(cause))?;
                let after = Timestamp::from_second((after_ms / 1_000).cast_signed());
                let after = after.and_then(|after| after.in_tz(zone)).map_err(|cause| self.refuse(cause))?;
                let next = cron.find_next_occurrence(&after, false).ok();
                Ok(next.map(|next| next.timestamp().as_millisecond().cast_unsigned()))
            }
        }
    }

    fn refuse(&self, cause: impl ToString) -> Error {
        let schedule = match self {
            Self::Every { ms } => format!("every {ms} ms"),
            Self::Cron { expression, zone } => format!("{expression} in {zone}"),
        };
        Error::BadSchedule { schedule, cause: cause.to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The three times that follow `start`, in UTC.
    fn berlin_times(expression: &str, start: &str) -> [String; 3] {
        let rule = Rule::Cron { expression: expression.to_owned(), zone: "Europe/Berlin".to_owned() };
        let mut at_ms = start.parse::<Timestamp>().unwrap().as_millisecond().cast_unsigned();
        std::array::from_fn(|_| {
            at_ms = rule.next(at_ms, at_ms + 7).unwrap().unwrap();
            Timestamp::from_millisecond(at_ms.cast_signed()).unwrap().strftime("%d %H:%M").to_string()
        })
    }

    #[test]
    fn a_daily_time_fires_once_on_the_days_when_the_clocks_change() {
        assert_eq!(berlin_times("30 2 * * *", "2027-03-27T00:00Z"), ["27 01:30", "28 01:00", "29 00:30"]);
        assert_eq!(berlin_times("30 2 * * *", "2027-10-30T00:00Z"), ["30 00:30", "31 00:30", "01 01:30"]);
    }

    #[test]
    fn an_hourly_time_fires_in_both_passes_of_a_repeated_hour() {
        assert_eq!(berlin_times("30 * * * *", "2027-10-31T00:00Z"), ["31 00:30", "31 01:30", "31 02:30"]);
    }

    #[test]
    fn a_period_neither_drifts_nor_repeats_missed_times() {
        let next = |now_ms| Rule::Every { ms: 100 }.next(1_030, now_ms).unwrap().unwrap();
        assert_eq!([1_000, 1_030, 1_129, 1_130, 1_777].map(next), [1_130, 1_130, 1_130, 1_230, 1_830]);
    }

    #[test]
    fn bad_expressions_and_zones_are_refused() {
        for (expression, zone) in
            [("", "UTC"), ("61 * * * *", "UTC"), ("0 0 30 2 *", "UTC"), ("* * * * *", "Berlin")]
        {
            assert!(
                matches!(Schedule::cron(expression, zone), Err(Error::BadSchedule { .. })),
                "{expression} {zone}"
            );
        }
    }
}
