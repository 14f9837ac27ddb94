//! Iteration over the keys of a database: `SCAN`, `KEYS`, `RANDOMKEY`.
//!
//! A cursor is a position in hash order and needs no server-side state. Every key that exists throughout the
//! scan is returned at least once, however the database grows or shrinks.

use std::collections::HashSet;

use mnemon_channels::glob;
use mnemon_store::{Overlay, Row};
use mnemon_table::{LocalTable, State, Table, TableError};

use crate::answer::Answer;
use crate::command::argument::{arg, integer, is};
use crate::command::plan::{Context, Plan};
use crate::command::request::Request;
use crate::protocol::{Args, Reply};
use crate::{error_reply, random_source};

/// Maximum number of rows examined on the I/O thread.
const MAX_INLINE_ROWS: usize = 4096;
/// Number of rows that `RANDOMKEY` chooses from.
const RANDOM_SAMPLE_SIZE: usize = 64;
/// Width of a cursor position in bits.
const POSITION_BITS: u32 = 53;

/// A request for keys.
pub(crate) enum KeyQuery {
    /// Approximately `count` keys, starting at a cursor.
    Scan(Scan),
    /// All keys that match a pattern, from one consistent state.
    Keys(Vec<u8>),
    /// A random key, selected by this random number.
    Random(u64),
}

/// The options of `SCAN`, `HSCAN`, `SSCAN` and `ZSCAN`.
pub(crate) struct Scan {
    pub(crate) from: u64,
    pub(crate) count: usize,
    pub(crate) pattern: Option<Vec<u8>>,
    pub(crate) with_values: bool,
    kind: Option<Vec<u8>>,
}

/// Parses a cursor like `strtoul`, which Redis uses.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn cursor(text: &[u8]) -> Result<u64, Answer> {
    const REFUSED: Answer = Answer::error("ERR invalid cursor");
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        [b'+', digits @ ..] => (false, digits),
        digits => (false, digits),
    };
    if text.is_empty() {
        return Ok(0);
    }
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Err(REFUSED);
    }
    let number: u64 = std::str::from_utf8(digits).ok().and_then(|text| text.parse().ok()).ok_or(REFUSED)?;
    Ok(if negative { number.wrapping_neg() } else { number })
}

/// Parses `[MATCH pattern] [COUNT count]`, with `[TYPE type]` for `SCAN` and `[NOVALUES]` for `HSCAN`.
///
/// # Errors
/// Returns the error reply for the client.
pub(crate) fn scan_options(from: u64, options: Args<'_>, command: &[u8]) -> Result<Scan, Answer> {
    let mut scan = Scan { from, count: 10, pattern: None, with_values: true, kind: None };
    let mut place = 0;
    while let Some(option) = options.get(place) {
        if is("NOVALUES", option) {
            if !is("HSCAN", command) {
                return Err(Answer::error("ERR NOVALUES option can only be used in HSCAN"));
            }
            scan.with_values = false;
            place += 1;
            continue;
        }
        let Some(value) = options.get(place + 1) else { return Err(error_reply::SYNTAX) };
        place += 2;
        if is("COUNT", option) {
            let count = integer(value).ok_or(error_reply::NOT_AN_INTEGER)?;
            scan.count = usize::try_from(count).ok().filter(|count| *count > 0).ok_or(error_reply::SYNTAX)?;
        } else if is("MATCH", option) {
            scan.pattern = (value != b"*").then(|| value.to_vec());
        } else if is("SCAN", command) && is("TYPE", option) {
            scan.kind = Some(value.to_vec());
        } else {
            return Err(error_reply::SYNTAX);
        }
    }
    Ok(scan)
}

/// Removes the partition count from a `SCAN` cursor. If the database has been repartitioned since, the scan starts
/// again, because it may repeat keys but must not miss any.
pub(crate) fn position_among(partitions: usize, cursor: u64) -> u64 {
    let last_partition = cursor % u64::from(mnemon_table::PARTITIONS_MAX);
    if last_partition + 1 == partitions as u64 { cursor - last_partition } else { 0 }
}

/// `SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]`
pub(in crate::command) fn scan<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    match cursor(arg(args, 1)).and_then(|from| scan_options(position_among(1, from), args.skip(2), b"SCAN")) {
        Ok(scan) => ask(context, KeyQuery::Scan(scan)),
        Err(refusal) => refusal.into(),
    }
}

