//! Detects that a client meant a string where it sent other JSON, such as `12345` for the key `"12345"`.
//!
//! An attribute without a type may have both values. The JSON value wins, but a command fails if only the string
//! would find a record.

use mnemon_store::{Op, Row, TableOp};
use mnemon_table::schema::AttributeType;
use mnemon_table::{Catalog, Table, TableError, table_of_partition};
use mnemon_term::Term;

use crate::answer::Answer;
use crate::command::plan::Context;
use crate::protocol::Reply;

/// The error of an argument that finds a record only as a string.
pub(super) const AMBIGUOUS: Answer = Answer::error(MESSAGE);
const MESSAGE: &str = "BADKEY an argument was read as a number or other JSON value and matches no record, but the string \
     with the same text does; put it in double quotes, as in '\"12345\"', or declare the attribute's type";

/// Whether a plan has refused an ambiguous key. It has not seen the writes of earlier commands in the same commit.
pub(crate) fn is_refusal(answer: &Answer) -> bool {
    matches!(answer, Answer::Reply(Reply::Error(text)) if *text == MESSAGE)
}

/// The string that `text` may stand for, given that it was parsed as `value`.
pub(super) fn as_string(table: &Table, place: u16, text: &[u8], value: &Term) -> Option<Term> {
    let is_untyped = || {
        let schema = table.schema();
        schema
            .attributes()
            .get(usize::from(place))
            .is_some_and(|of| of.attribute_type() == AttributeType::Any)
    };
    (!matches!(value, Term::Binary(_)) && is_untyped()).then(|| Term::from(text))
}

/// The encoded string that `text` may stand for, unless this node's replica has a record under `stored`, its JSON value.
fn string_key(table: &Table, text: &[u8], (key, stored): (&Term, &[u8])) -> Option<Vec<u8>> {
    let is_present = || table.here().is_some_and(|rows| matches!(rows.get(stored), Ok(Some(_))));
    as_string(table, 0, text, key).filter(|_| !is_present()).map(|string| table.key_bytes(&string))
}

/// The read of the string that a key may stand for. Pass its row to [`hides`].
///
/// # Errors
/// `CrossGroup` if the string belongs to a partition in another group. The client's node then runs the command as a
/// transaction. Without transactions, the errors of [`check_key`].
pub(super) fn read_of_string(
    context: &Context<'_>,
    table: &Table,
    text: &[u8],
    key: (&Term, &[u8]),
) -> Result<Option<TableOp<'static>>, Answer> {
    let Some(string) = string_key(table, text, key) else { return Ok(None) };
    let (name, directory) = (table.name(), context.catalog.directory());
    let partitioned =
        table_of_partition(&name).and_then(|whole| Some((whole, directory.partitioned_table(whole)?)));
    let holder = match partitioned {
        None => table.id(),
        Some((whole, of)) => match directory.partition_here(&of.names()[of.of_key_bytes(&string)]) {
            Some(replica) if replica.id().slot() == table.id().slot() => replica.id(),
            // An earlier release would pass the refusal on to its client.
            _ if directory.is_transactional(whole) && !context.catalog.router().may_have_older_nodes() => {
                return Err(Answer::refused(&TableError::CrossGroup(whole.to_owned())));
            }
            _ => return check_key(context.catalog, table, text, key).map(|()| None),
        },
    };
    Ok(Some(TableOp { table: holder, op: Op::Get { key: string.into() } }))
}

/// Whether one of the `strings` is the record that the key `text` has missed.
pub(super) fn hides(table: &Table, text: &[u8], strings: &[Row]) -> bool {
    !strings.is_empty() && {
        let string = table.key_bytes(&Term::from(text));
        strings.iter().any(|row| row.key() == string)
    }
}

/// Refuses a key that has no record if its text, as a string, has one. `stored` is the encoded key.
///
/// It reads only this node's replicas, so that a write needs no read barrier and cannot conflict.
pub(super) fn check_key(
    catalog: &Catalog,
    table: &Table,
    text: &[u8],
    (key, stored): (&Term, &[u8]),
) -> Result<(), Answer> {
    let Some(string) = string_key(table, text, (key, stored)) else { return Ok(()) };
    let (name, directory) = (table.name(), catalog.directory());
    let partitions = directory.partitioned_table(table_of_partition(&name).unwrap_or(&name));
    let has_row = |key: &[u8]| {
        let replica = match &partitions {
            Some(of) => directory.replica(&of.names()[of.of_key_bytes(key)]),
            None => directory.replica(&name),
        };
        replica.and_then(|replica| replica.local()?.get(key)).ok().map(|row| row.is_some())
    };
    if has_row(&string) == Some(true) && has_row(stored) == Some(false) {
        return Err(AMBIGUOUS);
    }
    Ok(())
}
