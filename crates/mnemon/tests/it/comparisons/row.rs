//! One record with a field of each type under test. A record type for each would take much longer to compile.

use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, Utc};
use futures_util::future::LocalBoxFuture;
use mnemon::join::{Pairs, max, min};
use mnemon::{Filter, Find, Record, Table};
use mnemon_testkit::Random;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use super::values::*;

/// The operations on one field, without its type.
pub(super) struct Column {
    pub(super) name: &'static str,
    pub(super) compare: fn(&Row, &Row) -> Ordering,
    pub(super) show: fn(&Row) -> String,
    /// `eq`, `ne`, `lt`, `le`, `gt` and `ge` with the value that a row has.
    pub(super) filters: fn(&Row) -> [Filter<Row>; 6],
    pub(super) is_in: fn(&[Row]) -> Filter<Row>,
    pub(super) sort: [fn(Find<Row>) -> Find<Row>; 2],
    pub(super) join: fn(&Table<Row>) -> Pairs<Row, Row>,
    /// Whether the minimum and the maximum of a join are the values of these rows.
    pub(super) has_extremes: fn(Pairs<Row, Row>, [Row; 2]) -> LocalBoxFuture<'static, bool>,
}

impl Column {
    pub(super) fn is_none(&self, row: &Row) -> bool {
        (self.show)(row) == "None"
    }

    /// Whether its order is known only by decoding, so that no index can have it.
    pub(super) fn is_decoded(&self) -> bool {
        ["TAGGED", "ADJACENT", "UNTAGGED", "SPARSE", "CASELESS", "DAY_FIRST"].contains(&self.name)
    }
}

macro_rules! row {
    ($r:ident; $($(#[$attribute:meta])* $name:ident: $type:ty = $value:expr,)*) => {
        #[derive(Record, Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[allow(non_snake_case, reason = "the macro needs one name for a field and its constant")]
        pub(super) struct Row {
            pub(super) id: u32,
            $($(#[$attribute])* pub(super) $name: $type,)*
        }

        pub(super) fn row(id: u32, $r: &mut Random) -> Row {
            Row { id, $($name: $value,)* }
        }

        pub(super) const COLUMNS: &[Column] = &[$(Column {
            name: stringify!($name),
            compare: |one, other| one.$name.partial_cmp(&other.$name).unwrap(),
            show: |row| format!("{:?}", row.$name),
            filters: |Row { $name: value, .. }| {
                let of = Row::$name;
                [of.eq(value), of.ne(value), of.lt(value), of.le(value), of.gt(value), of.ge(value)]
            },
            is_in: |rows| Row::$name.is_in([&rows[0].$name, &rows[1].$name]),
            sort: [|find| find.order_by(Row::$name), |find| find.order_by_descending(Row::$name)],
            join: |table| table.join(table, Row::$name, Row::$name),
            has_extremes: |join, [least, most]| Box::pin(async move {
                let found = join.select((min(Row::$name.of::<0>()), max(Row::$name.of::<0>()))).all().await;
                found.unwrap() == [(Some(least.$name), Some(most.$name))]
            }),
        },)*];
    };
}

row! { r;
    TEXT: String = text(r),
    FLOAT: f64 = int(r) as f64 / 4.0,
    LARGE: u64 = int(r).cast_unsigned(),
    SYSTEM_TIME: SystemTime = system_time(r),
    DURATION: Duration = duration(r),
    UTC: DateTime<Utc> = extreme_utc(r),
    OFFSET: DateTime<FixedOffset> = with_offset(r),
    NAIVE: NaiveDateTime = extreme_utc(r).naive_utc(),
    DATE: NaiveDate = extreme_utc(r).date_naive(),
    TIME_OFFSET: OffsetDateTime = offset_time(r),
    TIME_DATE: time::Date = offset_time(r).date(),
    TIMESTAMP: jiff::Timestamp = zoned(r).timestamp(),
    ZONED: jiff::ZonedDateTime = zoned(r),
    CIVIL: jiff::civil::DateTime = zoned(r).datetime(),
    DECIMAL: Decimal = decimal(r),
    UUID: uuid::Uuid = uuid(r),
    IP: IpAddr = ip(r),
    SOCKET: SocketAddr = (ip(r), r.pick(&[9, 10])).into(),
    OPTIONAL_INT: Option<i64> = maybe(r, int),
    OPTIONAL_BOOL: Option<bool> = maybe(r, |r| r.chance(50)),
    OPTIONAL_TEXT: Option<String> = maybe(r, text),
    OPTIONAL_TIME: Option<SystemTime> = maybe(r, system_time),
    OPTIONAL_ENUM: Option<Level> = maybe(r, level),
    TUPLE: (Option<i64>, IpAddr, Decimal) = (maybe(r, int), ip(r), decimal(r)),
    NEWTYPE: Deadline = Deadline(system_time(r)),
    STRUCT: InvoiceId = invoice_id(r),
    ALPHABETICAL: Alphabetical = Alphabetical { a: int(r), b: text(r) },
    LEVEL: Level = level(r),
    NUMBERED: Numbered = numbered(r),
    CODED: Coded = maybe(r, numbered).map_or(Coded::Unknown, Coded::Known),
    PAYMENT: Payment = payment(r),
    RESULT: Result<i64, String> = maybe(r, int).ok_or_else(|| text(r)),
    REVERSED: Reverse<String> = Reverse(text(r)),
    BOXED_REVERSED: Box<Reverse<i64>> = Box::new(Reverse(int(r))),
    LIST: Vec<Level> = several(r, level),
    SET: BTreeSet<Duration> = several(r, duration),
    MAP: BTreeMap<Level, i64> = several(r, |r| (level(r), int(r))),
    TAGGED: Tagged = maybe(r, payment).map_or_else(|| r.pick(&[Tagged::Open, Tagged::Archived]), |by| Tagged::Done { by }),
    ADJACENT: Adjacent = maybe(r, payment).map_or(Adjacent::First, Adjacent::Second),
    UNTAGGED: Untagged = maybe(r, int).map_or_else(|| Untagged::Text(text(r)), Untagged::Number),
    TREE: Tree = tree(r),
    SPARSE: Sparse = Sparse { net_total: int(r), note: maybe(r, text) },
    #[custom_ord]
    CASELESS: Caseless = Caseless(text(r)),
    #[serde(default, skip_serializing_if = "is_zero")]
    OMITTED_INT: i64 = int(r),
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    OMITTED_LIST: Vec<Level> = several(r, level),
    #[serde(with = "chrono::serde::ts_seconds")]
    SECONDS: DateTime<Utc> = utc(r),
    #[serde(with = "chrono::serde::ts_milliseconds_option")]
    MILLISECONDS: Option<DateTime<Utc>> = maybe(r, utc),
    #[serde(with = "time::serde::rfc3339")]
    RFC3339: OffsetDateTime = offset_time(r),
    #[serde(with = "uuid::serde::compact")]
    COMPACT: uuid::Uuid = uuid(r),
    #[serde(with = "as_text")]
    DIGITS: i64 = int(r),
    #[serde(with = "as_text")]
    DISPLAYED: DateTime<FixedOffset> = with_offset(r),
    #[serde(with = "day_first")]
    DAY_FIRST: NaiveDate = utc(r).date_naive(),
}