/// `KEYS pattern`
pub(in crate::command) fn keys<'a>(context: &Context<'_>, args: Args<'a>) -> Plan<'a> {
    ask(context, KeyQuery::Keys(arg(args, 1).to_vec()))
}

/// `RANDOMKEY`
pub(in crate::command) fn randomkey<'a>(context: &Context<'_>, _: Args<'a>) -> Plan<'a> {
    ask(context, KeyQuery::Random(context.rng.roll()))
}

fn ask<'a>(context: &Context<'_>, walk: KeyQuery) -> Plan<'a> {
    Plan::Query(Box::new(Request::keys(context.database.clone(), walk)))
}

impl Scan {
    /// Whether a name matches the pattern.
    pub(crate) fn matches_name(&self, name: &[u8]) -> bool {
        self.pattern.as_ref().is_none_or(|pattern| glob::matches_case_sensitive(pattern, name))
    }

    fn wants(&self, row: &Row) -> bool {
        let kind = || row.as_collection().map_or("string", |collection| collection.type_name());
        self.matches_name(row.key()) && self.kind.as_ref().is_none_or(|wanted| is(kind(), wanted))
    }
}

impl KeyQuery {
    /// Whether the request examines few enough rows to run on the I/O thread.
    pub(crate) fn is_quick(&self, table: &Table) -> bool {
        match self {
            Self::Scan(scan) => scan.count <= MAX_INLINE_ROWS,
            Self::Keys(_) => table.here().is_none_or(|rows| rows.size() <= MAX_INLINE_ROWS),
            Self::Random(_) => true,
        }
    }

    /// Computes the reply from the current state.
    pub(crate) fn answer(&self, table: &Table) -> Answer {
        match self {
            // Only a snapshot gives a consistent view of all keys.
            Self::Keys(_) => match table.local().and_then(LocalTable::snapshot) {
                Ok(snapshot) => self.answer_in(table, State::Snapshot(&snapshot)),
                Err(error) => error_reply::from_table_error(&error),
            },
            _ => self.answer_in(table, State::Present),
        }
    }

    /// Computes the reply from the given state.
    pub(crate) fn answer_in(&self, table: &Table, state: State<'_>) -> Answer {
        let answer = match self {
            Self::Scan(scan) => scan_page(scan, table, state),
            Self::Keys(pattern) => matching(pattern, table, state),
            Self::Random(random) => any_key(*random, table, state),
        };
        answer.unwrap_or_else(|error| error_reply::from_table_error(&error))
    }
}

impl KeyQuery {
    /// Computes the reply from the current state plus the writes in an overlay. The stored keys of the reply that have an
    /// expiry are added to `expiring`.
    pub(crate) fn answer_with_overlay(
        &self,
        table: &Table,
        overlay: &Overlay,
        expiring: &mut HashSet<Box<[u8]>>,
    ) -> Answer {
        let id = table.id();
        let listed: &mut dyn FnMut(&Row) = &mut |row| {
            if row.can_expire() && !overlay.hides(id, row.key()) {
                expiring.insert(row.key().into());
            }
        };
        let is_written = || overlay.is_cleared(id) || overlay.writes().any(|(entry, _)| entry.table == id);
        let found = match self {
            Self::Scan(scan) => scan_with_overlay(scan, table, overlay, listed),
            Self::Keys(pattern) => keys_with_overlay(pattern, table, overlay, usize::MAX, listed)
                .map(|keys| Reply::Array(keys).into()),
            Self::Random(_) if is_written() => keys_with_overlay(b"*", table, overlay, 1, listed)
                .map(|keys| keys.into_iter().next().unwrap_or(Reply::Null).into()),
            Self::Random(random) => any_key(*random, table, State::Present).inspect(|answer| {
                if let Answer::Key(row) = answer {
                    listed(row);
                }
            }),
        };
        found.unwrap_or_else(|error| error_reply::from_table_error(&error))
    }
}

