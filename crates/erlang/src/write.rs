//! Table writes, which can also run in a transaction.

use std::sync::Arc;

use mnemon_table::{Prepared, Table, TableError, TableVersion, Transaction};
use mnemon_term::{Record, Term};

use crate::answer::{Answer, ErrorReply};
use crate::read::parse_name;
use crate::reason::Reason;

/// A write to one table.
#[derive(Debug)]
pub(crate) enum Write {
    Put(Prepared<Record>),
    /// A write with a TTL in milliseconds.
    PutWithTtl(Prepared<Record>, u64),
    PutNew(Prepared<Record>),
    Delete(Term),
    DeleteObject(Prepared<Record>),
    Count {
        key: Term,
        attribute: Prepared<u16>,
        by: i64,
    },
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    Done,
    /// Whether a new record was written.
    New(bool),
    Count(i64),
}

impl From<Written> for Answer {
    fn from(written: Written) -> Self {
        match written {
            Written::Done => Self::ok(),
            other => Self::value(&other.into()),
        }
    }
}

impl From<Written> for Term {
    fn from(written: Written) -> Self {
        match written {
            Written::Done => Self::atom("ok"),
            Written::New(is_new) => Self::from(is_new),
            Written::Count(count) => Self::Int(count),
        }
    }
}

impl Write {
    /// Parses a write request. Returns `None` if the request is not a write.
    ///
    /// # Errors
    /// Fails if the record does not fit the table.
    pub(crate) fn parse(table: &Table, verb: &str, args: &[Term]) -> Result<Option<Self>, ErrorReply> {
        let key = |key: &Term| table.schema().spell(0, key.clone());
        Ok(Some(match (verb, args) {
            ("write", [record]) => Self::Put(parse_record(table, record)?),
            ("write", [record, ttl_ms]) => {
                let ttl_ms = ttl_ms
                    .as_int()
                    .and_then(|ttl_ms| u64::try_from(ttl_ms).ok())
                    .filter(|ttl_ms| *ttl_ms > 0);
                let refused =
                    || ErrorReply::request("a time to live must be a positive number of milliseconds");
                Self::PutWithTtl(parse_record(table, record)?, ttl_ms.ok_or_else(refused)?)
            }
            ("insert_new", [record]) => Self::PutNew(parse_record(table, record)?),
            ("delete", [deleted]) => Self::Delete(key(deleted)),
            ("delete_object", [record]) => Self::DeleteObject(parse_record(table, record)?),
            // As in Mnesia, the counter is the attribute after the key.
            ("update_counter", [counted, by]) => Self::Count {
                key: key(counted),
                attribute: Prepared::new(table.schema_epoch(), 1),
                by: increment(by)?,
            },
            ("update_counter", [counted, attribute, by]) => {
                let (epoch, name) = (table.schema_epoch(), parse_name(attribute, "an attribute")?);
                let place = table.schema().place_of(&name).filter(|place| *place > 0).ok_or_else(|| {
                    let known = table.schema().attribute_names().split_off(1).join(", ");
                    let text =
                        format!("there is no attribute {name:?} to increment; the attributes are {known}");
                    ErrorReply::new(Reason::BadRecord, text)
                })?;
                Self::Count { key: key(counted), attribute: Prepared::new(epoch, place), by: increment(by)? }
            }
            _ => return Ok(None),
        }))
    }

    /// Whether the reply to this write reveals stored data.
    pub(crate) fn reveals_data(verb: &str) -> bool {
        verb == "update_counter"
    }

    /// Applies the write as a separate commit.
    pub(crate) async fn run(&self, table: &TableVersion) -> Result<Written, TableError> {
        match self {
            Self::Put(record) => table.write(record.as_ref()).await?,
            Self::PutWithTtl(record, ttl_ms) => table.write_with_ttl(record.as_ref(), *ttl_ms).await?,
            Self::PutNew(record) => return table.insert_new(record.as_ref()).await.map(Written::New),
            Self::Delete(key) => drop(table.delete(key).await?),
            Self::DeleteObject(record) => drop(table.delete_object(record.as_ref()).await?),
            Self::Count { key, attribute, by } => {
                return table.update_counter(key, *attribute, *by).await.map(Written::Count);
            }
        }
        Ok(Written::Done)
    }

    /// Applies the write in a transaction.
    pub(crate) async fn run_in_transaction(
        &self,
        transaction: &Transaction,
        table: &Arc<Table>,
    ) -> Result<Written, TableError> {
        match self {
            Self::Put(record) => transaction.write(table, record.as_ref()).await?,
            Self::PutWithTtl(..) => {
                let cause = "a record with its own time to live cannot be written in a transaction";
                return Err(TableError::Unsupported { table: table.name(), cause });
            }
            Self::PutNew(record) => {
                return transaction.insert_new(table, record.as_ref()).await.map(Written::New);
            }
            Self::Delete(key) => transaction.delete(table, key).await?,
            Self::DeleteObject(record) => transaction.delete_object(table, record.as_ref()).await?,
            Self::Count { key, attribute, by } => {
                return transaction.update_counter(table, key, *attribute, *by).await.map(Written::Count);
            }
        }
        Ok(Written::Done)
    }
}

/// Parses a record in Mnesia's form: a tuple of the table name and the attributes.
fn parse_record(table: &Table, term: &Term) -> Result<Prepared<Record>, ErrorReply> {
    // Read the schema epoch first, so that it is never newer than the schema that validates the record.
    let (epoch, schema) = (table.schema_epoch(), table.schema());
    let refused = |cause: String| {
        let attributes = schema.attribute_names().join(", ");
        let text = format!("a record of this table must be {{{}, {attributes}}}, {cause}", schema.name());
        ErrorReply::new(Reason::BadRecord, text)
    };
    let Term::Tuple(parts) = term else { return Err(refused(format!("found {term:.64?}"))) };
    let attributes = match parts.split_first() {
        Some((Term::Atom(name), attributes)) if name.as_str() == schema.name() => attributes,
        Some((name, _)) => return Err(refused(format!("found a tuple that begins with {name:.64?}"))),
        None => return Err(refused("found {}".to_owned())),
    };
    if attributes.len() != schema.arity() {
        return Err(refused(format!("found a record with {} attributes", attributes.len())));
    }
    let record = Record::new(attributes).map_err(TableError::from)?;
    Ok(Prepared::new(epoch, schema.admit(record)?))
}

fn increment(term: &Term) -> Result<i64, ErrorReply> {
    term.as_int()
        .ok_or_else(|| ErrorReply::request(format!("an increment must be an integer, not {term:.64?}")))
}
