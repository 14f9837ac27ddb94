//! The types under test, and random values of them. The domains are small, so that values are often equal.

use std::cmp::Ordering;
use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use chrono::{DateTime, FixedOffset, Utc};
use mnemon_testkit::Random;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

macro_rules! ordered {
    ($($item:item)*) => {
        $(#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)] $item)*
    };
}

ordered! {
    pub(super) struct InvoiceId { pub(super) tenant: i64, pub(super) number: Option<u8> }
    pub(super) struct Alphabetical { pub(super) a: i64, pub(super) b: String }
    pub(super) struct Deadline(pub(super) SystemTime);
    pub(super) enum Level { Low, #[serde(alias = "Normal")] Medium, High }
    pub(super) enum Numbered { A = 3, B = 1, C = 2 }
    #[repr(i8)]
    pub(super) enum Coded { Known(Numbered) = 1, Unknown = -1 }
    pub(super) enum Payment { Unpaid, Card(String), Split(Decimal, i64), Bank { to: i64, after: Duration } }
    #[serde(tag = "type")]
    pub(super) enum Tagged { Open, Done { by: Payment }, Archived }
    #[serde(tag = "t", content = "c")]
    pub(super) enum Adjacent { Second(Payment), First }
    #[serde(untagged)]
    pub(super) enum Untagged { Text(String), Number(i64) }
    pub(super) enum Tree { Tip, Fork(Box<Tree>, Level) }
    #[serde(rename_all = "camelCase")]
    pub(super) struct Sparse {
        #[serde(default, skip_serializing_if = "is_zero")]
        pub(super) net_total: i64,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub(super) note: Option<String>,
    }
}

#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
pub(super) struct Caseless(pub(super) String);

impl Ord for Caseless {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.to_lowercase().cmp(&other.0.to_lowercase())
    }
}

impl PartialOrd for Caseless {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Caseless {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

pub(super) mod as_text {
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(value: &impl ToString, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&value.to_string())
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>, T: std::str::FromStr>(
        from: D,
    ) -> Result<T, D::Error> {
        String::deserialize(from)?.parse().map_err(|_| de::Error::custom("invalid"))
    }
}

pub(super) mod day_first {
    use chrono::NaiveDate;
    use serde::{Deserialize as _, Deserializer, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(value: &NaiveDate, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&value.format("%d/%m/%Y"))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<NaiveDate, D::Error> {
        NaiveDate::parse_from_str(&String::deserialize(from)?, "%d/%m/%Y").map_err(de::Error::custom)
    }
}

pub(super) fn is_zero(value: &i64) -> bool {
    *value == 0
}

pub(super) fn int(r: &mut Random) -> i64 {
    r.pick(&[-10, -9, 0, 0, 9, 10, i64::MAX])
}

pub(super) fn text(r: &mut Random) -> String {
    r.pick(&["", "a", "A", "B", "ab", "nil", "1.0", "1.00", "é\0"]).into()
}

pub(super) fn maybe<T>(r: &mut Random, value: fn(&mut Random) -> T) -> Option<T> {
    r.chance(70).then(|| value(r))
}

pub(super) fn several<T, C: FromIterator<T>>(r: &mut Random, value: fn(&mut Random) -> T) -> C {
    (0..r.below(3)).map(|_| value(r)).collect()
}

/// As times, the larger ones are around a leap day and the end of a year.
pub(super) fn duration(r: &mut Random) -> Duration {
    let seconds = r.pick(&[0, 9, 951_782_399, 951_868_800, 1_735_689_599, 1_735_689_600]);
    Duration::new(seconds, r.pick(&[0, 0, 1, 500_000_000]))
}

pub(super) fn system_time(r: &mut Random) -> SystemTime {
    UNIX_EPOCH + duration(r)
}

pub(super) fn utc(r: &mut Random) -> DateTime<Utc> {
    system_time(r).into()
}

pub(super) fn extreme_utc(r: &mut Random) -> DateTime<Utc> {
    let leap_second = "2024-12-31T23:59:60.5Z".parse().unwrap();
    if r.chance(30) {
        r.pick(&[DateTime::<Utc>::MIN_UTC, DateTime::<Utc>::MAX_UTC, leap_second])
    } else {
        utc(r)
    }
}

fn offset_seconds(r: &mut Random) -> i32 {
    r.pick(&[0, 19_800, -1_800, -39_600])
}

pub(super) fn with_offset(r: &mut Random) -> DateTime<FixedOffset> {
    utc(r).with_timezone(&FixedOffset::east_opt(offset_seconds(r)).unwrap())
}

pub(super) fn offset_time(r: &mut Random) -> time::OffsetDateTime {
    time::OffsetDateTime::from(system_time(r))
        .to_offset(time::UtcOffset::from_whole_seconds(offset_seconds(r)).unwrap())
}

pub(super) fn zoned(r: &mut Random) -> jiff::ZonedDateTime {
    let zone = jiff::tz::Offset::from_seconds(offset_seconds(r) + 60).unwrap().to_time_zone();
    jiff::Timestamp::try_from(system_time(r)).unwrap().to_zoned_datetime(zone)
}

pub(super) fn decimal(r: &mut Random) -> Decimal {
    Decimal::new(r.pick(&[-150, -15, -9, -1, 0, 9, 10, 15, 100, 150]), r.pick(&[0, 1, 2]))
}

pub(super) fn uuid(r: &mut Random) -> uuid::Uuid {
    uuid::Uuid::from_u64_pair(r.pick(&[9, 10, u64::MAX]), r.pick(&[9, 10, 256]))
}

pub(super) fn ip(r: &mut Random) -> IpAddr {
    r.pick(&["9.0.0.1", "10.0.0.9", "10.0.0.10", "200.1.1.1", "::1", "::ffff:1.2.3.4", "1::", "f::", "10::"])
        .parse()
        .unwrap()
}

pub(super) fn level(r: &mut Random) -> Level {
    r.pick(&[Level::Low, Level::Medium, Level::High])
}

pub(super) fn numbered(r: &mut Random) -> Numbered {
    r.pick(&[Numbered::A, Numbered::B, Numbered::C])
}

pub(super) fn invoice_id(r: &mut Random) -> InvoiceId {
    InvoiceId { tenant: int(r), number: r.pick(&[None, Some(0), Some(7)]) }
}

pub(super) fn payment(r: &mut Random) -> Payment {
    match r.below(4) {
        0 => Payment::Unpaid,
        1 => Payment::Card(text(r)),
        2 => Payment::Split(decimal(r), int(r)),
        _ => Payment::Bank { to: int(r), after: duration(r) },
    }
}

pub(super) fn tree(r: &mut Random) -> Tree {
    (0..r.below(3)).fold(Tree::Tip, |inner, _| Tree::Fork(Box::new(inner), level(r)))
}