fn scan_with_overlay(
    scan: &Scan,
    table: &Table,
    overlay: &Overlay,
    listed: &mut dyn FnMut(&Row),
) -> Result<Answer, TableError> {
    let scanned = table.hash_scan(State::Present, scan.from, scan.count)?;
    let (id, is_cleared) = (table.id(), overlay.is_cleared(table.id()));
    // A key that existed before the uncommitted writes is returned at its usual cursor position, even if it
    // was overwritten. New keys are returned only with the first page, because `SCAN` may omit keys that are
    // added during a scan.
    let stored = scanned.rows.into_iter().filter(|_| !is_cleared).filter_map(|row| {
        if overlay.hides(id, row.key()) { overlay.row(id, row.key()).flatten().cloned() } else { Some(row) }
    });
    let mut new = Vec::new();
    for row in overlay.written_rows(id).filter(|_| scan.from == 0) {
        if is_cleared || table.local()?.get(row.key())?.is_none() {
            new.push(row.clone());
        }
    }
    let keys =
        stored.chain(new).filter(|row| scan.wants(row)).inspect(|row| listed(row)).map(Answer::Key).collect();
    let next = Reply::Bulk(scanned.next.unwrap_or(0).to_string().into_bytes());
    Ok(Answer::All(vec![next.into(), Answer::All(keys)]))
}

fn keys_with_overlay(
    pattern: &[u8],
    table: &Table,
    overlay: &Overlay,
    most: usize,
    listed: &mut dyn FnMut(&Row),
) -> Result<Vec<Reply>, TableError> {
    let is_wanted = |key: &[u8]| pattern == b"*" || glob::matches_case_sensitive(pattern, key);
    let mut keys: Vec<Reply> = overlay
        .written_rows(table.id())
        .map(Row::key)
        .filter(|key| is_wanted(key))
        .map(Reply::bulk)
        .collect();
    table.scan_each(State::Present, 0, &mut |row| {
        if is_wanted(row.key()) && !overlay.hides(table.id(), row.key()) {
            listed(row);
            keys.push(Reply::bulk(row.key()));
        }
        keys.len() < most
    })?;
    Ok(keys)
}

fn scan_page(scan: &Scan, table: &Table, state: State<'_>) -> Result<Answer, TableError> {
    let scanned = table.hash_scan(state, scan.from, scan.count)?;
    let keys = scanned.rows.into_iter().filter(|row| scan.wants(row)).map(Answer::Key).collect();
    let next = Reply::Bulk(scanned.next.unwrap_or(0).to_string().into_bytes());
    Ok(Answer::All(vec![next.into(), Answer::All(keys)]))
}

fn matching(pattern: &[u8], table: &Table, state: State<'_>) -> Result<Answer, TableError> {
    // Copy the keys now, so that the I/O thread does not incur a cache miss per row when it writes the reply.
    let mut keys = Vec::new();
    table.scan_each(state, 0, &mut |row| {
        if pattern == b"*" || glob::matches_case_sensitive(pattern, row.key()) {
            keys.push(Reply::bulk(row.key()));
        }
        true
    })?;
    Ok(Reply::Array(keys).into())
}

/// Picks one of the rows after a random position, wrapping around at the end. The choice is uniform in a
/// small table. In a large one, rows in sparse regions are slightly more likely.
fn any_key(random: u64, table: &Table, state: State<'_>) -> Result<Answer, TableError> {
    let scanned = table.hash_scan(state, random >> (u64::BITS - POSITION_BITS), RANDOM_SAMPLE_SIZE)?;
    let mut rows = scanned.rows;
    if scanned.next.is_none() {
        let first = table.hash_scan(state, 0, RANDOM_SAMPLE_SIZE)?;
        if first.next.is_none() {
            rows = first.rows;
        } else {
            let wanted = RANDOM_SAMPLE_SIZE.saturating_sub(rows.len());
            rows.extend(first.rows.into_iter().take(wanted));
        }
    }
    let draw = random_source::nth(random, 1).checked_rem(rows.len() as u64);
    let row = draw.and_then(|draw| rows.get(usize::try_from(draw).ok()?));
    Ok(row.map_or(Answer::NULL, |row| Answer::Key(row.clone())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_read_as_redis_reads_them() {
        for (text, expected) in [
            ("0", Some(0)),
            ("", Some(0)),
            ("18446744073709551615", Some(u64::MAX)),
            ("-1", Some(u64::MAX)),
            ("+7", Some(7)),
            ("18446744073709551616", None),
            (" 1", None),
            ("1 ", None),
            ("x", None),
            ("-", None),
        ] {
            assert_eq!(cursor(text.as_bytes()).ok(), expected, "{text}");
        }
    }
}
