//! Detects that a client meant a string where it sent other JSON, such as `12345` for the key `"12345"`.
//!
//! An attribute without a type may have both values. The JSON value wins, but a command fails if only the string
//! would find a record.

use mnemon_table::schema::AttributeType;
use mnemon_table::{Catalog, Table, table_of_partition};
use mnemon_term::Term;

use crate::answer::Answer;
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

/// Refuses a key that has no record if its text, as a string, has one. `stored` is the encoded key.
///
/// It reads only this node's replicas, because a planner cannot wait.
pub(super) fn check_key(
    catalog: &Catalog,
    table: &Table,
    text: &[u8],
    (key, stored): (&Term, &[u8]),
) -> Result<(), Answer> {
    let is_present = || table.here().is_some_and(|rows| matches!(rows.get(stored), Ok(Some(_))));
    let Some(string) = as_string(table, 0, text, key).filter(|_| !is_present()) else { return Ok(()) };
    let (name, directory) = (table.name(), catalog.directory());
    let partitions = directory.partitioned_table(table_of_partition(&name).unwrap_or(&name));
    let has_row = |key: &[u8]| {
        let replica = match &partitions {
            Some(of) => directory.replica(&of.names()[of.of_key_bytes(key)]),
            None => directory.replica(&name),
        };
        replica.and_then(|replica| replica.local()?.get(key)).ok().map(|row| row.is_some())
    };
    if has_row(&table.key_bytes(&string)) == Some(true) && has_row(stored) == Some(false) {
        return Err(AMBIGUOUS);
    }
    Ok(())
}
