//! Error replies: an upper-case code, the cause, and advice. Errors that Redis also has match its text
//! exactly.

use mnemon_store::{OpError, StoreError};
use mnemon_table::TableError;

use crate::answer::Answer;
use crate::failure::Failure;

pub(crate) const WRONG_TYPE: Answer = Answer::WrongType;
pub(crate) const NOT_AN_INTEGER: Answer = Answer::error("ERR value is not an integer or out of range");
pub(crate) const NOT_A_FLOAT: Answer = Answer::error("ERR value is not a valid float");
pub(crate) const SYNTAX: Answer = Answer::error("ERR syntax error");
pub(crate) const WRONG_PASSWORD: Answer =
    Answer::error("WRONGPASS invalid username-password pair or user is disabled.");

/// The error reply for a failed string operation.
#[cold]
pub(crate) fn from_string_error(error: OpError) -> Answer {
    match error {
        OpError::WrongType => WRONG_TYPE,
        OpError::NotAnInteger => NOT_AN_INTEGER,
        OpError::NotANumber => NOT_A_FLOAT,
        OpError::Overflow => Answer::error("ERR increment or decrement would overflow"),
        OpError::NotFinite => Answer::error("ERR increment would produce NaN or Infinity"),
        OpError::TooLong => Answer::error("ERR string exceeds maximum allowed size (proto-max-bulk-len)"),
        other => Answer::failure(format!("ERR {other}")),
    }
}

/// The error reply for a failed hash operation.
#[cold]
pub(crate) fn from_hash_error(error: OpError) -> Answer {
    match error {
        OpError::NotAnInteger => Answer::error("ERR hash value is not an integer"),
        OpError::NotANumber => Answer::error("ERR hash value is not a float"),
        other => from_string_error(other),
    }
}

/// The error reply for a failed operation of a `T.` command on `table`.
#[cold]
pub(crate) fn from_op_error(table: &str, cause: OpError) -> Answer {
    from_table_error(&TableError::Refused { table: table.to_owned(), cause })
}

/// Maps catalog errors to error replies. This is the only such mapping.
#[cold]
pub(crate) fn from_table_error(error: &TableError) -> Answer {
    let word = match error {
        TableError::NoTable(_) => "NOTABLE",
        TableError::TableExists(_) | TableError::IndexExists { .. } => "EXISTS",
        TableError::Occupied { keys: None, .. } => "TABLEEXISTS",
        TableError::Occupied { .. } => "NOTEMPTY",
        TableError::Duplicate { .. } => "DUPLICATE",
        TableError::BadSchema(_) => "BADSCHEMA",
        TableError::BadRecord { .. } | TableError::Term(_) => "BADRECORD",
        TableError::BadKey { .. } => "BADKEY",
        TableError::BadQuery(_) => "BADQUERY",
        TableError::ReadOnly(_) | TableError::ReadOnlyTransaction => "READONLY",
        TableError::Protected(_) => "PROTECTED",
        TableError::NoHistory(_) => "NOHISTORY",
        TableError::HistoryLost { .. } => "HISTORYLOST",
        TableError::BadCursor { .. } => "BADCURSOR",
        TableError::ConsumerMoved { .. } => "CONSUMERMOVED",
        TableError::NoIndex { .. } => "NOINDEX",
        TableError::JoinTooLarge(_)
        | TableError::SearchTooLarge(_)
        | TableError::TooLarge(_)
        | TableError::Store(StoreError::TooLarge { .. }) => "TOOLARGE",
        TableError::Conflict | TableError::Aborted(_) => "ABORTED",
        TableError::SnapshotExpired(_) => "SNAPSHOTEXPIRED",
        TableError::DiscFull(_) => "DISCFULL",
        TableError::OutcomeUnknown(_) => "OUTCOMEUNKNOWN",
        TableError::NoQuorum(_) => "NOQUORUM",
        TableError::CrossGroup(_) => "CROSSGROUP",
        TableError::CrossPartition(_) => "CROSSSLOT",
        TableError::Loading { .. } => "LOADING",
        TableError::Damaged { .. } => "DAMAGED",
        TableError::Cancelled(_) => "CANCELLED",
        TableError::NoChange(_) => "NOCHANGE",
        TableError::NotLoaded { .. } => "NOTLOADED",
        TableError::NoCopy { .. }
        | TableError::Transforming(_)
        | TableError::Store(StoreError::DiscBusy(_)) => "TRYAGAIN",
        TableError::Store(StoreError::Disc(_)) => "DISCERROR",
        TableError::Refused { cause: OpError::WrongType, .. } => "WRONGTYPE",
        _ => "ERR",
    };
    let text = match error {
        // The error code already names the kind of error.
        TableError::BadSchema(cause) | TableError::BadQuery(cause) => format!("{word} {cause}"),
        // The library's messages suggest a Rust call.
        TableError::CrossGroup(table) => format!(
            "{word} table {table:?} cannot share a transaction with the other tables, because one of them is local or \
             eventual; replicate local tables with T.PLACE, or use separate transactions"
        ),
        TableError::CrossPartition(table) => format!(
            "{word} this part of table {table:?} cannot share a transaction with the other rows, because a table is \
             local or eventual; replicate local tables with T.PLACE, and put the same hash tag, such as {{user1}}, in \
             the keys of an eventual table"
        ),
        TableError::OutOfMemory(shortage) => crate::memory::error_text(shortage),
        // Every command works on any node, so the rows have moved while it was running.
        TableError::NoCopy { .. } => format!("{word} {}", error.clone().after_routing()),
        _ => format!("{word} {error}"),
    };
    match Failure::of(error) {
        Some(failure) => Answer::failed(failure, text),
        None => Answer::failure(text),
    }
}

/// Redis's error for a wrong number of arguments.
#[cold]
pub(crate) fn arity(command: &str) -> Answer {
    Answer::failure(format!("ERR wrong number of arguments for '{command}' command"))
}

/// The error for a repeated option.
#[cold]
pub(crate) fn duplicate_option(option: &[u8]) -> Answer {
    with_quoted_input("ERR the option '", option, "' is given twice; specify it only once")
}

/// The error for an invalid expiry time.
#[cold]
pub(crate) fn expire_time(command: &str) -> Answer {
    Answer::failure(format!("ERR invalid expire time in '{command}' command"))
}

/// An error that quotes the client's input.
#[cold]
pub(crate) fn with_quoted_input(before: &str, bytes: &[u8], after: &str) -> Answer {
    // Redis prints C strings of at most 128 bytes.
    let text = bytes.split(|&byte| byte == 0).next().unwrap_or_default();
    let text = text.get(..text.len().min(128)).unwrap_or_default();
    Answer::RawError([before.as_bytes(), text, after.as_bytes()].concat())
}

#[cfg(test)]
mod tests {
    use mnemon_table::router::{Outcome, Rejected};

    use super::{TableError, from_table_error};
    use crate::protocol::Version;

    #[test]
    fn a_missing_replica_is_reported_as_retryable() {
        let answer = from_table_error(&TableError::NoCopy { table: "t".to_owned(), nodes: "n1".to_owned() });
        assert!(answer.to_bytes(Version::Resp2).starts_with(b"-TRYAGAIN table \"t\" is being"));
        // The router must still try the other replicas.
        assert_eq!(answer.outcome(), Outcome::Rejected(Rejected::NoReplica));
    }
}
