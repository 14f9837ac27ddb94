//! Code shared by the list, set, sorted set and hash commands: typed collection reads and option parsing.

use std::borrow::Cow;
use std::sync::Arc;

use mnemon_store::collection::CollectionType;
use mnemon_store::{Expiry, KeyEvent, Op, OpError, Outcome, Row};
use mnemon_table::Table;

use crate::answer::{Answer, Elements};
use crate::command::argument::{arg, integer};
use crate::command::plan::{Context, FinishMany, Outcomes, Plan};
use crate::error_reply;
use crate::protocol::Args;

const NOT_POSITIVE: Answer = Answer::error("ERR value is out of range, must be positive");

/// The collection in a row; `None` if there is no row.
///
/// # Errors
/// Returns `WRONGTYPE` if the value has another type.
pub(super) fn of_row<T: CollectionType>(row: Option<&Row>) -> Result<Option<Cow<'_, T>>, Answer> {
    row.map(|row| T::of_row(row).ok_or(error_reply::WRONG_TYPE)).transpose()
}

/// Reads the collection at a key and computes the reply from it.
pub(super) fn read<T: CollectionType>(
    key: &[u8],
    answer: impl FnOnce(Option<&T>) -> Answer + Send + 'static,
) -> Plan<'_> {
    Plan::Read(
        key,
        Box::new(move |row| {
            of_row(row.as_ref()).map_or_else(|refusal| refusal, |found| answer(found.as_deref()))
        }),
    )
}

/// Reads the collection at a key and replies with the elements that `part` selects. The reply refers to the
/// row instead of copying the elements. Replies with `absent` if there is no row.
pub(super) fn read_shared<T: CollectionType>(
    key: &[u8],
    absent: Answer,
    part: impl FnOnce(&T) -> Elements + Send + 'static,
) -> Plan<'_> {
    Plan::Read(
        key,
        Box::new(move |row| match of_row(row.as_ref()).map(|collection| collection.as_deref().map(part)) {
            Err(refusal) => refusal,
            Ok(part) => match (row, part) {
                (Some(row), Some(part)) => Answer::Elements(row, part),
                _ => absent,
            },
        }),
    )
}

/// Reads several keys atomically and computes the reply with `finish`.
pub(super) fn read_all<'a>(
    context: &Context<'_>,
    keys: impl Iterator<Item = &'a [u8]>,
    finish: FinishMany,
) -> Plan<'a> {
    Plan::all_on_database(context, keys.map(|key| Op::Get { key: key.into() }), finish)
}

/// Extracts the rows from the outcomes of several reads.
pub(super) fn rows(outcomes: &mut Outcomes<'_>) -> Vec<Option<Row>> {
    let row = |outcome| if let Ok(Outcome::Row(row)) = outcome { row } else { None };
    outcomes.map(row).collect()
}

/// A size as an integer reply.
pub(super) fn number(count: usize) -> Answer {
    Answer::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Replies with the integer that an operation returned.
pub(super) fn finish_int(_: &Table, _: Args<'_>, outcome: Result<Outcome, OpError>) -> Answer {
    match outcome {
        Ok(Outcome::Int(number)) => Answer::Int(number),
        Ok(_) => Answer::ZERO,
        Err(error) => refused(error),
    }
}

/// The error reply for a failed list, set or sorted set operation.
#[cold]
pub(super) fn refused(error: OpError) -> Answer {
    match error {
        OpError::Missing => Answer::error("ERR no such key"),
        OpError::NoPosition => Answer::error("ERR index out of range"),
        OpError::NotFinite => Answer::error("ERR resulting score is not a number (NaN)"),
        other => error_reply::from_string_error(other),
    }
}

/// Parses a non-negative count of elements to pop.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn parse_pop_count(text: &[u8]) -> Result<u64, Answer> {
    integer(text).and_then(|count| u64::try_from(count).ok()).ok_or(NOT_POSITIVE)
}

/// Parses a `numkeys` argument.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn key_count(text: &[u8]) -> Result<usize, Answer> {
    let count = integer(text).and_then(|count| usize::try_from(count).ok()).filter(|count| *count > 0);
    count.ok_or(Answer::error("ERR numkeys should be greater than 0"))
}

/// Splits the arguments after `numkeys` into the keys and the rest.
///
/// # Errors
/// Returns the error reply for the client.
pub(super) fn split_numkeys(args: Args<'_>, at: usize) -> Result<(Args<'_>, Args<'_>), Answer> {
    let count = key_count(arg(args, at))?;
    let keys = args.skip(at + 1);
    if count > keys.len() {
        return Err(error_reply::SYNTAX);
    }
    Ok((keys.first(count), keys.skip(count)))
}

/// Builds the reply of a command that stores a collection: the size read by its last operation.
pub(super) fn finish_written(_: &Table, _: Args<'_>, outcomes: &mut Outcomes<'_>) -> Answer {
    let size = |row: &Row| row.as_collection().map_or(0, |collection| collection.len());
    match outcomes.last() {
        Some(Ok(Outcome::Row(row))) => number(row.as_ref().map_or(0, size)),
        _ => Answer::ZERO,
    }
}

/// Operations that store a collection at a key (or delete the key if it is empty) and read back its size. See
/// [`finish_written`].
pub(super) fn written<'a, T: CollectionType>(
    table: &Table,
    event: KeyEvent,
    key: &'a [u8],
    collection: T,
) -> Vec<Op<'a>> {
    let collection = Arc::new(collection.into_collection());
    let put = Op::PutCollection { key: key.into(), collection, expiry: Expiry::Never };
    vec![table.with_event(event, put), Op::Get { key: key.into() }]
}
